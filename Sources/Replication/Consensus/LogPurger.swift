import ClusterCore
import Config
import Foundation
import Jobs
import Logging
import NIOCore
import NIOPosix
import Platform
import ReplicatedLog

/// Purges the log segments that ``WALRetentionPolicy`` no longer keeps.
@NodeLoop
package final class LogPurger: NodeComponent {
    package let environment: NodeEnvironment
    private let consensus: Consensus
    private lazy var purge = jobs.makeJob("log purge")

    package init(_ consensus: Consensus) {
        environment = consensus.environment
        self.consensus = consensus
    }

    /// Saves the commit index, and purges segments unless a write of the log's metadata is pending.
    package func checkpoint(applied: LSN) {
        consensus.replica.markCommitted()
        let claims: LogClaims? = cluster.membership.isBridge ? consensus.claims : nil
        claims?.update()
        // A server that falls behind the log is rebuilt automatically, and a witness keeps no backlog for others.
        let mayLeaveBehind: Bool =
            claims?.yieldsToSizeLimit
            ?? (configuration.capabilities.controlsServer || !configuration.node.role.hasDatabase)
        guard !consensus.replica.hasUnwrittenMetadata else { return }
        let (log, wal) = (cluster.log, configuration.wal)
        let policy = WALRetentionPolicy(
            keepSeconds: UInt64(wal.retentionHours) * 3_600, sizeMaxBytes: UInt64(wal.maxSizeMB) << 20)
        let through = policy.purgeable(
            log.segments.map {
                .init(
                    last: $0.last, fileBytes: $0.fileBytes, sealed: $0.sealed, endsInTransaction: $0.endsInTransaction)
            }, applied: applied,
            everywhere: (claims?.unclaimedThrough ?? cluster.appliedByOthers).map { min($0, applied) },
            mayLeaveBehind: mayLeaveBehind, now: UInt64(max(0, clock.date.timeIntervalSince1970)))
        guard let through else { return }
        precondition(through <= applied, "cannot purge through \(through): the database has only \(applied)")
        purge.startIfDue { [self] in
            let purged = try await threads.runIfActive { try log.purge(through: through, olderThan: .max) }
            guard purged.segments > 0 else { return }
            logger.info("purged old segments", metadata: ["segments": "\(purged.segments)", "first": "\(log.first)"])
            consensus.handle(.trimmed(through: log.first.previous))
        } onFailure: { [logger] in
            logger.warning(
                """
                cannot remove old files of the log, so it keeps growing. Check the disk, and that the agent's user may \
                write to the folder wal in node.data_dir
                """, metadata: ["error": "\($0)"])
        }
    }
}

/// Decides which log segments can be purged.
///
/// A segment is purged when it is older than `wal.retention_hours` and every member has applied it. Above
/// `wal.max_size_mb`, it suffices that the local database has applied it; a member that still needs it must then be
/// rebuilt.
struct WALRetentionPolicy: Sendable {
    struct Segment: Sendable, Equatable {
        var last: LSN
        var fileBytes: UInt64
        /// When the segment was sealed, in seconds since 1970; nil for the active segment.
        var sealed: UInt64?
        /// Whether a fragmented transaction continues in the next segment.
        var endsInTransaction: Bool = false
    }

    var keepSeconds: UInt64
    var sizeMaxBytes: UInt64

    /// Returns the last entry that may be purged, if any.
    ///
    /// - Parameter segments: All segments, oldest first. The newest is never purged.
    /// - Parameter applied: The last entry that the local database has applied.
    /// - Parameter everywhere: The last entry that all members have applied; nil if one has not reported.
    /// - Parameter mayLeaveBehind: Whether the size limit applies even if a member still needs the entries.
    /// - Parameter now: Seconds since 1970.
    func purgeable(_ segments: [Segment], applied: LSN, everywhere: LSN?, mayLeaveBehind: Bool = true, now: UInt64)
        -> LSN?
    {
        let horizon = now > keepSeconds ? now - keepSeconds : 0
        let size = segments.reduce(0) { $0 + $1.fileBytes }
        var excess = size > sizeMaxBytes ? size - sizeMaxBytes : 0
        var through: LSN?
        var passedBytes: UInt64 = 0
        for segment in segments.dropLast() {
            let isOld = segment.sealed.map { $0 < horizon } ?? false
            let isSpare = everywhere.map { segment.last <= $0 } ?? false
            guard segment.last <= applied, (isOld && isSpare) || (excess > 0 && (mayLeaveBehind || isSpare)) else {
                break
            }
            passedBytes += segment.fileBytes
            // The log never splits a transaction, so a purge that ended here would free none of these bytes.
            if segment.endsInTransaction { continue }
            through = segment.last
            (excess, passedBytes) = (excess - min(excess, passedBytes), 0)
        }
        return through
    }
}
