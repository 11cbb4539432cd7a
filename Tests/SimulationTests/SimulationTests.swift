import Testing

@testable import Simulator

/// One seed of each system, and the seeds that have found bugs. `scripts/simulate.sh` runs many more, and replays one.
@Suite struct SimulationTests {
    @Test(arguments: [SimulatedSystem.logs, .sites, .databases, .bridges])
    func theInvariantsHoldWhateverFails(system: SimulatedSystem) async throws {
        print("\(system), seed 1: \(try await system.run(seed: 1))")
    }

    @Test func theProxyAnswersAsOneServerWould() async throws {
        let counts = try await SimulatedSystem.runProxy(seed: 1)
        #expect(counts.survived > counts.lost && counts.atReplica > counts.statements / 20, "seed 1: \(counts)")
    }

    @Test(arguments: [UInt64(262_444_554), 262_445_510, 398_648_142, 398_649_122, 996_408_472, 231_284_363])
    func logRegressions(seed: UInt64) async throws { try await SimulatedSystem.logs.run(seed: seed) }

    @Test(arguments: [UInt64(422_684_968), 627_545_759, 269_969_832])
    func databaseRegressions(seed: UInt64) throws { _ = try SimulatedSystem.runDatabases(seed: seed, rebuilds: false) }

    /// The only node that may lead has diverged: its database is replaced although it leads.
    @Test func aLeaderThatCannotServeIsRebuilt() throws { _ = try SimulatedSystem.runDatabases(seed: 384_017_940) }

    @Test func databasesRestartAtAnyTime() throws {
        #expect(
            try (UInt64(1)...8).contains { try SimulatedSystem.runDatabases(seed: $0, restarts: true).restarts > 0 })
    }
}
