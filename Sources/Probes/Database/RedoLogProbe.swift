import Glibc
import MariaDBClient

/// Tells when InnoDB has synced its redo log, on a server whose files the agent cannot reach.
///
/// `FLUSH ENGINE LOGS` does not do: it syncs only if `innodb_flush_log_at_trx_commit` is 1.
public enum RedoLogProbe {
    /// Blocks until everything that the server has committed so far is on its disk. InnoDB syncs once every
    /// `innodb_flush_log_at_timeout`, which is a second by default.
    public static func awaitSync(_ session: SQLSession, within limit: Duration = .seconds(30)) throws(SQLError) {
        let deadline = ContinuousClock.now + limit
        let committed = try lsn("current", session)
        try session.query("FLUSH LOCAL ENGINE LOGS")
        while try lsn("flushed", session) < committed {
            guard ContinuousClock.now < deadline else {
                throw SQLError(
                    kind: .client,
                    message: "InnoDB has not synced its redo log within \(limit); check the disk, "
                        + "and set innodb_flush_log_at_timeout to 1")
            }
            usleep(20_000)
        }
    }

    /// Runs statements that wait for InnoDB's next sync of the redo log, but do not trigger one. On an idle server that is
    /// the periodic one, which may be configured to take up to 45 minutes. So it runs every second meanwhile.
    public static func withFrequentSyncs(_ session: SQLSession, _ body: () throws(SQLError) -> Void) throws(SQLError) {
        let variable: SQL = "@@global.innodb_flush_log_at_timeout"
        let longInterval: String? = try session.query("SELECT \(variable) FROM DUAL WHERE \(variable) > 1").scalar
        if longInterval != nil { try session.query("SET \(variable) = 1") }
        // If the session is lost, the server keeps the default interval until it restarts, which does no harm.
        defer { if let longInterval { _ = try? session.query("SET \(variable) = \(setting: longInterval)") } }
        try body()
    }

    private static func lsn(_ kind: String, _ session: SQLSession) throws(SQLError) -> UInt64 {
        let name = "Innodb_lsn_" + kind
        guard let lsn = try DatabaseProbe.status(session, like: name).values.first.flatMap({ UInt64($0) }) else {
            throw SQLError(
                kind: .client,
                message: "the server does not report \(name); check that it is a supported release of MariaDB")
        }
        return lsn
    }
}
