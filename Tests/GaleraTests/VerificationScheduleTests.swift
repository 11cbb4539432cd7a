import APIModel
import ControlPlaneSupport
import Jobs
import Logging
import Platform
import Testing
import Verification

@NodeLoop @Suite struct VerificationScheduleTests {
    private let clock: VirtualClock = VirtualClock()

    private func makeVerifier() -> DataVerificationRunner {
        DataVerificationRunner(jobs: JobRunner(clock: clock, logger: Logger(label: "test")), clock: clock)
    }

    @Test func onlyAVerificationOfAllTablesRestartsTheInterval() async {
        let verifier = makeVerifier()
        #expect(!verifier.isDue(everyHours: 1))
        await clock.run(for: .seconds(3_601))
        #expect(verifier.isDue(everyHours: 1) && !verifier.isDue(everyHours: 2) && !verifier.isDue(everyHours: 0))
        verifier.status.finish(at: clock.date, isComplete: false)
        #expect(verifier.isDue(everyHours: 1))
        verifier.status.finish(at: clock.date, isComplete: true)
        #expect(!verifier.isDue(everyHours: 1))
    }

    @Test func aNewLeaderEndsTheVerificationOfThePreviousOne() {
        let verifier = makeVerifier()
        verifier.status.table = "shop.orders"
        verifier.failInheritedRun()
        #expect(verifier.status.table == nil && verifier.status.failure?.contains("leader changed") == true)
    }
}
