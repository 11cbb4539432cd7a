import ClusterCore
import Logging
import Platform

/// The side of a backend that its ``RoleReconciler`` drives.
@NodeLoop
package protocol RoleActionExecutor<Machine>: AnyObject, Sendable {
    associatedtype Machine: RoleMachine

    /// Called synchronously after each transition, before any of its effects is applied.
    func willApply(_ effects: Machine.Effects)
    /// Performs one action on the database. The task is cancelled when another action supersedes it.
    func perform(_ action: Machine.Effects.Action) async throws -> Machine.Event.Outcome
    /// Reports an action that has thrown without being cancelled, and returns its outcome.
    func failed(_ action: Machine.Effects.Action, _ error: any Error) -> Machine.Event.Outcome
    func report(_ notice: Machine.Effects.Notice)
    /// Transfers leadership after the database is drained. A nil target selects the best successor.
    func handOver(to target: NodeNumber?)
    /// Whether something outside the state machine, such as a hung disk, makes this node ineligible to lead.
    var vetoesLeadership: Bool { get }
    /// Called just before Raft learns that this node may no longer lead.
    func willBecomeIneligible()
    /// Lets the backend hide a change of leader from the state machine.
    func effectiveLeadership(_ view: LocalLeadershipState) -> LocalLeadershipState
}

extension RoleActionExecutor {
    package func willBecomeIneligible() {}
    package func effectiveLeadership(_ view: LocalLeadershipState) -> LocalLeadershipState { view }
}

/// What a ``RoleReconciler`` needs from consensus.
@NodeLoop
package protocol LeaderCandidacy: AnyObject, Sendable {
    /// Whether Raft may elect this node as a leader that serves clients.
    var mayLead: Bool { get set }
    func resign(_ reason: String)
}

/// The control loop of every backend: feeds events to its state machine, runs the resulting action, and feeds the
/// outcome back. At most one action is in flight.
@NodeLoop
package final class RoleReconciler<Machine: RoleMachine> {
    package private(set) var machine: Machine
    /// The backend that performs the actions. It owns this reconciler, and sets itself here before any event.
    package weak var executor: (any RoleActionExecutor<Machine>)?
    private let leadership: any LeaderCandidacy
    private let logger: Logger
    private var action: Task<Void, Never>?
    private var raftLeadership: LocalLeadershipState?
    /// Whether the state machine considers the database fit to be the primary.
    private var canLead = false

    package init(_ machine: Machine, leadership: any LeaderCandidacy, logger: Logger) {
        self.machine = machine
        self.leadership = leadership
        self.logger = logger
    }

    package func start() {
        precondition(executor != nil, "the first action would be lost without an executor")
        apply(machine.begin())
    }

    package func handle(_ event: Machine.Event) { apply(machine.handle(event)) }

    /// Stops issuing actions, and leaves the database as it is.
    package func stop() {
        handle(.stop)
        cancelAction()
    }

    package func cancelAction() { action?.cancel() }
    package func waitForAction() async { await action?.value }

    package func leadershipChanged(to view: LocalLeadershipState) {
        raftLeadership = view
        updateLeadership()
    }

    /// Rechecks what can change without an event: whether this node may lead, and which leader the backend acts on.
    package func reconcile() {
        updateEligibility()
        updateLeadership()
    }

    private func updateLeadership() {
        guard let raftLeadership, let view = executor?.effectiveLeadership(raftLeadership) else { return }
        if view != machine.leadership { handle(.leadership(view)) }
    }

    private func updateEligibility() {
        let mayLead = canLead && executor?.vetoesLeadership == false
        guard mayLead != leadership.mayLead else { return }
        if !mayLead { executor?.willBecomeIneligible() }
        leadership.mayLead = mayLead
    }

    private func apply(_ effects: Machine.Effects) {
        guard let executor else { return }
        executor.willApply(effects)
        // The order comes first, because the other effects may re-enter this method with a newer one.
        if let order = effects.order { begin(order, on: executor) }
        for notice in effects.notes { executor.report(notice) }
        if let mayLead = effects.mayLead {
            canLead = mayLead
            updateEligibility()
        }
        if let reason = effects.resign { leadership.resign(reason) }
        if let handOver = effects.handOver { executor.handOver(to: handOver.target) }
    }

    private func begin(_ order: RoleActionRequest<Machine.Effects.Action>, on executor: any RoleActionExecutor<Machine>)
    {
        cancelAction()
        logger.debug("database: \(order.action)", metadata: ["order": "\(order.id)"])
        action = Task {
            do {
                let outcome = try await executor.perform(order.action)
                if !Task.isCancelled { handle(.finished(order.id, outcome)) }
            } catch {
                if !Task.isCancelled { handle(.finished(order.id, executor.failed(order.action, error))) }
            }
        }
    }
}
