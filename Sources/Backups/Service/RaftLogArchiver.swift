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
    /// The era under which entries are stored.
    private(set) var era: UInt64 = 0
    /// Nil in a cluster, and until a bridge has archived its first entries.
    private(set) var timeline: BackupTimeline?
    /// Where the oldest base backup starts.
    private var oldestBackup: RaftLogPosition?

    private nonisolated static let pieceBytesMax = 4 << 20
    private static let pollInterval = Duration.milliseconds(100)
    private static let clockSkewMax = Duration.seconds(1)

    init(_ environment: NodeEnvironment) {
        self.environment = environment
        job = environment.jobs.makeJob("log archiving", backoff: Backoff(from: .seconds(5), upTo: .seconds(60)))
    }

    /// The era of the committed log. A forced failover starts a new one.
    var currentEra: UInt64 { (cluster.term(at: cluster.committed) ?? cluster.lastTerm).era }

    /// Continues where the destination's log ends.
    ///
    /// - Parameter start: Where a base backup in progress starts.
    func resume(_ inventory: BackupInventory, orAfter start: LSN?) {
        (era, oldestBackup) = (currentEra, inventory.copies.first?.position)
        timeline = BackupTimeline.resuming(inventory.timelines, era: era, in: cluster.log)
        var inventory = inventory
        if let timeline { inventory.timelines.append(timeline) }
        let lineage = inventory.lineage(of: era)
        let starts = lineage.copies.map(\.position.lsn)
        archivedThrough = ArchivedLogRange.continuation(of: lineage.log, from: starts, log: cluster.log.first) ?? start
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
        guard var end = archivedThrough, era == currentEra else { return nil }
        let (now, log, committed) = (clock.date, cluster.log, cluster.committed)
        // With a live leader and no entry in flight, no older transaction can still arrive.
        let isIdle = log.last <= committed && cluster.leader != nil
        if let disabledEvents, disabledEvents != archivedEvents {
            let change = DisabledSQLEventHistory.Change(era: era, after: end, names: disabledEvents)
            try await BlockingThread.run("backup") { try catalog.record(change) }
            archivedEvents = disabledEvents
        }
        // The timeline is stored first, so that a restore never sees entries without knowing of a gap before them.
        if !cluster.capabilities.holdsCommits { try await extendTimeline(through: committed, in: catalog) }
        var completeUntil: Date?
        while end < committed {
            let from = end.next
            let batches = try await threads.runIfActive { try log.read(from: from, bytesMax: Self.pieceBytesMax) }
                .filter { $0.last <= committed }
            guard let last = batches.last else { break }
            let piece = ArchivedLogRange(era: era, first: from, last: last.last)
            try await BlockingThread.run("backup") {
                try catalog.put(piece, batches.flatMap { Array($0.bytes.readableBytesView) })
            }
            (end, completeUntil) = (last.last, last.time)
            // A base backup that started meanwhile may have moved the archive position.
            archivedThrough = max(archivedThrough ?? end, end)
        }
        if let timeline {
            // A Galera site commits without the log, so an idle log proves nothing.
            completeUntil = timeline.periods.last { $0.entries.upperBound <= end }?.until
        } else if isIdle, end == committed {
            // A member may follow a silent leader for an election timeout.
            let margin = .milliseconds(configuration.cluster.electionTimeoutMaxMs) + Self.clockSkewMax
            let time = now.addingTimeInterval(-(margin / .seconds(1)))
            completeUntil = max(completeUntil ?? time, time)
        }
        if let completeUntil {
            let stored = ArchivedLogEnd(era: era, lsn: end, time: completeUntil)
            try await BlockingThread.run("backup") { try catalog.put(stored) }
        }
        return (end, completeUntil)
    }

    private func extendTimeline(through last: LSN, in catalog: BackupCatalog) async throws {
        let baseline = cluster.membership.galeraBaseline
        let known = timeline ?? BackupTimeline(era: era, after: archivedThrough ?? last, baseline: baseline)
        let watermark = cluster.leader.flatMap(cluster.report(of:))?.captureWatermark
        timeline = try await BlockingThread.run("backup") { [log = cluster.log, oldestBackup] in
            var timeline = known
            try timeline.follow(log, through: last, watermark: watermark)
            if let oldestBackup, oldestBackup.term.era == timeline.era { timeline.forget(before: oldestBackup.lsn) }
            try catalog.put(timeline, oldestEra: oldestBackup?.term.era ?? 0)
            return timeline
        }
    }
}
