import ClusterCore

/// The proxy's snapshot of the cluster. The agent, or the standalone proxy's poller, passes a new one to
/// ``MySQLProxy/update(_:)`` on every change.
public struct ProxyClusterView: Sendable, Equatable {
    public struct Leader: Sendable, Equatable {
        public var address: BackendAddress
        /// Increases whenever the writable database changes or restarts. Sessions connected in an older epoch
        /// reconnect.
        public var epoch: UInt64
        /// The previous leader is unresponsive, so sessions do not wait for its database to finish their statements.
        public var predecessorIsUnresponsive: Bool

        /// A member counts as unresponsive after this long, which spans several heartbeats.
        public static let silence = Duration.seconds(1)

        public init(address: BackendAddress, epoch: UInt64, predecessorIsUnresponsive: Bool = false) {
            self.predecessorIsUnresponsive = predecessorIsUnresponsive
            self.address = address
            self.epoch = epoch
        }
    }

    public struct Replica: Sendable, Hashable, CustomStringConvertible {
        public var address: BackendAddress
        /// The replica's relative share of sessions; at least 1.
        public var weight: Int

        public init(address: BackendAddress, weight: Int = 1) {
            self.address = address
            self.weight = weight
        }

        public var description: String { weight == 1 ? "\(address)" : "\(address) (weight \(weight))" }
    }

    /// The database that takes writes; nil when none does.
    public var leader: Leader?
    /// The healthy replicas with acceptable lag. Each session reads from one. Empty if there are none, or if the local
    /// database is the leader.
    public var replicas: [Replica]
    /// Why there is no leader, for error messages.
    public var reason: String
    /// On a bridge: whether the primary site uses TLS for its Galera nodes, so that connections through tunnels do too.
    public var encryptsTunnels = false
    /// On a bridge: the GTID domains that this site receives. Each Galera node also has a local domain, which is not
    /// replicated.
    public var bridgedDomains: Set<UInt32>?
    /// Whether there is a standby Galera site for which commits can wait.
    public var offersRemoteDurability: Bool = false
    /// In a standalone proxy: the APIs of the agents that can confirm remote durability, best first.
    public var durabilityAgents: [String] = []
    /// The id of the session drain that precedes a switchover; nil if none is in progress.
    public private(set) var drain: UInt32?

    public init(
        leader: Leader? = nil, replicas: [Replica] = [], reason: String = "the proxy has just started"
    ) {
        self.leader = leader
        self.replicas = replicas
        self.reason = reason
    }

    /// Holds new statements for the leader, as between two leaders. Open transactions continue at the old one.
    public mutating func beginDrain(_ id: UInt32) { (drain, leader, reason) = (id, nil, "a switchover is in progress") }

    func isReplicated(_ gtid: GTID) -> Bool { bridgedDomains?.contains(gtid.domain) ?? true }

    func isReplica(_ address: BackendAddress) -> Bool { replicas.contains { $0.address == address } }
}
