import ClusterCore
import Foundation
import MariaDBClient
import Synchronization

/// Keeps the standby site of a ``BridgeWorkload`` about two seconds behind, so that faults hit batches.
///
/// It locks a row on the node that has the channel. The applier then waits in the middle of a batch most of the time.
public final class StandingBacklog: Sendable {
    /// Measured whenever the applier has advanced.
    public struct Samples: Sendable {
        /// Transactions that were received and not applied.
        public var backlogs: [Double] = []
        /// Transactions in each write set.
        public var batchSizes: [Double] = []
    }

    private let samples = Mutex(Samples())
    private let isStopped = Atomic(false)
    private let finished = DispatchSemaphore(value: 0)

    private static let lagSeconds = 2.0

    public init(lab: BridgeLab) {
        Thread { [self] in
            while !isStopped.load(ordering: .relaxed) {
                // Faults end the session at any point, and the channel moves.
                for node in lab.clusters.flatMap(\.nodes) where node.isRunning { try? holdBack(node) }
                usleep(100_000)
            }
            finished.signal()
        }.start()
    }

    /// Waits until the standby applies a batch with more transactions waiting behind it.
    public func waitForBatch() throws {
        let seen = samples.withLock { $0.backlogs.count }
        try Lab.eventually("the standby applies a backlog in batches") {
            samples.withLock { zip($0.backlogs, $0.batchSizes).dropFirst(seen).contains { $0 > 0 && $1 >= 2 } }
        }
    }

    public func stop() -> Samples {
        isStopped.store(true, ordering: .relaxed)
        finished.wait()
        return samples.withLock { $0 }
    }

    /// Returns when the node has no running channel.
    private func holdBack(_ node: GaleraNode) throws {
        let session = try node.administrator(readTimeout: .seconds(4), connectTimeout: .seconds(1))
        defer { session.close() }
        // The new request queues behind the applier, which gets as far as the row's next change.
        func relock() throws {
            try session.query("BEGIN")
            try session.query("SELECT 1 FROM \(LabNode.schema).counters WHERE id = 0 FOR UPDATE")
        }
        var history: [Progress] = []
        while !isStopped.load(ordering: .relaxed), let now = try Progress(session) {
            history.removeAll { now.applied.covers($0.received) && now.time - $0.time > Self.lagSeconds }
            if history.first.map({ now.time - $0.time > Self.lagSeconds }) ?? true { try relock() }
            if let last = history.last, now.writeSets > last.writeSets {
                samples.withLock {
                    $0.backlogs.append(now.received.count(after: now.applied))
                    $0.batchSizes.append(now.applied.count(after: last.applied) / (now.writeSets - last.writeSets))
                }
            }
            history.append(now)
            usleep(25_000)
        }
    }

    private struct Progress {
        let time = Workload.now
        let received: GTIDPosition
        let applied: GTIDPosition
        let writeSets: Double

        init?(_ session: SQLSession) throws {
            guard let channel = try session.query("SHOW ALL SLAVES STATUS").dictionaries.first,
                channel["Slave_SQL_Running"] == "Yes", let received = GTIDPosition(channel["Gtid_IO_Pos"] ?? ""),
                let applied = GTIDPosition(channel["Gtid_Slave_Pos"] ?? ""),
                let writeSets = Double(
                    try session.query("SHOW GLOBAL STATUS LIKE 'Binlog_commits'").rows.first?[1] ?? "")
            else { return nil }
            (self.received, self.applied, self.writeSets) = (received, applied, writeSets)
        }
    }
}

extension GTIDPosition {
    fileprivate func count(after earlier: GTIDPosition) -> Double {
        gtids.reduce(0) { $0 + Double($1.sequence) - Double(earlier[$1.domain]?.sequence ?? 0) }
    }
}
