/// The pure state machine that makes the local MariaDB server a primary or a replica, as Raft's leadership requires.
///
/// It keeps these invariants:
/// - I3: The steps of a promotion happen in a fixed order.
/// - I4: The server is not writable without leadership.
/// - I5: A server in which commits may be waiting is killed, never shut down cleanly.
/// - I6: The server replicates only after its history is known to be contained in the log.
/// - I8: The server becomes writable only with everything that the log has committed.
public struct DatabaseRoleMachine: RoleMachine, EffectBufferingRoleMachine, Hashable {
    public internal(set) var state: DatabaseRoleState
    public private(set) var leadership: LocalLeadershipState = .unknown(term: .zero)

    var output = RoleEffectsBuffer<DatabaseAction, DatabaseHistoryEventKind>()
    /// How often an adopted primary has waited for leadership to be known.
    private var adoptedWaits = 0
    /// After this many pauses an adopted primary is fenced. It commits nothing, but its reads grow stale. (I4)
    private static let adoptedWaitsMax = 10
    /// The reason for restarting the primary after the current drain; nil if the drain is for a switchover.
    private var restartWhenDrained: String?

    /// The id of the last order; nil while one is in flight. If it is the same before and after a probe, the agent did
    /// not change the server during that probe.
    public var finishedOrderID: UInt64? { isIdle ? output.lastOrderID : nil }

    public init() { state = .starting }

    /// Returns the first order, which starts or adopts the server.
    public mutating func begin() -> DatabaseEffects {
        enter(.starting, .start)
        return output.flush()
    }

    public mutating func handle(_ event: DatabaseRoleInput) -> DatabaseEffects {
        if state == .stopped { return DatabaseEffects() }
        switch event {
        case .leadership(let leadership):
            self.leadership = leadership
            leadershipChanged()
        case .finished(let id, let outcome):
            guard let action = output.finish(id) else { return DatabaseEffects() }
            finished(action, outcome)
        case .serverLost(let reason): serverLost(reason)
        case .captureLost(let reason): captureLost(reason)
        case .replicaStopped(let reason): replicaStopped(reason)
        case .guaranteeBroken(let reason): note(.guaranteeBroken, reason)
        case .deviated(let reason): deviated(reason)
        case .logDiverged(let reason): logDiverged(reason)
        case .foundInLog: if state == .recovering, isIdle { order(.inspect) }
        case .trusted: trusted()
        case .rebuild(let reason): rebuild(reason)
        case .restart(let reason): restart(reason)
        case .stepDown(let target): stepDown(target)
        case .stop: enter(.stopped)
        }
        output.setMayLead(state.mayLead)
        return output.flush()
    }

    // MARK: Leadership

    private mutating func leadershipChanged() {
        switch state {
        case .recovering:
            if isIdle, leadership.isSettled { order(.inspect) }
        case .adopted:
            switch leadership {
            case .unknown: break
            case .follower: fence("another node leads term \(leadership.term)")
            case .leader(let term, _, let settled):
                if settled { enter(.promoting(.holding, term: term), .holdCommits) }
            }
        case .replica:
            promoteIfLeader()
        case .promoting(.applying, let term) where !leadership.isLeader(in: term):
            // The server is still a replica, so its channel keeps running. A restart of the channel would wait for the
            // statement being applied.
            note(.promotionFailed, "leadership of term \(term) ended during the promotion")
            enter(.replica)
            promoteIfLeader()
        case .promoting(let step, let term):
            if !leadership.isLeader(in: term) {
                abandonPromotion(step, "leadership of term \(term) ended during the promotion")
            }
        case .primary(let term), .draining(_, let term, _):
            if !leadership.isLeader(in: term) { fence("leadership of term \(term) ended") }
        case .down, .starting, .restarting, .fencing, .diverged, .needsProvision, .rebuilding, .stopped:
            break
        }
    }

    /// Starts the promotion once this term's no-op is committed. Its first step applies all earlier entries. (I3)
    private mutating func promoteIfLeader() {
        guard case .leader(let term, let noOp, settled: true) = leadership, isIdle else { return }
        enter(.promoting(.applying, term: term), .awaitApplied(through: noOp))
    }

    /// Fences the server if semi-sync may be on; otherwise inspects it to make it a replica again.
    private mutating func abandonPromotion(_ step: PromotionStep, _ reason: String) {
        note(.promotionFailed, reason)
        switch step {
        case .applying, .unfollowing: compare()
        case .holding, .attaching, .opening: fence(reason)
        }
    }

    // MARK: Outcomes

    private mutating func finished(_ action: DatabaseAction, _ outcome: RoleActionResult) {
        switch (state, outcome) {
        case (.starting, .started(let start)): started(start)
        case (.starting, .failed(let reason)): startFailed(reason)
        case (.down, _): enter(.starting, .start)
        case (.restarting, .failed(let reason)): fence("it could not be shut down cleanly: \(reason)")
        case (.restarting, _): enter(.starting, .start)
        case (.fencing, .killed): enter(.starting, .start)
        case (.fencing, .failed(let reason)):
            note(.fenced, "the kill failed and is tried again: \(reason)")
            order(action == .kill ? .pause : .kill)
        case (.fencing, _): order(.kill)
        case (.recovering, .inspected(let inspection)): inspected(inspection)
        case (.recovering, .failed): order(.pause)
        case (.recovering, _): if leadership.isSettled { order(.inspect) }
        case (.replica, .failed(let reason)): replicaStopped(reason)
        case (.replica, _): promoteIfLeader()
        case (.promoting(let step, let term), .failed(let reason)):
            abandonPromotion(step, reason)
            output.effects.resign = "the database can't be promoted in term \(term): \(reason)"
        case (.promoting(let step, let term), _): finishedPromoting(step, term)
        case (.draining(let step, let term, let target), _):
            finishedDraining(step, term, target, outcome)
        case (.adopted, _):
            adoptedWaits += 1
            if adoptedWaits < Self.adoptedWaitsMax {
                order(.pause)
            } else {
                fence("no leader was found while commits waited in it")
            }
        case (.diverged, .failed(let reason)):
            note(.diverged, "the orphans are not exported yet: \(reason)")
            order(action == .pause ? .exportOrphans : .pause)
        case (.diverged, _): if action == .pause { order(.exportOrphans) }
        case (.rebuilding, .failed(let reason)):
            note(.rebuildFailed, reason)
            // The existing data directory is started and inspected again.
            enter(.down(reason: "it could not be replaced by a copy: \(reason)"), .pause)
        case (.rebuilding, _):
            note(.rebuilt, "a copy of another member's database is in its place")
            enter(.starting, .start)
        case (.primary, _), (.needsProvision, _), (.stopped, _): break
        case (.starting, _): order(.start)
        }
    }

    private mutating func started(_ outcome: ServerStateAtStart) {
        switch outcome {
        case .fresh, .adoptedReplica:
            note(outcome == .fresh ? .started : .adopted, "read-only, waiting to be compared with the log")
            compare()
        case .adoptedPrimary:
            note(.adopted, "it was a primary; commits wait in it until leadership is known")
            state = .adopted
            adoptedWaits = 0
            leadershipChanged()
            if state == .adopted { order(.pause) }
        case .refused(let reason):
            diverge("the server refuses to start as a replica: \(reason)")
        }
    }

    private mutating func inspected(_ inspection: DatabaseLogComparison) {
        switch inspection {
        case .contained:
            note(.following, "its history is contained in the log")
            enter(.replica, .follow)
        case .orphans(let gtids):
            diverge("it holds transactions that the cluster lacks: \(gtids.abbreviated)")
        case .purged(let reason):
            note(.needsProvision, reason)
            state = .needsProvision(reason: reason)
            resignIfLeader("the database needs a copy")
        }
    }

    private mutating func finishedPromoting(_ step: PromotionStep, _ term: Term) {
        guard case .leader(term, let noOp, settled: true) = leadership else {
            return abandonPromotion(step, "leadership of term \(term) ended during the promotion")
        }
        switch step {
        case .applying: enter(.promoting(.unfollowing, term: term), .unfollow(through: noOp))
        case .unfollowing: enter(.promoting(.holding, term: term), .holdCommits)
        case .holding: enter(.promoting(.attaching, term: term), .attachCapture(term: term))
        case .attaching: enter(.promoting(.opening, term: term), .openWrites)
        case .opening:
            state = .primary(term: term)
            note(.promoted, "writable in term \(term)")
        }
    }

    private mutating func finishedDraining(
        _ step: PrimaryDrainStep, _ term: Term, _ target: NodeNumber?, _ outcome: RoleActionResult
    ) {
        if case .failed(let reason) = outcome {
            note(.drainFailed, reason)
            switch step {
            case .closing, .settling: enter(.draining(.reopening, term: term, target: target), .openWrites)
            case .releasing, .reopening: fence("the drain could neither finish nor be undone: \(reason)")
            }
            return
        }
        switch step {
        case .closing: enter(.draining(.settling, term: term, target: target), .settle)
        case .settling: enter(.draining(.releasing, term: term, target: target), .releaseCommits)
        case .releasing:
            note(.drained, "read-only, and everything it wrote is committed")
            if let reason = restartWhenDrained { return shutDown(reason) }
            handOver(to: target)
            enter(.replica, .follow)
        case .reopening:
            state = .primary(term: term)
        }
    }

    // MARK: Faults and requests

    private mutating func serverLost(_ reason: String) {
        switch state {
        case .fencing, .starting, .restarting, .down, .rebuilding, .stopped: return
        case .primary, .promoting, .draining, .adopted, .replica, .recovering, .diverged, .needsProvision:
            break
        }
        note(.lost, reason)
        resignIfLeader("the database was lost: \(reason)")
        enter(.fencing(reason: reason), .kill)
    }

    private mutating func captureLost(_ reason: String) {
        switch state {
        case .primary(let term):
            // The server is still running and its commits keep waiting, so reconnecting the capture is enough.
            note(.lost, "the dump connection: \(reason)")
            enter(.promoting(.attaching, term: term), .attachCapture(term: term))
        case .promoting(.opening, let term), .draining(.reopening, let term, _):
            enter(.promoting(.attaching, term: term), .attachCapture(term: term))
        case .draining(.settling, let term, _), .draining(.closing, let term, _):
            fence("the dump connection was lost while draining term \(term)")
        case .down, .starting, .restarting, .recovering, .adopted, .replica, .promoting, .draining, .fencing, .diverged,
            .needsProvision, .rebuilding, .stopped:
            break
        }
    }

    private mutating func deviated(_ reason: String) {
        switch state {
        case .primary(let term):
            note(.repairing, reason)
            enter(.promoting(.holding, term: term), .holdCommits)
        case .replica where isIdle:
            note(.repairing, reason)
            compare()
        case .down, .starting, .restarting, .recovering, .adopted, .replica, .promoting, .draining, .fencing, .diverged,
            .needsProvision, .rebuilding, .stopped:
            break
        }
    }

    /// Starts a rebuild, unless the database takes writes or is about to. The caller ensures that another good copy
    /// exists. (I14)
    private mutating func rebuild(_ reason: String) {
        // The export of a diverged database's orphans must finish first.
        if case .diverged = state, !isIdle { return }
        switch state {
        // A leader's database may be promoted at any moment.
        case .recovering where leadership.isLeader, .replica where leadership.isLeader: break
        case .down, .recovering, .replica, .diverged, .needsProvision:
            note(.rebuilding, reason)
            enter(.rebuilding(reason: reason), .rebuild)
        case .starting, .restarting, .adopted, .promoting, .primary, .draining, .fencing, .rebuilding, .stopped: break
        }
    }

    private mutating func trusted() {
        switch state {
        case .needsProvision: compare()
        // A diverged database is trusted only after its orphans are exported. (I6)
        case .diverged: if isIdle { compare() }
        case .down, .starting, .restarting, .recovering, .adopted, .replica, .promoting, .primary, .draining, .fencing,
            .rebuilding, .stopped:
            break
        }
    }

    /// Restarts the server cleanly. A primary is drained first, so that no commit waits in it. Its node stays the
    /// leader, because the caller has found no member that could take over.
    private mutating func restart(_ reason: String) {
        switch state {
        // A leader's database may be promoted at any moment.
        case .recovering where leadership.isLeader, .replica where leadership.isLeader: break
        case .recovering, .replica: shutDown(reason)
        case .primary(let term):
            restartWhenDrained = reason
            enter(.draining(.closing, term: term, target: nil), .closeWrites)
        case .down, .starting, .restarting, .adopted, .promoting, .draining, .fencing, .diverged, .needsProvision,
            .rebuilding, .stopped:
            break
        }
    }

    private mutating func shutDown(_ reason: String) {
        note(.restarting, reason)
        enter(.restarting(reason: reason), .shutDown)
    }

    /// Exports the transactions that only this node has. A server with waiting commits is not handled here: the loss of
    /// leadership fences it first.
    private mutating func logDiverged(_ reason: String) {
        switch state {
        case .recovering, .replica, .needsProvision: diverge(reason)
        case .down, .starting, .restarting, .adopted, .promoting, .primary, .draining, .fencing, .diverged, .rebuilding,
            .stopped:
            break
        }
    }

    private mutating func replicaStopped(_ reason: String) {
        guard state == .replica, isIdle else { return }
        note(.lost, "the replica channel: \(reason)")
        resignIfLeader("the replica channel stopped: \(reason)")
        enter(.recovering, .pause)
    }

    private mutating func stepDown(_ target: NodeNumber?) {
        switch state {
        case .primary(let term):
            restartWhenDrained = nil
            enter(.draining(.closing, term: term, target: target), .closeWrites)
        case .promoting, .replica, .recovering, .down, .starting, .restarting, .diverged, .needsProvision, .rebuilding,
            .adopted:
            if leadership.isLeader { handOver(to: target) }
        case .draining, .fencing, .stopped:
            break
        }
    }

    // MARK: Shared transitions

    /// Compares the database with the log as soon as leadership is settled. It must not replicate before that. (I6)
    private mutating func compare() {
        enter(.recovering)
        if leadership.isSettled { order(.inspect) }
    }

    private mutating func fence(_ reason: String) {
        note(.fenced, reason)
        enter(.fencing(reason: reason), .kill)
    }

    private mutating func startFailed(_ reason: String) {
        note(.lost, "it does not start: \(reason)")
        resignIfLeader("the database does not start: \(reason)")
        enter(.down(reason: reason), .pause)
    }

    private mutating func diverge(_ reason: String) {
        note(.diverged, reason)
        resignIfLeader("the database has diverged")
        enter(.diverged(reason: reason), .exportOrphans)
    }
}
