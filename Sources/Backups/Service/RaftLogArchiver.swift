import ClusterCore
import Config
import Foundation
import Jobs
import NIOCore
import NIOPosix
import Platform
import ReplicatedLog
import Replication

/// Copies the committed log to the backup destination, for point-in-time restore.
@NodeLoop
final class RaftLogArchiver: NodeComponent {
    let environment: NodeEnvironment
    let job: Job
    /// The last archived entry; nil until there is a base backup that the log can continue.
    var archivedThrough: LSN?
    /// The list of disabled scheduled events that was last archived; nil if it must be written again.
    var archivedEvents: [String]?

    private nonisolated static let pieceBytesMax = 16 << 20
    private static let pollInterval = Duration.milliseconds(100)
    private static let clockSkewMax = Duration.seconds(1)

    init(_ environment: NodeEnvironment) {
        self.environment = environment
        job = environment.jobs.makeJob("log archiving", backoff: Backoff(from: .seconds(5), upTo: .seconds(60)))
    }

    /// Makes archiving due immediately, and waits until it has reached `end`.
    func flush(through end: LSN) async throws {
        job.postpone(by: .zero)
        while archivedThrough ?? .zero < end { try await clock.sleep(for: Self.pollInterval) }
    }

    /// Archives all committed entries. Throws `WALError.purged` if the log no longer has some of them.
    ///
    /// - Returns: The last archived entry and the time up to which the archive is complete; nil without a base backup.
    func run(_ catalog: BackupCatalog, disabledEvents: [String]?) async throws -> (lsn: LSN, time: Date?)? {
        guard var end = archivedThrough else { return nil }
        let (now, log, committed) = (clock.date, cluster.log, cluster.committed)
        // With a live leader and no entry in flight, no older transaction can still arrive.
        let isIdle = log.last <= committed && cluster.leader != nil
        if let disabledEvents, disabledEvents != archivedEvents {
            let change = DisabledSQLEventHistory.Change(era: cluster.term.era, after: end, names: disabledEvents)
            try await BlockingThread.run("backup") { try catalog.record(change) }
            archivedEvents = disabledEvents
        }
        var completeUntil: Date?
        while end < committed {
            let from = end.next
            let batches = try await threads.runIfActive { try log.read(from: from, bytesMax: Self.pieceBytesMax) }
                .filter { $0.last <= committed }
            guard let last = batches.last else { break }
            let piece = ArchivedLogRange(era: cluster.term.era, first: from, last: last.last)
            try await BlockingThread.run("backup") {
                try catalog.put(piece, batches.flatMap { Array($0.bytes.readableBytesView) })
            }
            (end, completeUntil) = (last.last, last.time)
            // A base backup that started meanwhile may have moved the archive position.
            archivedThrough = max(archivedThrough ?? end, end)
        }
        if isIdle, end == committed {
            // A member may follow a silent leader for an election timeout.
            let margin = .milliseconds(configuration.cluster.electionTimeoutMaxMs) + Self.clockSkewMax
            let time = now.addingTimeInterval(-(margin / .seconds(1)))
            completeUntil = max(completeUntil ?? time, time)
        }
        if let completeUntil {
            let stored = ArchivedLogEnd(era: cluster.term.era, lsn: end, time: completeUntil)
            try await BlockingThread.run("backup") { try catalog.put(stored) }
        }
        return (end, completeUntil)
    }
}
