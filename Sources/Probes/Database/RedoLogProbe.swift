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
