/// Where a write is stored by the time it is confirmed. (Decision 48)
public enum Durability: String, Sendable, Codable, CaseIterable {
    /// The Galera cluster of the primary site has committed it.
    case local
    /// A majority of a cluster's members has it on disk.
    case quorum
    /// It is committed, and the agent of another site has it on disk.
    case remote

    /// Parses a client's request. `local` asks for the topology's normal commit, which in a cluster has a quorum.
    public init?(requested text: String) {
        guard let value = Self(rawValue: text.lowercased()), value != .quorum else { return nil }
        self = value
    }

    public static let remoteRequirement: String = "remote durability needs a Galera bridge with a standby site"
}

/// The result of waiting for ``Durability/remote``.
public enum RemoteConfirmation: Sendable, Equatable {
    case confirmed
    /// The write is committed, but a failover may lose it.
    case unconfirmed(reason: String)
}

public protocol RemoteDurabilityWaiter: Sendable {
    /// Waits until two sites have the transactions through `position`, for at most `timeout`.
    func waitForRemoteSite(toStore position: GTIDPosition, timeout: Duration) async -> RemoteConfirmation
}

/// Selects the GTIDs that a bridge ships. A Galera node's position has others too, for which no site must wait: those of
/// its local domain, those from before the bridge, and accepted orphans.
public struct ShippedGTIDFilter: Sendable {
    /// The GTID domains of the sites.
    public let domains: Set<UInt32>
    private let unlogged: GTIDPosition

    /// Returns nil unless the members form a bridge.
    public init?(_ membership: Membership) {
        domains = membership.galeraDomains
        if domains.isEmpty { return nil }
        unlogged = membership.galeraKnown.position
    }

    public func apply(to position: GTIDPosition) -> GTIDPosition {
        GTIDPosition(position.gtids.filter { domains.contains($0.domain) && !unlogged.covers($0) })
    }
}
