import MariaDBClient

/// Ends the sessions whose locks keep a follower from applying the log, as PostgreSQL does after
/// `max_standby_streaming_delay`.
enum ApplierBlock {
    /// MariaDB does not show who holds a metadata lock. The first suspects are transactions and statements that are older than
    /// the wait. If it lasts twice the limit, as behind LOCK TABLES, all clients are disconnected. Blocks.
    ///
    /// - Returns: the disconnected sessions, as `12 (app@10.0.0.7:51234)`.
    static func disconnectBlockers(waited: Duration, limit: Duration, _ session: SQLSession) throws(SQLError)
        -> [String]
    {
        let seconds = waited.components.seconds
        let suspects =
            waited >= limit * 2
            ? "TRUE"
            : """
            COMMAND <> 'Sleep' AND TIME >= \(seconds) OR ID IN (SELECT trx_mysql_thread_id \
            FROM information_schema.INNODB_TRX WHERE trx_started <= NOW() - INTERVAL \(seconds) SECOND)
            """
        // `trx_started` is in the host's time zone. The agent's own account makes the copies, whose locks end by themselves.
        let rows = try session.query(
            """
            SET STATEMENT time_zone = 'SYSTEM' FOR SELECT ID, USER, HOST FROM information_schema.PROCESSLIST \
            WHERE USER NOT IN ('system user', 'event_scheduler', SUBSTRING_INDEX(CURRENT_USER(), '@', 1)) \
            AND COMMAND NOT IN ('Daemon', 'Binlog Dump') AND (\(suspects))
            """
        ).rows
        var disconnected: [String] = []
        for row in rows {
            guard let id = row[0] else { continue }
            do throws(SQLError) { try session.query("KILL SOFT CONNECTION \(id)") } catch {
                guard error.errno == unknownThread else { throw error }
                continue
            }
            disconnected.append("\(id) (\(row[1] ?? "")@\(row[2] ?? ""))")
        }
        return disconnected
    }

    private static let unknownThread: UInt32 = 1094
}
