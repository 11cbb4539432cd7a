/// Identifies the Galera cluster that a bridge member serves. Recorded in the membership when it joins.
public struct GaleraIdentity: Sendable, Hashable, Codable {
    /// The cluster's `wsrep_cluster_state_uuid`, which changes if it is rebuilt.
    public var stateID: String
    /// The cluster's `wsrep_gtid_domain_id`: the GTID domain of its own writes.
    public var domain: UInt32
    /// The cluster's `gtid_binlog_state` when it joined. Transactions up to this state are not expected in the log.
    public var baseline: String
    /// The GTID state of orphan transactions that an administrator has accepted. Only this cluster has them, and they
    /// are never replicated.
    public var accepted: String?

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
    /// The combined GTID state of all Galera sites before they joined the bridge. Every site must contain it.
    public var galeraBaseline: GTIDState {
        var state = GTIDState()
        for member in members { if let galera = member.galera { state.advance(to: galera.baselineState) } }
        return state
    }

    /// The GTIDs that a Galera site may have although the log lacks them: baselines and accepted orphans.
    public var galeraKnown: GTIDState {
        var state = galeraBaseline
        for member in members { if let galera = member.galera { state.advance(to: galera.acceptedState) } }
        return state
    }
}
