/// Decides what the local database must be, and by which steps it gets there. A pure value: events in, effects out.
///
/// It keeps the invariants I3 (the order of promotion), I4 (not writable without leadership), I5 (a server in which commits may wait
/// is killed, never stopped politely), I6 (nothing is followed before its history is known to be contained in the log) and
/// I8 (writable only with everything that the log has committed).
///
/// One order is under way at a time. A newer order supersedes it: the runtime drops the old one's work, and its outcome, should it
/// still come, is ignored by its id.
public struct DatabaseRole: RoleMachine, Sendable, Hashable {
    public private(set) var state: DatabaseState
    public private(set) var leadership: LeadershipView = .unknown(term: .zero)

    private var underWay: RoleOrder<DatabaseAction>?
    private var lastOrderID: UInt64 = 0
    private var mayLead = false
    /// How often an adopted primary has waited for leadership to be known.
    private var adoptedWaits = 0
    /// Then it is fenced: nothing commits in it, but its reads grow older and older. (I4)
    private static let adoptedWaitsMax = 10
    /// Why a primary that is being drained is then restarted. Nil for a switchover.
    private var restartWhenDrained: String?

    /// The last order, once it has finished; nil while one is in flight. If this is the same before and after a probe, the agent did not
    /// change the server during that probe.
    public var finishedOrderID: UInt64? { underWay == nil ? lastOrderID : nil }

    /// A node whose database has not been looked at yet. ``begin()`` gives the first order.
    public init() { state = .starting }

    /// The first order: start the server, or adopt it.
    public mutating func begin() -> DatabaseEffects {
        var effects = DatabaseEffects()
        enter(.starting, .start, &effects)
        return effects
    }

    public mutating func handle(_ event: DatabaseEvent) -> DatabaseEffects {
        var effects = DatabaseEffects()
        if state == .stopped { return effects }
        switch event {
        case .leadership(let leadership):
            self.leadership = leadership
            leadershipChanged(&effects)
        case .finished(let id, let outcome):
            guard let order = underWay, order.id == id else { return effects }
            underWay = nil
            finished(order.action, outcome, &effects)
        case .serverLost(let reason): serverLost(reason, &effects)
        case .captureLost(let reason): captureLost(reason, &effects)
        case .replicaStopped(let reason): replicaStopped(reason, &effects)
        case .guaranteeBroken(let reason): note(.guaranteeBroken, reason, &effects)
        case .deviated(let reason): deviated(reason, &effects)
        case .logDiverged(let reason): logDiverged(reason, &effects)
        case .foundInLog: if state == .recovering, underWay == nil { order(.inspect, &effects) }
        case .trusted: trusted(&effects)
        case .rebuild(let reason): rebuild(reason, &effects)
        case .restart(let reason): restart(reason, &effects)
        case .stepDown(let target): stepDown(target, &effects)
        case .stop:
            state = .stopped
            underWay = nil
        }
        if state.mayLead != mayLead {
            mayLead = state.mayLead
            effects.mayLead = mayLead
        }
        return effects
    }

    /// Whether `order` is the one whose outcome is awaited. The runtime asks before each irreversible act.
    public func isCurrent(_ order: RoleOrder<DatabaseAction>) -> Bool { underWay == order }

    // MARK: Leadership

    private mutating func leadershipChanged(_ effects: inout DatabaseEffects) {
        switch state {
        case .recovering:
            if underWay == nil, leadership.isSettled { order(.inspect, &effects) }
        case .adopted:
            switch leadership {
            case .unknown: break
            case .follower: fence("another node leads term \(leadership.term)", &effects)
            case .leader(let term, _, let settled):
                if settled { enter(.promoting(.holding, term: term), .holdCommits, &effects) }
            }
        case .replica:
            promoteIfLeader(&effects)
        case .promoting(.applying, let term) where !leadership.isOwn(in: term):
            // Nothing has changed yet. Starting the replica channel anew would wait for the statement that it is applying.
            note(.promotionFailed, "leadership of term \(term) ended during the promotion", &effects)
            (state, underWay) = (.replica, nil)
            promoteIfLeader(&effects)
        case .promoting(let step, let term):
            if !leadership.isOwn(in: term) {
                abandonPromotion(step, "leadership of term \(term) ended during the promotion", &effects)
            }
        case .primary(let term), .draining(_, let term, _):
            if !leadership.isOwn(in: term) { fence("leadership of term \(term) ended", &effects) }
        case .down, .starting, .restarting, .fencing, .diverged, .needsProvision, .rebuilding, .stopped:
            break
        }
    }

    /// Everything before the no-op is applied next, once the no-op is committed. (I3, first condition)
    private mutating func promoteIfLeader(_ effects: inout DatabaseEffects) {
        guard case .leader(let term, let noOp, settled: true) = leadership, underWay == nil else { return }
        enter(.promoting(.applying, term: term), .awaitApplied(through: noOp), &effects)
    }

    /// Before commits could wait the server goes on following, if its history allows that; after that it is fenced.
    private mutating func abandonPromotion(_ step: PromotionStep, _ reason: String, _ effects: inout DatabaseEffects) {
        note(.promotionFailed, reason, &effects)
        switch step {
        case .applying, .unfollowing: compare(&effects)
        case .holding, .attaching, .opening: fence(reason, &effects)
        }
    }

    // MARK: Outcomes

    private mutating func finished(
        _ action: DatabaseAction, _ outcome: DatabaseOutcome, _ effects: inout DatabaseEffects
    ) {
        switch (state, outcome) {
        case (.starting, .started(let start)): started(start, &effects)
        case (.starting, .failed(let reason)): goDown(reason, &effects)
        case (.down, _): enter(.starting, .start, &effects)
        case (.restarting, .failed(let reason)): fence("it could not be stopped in order: \(reason)", &effects)
        case (.restarting, _): enter(.starting, .start, &effects)
        case (.fencing, .killed): enter(.starting, .start, &effects)
        case (.fencing(let why), .failed(let reason)):
            state = .fencing(reason: why)
            note(.fenced, "the kill failed and is tried again: \(reason)", &effects)
            order(action == .kill ? .pause : .kill, &effects)
        case (.fencing, _): order(.kill, &effects)
        case (.recovering, .inspected(let inspection)): inspected(inspection, &effects)
        case (.recovering, .failed): order(.pause, &effects)
        case (.recovering, _): if leadership.isSettled { order(.inspect, &effects) }
        case (.replica, .failed(let reason)): replicaStopped(reason, &effects)
        case (.replica, _): promoteIfLeader(&effects)
        case (.promoting(let step, let term), .failed(let reason)):
            abandonPromotion(step, reason, &effects)
            effects.resign = "the database can't be promoted in term \(term): \(reason)"
        case (.promoting(let step, let term), _): promoted(step, term, &effects)
        case (.draining(let step, let term, let target), _):
            drained(step, term, target, outcome, &effects)
        case (.adopted, _):
            adoptedWaits += 1
            if adoptedWaits < Self.adoptedWaitsMax {
                order(.pause, &effects)
            } else {
                fence("no leader was found while commits waited in it", &effects)
            }
        case (.diverged, .failed(let reason)):
            note(.diverged, "the orphans are not exported yet: \(reason)", &effects)
            order(action == .pause ? .exportOrphans : .pause, &effects)
        case (.diverged, _): if action == .pause { order(.exportOrphans, &effects) }
        case (.rebuilding, .failed(let reason)):
            note(.rebuildFailed, reason, &effects)
            // What is there is started again, and judged anew.
            enter(.down(reason: "it could not be replaced by a copy: \(reason)"), .pause, &effects)
        case (.rebuilding, _):
            note(.rebuilt, "a copy of another member's database is in its place", &effects)
            enter(.starting, .start, &effects)
        case (.primary, _), (.needsProvision, _), (.stopped, _): break
        case (.starting, _): order(.start, &effects)
        }
    }

    private mutating func started(_ outcome: StartOutcome, _ effects: inout DatabaseEffects) {
        switch outcome {
        case .fresh, .adoptedReplica:
            note(outcome == .fresh ? .started : .adopted, "read-only, waiting to be compared with the log", &effects)
            state = .recovering
            if leadership.isSettled { order(.inspect, &effects) }
        case .adoptedPrimary:
            note(.adopted, "it was a primary; commits wait in it until leadership is known", &effects)
            state = .adopted
            adoptedWaits = 0
            leadershipChanged(&effects)
            if state == .adopted { order(.pause, &effects) }
        case .refused(let reason):
            diverge("the server refuses to start as a replica: \(reason)", &effects)
        }
    }

    private mutating func inspected(_ inspection: HistoryComparison, _ effects: inout DatabaseEffects) {
        switch inspection {
        case .contained:
            note(.following, "its history is contained in the log", &effects)
            enter(.replica, .follow, &effects)
        case .orphans(let gtids):
            let listed = gtids.prefix(5).map(\.description).joined(separator: ", ")
            let more = gtids.count > 5 ? ", …" : ""
            diverge("it holds transactions that the cluster has not: \(listed)\(more)", &effects)
        case .purged(let reason):
            note(.needsProvision, reason, &effects)
            state = .needsProvision(reason: reason)
            resignIfLeader("the database needs a copy", &effects)
        }
    }

    private mutating func promoted(_ step: PromotionStep, _ term: Term, _ effects: inout DatabaseEffects) {
        guard case .leader(term, let noOp, settled: true) = leadership else {
            return abandonPromotion(step, "leadership of term \(term) ended during the promotion", &effects)
        }
        switch step {
        case .applying: enter(.promoting(.unfollowing, term: term), .unfollow(through: noOp), &effects)
        case .unfollowing: enter(.promoting(.holding, term: term), .holdCommits, &effects)
        case .holding: enter(.promoting(.attaching, term: term), .attachCapture(term: term), &effects)
        case .attaching: enter(.promoting(.opening, term: term), .openWrites, &effects)
        case .opening:
            state = .primary(term: term)
            note(.promoted, "writable in term \(term)", &effects)
        }
    }

    private mutating func drained(
        _ step: DrainStep, _ term: Term, _ target: NodeNumber?, _ outcome: DatabaseOutcome,
        _ effects: inout DatabaseEffects
    ) {
        if case .failed(let reason) = outcome {
            note(.drainFailed, reason, &effects)
            switch step {
            case .closing, .settling: enter(.draining(.reopening, term: term, target: target), .openWrites, &effects)
            case .releasing, .reopening: fence("the drain could neither finish nor be undone: \(reason)", &effects)
            }
            return
        }
        switch step {
        case .closing: enter(.draining(.settling, term: term, target: target), .settle, &effects)
        case .settling: enter(.draining(.releasing, term: term, target: target), .releaseCommits, &effects)
        case .releasing:
            note(.drained, "read-only, and everything it wrote is committed", &effects)
            if let reason = restartWhenDrained { return shutDown(reason, &effects) }
            effects.handOver = .init(target: target)
            enter(.replica, .follow, &effects)
        case .reopening:
            state = .primary(term: term)
        }
    }

    // MARK: Losses

    private mutating func serverLost(_ reason: String, _ effects: inout DatabaseEffects) {
        switch state {
        case .fencing, .starting, .restarting, .down, .rebuilding, .stopped: return
        case .primary, .promoting, .draining, .adopted, .replica, .recovering, .diverged, .needsProvision:
            break
        }
        note(.lost, reason, &effects)
        resignIfLeader("the database was lost: \(reason)", &effects)
        enter(.fencing(reason: reason), .kill, &effects)
    }

    private mutating func captureLost(_ reason: String, _ effects: inout DatabaseEffects) {
        switch state {
        case .primary(let term):
            // Commits keep waiting meanwhile; the server lives, so the dump connection is made again in place.
            note(.lost, "the dump connection: \(reason)", &effects)
            enter(.promoting(.attaching, term: term), .attachCapture(term: term), &effects)
        case .promoting(.opening, let term), .draining(.reopening, let term, _):
            enter(.promoting(.attaching, term: term), .attachCapture(term: term), &effects)
        case .draining(.settling, let term, _), .draining(.closing, let term, _):
            fence("the dump connection was lost while draining term \(term)", &effects)
        case .down, .starting, .restarting, .recovering, .adopted, .replica, .promoting, .draining, .fencing, .diverged,
            .needsProvision, .rebuilding, .stopped:
            break
        }
    }

    private mutating func deviated(_ reason: String, _ effects: inout DatabaseEffects) {
        switch state {
        case .primary(let term):
            note(.repairing, reason, &effects)
            enter(.promoting(.holding, term: term), .holdCommits, &effects)
        case .replica where underWay == nil:
            note(.repairing, reason, &effects)
            compare(&effects)
        case .down, .starting, .restarting, .recovering, .adopted, .replica, .promoting, .draining, .fencing, .diverged,
            .needsProvision, .rebuilding, .stopped:
            break
        }
    }

    /// Only of a database that serves no writes and is not about to. Whoever asks knows that another good copy exists. (I14)
    private mutating func rebuild(_ reason: String, _ effects: inout DatabaseEffects) {
        // Its orphans are being exported.
        if case .diverged = state, underWay != nil { return }
        switch state {
        // A leader that may be promoted in a moment.
        case .recovering where leadership.isLeader, .replica where leadership.isLeader: break
        case .down, .recovering, .replica, .diverged, .needsProvision:
            note(.rebuilding, reason, &effects)
            enter(.rebuilding(reason: reason), .rebuild, &effects)
        case .starting, .restarting, .adopted, .promoting, .primary, .draining, .fencing, .rebuilding, .stopped: break
        }
    }

    private mutating func trusted(_ effects: inout DatabaseEffects) {
        switch state {
        case .needsProvision: compare(&effects)
        // Not before its orphans are exported. (I6)
        case .diverged: if underWay == nil { compare(&effects) }
        case .down, .starting, .restarting, .recovering, .adopted, .replica, .promoting, .primary, .draining, .fencing,
            .rebuilding, .stopped:
            break
        }
    }

    /// No commit waits in a replica. A primary is drained first: its node goes on leading, since whoever asks knows that nobody
    /// could take over.
    private mutating func restart(_ reason: String, _ effects: inout DatabaseEffects) {
        switch state {
        // A leader that may be promoted in a moment.
        case .recovering where leadership.isLeader, .replica where leadership.isLeader: break
        case .recovering, .replica: shutDown(reason, &effects)
        case .primary(let term):
            restartWhenDrained = reason
            enter(.draining(.closing, term: term, target: nil), .closeWrites, &effects)
        case .down, .starting, .restarting, .adopted, .promoting, .draining, .fencing, .diverged, .needsProvision,
            .rebuilding, .stopped:
            break
        }
    }

    private mutating func shutDown(_ reason: String, _ effects: inout DatabaseEffects) {
        note(.restarting, reason, &effects)
        enter(.restarting(reason: reason), .shutDown, &effects)
    }

    /// What only this node has is exported first. A database that may hold waiting commits is fenced before, by the loss of leadership.
    private mutating func logDiverged(_ reason: String, _ effects: inout DatabaseEffects) {
        switch state {
        case .recovering, .replica, .needsProvision: diverge(reason, &effects)
        case .down, .starting, .restarting, .adopted, .promoting, .primary, .draining, .fencing, .diverged, .rebuilding,
            .stopped:
            break
        }
    }

    private mutating func replicaStopped(_ reason: String, _ effects: inout DatabaseEffects) {
        guard state == .replica, underWay == nil else { return }
        note(.lost, "the replica channel: \(reason)", &effects)
        resignIfLeader("the replica channel stopped: \(reason)", &effects)
        state = .recovering
        order(.pause, &effects)
    }

    private mutating func stepDown(_ target: NodeNumber?, _ effects: inout DatabaseEffects) {
        switch state {
        case .primary(let term):
            restartWhenDrained = nil
            enter(.draining(.closing, term: term, target: target), .closeWrites, &effects)
        case .promoting, .replica, .recovering, .down, .starting, .restarting, .diverged, .needsProvision, .rebuilding,
            .adopted:
            if case .leader = leadership { effects.handOver = .init(target: target) }
        case .draining, .fencing, .stopped:
            break
        }
    }

    // MARK: Small parts

    /// Nothing follows before its history is known to be in the log. (I6)
    private mutating func compare(_ effects: inout DatabaseEffects) {
        state = .recovering
        underWay = nil
        if leadership.isSettled { order(.inspect, &effects) }
    }

    private mutating func order(_ action: DatabaseAction, _ effects: inout DatabaseEffects) {
        lastOrderID += 1
        let order = RoleOrder(id: lastOrderID, action: action)
        underWay = order
        effects.order = order
    }

    private mutating func enter(_ state: DatabaseState, _ action: DatabaseAction, _ effects: inout DatabaseEffects) {
        self.state = state
        order(action, &effects)
    }

    private mutating func fence(_ reason: String, _ effects: inout DatabaseEffects) {
        note(.fenced, reason, &effects)
        enter(.fencing(reason: reason), .kill, &effects)
    }

    private mutating func goDown(_ reason: String, _ effects: inout DatabaseEffects) {
        note(.lost, "it does not start: \(reason)", &effects)
        resignIfLeader("the database does not start: \(reason)", &effects)
        enter(.down(reason: reason), .pause, &effects)
    }

    private mutating func diverge(_ reason: String, _ effects: inout DatabaseEffects) {
        note(.diverged, reason, &effects)
        resignIfLeader("the database has diverged", &effects)
        enter(.diverged(reason: reason), .exportOrphans, &effects)
    }

    private func resignIfLeader(_ reason: String, _ effects: inout DatabaseEffects) {
        if case .leader = leadership { effects.resign = reason }
    }

    private func note(_ kind: DatabaseNotice.Kind, _ reason: String, _ effects: inout DatabaseEffects) {
        effects.notes.append(DatabaseNotice(kind: kind, reason: reason))
    }
}
