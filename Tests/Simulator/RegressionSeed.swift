/// A run that once found a bug. `scripts/simulate.sh --regressions` repeats them all.
struct RegressionSeed: Sendable {
    let name: String
    let seed: UInt64
    let run: @Sendable (UInt64) async throws -> Void

    static var all: [RegressionSeed] {
        let logs = [262_444_554, 262_445_510, 398_648_142, 398_649_122, 996_408_472, 231_284_363].map {
            RegressionSeed(name: "logs", seed: $0) { try await SimulatedSystem.logs.run(seed: $0) }
        }
        let withoutRebuilds = [422_684_968, 627_545_759, 269_969_832].map {
            RegressionSeed(name: "databases without rebuilds", seed: $0) {
                _ = try await SimulatedSystem.runDatabases(seed: $0, rebuilds: false)
            }
        }
        // The only node that may lead has diverged, so its database is rebuilt while it leads.
        let divergedLeader = RegressionSeed(name: "databases", seed: 384_017_940) {
            try await SimulatedSystem.databases.run(seed: $0)
        }
        return logs + withoutRebuilds + [divergedLeader]
    }

    static func allPass() async -> Bool {
        var isClean: Bool = await PairSuite.run(BridgePair.regressions)
        for regression in all {
            do {
                try await regression.run(regression.seed)
                print("\(regression.name), seed \(regression.seed): passed")
            } catch {
                print("FAILED: \(regression.name), seed \(regression.seed): \(error)")
                isClean = false
            }
        }
        return isClean
    }
}
