import ClusterCore
import Synchronization

/// The writes that a proxy has confirmed to any of its clients. A causal read must see them all. (Decision 43)
struct ConfirmedWrites: Equatable {
    /// Covers the writes whose GTIDs are known.
    private(set) var position = GTIDPosition()
    /// Counts the confirmed writes and leader changes that ``position`` does not cover.
    private(set) var gaps: UInt64 = 0
    private var closedGaps: UInt64 = 0
    /// The epoch of the leader from which ``position`` comes.
    private var epoch: UInt64 = 0
    /// A command has timed out waiting for the leader since the last write. Later reads do not wait again.
    private(set) var isLeaderLost = false

    /// Whether ``position`` may miss a confirmed write, so that a causal read must query the leader's position.
    var hasGap: Bool { closedGaps < gaps }

    /// - Parameter gtid: The write's GTID; nil if the server did not report it.
    mutating func confirm(_ gtid: GTID?, epoch: UInt64) {
        isLeaderLost = false
        if let gtid, epoch == self.epoch { position.advance(to: gtid) } else { gaps += 1 }
    }

    /// - Parameter earlier: The confirmed writes when the command began. Any later write proves that the leader was
    ///   reachable.
    mutating func leaderTimedOut(since earlier: ConfirmedWrites) { if self == earlier { isLeaderLost = true } }

    /// A failover between sites can lose writes. No replica would ever reach their GTIDs, so the new leader is asked.
    mutating func leaderAppeared(epoch: UInt64) {
        isLeaderLost = false
        guard epoch > self.epoch else { return }
        if !position.isEmpty { gaps += 1 }
        (self.epoch, position) = (epoch, GTIDPosition())
    }

    /// - Parameter gaps: The value of ``gaps`` before the leader was asked.
    mutating func closeGaps(through gaps: UInt64, leaderPosition: GTIDPosition, epoch: UInt64) {
        guard epoch == self.epoch, gaps > closedGaps else { return }
        position.advance(to: leaderPosition)
        closedGaps = gaps
    }
}

/// The ``ConfirmedWrites`` of all event loops. While nobody writes, readers take no lock.
final class SharedWrites: Sendable {
    private let writes = Mutex(ConfirmedWrites())
    private let version = Atomic<UInt64>(0)

    var current: ConfirmedWrites { writes.withLock { $0 } }

    func update(_ change: (inout ConfirmedWrites) -> Void) {
        writes.withLock { change(&$0) }
        version.add(1, ordering: .releasing)
    }

    /// Returns nil if nothing has changed since the version `seen`, which it advances.
    func changed(since seen: inout UInt64) -> ConfirmedWrites? {
        let latest = version.load(ordering: .acquiring)
        guard latest != seen else { return nil }
        seen = latest
        return current
    }
}
