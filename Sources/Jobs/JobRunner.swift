import ClusterCore
import Foundation
import Logging
import Platform

/// Owns a node's background jobs, and cancels them when the node stops.
@NodeLoop
package final class JobRunner {
    private let clock: any NodeClock
    private let logger: Logger
    private var jobs: [Job] = []
    private var isShutDown = false

    package init(clock: any NodeClock, logger: Logger) {
        self.clock = clock
        self.logger = logger
    }

    /// Registers a job. The runner never releases it, so call this once per component, not once per run.
    package func makeJob(_ name: String, backoff: Backoff = .fixed(.zero)) -> Job {
        let job = Job(name, backoff: backoff, clock: clock, logger: logger)
        if isShutDown { job.shutDown() } else { jobs.append(job) }
        return job
    }

    /// Cancels all jobs. None of them starts again.
    package func shutDown() {
        isShutDown = true
        for job in jobs { job.shutDown() }
    }
}

/// The delay before a retry, which doubles with each consecutive failure.
package struct Backoff: Sendable {
    private let initial: Duration
    private let limit: Duration

    package init(from initial: Duration, upTo limit: Duration) {
        self.initial = initial
        self.limit = limit
    }

    package static func fixed(_ delay: Duration) -> Backoff { Backoff(from: delay, upTo: delay) }

    package func delay(afterFailures count: Int) -> Duration { min(limit, initial * (1 << min(count - 1, 20))) }
}

/// Background work, such as a backup or a rebuild, with at most one run in progress.
///
/// A job is resumed by its owner: whenever the stored state shows unfinished work, it calls ``startIfDue(_:onFailure:)``.
/// That works the same after a failure, a failover and a restart.
@NodeLoop
package final class Job {
    package typealias Work = @NodeLoop () async throws -> Void
    /// Called after each failed attempt, unless the run was cancelled. Without one, the job logs a warning.
    package typealias FailureHandler = @NodeLoop (any Error) -> Void

    /// The state of the job's latest run.
    package enum State: Sendable {
        case idle, running, finished, failed, cancelled
    }

    package private(set) var state = State.idle
    /// What the current run is doing, for status output.
    package var step = ""
    /// The error of the last attempt; nil after a success.
    package private(set) var failure: String?
    package private(set) var consecutiveFailures = 0

    private let name: String
    private let backoff: Backoff
    private let clock: any NodeClock
    private let logger: Logger
    private var task: Task<Void, Never>?
    /// Identifies the latest run, so that a superseded one leaves the status alone.
    private var generation = 0
    private var notBefore = ClusterCore.Instant.zero
    private var nextWarning: ClusterCore.Instant = .zero
    private var isShutDown = false

    /// A job may fail twice a second, each time with another text. Failures in between are logged at debug level.
    private static let warningInterval: Duration = .seconds(300)

    fileprivate init(_ name: String, backoff: Backoff, clock: any NodeClock, logger: Logger) {
        self.name = name
        self.backoff = backoff
        self.clock = clock
        self.logger = logger
    }

    /// True until the run has returned, even if it was cancelled.
    package var isRunning: Bool { state == .running }
    /// Whether the job is neither running, nor backing off, nor postponed.
    package var isDue: Bool { !isRunning && clock.now >= notBefore }

    package func startIfDue(_ work: @escaping Work, onFailure: FailureHandler? = nil) {
        if isDue { start(work, onFailure: onFailure) }
    }

    /// Starts a run immediately. A run in progress is cancelled, and is not waited for.
    package func start(attemptsMax: Int = 1, _ work: @escaping Work, onFailure: FailureHandler? = nil) {
        guard !isShutDown else { return }
        cancel()
        generation += 1
        state = .running
        task = Task { [started = generation] in
            let result = await run(work, attemptsMax: attemptsMax, onFailure: onFailure)
            if generation == started { (state, task) = (result, nil) }
        }
    }

    package func cancel() { task?.cancel() }
    package func waitUntilFinished() async { await task?.value }

    /// Makes the job due after `delay`, in place of any earlier delay.
    package func postpone(by delay: Duration) { notBefore = clock.now + delay }

    /// Cancels the run in progress and backs off as if it had failed, but reports no failure. Costly work that is
    /// interrupted again and again then restarts less and less often.
    package func abandon() {
        if task?.isCancelled == false { backOff() }
        cancel()
        failure = nil
    }

    /// Makes the job due immediately. If it fails again, the backoff continues where it was.
    package func skipBackoff() { (failure, notBefore) = (nil, .zero) }

    /// Clears the failure and the backoff.
    package func reset() { (failure, consecutiveFailures, notBefore) = (nil, 0, .zero) }

    fileprivate func shutDown() {
        isShutDown = true
        cancel()
    }

    private func backOff() {
        consecutiveFailures += 1
        postpone(by: backoff.delay(afterFailures: consecutiveFailures))
    }

    private func logUnhandled(_ error: any Error) {
        let warns: Bool = clock.now >= nextWarning
        if warns { nextWarning = clock.now + Self.warningInterval }
        logger.log(
            level: warns ? .warning : .debug,
            "a background job has failed",
            metadata: ["job": "\(name)", "error": "\(error)", "failures": "\(consecutiveFailures)"])
    }

    private func run(_ work: Work, attemptsMax: Int, onFailure: FailureHandler?) async -> State {
        for attempt in 1...attemptsMax {
            do {
                if attempt > 1 { try await clock.sleep(for: notBefore - clock.now) }
                try await work()
                try Task.checkCancellation()
                (failure, consecutiveFailures) = (nil, 0)
                return .finished
            } catch {
                if Task.isCancelled { return .cancelled }
                failure = "\(error)"
                backOff()
                if let onFailure { onFailure(error) } else { logUnhandled(error) }
            }
        }
        return .failed
    }
}
