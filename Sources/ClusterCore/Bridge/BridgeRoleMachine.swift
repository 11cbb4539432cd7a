/// The pure state machine that makes the local Galera cluster the primary or a standby site of a bridge.
///
/// A site is *closed* when all its nodes are read-only, and *open* when they are writable. Together with the checks in
/// its actions, the machine keeps these invariants:
/// - B1: At most one replica channel writes to a site. ``BridgeAction/clearChannels`` succeeds before each start.
/// - B2: No channel writes to an open site. A site is closed before it replicates, and cleared before it is opened.
/// - B3: Only the leader of an established term opens its site, which must have all that earlier terms committed.
/// - B4: A site that lost leadership is closed, and replicates only if its history is contained in the log.
/// - B5: A handover requires a closed site with all writes committed in the log, unless an administrator forces it.
/// - B6: A site that lost captured transactions takes no writes, because they would reuse those GTIDs.
/// - B10: A site that may hold a drill's writes is neither captured, nor fed, nor promoted.
///
/// ``SiteWriteLease`` keeps B7: with automatic failover, two sites are never writable at once.
public struct BridgeRoleMachine: RoleMachine, EffectBufferingRoleMachine, Hashable {
    public internal(set) var state = BridgeRoleState.waiting
    public private(set) var leadership: LocalLeadershipState = .unknown(term: .zero)
    /// Whether this agent allows the site's Galera nodes to take writes.
    public internal(set) var site = SiteWritePolicy.untouched
    public private(set) var endpoint: GaleraNodeID?

    var noEndpointReason = "no endpoint has been probed yet"
    /// Whether this site's history was compared with the log since it last took writes.
    var isCompared = false
    /// Whether every node was set read-only since the site was last open, or since the agent started.
    var isClosed = false
    /// The first LSN at which the local log differs from the cluster's; nil unless it has diverged.
    public internal(set) var divergedAt: LSN?
    var output = RoleEffectsBuffer<BridgeAction, BridgeNoticeKind>()
    /// Whether an administrator abandoned the uncaptured writes, so that no unreachable node blocks the switchover.
    public internal(set) var isAbandoned = false
    /// Whether the capture has ended during the current handover, as it does when the site crashes.
    var lostCaptureInHandover: Bool = false
    /// The number of consecutive pauses during which the primary site had no usable Galera node.
    var pausesWithoutEndpoint = 0
    /// How many pauses a primary site without a usable node stays eligible to lead. They last some seconds, enough for
    /// Galera to re-form its primary component.
    static let pausesWithoutEndpointMax = 40
    private var pausesWithoutLeader = 0
    /// How many pauses a newly started agent waits for a leader before it fences its site.
    private static let pausesWithoutLeaderMax = 15

    public init() {}

    public mutating func begin() -> BridgeEffects {
        if state == .waiting { assumeRole() }
        return output.flush()
    }

    public mutating func handle(_ event: BridgeRoleInput) -> BridgeEffects {
        if state == .stopped { return BridgeEffects() }
        switch event {
        case .leadership(let view):
            leadership = view
            leadershipChanged()
        case .endpoint(let id, let reason): endpointChanged(id, reason)
        case .finished(let id, let outcome):
            guard let action = output.finish(id) else { return BridgeEffects() }
            finished(action, outcome)
        case .captureLost(let reason): captureLost(reason)
        case .channelLost(let id, let reason): channelLost(id, reason)
        case .applierStopped(let id, let reason): applierStopped(id, reason)
        case .stepDown(let target): stepDown(target)
        case .abandon(let target): abandon(target)
        case .handOverFailed(let reason):
            if case .draining(.handingOver(let id), let term, let target) = state {
                reopen(id, term, target, reason)
            }
        case .logDiverged(let lsn): logDiverged(at: lsn)
        case .logRejoined: divergedAt = nil
        case .retry: retry()
        case .needsCopy(let need): fenceForCopy(need)
        case .replacementEnded: replacementEnded()
        case .drill(let isOpen): drill(isOpen: isOpen)
        case .drillEnded: endDrill()
        case .stop: enter(.stopped)
        }
        output.setMayLead(mayLead)
        return output.flush()
    }

    private mutating func finished(_ action: BridgeAction, _ outcome: BridgeActionResult) {
        switch state {
        case .waiting: finishedWaiting()
        case .following(let step): finishedFollowing(step, outcome)
        case .promoting(let step, let term):
            if action == .pause { retryPromotionStep(step, term) } else { finishedPromoting(step, term, outcome) }
        case .sourcing(let step, let term): finishedSourcing(step, term, outcome)
        case .draining(let step, let term, let target): finishedDraining(step, term, target, outcome)
        case .fenced:
            if action == .close {
                guard outcome == .done else { return order(.pause) }
                isClosed = true
            }
            assumeRole()
        case .diverged: finishedDiverged(action, outcome)
        case .needsCopy: finishedNeedsCopy(action, outcome)
        case .drilling, .stopped: break
        }
    }

    // MARK: Leadership

    /// Starts the transition to primary or standby that leadership requires, from `waiting` or `fenced`.
    mutating func assumeRole() {
        switch leadership {
        case .leader(let term, let noOp, settled: true):
            guard let endpoint else { return wait() }
            isCompared = false
            enter(.promoting(.comparing(endpoint), term: term), .compare(endpoint, through: noOp))
        case .follower(_, settled: true):
            isCompared = false
            follow()
        case .leader, .follower, .unknown: wait()
        }
    }

    private mutating func wait() {
        guard isIdle else { return }
        switch state {
        case .waiting: order(.pause)
        // Fencing is retried until every node is read-only.
        case .fenced: if !isClosed { order(.close) }
        case .following, .promoting, .sourcing, .draining, .diverged, .needsCopy, .drilling, .stopped: break
        }
    }

    private mutating func leadershipChanged() {
        if divergedAt != nil { return }
        switch state {
        case .waiting: assumeRole()
        case .fenced: if isIdle { assumeRole() }
        case .following: promoteIfLeader()
        case .promoting(let step, let term):
            guard !leadership.isLeader(in: term) else { return }
            let reason = "leadership of term \(term) ended during the promotion"
            // A leader's comparison allows writes that are not shipped yet, so it does not hold for a standby site.
            guard case .applying = step else { return fence(reason) }
            note(.fenced, reason)
            follow()
        case .draining(.handingOver, let term, _):
            guard !leadership.isLeader(in: term) else { return }
            note(
                .drained,
                isAbandoned
                    ? "its writes that are missing from the log were abandoned"
                    : "read-only, and everything it wrote is committed")
            isAbandoned = false
            state = .fenced(reason: "leadership was handed over")
            assumeRole()
        case .sourcing(_, let term), .draining(_, let term, _):
            if !leadership.isLeader(in: term) { fence("leadership of term \(term) ended") }
        case .diverged, .needsCopy, .drilling: resignIfLeader("this site can't serve")
        case .stopped: break
        }
    }

    /// Starts promoting a standby site. Its replica channel first applies what earlier terms committed. (B3)
    mutating func promoteIfLeader() {
        guard case .leader(let term, let noOp, settled: true) = leadership, isIdle else { return }
        switch state {
        case .following(.running(let id)):
            enter(.promoting(.applying(id), term: term), .awaitApplied(id, through: noOp))
        case .following(.faulted(_, let reason)): resignIfLeader("the applier stopped: \(reason)")
        case .waiting, .following, .promoting, .sourcing, .draining, .fenced, .diverged, .needsCopy, .drilling,
            .stopped:
            break
        }
    }

    // MARK: Endpoints

    private mutating func endpointChanged(_ new: GaleraNodeID?, _ reason: String) {
        let old = endpoint
        endpoint = new
        pausesWithoutEndpoint = 0
        if new == nil {
            noEndpointReason = reason
            if old != nil { note(.noEndpoint, reason) }
        }
        switch state {
        case .waiting: assumeRole()
        case .fenced: if isIdle { assumeRole() }
        case .following(.closing), .following(.faulted): break
        case .following(let step): if new == nil || step.endpoint != new { follow() }
        case .promoting(.comparing(let id), _):
            guard id != new else { return }
            enter(.waiting)
            assumeRole()
        case .promoting(.applying(let id), _): if id != new { follow() }
        case .promoting(.connecting(let id), let term), .promoting(.opening(let id), let term):
            if let new, new != id { connect(new, promoting: term) }
        case .sourcing(.connecting(let id), let term), .sourcing(.running(let id), let term):
            if id != new { startCapture(term) }
        case .sourcing(.searching, let term): startCapture(term)
        case .promoting(.clearing, _), .draining, .diverged, .needsCopy, .drilling, .stopped: break
        }
    }

    // MARK: Shared transitions

    mutating func setSite(_ policy: SiteWritePolicy) {
        if policy == .open { isClosed = false }
        site = policy
        output.effects.site = policy
    }

    mutating func fence(_ reason: String) {
        note(.fenced, reason)
        setSite(.closed)
        isCompared = false
        isAbandoned = false
        enter(.fenced(reason: reason), .close)
    }

    /// Checks leadership again after a pause in `waiting`, and fences the site if no leader appears in time.
    private mutating func finishedWaiting() {
        if case .unknown = leadership {
            pausesWithoutLeader += 1
            if pausesWithoutLeader >= Self.pausesWithoutLeaderMax {
                return fence("no leader was found since the agent started")
            }
        }
        assumeRole()
    }

    private var mayLead: Bool {
        switch state {
        case .sourcing: endpoint != nil || pausesWithoutEndpoint < Self.pausesWithoutEndpointMax
        case .waiting, .promoting, .draining, .fenced: endpoint != nil
        case .following(.faulted): false
        case .following: endpoint != nil
        case .diverged, .needsCopy, .drilling, .stopped: false
        }
    }
}
