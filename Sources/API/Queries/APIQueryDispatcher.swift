import APIModel
import ClusterCore
import Statements

/// Routes a query to the local database or to the leader, and starts it if it runs locally.
public struct APIQueryDispatcher: Sendable {
    /// The maximum size of a result row. A session buffers one row at a time.
    public static let rowBytesMax = 32 << 20

    let cluster: any APIClusterStateProvider
    let settings: APIReadWriteSettings

    enum DispatchOutcome: Sendable {
        case here(APIQueryHandle)
        case forward(LeaderAPITarget)
    }

    /// - Parameter wasForwarded: Whether another member forwarded the query. If so, it is not forwarded again.
    func dispatch(
        _ request: APIQueryRequest, _ format: QueryResponseFormat, integers: JSONBigIntEncoding, wasForwarded: Bool,
        onRunning: @Sendable (APIQueryHandle) -> Void
    ) async throws(HTTPProblem) -> DispatchOutcome {
        let targets = await cluster.readTargets()
        let consistency = request.consistency(nodeDefault: settings.readConsistency)
        let availability = APIQueryDestination.ReadAvailability(
            isReadableHere: targets.here != nil, leadsHere: targets.leads,
            hasLeaderElsewhere: targets.leader != nil && !wasForwarded, allowsStaleReads: settings.allowsStaleReads)
        switch APIQueryDestination(request.statement.route, consistency, after: request.after, availability) {
        case .leader: return try forward(targets, wasForwarded)
        case .nowhere: throw unavailable(targets, wasForwarded)
        case .here(let waitingFor):
            guard let pool = targets.here else { throw unavailable(targets, wasForwarded) }
            let query = try APIQueryHandle(
                request, format, integers: request.bigIntegers ?? integers,
                start: APIQueryStart(
                    after: request.after, waits: waitingFor != nil, isFresh: consistency.seesAllWrites, targets),
                settings: settings,
                on: pool)
            onRunning(query)
            let first = await query.first()
            if case .replicaBehind? = first.end { return try forward(targets, wasForwarded) }
            if targets.leads, consistency.seesAllWrites, await !cluster.holdsLease() {
                query.stop()
                throw .unavailable(
                    """
                    This node is not certain that it is still the only leader. Nothing was read. Try again; if it \
                    persists, see `wolfscale members`.
                    """, retryAfterSeconds: 1
                )
            }
            return .here(query)
        }
    }

    private func forward(_ targets: APIReadTargets, _ wasForwarded: Bool) throws(HTTPProblem) -> DispatchOutcome {
        guard let leader = targets.leader, !wasForwarded else { throw unavailable(targets, wasForwarded) }
        return .forward(leader)
    }

    private func unavailable(_ targets: APIReadTargets, _ wasForwarded: Bool) -> HTTPProblem {
        let reason =
            wasForwarded
            ? "The leader changed while the request was in flight."
            : targets.reason.isEmpty ? "This node's database has not caught up yet." : targets.reason
        return .unavailable(
            "\(reason.withFullStop) Nothing was read. Try again; if it persists, see `wolfscale status`.",
            retryAfterSeconds: 1)
    }
}

/// The decision where to run an HTTP query. It applies the proxy's routing rules to a request instead of a session.
enum APIQueryDestination: Hashable {
    /// Run on this node's database once it has reached `waitingFor`, or on the leader if it does not in time.
    case here(waitingFor: GTIDPosition?)
    case leader
    case nowhere

    struct ReadAvailability: Hashable {
        var isReadableHere: Bool
        var leadsHere: Bool
        var hasLeaderElsewhere: Bool
        /// `proxy.stale_reads`: whether replicas are read while there is no leader.
        var allowsStaleReads: Bool
    }

    init(_ route: StatementRoute, _ consistency: ReadConsistency, after: GTIDPosition, _ availability: ReadAvailability)
    {
        // The leader's database has every acknowledged write, so a query need not wait there.
        if availability.leadsHere, availability.isReadableHere {
            self = .here(waitingFor: nil)
            return
        }
        let mayStay: Bool =
            switch route {
            case .replica: true
            case .anywhere: !availability.hasLeaderElsewhere
            case .asBefore, .leader: false
            }
        if mayStay, !consistency.seesAllWrites, availability.isReadableHere,
            availability.hasLeaderElsewhere || availability.allowsStaleReads
        {
            self = .here(waitingFor: consistency != .eventual && !after.isEmpty ? after : nil)
        } else {
            self = availability.hasLeaderElsewhere ? .leader : .nowhere
        }
    }
}
