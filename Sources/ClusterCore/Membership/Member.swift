/// A member's role: whether it votes, and whether it has a database.
public enum Role: String, Sendable, Hashable, Codable, CaseIterable {
    /// A member that votes and has a database.
    case voter
    /// Votes and keeps the log, has no database and never leads.
    case witness
    /// A member that has a database but no vote.
    case learner

    public var votes: Bool {
        switch self {
        case .voter, .witness: true
        case .learner: false
        }
    }
    public var mayLead: Bool { self == .voter }
    public var hasDatabase: Bool { self != .witness }
}

/// One member of the cluster, as the replicated log knows it.
public struct Member: Sendable, Hashable, Codable {
    /// The configured `node.id`.
    public var id: String
    public var number: NodeNumber
    public var role: Role
    public var site: String
    /// `host:port` of the peer listener.
    public var address: String
    /// `host:port` of the HTTP API; empty when it is switched off.
    public var api: String
    /// The role to which this learner is promoted once it has caught up.
    public var promoteTo: Role?
    /// The Galera cluster that this member serves, if it belongs to a bridge.
    public var galera: GaleraClusterIdentity?
    /// Set on a bridge learner that votes temporarily, while leadership moves between sites.
    public var voteIsLent: Bool?
    /// Set while the agent of a bridge's primary site is being replaced. No other site takes writes meanwhile.
    public var resumesAsPrimary: Bool?
    /// The site's write lease on a bridge with automatic failover. Present while its Galera nodes may be writable.
    public var lease: SiteLeaseRecord?
    /// The id of the member's log, to which its vote is tied; nil if an older release added the member.
    public var log: LogIncarnationID?
    /// Set while the member keeps its database behind the log. It then gets no vote, and is not promoted.
    public var delayed: Bool?

    public init(
        id: String, number: NodeNumber, role: Role, site: String = "", address: String, api: String = "",
        promoteTo: Role? = nil, galera: GaleraClusterIdentity? = nil, log: LogIncarnationID? = nil
    ) {
        self.id = id
        self.number = number
        self.role = role
        self.site = site
        self.address = address
        self.api = api
        self.promoteTo = promoteTo
        self.galera = galera
        self.log = log
    }
}

public struct MemberRoleChangeRefusal: Error, Hashable, Sendable {
    public let reason: String
}

extension Member {
    /// The same member with another role. A voter loses its vote at once; a learner gets one when it has caught up.
    public func changing(to role: Role) throws(MemberRoleChangeRefusal) -> Member {
        guard self.role != .witness, promoteTo != .witness, role != .witness else {
            throw MemberRoleChangeRefusal(
                reason: "a witness has no database: remove the host, and let it join again with an empty data_dir")
        }
        var changed = self
        changed.promoteTo = nil
        switch role {
        case .voter: if self.role != .voter { changed.promoteTo = .voter }
        case .learner, .witness: changed.role = .learner
        }
        return changed
    }
}

/// Identifies the Galera cluster that a bridge member serves. Recorded in the membership when it joins.
public struct GaleraClusterIdentity: Sendable, Hashable, Codable {
    /// The cluster's `wsrep_cluster_state_uuid`, which changes if it is rebuilt.
    public var stateID: String
    /// The cluster's `wsrep_gtid_domain_id`: the GTID domain of its own writes.
    public var domain: UInt32
    /// The cluster's `gtid_binlog_state` when it joined. Transactions up to this state are not expected in the log.
    public var baseline: String
    /// The GTID state of orphan transactions that an administrator has accepted. Only this cluster has them, and they
    /// are never replicated.
    public var accepted: String?
    /// Set for a cluster that joined with data or replica channels, until it is adopted or reloaded. Meanwhile its agent
    /// neither fences it nor applies anything there.
    public var awaitsAdoption: Bool?
    /// Why the cluster's rows may differ from the log in ways that no binlog shows; nil if they cannot. (Decision 58)
    public var unproven: String?

    public init(stateID: String, domain: UInt32, baseline: String, accepted: String? = nil) {
        self.stateID = stateID
        self.domain = domain
        self.baseline = baseline
        self.accepted = accepted
    }

    public var baselineState: GTIDState { GTIDState(baseline) ?? GTIDState() }
    public var acceptedState: GTIDState { accepted.flatMap { GTIDState($0) } ?? GTIDState() }
}

extension Membership {
    private var galeraClusters: [GaleraClusterIdentity] { members.compactMap(\.galera) + (formerSites ?? []) }

    /// The GTID domains in which the sites of a bridge write, or in which a former site has written.
    public var galeraDomains: Set<UInt32> { Set(galeraClusters.map(\.domain)) }

    /// The combined GTID state of all Galera sites before they joined the bridge. Every site must contain it.
    public var galeraBaseline: GTIDState {
        var state = GTIDState()
        for galera in galeraClusters { state.advance(to: galera.baselineState) }
        return state
    }

    /// The GTIDs that a Galera site may have although the log lacks them: baselines and accepted orphans.
    public var galeraKnown: GTIDState {
        var state = galeraBaseline
        let present: [GaleraClusterIdentity] = members.compactMap(\.galera)
        // What a former site has accepted would hide the orphans of a site that uses its domain now.
        let former: [GaleraClusterIdentity] = (formerSites ?? []).filter { site in
            !present.contains { $0.domain == site.domain }
        }
        for galera in present + former { state.advance(to: galera.acceptedState) }
        return state
    }
}

/// Records in the membership that the Galera nodes of a member's site may be writable.
public struct SiteLeaseRecord: Sendable, Hashable, Codable {
    /// How long the nodes stay writable after their agent last heard from a majority.
    public var durationMS: UInt64
    /// The term in which the agent announced a clean restart, which extends the lease by ``SiteWriteLease/restartGrace``.
    public var restartTerm: Term?

    var duration: Duration { .milliseconds(durationMS) }
}
