import Testing

@testable import Simulator

/// One seed of each system. The slow tier runs many more with the optimised simulator, and the seeds that once found a bug.
@Suite struct SimulationTests {
    @Test(arguments: [SimulatedSystem.logs, .sites, .databases, .bridges, .leases])
    func theInvariantsHoldWhateverFails(system: SimulatedSystem) async throws {
        print("\(system), seed 1: \(try await system.run(seed: 1))")
    }

    @Test func theProxyAnswersAsOneServerWould() async throws {
        let counts = try await SimulatedSystem.runProxy(seed: 1)
        #expect(counts.survived > counts.lost && counts.atReplica > counts.statements / 20, "seed 1: \(counts)")
    }

    @Test func databasesRestartAtAnyTime() throws {
        #expect(
            try (UInt64(1)...8).contains { try SimulatedSystem.runDatabases(seed: $0, restarts: true).restarts > 0 })
    }
}
