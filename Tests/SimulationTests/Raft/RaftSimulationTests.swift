import ClusterCore
import Testing

private let stepsPerSeed = 20_000

@Suite("Whole clusters, from a seed")
struct RaftSimulationTests {
    @Test("The log keeps its promises whatever fails", arguments: 0..<SimulationSettings.chains)
    func promises(chain: Int) async {
        var total = Simulation.Counts()
        await SimulationSettings.run("logs", chain: chain, stepsPerSeed: stepsPerSeed) { seed in
            let simulation = Simulation(
                Scenario(seed: seed, steps: stepsPerSeed), tracing: SimulationSettings.isReplay)
            do { try simulation.run() } catch {
                Issue.record("WOLFSCALE_SIM_SEED=\(seed) at step \(simulation.counts.steps): \(error)")
            }
            total.add(simulation.counts)
            return simulation.counts.steps
        }
        print("chain \(chain): \(total)")
    }

    @Test("Votes move between two sites, and nothing confirmed is lost", arguments: 0..<SimulationSettings.chains)
    func votesMove(chain: Int) async {
        var total = Simulation.Counts()
        await SimulationSettings.run("sites", chain: chain, stepsPerSeed: stepsPerSeed) { seed in
            var scenario = Scenario(seed: seed, steps: stepsPerSeed)
            scenario.moveVotes()
            let simulation = Simulation(scenario, tracing: SimulationSettings.isReplay)
            do { try simulation.run() } catch {
                Issue.record("WOLFSCALE_SIM_SEED=\(seed) at step \(simulation.counts.steps): \(error)")
            }
            total.add(simulation.counts)
            return simulation.counts.steps
        }
        print("chain \(chain): \(total)")
    }

    @Test(
        "What long runs have found stays mended",
        arguments: [UInt64(262_444_554), 262_445_510, 398_648_142, 398_649_122, 996_408_472, 231_284_363])
    func known(seed: UInt64) throws { try Simulation(Scenario(seed: seed, steps: stepsPerSeed)).run() }

    @Test("A broken node is found out", arguments: Sabotage.allCases)
    func sabotage(_ sabotage: Sabotage) {
        for seed in [sabotage.likelySeed] + (1...1_000) {
            let simulation = Simulation(Scenario(seed: seed, steps: stepsPerSeed / 5, sabotage: sabotage))
            do { try simulation.run() } catch {
                print("\(sabotage) found with seed \(seed) at step \(simulation.counts.steps): \(error)")
                return
            }
        }
        Issue.record("no seed found out that a node \(sabotage)")
    }
}

extension Simulation.Counts {
    mutating func add(_ other: Simulation.Counts) {
        steps += other.steps
        elections += other.elections
        crashes += other.crashes
        transfers += other.transfers
        membershipChanges += other.membershipChanges
        rollbacks += other.rollbacks
        provisions += other.provisions
        quorumLosses += other.quorumLosses
        commits += other.commits
        caretakers += other.caretakers
        failedDisks += other.failedDisks
        lostDisks += other.lostDisks
        passedOn += other.passedOn
        waits += other.waits
    }
}
