import MariaDBClient
import Synchronization

/// Tells a comparison when to read a node of the primary site in one session only.
package final class NodeLoadCheck: Sendable {
    private let ownSessions: Int
    private let latest: Mutex<(isHigh: Bool, at: ContinuousClock.Instant)?> = Mutex(nil)

    /// The default of `pt-table-checksum`.
    package static let threadsRunningMax: Int = 25
    /// Half of the length at which Galera's flow control, by default, stops all commits.
    private static let receiveQueueMax: Int = 8
    private static let sampleAgeMax: Duration = .seconds(1)

    package init(ownSessions: Int) { self.ownSessions = ownSessions }

    /// Whether the node runs many statements, or is falling behind its cluster. Asks it at most once a second. Blocks.
    package func isHigh(_ session: SQLSession) throws(SQLError) -> Bool {
        if let sample = latest.withLock({ $0 }), .now - sample.at < Self.sampleAgeMax { return sample.isHigh }
        let isHigh: Bool = try session.query(
            "SHOW GLOBAL STATUS WHERE Variable_name IN ('Threads_running', 'wsrep_local_recv_queue')"
        ).rows.contains { row in
            let isThreads: Bool = row[0]?.lowercased() == "threads_running"
            return Int(row[1] ?? "") ?? 0 > (isThreads ? Self.threadsRunningMax + ownSessions : Self.receiveQueueMax)
        }
        latest.withLock { $0 = (isHigh, .now) }
        return isHigh
    }
}
