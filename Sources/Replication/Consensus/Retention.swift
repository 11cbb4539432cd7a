import ClusterCore
import Foundation
import Logging
import NIOCore
import NIOPosix
import Platform
import ReplicatedLog

/// Removes what ``RetentionPolicy`` says the log need not keep.
@NodeLoop
package final class Retention {
    private let log: Log
    private let threads: NIOThreadPool
    private let logger: Logger
    private let policy: RetentionPolicy
    private var busy = false

    package init(log: Log, threads: NIOThreadPool, retentionHours: Int, maxSizeMB: Int, logger: Logger) {
        self.log = log
        self.threads = threads
        self.logger = logger
        policy = RetentionPolicy(
            keepSeconds: UInt64(retentionHours) * 3_600, sizeMaxBytes: UInt64(maxSizeMB) << 20)
    }

    /// - Parameters:
    ///   - applied: What this node's own database has.
    ///   - everywhere: What every member has applied; nil while one of them has not been heard of.
    ///   - trimmed: Told the new beginning of the log when something was removed.
    ///   - mayLeaveBehind: Whether the size counts more than a member that lacks the entries.
    package func run(
        applied: LSN, everywhere: LSN?, mayLeaveBehind: Bool = true, now: Date = Date(),
        trimmed: @escaping @NodeLoop @Sendable (LSN) -> Void
    ) {
        guard !busy else { return }
        let segments = log.segments.map {
            RetentionPolicy.Segment(last: $0.last, fileBytes: $0.fileBytes, sealed: $0.sealed)
        }
        let seconds = UInt64(max(0, now.timeIntervalSince1970))
        guard
            let through = policy.purgeable(
                segments, applied: applied, everywhere: everywhere, mayLeaveBehind: mayLeaveBehind, now: seconds)
        else { return }
        busy = true
        let log = log
        threads.runIfActive(eventLoop: NodeLoop.eventLoop) { try log.purge(through: through, olderThan: .max) }
            .whenComplete { [weak self] result in
                NodeLoop.assumeIsolated {
                    guard let self else { return }
                    self.busy = false
                    switch result {
                    case .success(let purged):
                        guard purged.segments > 0 else { return }
                        self.logger.info(
                            "old segments are gone",
                            metadata: ["segments": "\(purged.segments)", "first": "\(log.first)"])
                        trimmed(log.first.previous)
                    case .failure(let error):
                        self.logger.warning("cannot remove old files of the log", metadata: ["error": "\(error)"])
                    }
                }
            }
    }
}

/// How much of the log is kept. Pure: the time comes in.
///
/// A segment goes when it is older than `wal.retention_hours` and every member has applied it. Beyond `wal.max_size_mb` the oldest go
/// anyhow, as far as this node's own database has them; a member that is left behind by it needs a fresh copy and is told so.
struct RetentionPolicy: Sendable {
    struct Segment: Sendable, Equatable {
        var last: LSN
        var fileBytes: UInt64
        /// When it was full, seconds since 1970; nil while it takes more.
        var sealed: UInt64?
    }

    var keepSeconds: UInt64
    var sizeMaxBytes: UInt64

    /// - Parameters:
    ///   - segments: oldest first; the newest one is never given up.
    ///   - applied: What this node's own database has.
    ///   - everywhere: What every member has applied; nil while one of them has not been heard of.
    ///   - mayLeaveBehind: Whether the size counts more than a member that lacks the entries.
    ///   - now: seconds since 1970.
    /// - Returns: the end of what may go; nil when nothing may.
    func purgeable(_ segments: [Segment], applied: LSN, everywhere: LSN?, mayLeaveBehind: Bool = true, now: UInt64)
        -> LSN?
    {
        let horizon = now > keepSeconds ? now - keepSeconds : 0
        let size = segments.reduce(0) { $0 + $1.fileBytes }
        var excess = size > sizeMaxBytes ? size - sizeMaxBytes : 0
        var through: LSN?
        for segment in segments.dropLast() {
            let isOld = segment.sealed.map { $0 < horizon } ?? false
            let isSpare = everywhere.map { segment.last <= $0 } ?? false
            guard segment.last <= applied, (isOld && isSpare) || (excess > 0 && (mayLeaveBehind || isSpare)) else {
                break
            }
            through = segment.last
            excess = excess > segment.fileBytes ? excess - segment.fileBytes : 0
        }
        return through
    }
}
