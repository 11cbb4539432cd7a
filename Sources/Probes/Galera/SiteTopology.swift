import ClusterCore
import MariaDBClient

/// The native replication into and out of one Galera cluster. Agents exchange it to recognise each other's nodes.
public struct SiteTopology: Sendable, Hashable, Codable {
    /// The cluster's `wsrep_gtid_domain_id`.
    public var domain: UInt32
    public var nodes: [NativeReplication]
    /// The nodes whose channels are unknown, because they could not be queried.
    public var unsurveyed: [String]

    public init(domain: UInt32, nodes: [NativeReplication], unsurveyed: [String] = []) {
        self.domain = domain
        self.nodes = nodes
        self.unsurveyed = unsurveyed
    }

    public var channels: [NativeChannel] { nodes.flatMap(\.channels) }
    public var replicas: [AttachedReplica] { nodes.flatMap(\.replicas) }
    public var loggedServerIDs: Set<UInt32> { Set(nodes.map(\.loggedServerID)) }
    /// The server ids under which the cluster writes now, or may write after its next bootstrap.
    public var serverIDs: Set<UInt32> { loggedServerIDs.union(nodes.map(\.serverID)) }

    /// How a native channel is connected to another site.
    public enum Route: Sendable, CaseIterable {
        /// The channel's source is a node of that site.
        case direct
        /// The channel's source is a replica of that site.
        case relayed
        /// The channel's source is not recognised. It may still replicate from that site, now or later.
        case unknown
    }

    /// The channels that can bring the transactions of `other` into this cluster by one of `routes`.
    ///
    /// A filter clears only a channel of unknown origin. One that receives those transactions advances
    /// `gtid_slave_pos` even if it ignores them.
    public func channels(from other: SiteTopology, by routes: [Route] = Route.allCases) -> [NativeChannel] {
        nodes.flatMap { node in
            node.channels.filter { channel in
                let route = other.route(to: channel, on: node)
                return routes.contains(route) && !(route == .unknown && channel.ignores(other))
            }
        }
    }

    /// Neither addresses nor server ids are unique across datacenters, so one must not contradict the other. Behind a
    /// load balancer the address says nothing, and both ends must know each other's ids.
    private func route(to channel: NativeChannel, on receiver: NativeReplication) -> Route {
        let id = channel.sourceServerID
        let isDirect = nodes.contains { node in
            node.addresses.contains(channel.source) && (id == 0 || serverIDs.contains(id))
                || node.serverID == id && node.replicas.contains { $0.serverID == receiver.serverID }
        }
        if isDirect { return .direct }
        return replicas.contains { $0.serverID == id } ? .relayed : .unknown
    }
}

/// What a Galera cluster holds for applications.
public struct SiteContents: Sendable, Hashable, Codable {
    /// The names of the largest databases, then an ellipsis if there are more.
    public var databases: [String] = []
    public var tables: Int = 0
    /// The number of routines and events.
    public var programs: Int = 0
    /// The server's estimate for rows and indexes; 0 unless sizes were read.
    public var bytes: UInt64 = 0

    package static let empty: SiteContents = SiteContents()

    public var isEmpty: Bool { tables == 0 && programs == 0 }

    private static let databasesMax: Int = 20
    /// An SQL list of the schemas that every server has.
    public static let systemSchemas: SQL = "(BINARY 'mysql', 'sys', 'information_schema', 'performance_schema')"

    /// - Parameter withSizes: Also reads the sizes, for which the server opens every table.
    public static func read(_ session: SQLSession, withSizes: Bool) throws(SQLError) -> SiteContents {
        let schemas = try session.query(
            """
            SELECT TABLE_SCHEMA, COUNT(*), \(withSizes ? "SUM(DATA_LENGTH + INDEX_LENGTH)" : "0") \
            FROM information_schema.TABLES WHERE TABLE_SCHEMA NOT IN \(systemSchemas) GROUP BY 1 ORDER BY 3 DESC, 1
            """
        ).rows
        let programs = try session.query(
            """
            SELECT (SELECT COUNT(*) FROM information_schema.ROUTINES WHERE ROUTINE_SCHEMA NOT IN \(systemSchemas)) \
            + (SELECT COUNT(*) FROM information_schema.EVENTS WHERE EVENT_SCHEMA NOT IN \(systemSchemas))
            """
        ).scalar
        return SiteContents(
            databases: schemas.prefix(databasesMax).compactMap { $0[0] } + (schemas.count > databasesMax ? ["…"] : []),
            tables: schemas.compactMap { Int($0[1] ?? "") }.reduce(0, +), programs: Int(programs ?? "") ?? 0,
            bytes: schemas.compactMap { UInt64($0[2] ?? "") }.reduce(0, +))
    }
}

/// What another agent must know of a site before it admits, adopts or reloads one.
public struct SiteSummary: Sendable, Hashable, Codable {
    public var topology: SiteTopology
    public var contents: SiteContents
    /// The combined `gtid_binlog_state` of the nodes.
    public var logged: GTIDState
    /// The combined `gtid_slave_pos` of the nodes.
    public var replicated: GTIDState
    /// Whether `read_only` is off on some node.
    public var isWritable: Bool
    /// Whether clients committed while the cluster was surveyed. Only a site that asks to join measures this.
    public var isTakingWrites: Bool = false
    /// The names of the nodes that do not log in the cluster's GTID domain, as after a restart without the option file.
    public var unpreparedNodes: [String]
    /// Why the site's agent cannot send a copy; nil if it can.
    public var copyObstacle: String?
    /// Whether the site's agent can resynchronise another site; nil from an earlier release.
    public var sendsDifferences: Bool?
    /// Whether the site's agent compares checksums while the other site still computes them; nil from an earlier release.
    public var comparesConcurrently: Bool?
    /// The values of ``ComparedSettings``. Only a site that asks to join, and a survey with sizes, have them.
    public var settings: [String: String]?

    public init(_ topology: SiteTopology, contents: SiteContents, nodes: [GaleraObservation]) {
        self.topology = topology
        self.contents = contents
        logged = GTIDState(nodes.flatMap(\.binlogState.gtids))
        replicated = GTIDState(
            nodes.flatMap { node in node.slavePosition.gtids.filter { $0.domain != node.agentDomain } })
        unpreparedNodes = nodes.filter {
            $0.domain != topology.domain || $0.filters.contains { $0.name == "wsrep_gtid_mode" }
        }.map(\.nodeName)
        isWritable = nodes.contains { !$0.isReadOnly }
    }

    /// Everything that some node has logged or applied.
    public var position: GTIDPosition { GTIDPosition(logged.gtids + replicated.gtids) }
    /// Whether the cluster has data, channels or transactions outside its own domain, which could pass for the primary
    /// site's. It must then be adopted or reloaded before it follows a bridge.
    public var isInUse: Bool {
        !contents.isEmpty || !topology.channels.isEmpty || position.gtids.contains { $0.domain != topology.domain }
    }
}
