import Dispatch
import MariaDBClient

/// Lets the server disconnect a reading session of this process that is in an application's way, or is abandoned.
///
/// A snapshot holds the metadata lock of each table that it has read. DDL waits for that lock, and all later statements
/// on the table wait for the DDL. Galera aborts the reader instead, but a reader that waits for its client to take more
/// rows keeps the lock, and then all of the cluster's commits wait. A timeout could not tell these cases from a reader
/// that is only slow, and holds up nobody.
package struct SnapshotGuard: Sendable {
    private let statement: GuardStatement

    /// The server does not show who holds a lock, so any such wait counts. A replica's applier is no application.
    private static let isWaiting: SQL = """
        STATE IN ('Waiting for table metadata lock', 'Waiting for table level lock', 'Waiting for table flush', \
        'Waiting for schema metadata lock') AND USER <> 'system user'
        """

    /// Call this before any of the sessions reads a table. If one of them ends, the guard ends all. Blocks.
    package init(_ readers: [SQLSession]) throws(SQLError) {
        let isReader: SQL = "ID IN (\(readers.map { "\($0.threadID)" }.joined(separator: ", ")))"
        let seconds: Int = GuardStatement.waitSecondsMax
        let disconnect: SQL = readers.map { GuardStatement.disconnecting("\($0.threadID)") }.joined(separator: " ")
        let interrupt: @Sendable () -> Void = { for reader in readers { reader.interrupt() } }
        // The readers must not continue unguarded. The statements in `earlier` cannot be waiting for them.
        statement = try GuardStatement(at: readers[0].configuration, didEnd: interrupt) { pinged in
            """
            BEGIN NOT ATOMIC /* wolfscale snapshot guard */
              DECLARE earlier, reason TEXT;
              DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN \(disconnect) RESIGNAL; END;
              SET earlier = (SELECT COALESCE(GROUP_CONCAT(QUERY_ID), '')
                FROM information_schema.PROCESSLIST WHERE \(Self.isWaiting));
              WHILE reason IS NULL DO
                DO SLEEP(0.25);
                SET reason = (SELECT CASE
                  WHEN SUM(\(isReader)) < \(readers.count) THEN ''
                  WHEN SUM(\(isReader) AND COMMAND = 'Killed') THEN 'the snapshot was aborted, usually in favour of DDL'
                  WHEN NOT SUM(ID = \(pinged)) THEN 'the snapshot was ended, because the agent was frozen or cut off'
                  WHEN SUM(NOT \(isReader) AND TIME >= \(seconds) AND \(Self.isWaiting)
                      AND NOT FIND_IN_SET(QUERY_ID, earlier))
                    THEN 'the snapshot was ended, because a statement had waited \(seconds) s for a table lock'
                  END FROM information_schema.PROCESSLIST);
              END WHILE;
              \(disconnect)
              SELECT reason;
            END
            """
        }
    }

    /// The reader's error, or in its place the reason for which the guard has disconnected the reader. Blocks.
    package func explaining(_ error: SQLError) -> SQLError {
        guard error.kind == .lost, let reason = statement.outcome(within: .seconds(1)) else { return error }
        return SQLError(kind: .lost, message: reason)
    }

    /// Call this after closing the readers.
    package func end() { statement.end() }
}
