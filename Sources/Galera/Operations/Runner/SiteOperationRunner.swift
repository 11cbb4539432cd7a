import APIModel
import ClusterCore
import Foundation
import Jobs
import Logging
import Platform
import Replication

/// The state of an operation's latest run. Only the runner changes its outcome.
@NodeLoop
final class OperationProgress {
    enum Outcome: Equatable {
        case running
        case finished
        case failed
        case abandoned(because: String)
    }

    /// Nil until the operation has been started.
    fileprivate(set) var outcome: Outcome?
    /// The error of the last attempt; nil after a success.
    fileprivate(set) var failure: String?
    fileprivate(set) var consecutiveFailures: Int = 0
    var step: String = ""

    var isAbandoned: Bool { if case .abandoned? = outcome { true } else { false } }

    /// The outcome in the API, where an abandoned operation counts as failed.
    var state: SiteDataReloadStatus.State {
        switch outcome {
        case nil: .none
        case .running?: .running
        case .finished?: .finished
        case .failed?, .abandoned?: .failed
        }
    }
}

/// Owns a site's long operations: it runs one at a time, as the ``SiteOperationPolicy`` allows. (I29, decision 71)
@NodeLoop
final class SiteOperationRunner: NodeComponent {
    private struct Run {
        let steps: any SiteOperationSteps
        var isAutomatic: Bool
        var abandonReason: String?
    }

    let environment: NodeEnvironment
    private let reader: SiteFactsReader
    private let job: Job
    private var current: Run?
    /// Starts when ``current`` has been abandoned.
    private var successor: Run?
    private var hasTransferFailed: Bool = false
    private var attemptCount: Int = 0
    /// How many operations have started. A job that only reads the site compares this to notice a change of its data.
    private(set) var startCount: Int = 0
    /// Called before an operation starts.
    var willStart: @NodeLoop () -> Void = {}

    init(_ reader: SiteFactsReader) {
        self.reader = reader
        environment = reader.environment
        job = environment.jobs.makeJob("the site's operation", backoff: Backoff(from: .seconds(1), upTo: .seconds(30)))
    }

    // MARK: Asking the policy

    var policy: SiteOperationPolicy {
        let owner: Run? = successor ?? current
        var facts: SiteFacts = reader.read(running: owner?.steps.operation)
        facts.isAutomatic = owner?.isAutomatic == true
        facts.hasTransferFailed = hasTransferFailed
        facts.hasDrillExpired = owner?.steps.deadline.map { clock.date >= $0 } == true
        return SiteOperationPolicy(facts)
    }

    /// Whether this site's data is whole, but too old, or no other site is left to compare it with. With a witness there
    /// may be a leader, but only an administrator may let the site take writes as it is.
    var needsForcedTakeover: Bool { reader.site.lossLimit.awaitsDecision || cannotBeCompared }

    var cannotBeCompared: Bool {
        let stopsAtGap: Bool = applyDelay.gap != nil && [.standby, .elected].contains(cluster.authority)
        return (policy.facts.isWholeButUncompared || stopsAtGap) && cluster.areOtherSitesSilent
    }

    /// Throws if the policy refuses the request.
    ///
    /// - Returns: False if the running operation is the one that was asked for.
    @discardableResult
    func admit(_ request: SiteRequest) throws(AdministrationError) -> Bool {
        switch policy.decide(request) {
        case .start, .replace: return true
        case .join: return false
        case .refuse(let reason): throw .refused(reason: reason)
        }
    }

    // MARK: Starting and stopping

    /// Call this without suspending after the policy has allowed the operation. A running one is abandoned first.
    func start(_ steps: any SiteOperationSteps, isAutomatic: Bool) {
        precondition(successor == nil && current?.steps !== steps, "\(steps.operation) has started already")
        willStart()
        startCount += 1
        steps.progress.outcome = .running
        steps.progress.failure = nil
        steps.progress.consecutiveFailures = 0
        steps.progress.step = "beginning"
        abandon(because: "\(steps.operation.name) has begun")
        successor = Run(steps: steps, isAutomatic: isAutomatic)
        if current == nil { startSuccessor() }
        reconcile()
    }

    /// Makes the next attempt due at once. From now on, a pause does not hold the operation back.
    func hurry() {
        current?.isAutomatic = false
        job.skipBackoff()
    }

    /// Ends the attempt in flight. The next one begins when that has returned.
    func interrupt() {
        job.cancel()
        current?.steps.interrupt()
    }

    /// Ends the attempt in flight, and returns whether it has stopped within `limit`.
    func interrupt(waitingUpTo limit: Duration) async throws -> Bool {
        let interrupted: Int = attemptCount
        interrupt()
        return try await clock.wait(upTo: limit) { !job.isRunning || attemptCount != interrupted }
    }

    func abandon(because reason: String) {
        successor?.abandonReason = reason
        guard let run = current, run.abandonReason == nil else { return }
        current?.abandonReason = reason
        run.steps.progress.step = "stopping, because \(reason)"
        interrupt()
        job.reset()
    }

    // MARK: Running

    /// Starts the next attempt when it is due, or stops the operation. Call this periodically.
    func reconcile() {
        reader.observe()
        guard let run = current else { return }
        if let reason = run.abandonReason {
            return attempt(run.steps, endingAs: .abandoned(because: reason)) {
                try await run.steps.abandon(because: reason)
            }
        }
        switch policy.continuation {
        case .proceed: attempt(run.steps, endingAs: .finished) { try await run.steps.run() }
        case .wait(let reason): if !job.isRunning { run.steps.progress.step = "waiting, because \(reason)" }
        case .abandon(let reason): abandon(because: reason)
        case .windDown(let reason):
            do { try run.steps.windDown(because: reason) } catch {
                logger.error("cannot record the end of the drill; check the disk of node.data_dir: \(error)")
            }
        }
    }

    private func attempt(
        _ steps: any SiteOperationSteps, endingAs outcome: OperationProgress.Outcome, _ work: @escaping Job.Work
    ) {
        job.startIfDue { [self] in
            attemptCount += 1
            try await work()
            conclude(steps, as: outcome)
        } onFailure: { [self] error in
            steps.progress.failure = "\(error)"
            steps.progress.consecutiveFailures += 1
            steps.didFail(error)
            guard outcome == .finished, steps.progress.consecutiveFailures >= steps.attemptsMax else { return }
            conclude(steps, as: .failed)
        }
    }

    private func conclude(_ steps: any SiteOperationSteps, as outcome: OperationProgress.Outcome) {
        steps.progress.outcome = outcome
        switch outcome {
        case .finished: steps.progress.failure = nil
        case .abandoned(let reason):
            steps.progress.step = "abandoned, because \(reason)"
            steps.progress.failure = "\(steps.operation.name) was abandoned, because \(reason)"
        case .running, .failed: break
        }
        switch steps.operation {
        case .reload, .resync: hasTransferFailed = outcome == .failed
        case .adoption, .drill: break
        }
        startSuccessor()
    }

    private func startSuccessor() {
        current = successor.take()
        job.reset()
    }
}
