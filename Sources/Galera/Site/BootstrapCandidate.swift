import Foundation

/// The Galera node that was last seen furthest ahead in the primary component. After all nodes have stopped, it is the
/// likely one to bootstrap from. Another node may have committed more after the last poll, so this is never proof.
struct BootstrapCandidate: Codable, Sendable, Equatable {
    /// The node's `host:port`.
    var endpoint: String
    /// `wsrep_node_name`
    var name: String
    /// `wsrep_last_committed`
    var seqno: UInt64
    var seenAt: Date

    /// A node that outlives the candidate by this long replaces it even with a lower seqno, as after a restore.
    private static let lifetimeSeconds: TimeInterval = 10

    func supersedes(_ earlier: BootstrapCandidate?) -> Bool {
        guard let earlier else { return true }
        return seqno > earlier.seqno || endpoint == earlier.endpoint
            || seenAt.timeIntervalSince(earlier.seenAt) > Self.lifetimeSeconds
    }
}
