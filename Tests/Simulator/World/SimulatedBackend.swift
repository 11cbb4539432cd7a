import ClusterCore
import NIOCore
import Platform
import Reconciler

/// A simulated world whose databases are driven by the production ``RoleReconciler``. `index` identifies a node.
///
/// The methods throw when an invariant is violated.
@NodeLoop
protocol BackendModel: AnyObject, Sendable {
    associatedtype Machine: RoleMachine

    var scheduler: ActionScheduler { get }

    /// Starts an action. A later step of the simulation finishes it.
    func begin(_ pending: PendingAction<Machine>, at index: Int)
    func report(_ notice: Machine.Effects.Notice, at index: Int) throws
    func setMayLead(_ mayLead: Bool, at index: Int) throws
    func resign(at index: Int) throws
    func handOver(to target: NodeNumber?, at index: Int) throws
    static func failure(_ reason: String) -> Machine.Event.Outcome
}

/// One agent process: a production ``RoleReconciler``, connected to a ``BackendModel`` in place of a real backend.
@NodeLoop
final class SimulatedBackend<Model: BackendModel>: RoleActionExecutor {
    typealias Machine = Model.Machine

    let reconciler: RoleReconciler<Machine>
    let vetoesLeadership = false
    private unowned let model: Model
    private let index: Int
    /// The actions whose tasks may still be suspended.
    private var actions: [PendingAction<Machine>] = []

    init(_ machine: Machine, in model: Model, at index: Int) {
        self.model = model
        self.index = index
        reconciler = RoleReconciler(
            machine, leadership: SimulatedLeadership(model, at: index), logger: SimulatedNode.logger)
        reconciler.executor = self
    }

    /// Ends the process abruptly, and with it all of its tasks.
    func crash() {
        reconciler.executor = nil
        reconciler.cancelAction()
        for action in exchange(&actions, with: []) { action.abort() }
    }

    func willApply(_ effects: Machine.Effects) {
        if effects.order != nil { model.scheduler.hasNewTasks = true }
    }

    func perform(_ action: Machine.Effects.Action) async throws -> Machine.Event.Outcome {
        guard reconciler.executor != nil else { throw CancellationError() }
        let pending = PendingAction<Machine>(action, scheduler: model.scheduler)
        actions = actions.filter { $0.result == nil } + [pending]
        model.begin(pending, at: index)
        return try await pending.outcome()
    }

    func failed(_ action: Machine.Effects.Action, _ error: any Error) -> Machine.Event.Outcome {
        Model.failure("\(error)")
    }

    func report(_ notice: Machine.Effects.Notice) { model.scheduler.check { try model.report(notice, at: index) } }
    func handOver(to target: NodeNumber?) { model.scheduler.check { try model.handOver(to: target, at: index) } }
}

@NodeLoop
private final class SimulatedLeadership<Model: BackendModel>: LeaderCandidacy {
    private unowned let model: Model
    private let index: Int

    init(_ model: Model, at index: Int) {
        self.model = model
        self.index = index
    }

    var mayLead = false {
        didSet { model.scheduler.check { try model.setMayLead(mayLead, at: index) } }
    }

    func resign(_ reason: String) { model.scheduler.check { try model.resign(at: index) } }
}

/// An action whose task is suspended until the simulation provides the outcome.
@NodeLoop
final class PendingAction<Machine: RoleMachine> {
    private struct Failure: Error, CustomStringConvertible {
        let description: String
    }

    let action: Machine.Effects.Action
    /// Whether the task was cancelled. A statement that it has sent may still reach the database.
    private(set) var isCancelled = false
    private let scheduler: ActionScheduler
    fileprivate private(set) var result: Result<Machine.Event.Outcome, any Error>?
    private var continuation: CheckedContinuation<Machine.Event.Outcome, any Error>?

    fileprivate init(_ action: Machine.Effects.Action, scheduler: ActionScheduler) {
        self.action = action
        self.scheduler = scheduler
    }

    func finish(_ outcome: Machine.Event.Outcome) { resume(with: .success(outcome)) }
    /// Makes the action throw, which is how a real backend fails.
    func fail(_ reason: String) { resume(with: .failure(Failure(description: reason))) }
    func abort() { resume(with: .failure(CancellationError())) }

    fileprivate func outcome() async throws -> Machine.Event.Outcome {
        scheduler.runningTasks += 1
        defer { scheduler.runningTasks -= 1 }
        return try await withTaskExecutorPreference(LoopTaskExecutor.shared) {
            try await withTaskCancellationHandler {
                try await withCheckedThrowingContinuation { suspend($0) }
            } onCancel: {
                NodeLoop.assumeIsolated { isCancelled = true }
            }
        }
    }

    private func suspend(_ continuation: CheckedContinuation<Machine.Event.Outcome, any Error>) {
        if let result { return continuation.resume(with: result) }
        self.continuation = continuation
        scheduler.runningTasks -= 1
    }

    private func resume(with result: Result<Machine.Event.Outcome, any Error>) {
        self.result = result
        guard let continuation = continuation.take() else { return }
        scheduler.runningTasks += 1
        continuation.resume(with: result)
    }
}

/// Runs the reconcilers' tasks between two steps of a simulation, so that a seed replays exactly.
@NodeLoop
final class ActionScheduler {
    /// Whether a reconciler has created a task. ``NodeLoop`` is FIFO, so that task starts within one yield.
    fileprivate var hasNewTasks = false
    /// The tasks that are about to wait for a ``PendingAction``, or are returning from one.
    fileprivate var runningTasks = 0
    private var violation: (any Error)?

    /// Runs a callback of the reconciler, which cannot throw. ``endStep()`` throws its error.
    fileprivate func check(_ body: () throws -> Void) {
        do { try body() } catch { violation = violation ?? error }
    }

    /// Returns when every task has ended or waits for a ``PendingAction``.
    func endStep() async throws {
        while exchange(&hasNewTasks, with: false) || runningTasks > 0 {
            await withTaskExecutorPreference(LoopTaskExecutor.shared) { await Task.yield() }
        }
        if let violation { throw violation }
    }
}

/// Keeps a task on the thread of ``NodeLoop``. By default, a task that resumes passes through the global thread pool
/// before it returns to its actor, which is slow on a busy host.
private final class LoopTaskExecutor: TaskExecutor {
    static let shared = LoopTaskExecutor()

    func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        NodeLoop.eventLoop.execute { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }
}
