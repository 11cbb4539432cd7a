import Testing

@testable import Simulator

/// One seed of each system. The slow tier adds the seeds that once found a bug, and the extended tier many more.
@Suite struct SimulationTests {
    @Test(arguments: [SimulatedSystem.logs, .sites, .leases, .formation])
    func theInvariantsHoldWhateverFails(system: SimulatedSystem) async throws {
        print("\(system), seed 1: \(try await system.run(seed: 1))")
    }

    @Test func theProxyAnswersAsOneServerWould() async throws {
        let counts = try await SimulatedSystem.runProxy(seed: 1)
        #expect(counts.survived > counts.lost && counts.atReplica > counts.statements / 20, "seed 1: \(counts)")
    }

    /// The two runs share the node's loop, so their reconcilers' tasks interleave.
    @Test(arguments: [SimulatedSystem.databases, .bridges])
    func aSeedKeepsTheInvariantsAndReplaysExactly(system: SimulatedSystem) async throws {
        async let first = system.run(seed: 1)
        let second = try await system.run(seed: 1)
        #expect(try await first == second)
    }

    @Test func databasesThatSkipSyncsRecoverFromPowerCuts() async throws {
        for seed: UInt64 in 1...8 {
            if try await SimulatedSystem.runDatabases(seed: seed, skipsSyncs: true).exactRecoveries > 0 { return }
        }
        Issue.record("no seed cut the power of a database that skipped syncs")
    }

    @Test func aDelayedSiteAppliesNothingEarlyAndStopsWhereItIsTold() async throws {
        for seed: UInt64 in 1...8 {
            if try await BridgeSimulation.run(seed: seed, focus: .delay, rounds: 1).commands[.delayForward] != nil { return }
        }
        Issue.record("no seed rolled a delayed site forward")
    }

    @Test func databasesRestartAtAnyTime() async throws {
        for seed: UInt64 in 1...8 {
            if try await SimulatedSystem.runDatabases(seed: seed, restarts: true).restarts > 0 { return }
        }
        Issue.record("no seed restarted a database")
    }
}
