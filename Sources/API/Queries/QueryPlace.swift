import APIModel
import ClusterCore
import MariaDBClient
import Statements

/// The databases that can currently serve a query received by this node.
public struct ReadPlaces: Sendable {
    /// This node's database; nil if it is not running or lags by more than `proxy.max_staleness_seconds`.
    public var here: SQLPool?
    /// Whether this node is the leader.
    public var leads: Bool
    /// The leader's API, when that is another node.
    public var leader: ForwardTarget?
    /// Why there is no leader to read from.
    public var reason: String

    public init(here: SQLPool? = nil, leads: Bool = false, leader: ForwardTarget? = nil, reason: String = "") {
        self.here = here
        self.leads = leads
        self.leader = leader
        self.reason = reason
    }
}

/// The decision where to run an HTTP query. It applies the proxy's routing rules to a request instead of a session.
enum QueryPlace: Hashable {
    /// Run on this node's database once it has reached `waitingFor`, or on the leader if it does not in time.
    case here(waitingFor: GTIDPosition?)
    case leader
    case nowhere

    struct Offer: Hashable {
        var isReadableHere: Bool
        var leadsHere: Bool
        var hasLeaderElsewhere: Bool
        /// `proxy.stale_reads`: whether replicas are read while there is no leader.
        var allowsStaleReads: Bool
    }

    init(_ route: StatementRoute, _ consistency: ReadConsistency, after: GTIDPosition, _ offer: Offer) {
        // The leader's database has every acknowledged write, so a query need not wait there.
        if offer.leadsHere, offer.isReadableHere {
            self = .here(waitingFor: nil)
            return
        }
        let mayStay: Bool =
            switch route {
            case .replica: true
            case .anywhere: !offer.hasLeaderElsewhere
            case .asBefore, .leader: false
            }
        if mayStay, !consistency.seesAllWrites, offer.isReadableHere, offer.hasLeaderElsewhere || offer.allowsStaleReads
        {
            self = .here(waitingFor: consistency != .eventual && !after.isEmpty ? after : nil)
        } else {
            self = offer.hasLeaderElsewhere ? .leader : .nowhere
        }
    }
}
