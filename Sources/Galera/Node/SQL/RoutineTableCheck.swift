import MariaDBClient

/// Finds a `mysql.proc` that a power cut has emptied. An SST does not sync its files, and a node starts without them.
enum RoutineTableCheck {
    /// Throws an error that names the node and the repair. MariaDB's own message names neither.
    static func run(_ session: SQLSession) throws(SQLError) {
        do throws(SQLError) { try session.query("SELECT 1 FROM mysql.proc LIMIT 0") } catch {
            guard error.isUnreadableTable else { throw error }
            let advice: String =
                "mysql.proc is damaged on \(session.configuration.address). Restore it from an intact node; see "
                + "/usr/share/doc/wolfscale/docs/bridge/runbook.md#a-system-table-is-damaged"
            throw SQLError(kind: error.kind, errno: error.errno, message: "\(error.message). \(advice)")
        }
    }
}
