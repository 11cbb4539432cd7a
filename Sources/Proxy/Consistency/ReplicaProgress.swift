import ClusterCore
import NIOCore

/// What one event loop has learned about a replica from its sessions' waits.
struct ReplicaProgress {
    /// The replica certainly has these transactions.
    private(set) var applied = GTIDPosition()
    /// Set while the replica is lagging: when the next read may wait for it.
    private var nextWait: NIODeadline?

    private static let retryInterval = TimeAmount.seconds(1)

    /// A lagging replica would add the whole timeout to every read. So one read a second waits, and the others only check.
    mutating func allowsWait(now: NIODeadline) -> Bool {
        guard let nextWait else { return true }
        if now >= nextWait { self.nextWait = now + Self.retryInterval }
        return now >= nextWait
    }

    mutating func reached(_ position: GTIDPosition) {
        applied.advance(to: position)
        nextWait = nil
    }

    mutating func timedOut(now: NIODeadline) { nextWait = nextWait ?? now + Self.retryInterval }
}
