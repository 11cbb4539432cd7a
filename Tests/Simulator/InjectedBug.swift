/// A deliberate bug that the simulator must detect. This tests the simulator's checks, not the product.
struct InjectedBug: Sendable {
    let name: String
    /// The seeds to try, in this order.
    let seeds: [UInt64]
    /// Throws if the run with that seed detects the bug.
    let run: @Sendable (UInt64) async throws -> Void

    static var all: [InjectedBug] {
        let logs = Sabotage.allCases.map { bug in
            InjectedBug(name: "logs: \(bug)", seeds: [bug.likelySeed] + (1...1_000)) {
                _ = try await SimulatedSystem.runLogs(
                    Scenario(seed: $0, steps: SimulatedSystem.steps / 5, sabotage: bug))
            }
        }
        let databases = DatabaseSabotage.allCases.map { bug in
            InjectedBug(
                name: "\(bug.needsSkippedSyncs ? "power" : "databases"): \(bug)", seeds: [bug.likelySeed] + (1...200)
            ) {
                _ = try await SimulatedSystem.runDatabases(seed: $0, sabotage: bug, skipsSyncs: bug.needsSkippedSyncs)
            }
        }
        let proxy = ProxySabotage.allCases.map { bug in
            InjectedBug(name: "proxy: \(bug)", seeds: Array(1...50)) {
                _ = try await SimulatedSystem.runProxy(seed: $0, sabotage: bug)
            }
        }
        let formation = FormationSabotage.allCases.map { bug in
            InjectedBug(name: "formation: \(bug)", seeds: Array(1...200)) {
                _ = try SimulatedSystem.runFormation(seed: $0, sabotage: bug)
            }
        }
        return logs + databases + proxy + formation
    }

    /// - Parameter system: Nil for the bugs of all systems.
    static func areAllDetected(in system: SimulatedSystem?) async -> Bool {
        await withTaskGroup(of: Bool.self) { group in
            for bug in all where bug.name.hasPrefix(system?.rawValue ?? "") { group.addTask { await bug.isDetected() } }
            return await group.reduce(true) { $0 && $1 }
        }
    }

    private func isDetected() async -> Bool {
        for seed in seeds {
            do { try await run(seed) } catch {
                print("\(name): detected by seed \(seed), \(error)")
                return true
            }
        }
        print("FAILED: \(name): none of \(seeds.count) seeds detected it")
        return false
    }
}
