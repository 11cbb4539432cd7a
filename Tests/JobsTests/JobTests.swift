import ClusterCore
import ControlPlaneSupport
import Jobs
import Logging
import Platform
import Testing

@NodeLoop @Suite struct JobTests {
    let clock = VirtualClock()
    let runner: JobRunner
    let job: Job

    init() {
        runner = JobRunner(clock: clock, logger: Logger(label: "test"))
        job = runner.makeJob("test", backoff: Backoff(from: .seconds(1), upTo: .seconds(3)))
    }

    @Test func retriesBackOffAndThenGiveUp() async {
        var attempts: [Duration] = []
        job.start(attemptsMax: 5) {
            attempts.append(clock.now - .zero)
            throw AgentError("no space")
        }
        await clock.run(for: .seconds(60))
        #expect(attempts == [0, 1, 3, 6, 9].map { .seconds($0) })
        #expect(job.state == .failed && job.failure == "no space" && job.consecutiveFailures == 5)
    }

    @Test func anUnhandledFailureIsAWarningEveryFiveMinutes() async {
        let log: RecordedLog = RecordedLog()
        let job: Job = JobRunner(clock: clock, logger: log.logger).makeJob("purge", backoff: .fixed(.seconds(100)))
        job.start(attemptsMax: 5) { throw AgentError("EIO") }
        await clock.run(for: .seconds(500))
        let message: String = "a background job has failed"
        #expect(log.lines == [1, 4].map { "warning: \(message) error=EIO failures=\($0) job=purge" })
    }

    @Test func aFailedJobIsDueAfterItsBackoff() async {
        job.startIfDue { throw AgentError("no space") }
        await clock.run(for: .milliseconds(900))
        job.startIfDue { Issue.record("started during the backoff") }
        await clock.run(for: .milliseconds(100))
        job.startIfDue {}
        job.startIfDue { Issue.record("started twice") }
        await job.waitUntilFinished()
        #expect(job.state == .finished && job.failure == nil && job.consecutiveFailures == 0)
    }

    @Test func aSupersededRunLeavesTheStatusAlone() async {
        job.start {
            try await clock.sleep(for: .seconds(2))
            Issue.record("the superseded run continued")
        }
        await clock.run(for: .seconds(1))
        job.start { try await clock.sleep(for: .seconds(5)) }
        await clock.run(for: .seconds(4))
        #expect(job.isRunning && job.failure == nil)
        await clock.run(for: .seconds(1))
        #expect(job.state == .finished)
    }

    @Test func abandonedRunsBackOffWithoutAFailure() async {
        for delay in [1, 2] {
            job.startIfDue { try await clock.sleep(for: .seconds(60)) }
            job.abandon()
            job.abandon()
            await job.waitUntilFinished()
            await clock.run(for: .seconds(delay) - .milliseconds(1))
            #expect(!job.isDue && job.failure == nil)
            await clock.run(for: .milliseconds(1))
            #expect(job.isDue)
        }
    }

    @Test func nothingRunsAfterShutdown() async {
        job.start {
            try await clock.sleep(for: .seconds(5))
        } onFailure: {
            Issue.record($0)
        }
        runner.shutDown()
        job.start { Issue.record("restarted after shutdown") }
        runner.makeJob("late").start { Issue.record("created after shutdown") }
        await clock.run(for: .seconds(1))
        #expect(job.state == .cancelled)
    }
}
