import MariaDBClient
import Platform

/// Gives several sessions consistent snapshots of the same transaction, without a lock.
///
/// MariaDB cannot share a snapshot between sessions. So all begin theirs at the same moment, and try again if a commit
/// has come between them. On a server that commits too often for that, fewer sessions are used.
package enum SharedSnapshot {
    /// How many attempts are made before one session less is enough.
    private static let attemptsPerSession: Int = 20

    /// Begins a transaction in each session. They need the isolation level `REPEATABLE READ`. Blocks.
    ///
    /// - Returns: The positions in `sessions` of those that see the same rows, at least one. The caller closes the others.
    package static func begin(in sessions: [SQLSession]) throws(SQLError) -> [Int] {
        let start: SQL = "START TRANSACTION WITH CONSISTENT SNAPSHOT"
        guard sessions.count > 1 else {
            try sessions[0].query(start)
            return [0]
        }
        var attempt: Int = 0
        while true {
            let threads: [OneShotThread<Void>] = sessions.map { session in
                OneShotThread("snapshot") { _ = try session.query(start) }
            }
            for result in threads.map({ thread in Result { try thread.join() } }) {
                do { try result.get() } catch {
                    throw error as? SQLError ?? SQLError(kind: .client, message: "\(error)")
                }
            }
            var groups: [[[String?]]: [Int]] = [:]
            for (index, session) in sessions.enumerated() {
                groups[try binlogStatus(of: session), default: []].append(index)
            }
            let largest: [Int] = groups.values.max { $0.count < $1.count } ?? [0]
            if largest.count >= sessions.count - attempt / attemptsPerSession { return largest }
            attempt += 1
        }
    }

    /// The status rows with the binlog file and offset of a session's snapshot.
    ///
    /// The server passes them through variables that all sessions share, so a `SHOW STATUS` of another session can
    /// replace them. Ask one session at a time. Against other clients, an answer counts only once it has been repeated.
    static func binlogStatus(of session: SQLSession) throws(SQLError) -> [[String?]] {
        var previous: [[String?]]?
        while true {
            let rows: [[String?]] = try session.query("SHOW STATUS LIKE 'binlog_snapshot_%'").rows
            if rows == previous { return rows }
            previous = rows
        }
    }
}
