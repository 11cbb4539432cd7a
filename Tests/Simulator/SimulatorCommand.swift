import ArgumentParser
import Foundation

/// Long simulations. They are a program of their own because they need a release build, which is some thirty times faster.
@main
struct SimulatorCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "simulate.sh", abstract: "Runs clusters, bridges and proxy sessions with faults from a seed.")

    @Option(help: "The first seed. Without --minutes or --seeds it is the only one, and its trace is printed.")
    var seed: UInt64?
    @Option(help: "Run seed after seed for this long.") var minutes: Double?
    @Option(help: "Run this many seeds of each system.") var seeds: UInt64?
    @Option(help: "Simulate only this system.") var only: SimulatedSystem?
    @Flag(help: "Inject each known bug, and fail unless some seed detects it.") var sabotage = false
    @Flag(help: "Run the seeds that once found a bug.") var regressions = false

    func validate() throws {
        if sabotage, [.bridges, .leases, .blackouts, .servers, .drills, .delays].contains(only) {
            throw ValidationError("the bugs of a bridge are in its source code; run scripts/inject-bridge-bugs.sh")
        }
        guard sabotage || regressions || seed != nil || minutes != nil || seeds != nil else {
            throw ValidationError("give --minutes, --seeds, --seed, --sabotage or --regressions")
        }
    }

    func run() async throws {
        let passed =
            if sabotage {
                await InjectedBug.areAllDetected(in: only)
            } else if regressions {
                await RegressionSeed.allPass()
            } else {
                await runSeeds()
            }
        guard passed else { throw ExitCode.failure }
    }

    /// Returns whether all runs kept the invariants.
    private func runSeeds() async -> Bool {
        let first = seed ?? .random(in: 1...1_000_000_000)
        guard minutes != nil || seeds != nil else { return await check(seed: first, tracing: true) }
        print("seeds from \(first)")
        let deadline = minutes.map { ContinuousClock.now + .seconds($0 * 60) }
        return await withTaskGroup(of: Bool.self) { group in
            var (count, isClean) = (UInt64(0), true)
            while count < seeds ?? .max, deadline.map({ .now < $0 }) ?? true {
                if count >= ProcessInfo.processInfo.activeProcessorCount, await group.next() == false {
                    isClean = false
                }
                group.addTask { [count] in await check(seed: first + count, tracing: false) }
                count += 1
            }
            for await result in group where !result { isClean = false }
            print("\(count) seeds of \(systems.map(\.rawValue).joined(separator: ", "))")
            return isClean
        }
    }

    private var systems: [SimulatedSystem] { only.map { [$0] } ?? SimulatedSystem.allCases }

    private func check(seed: UInt64, tracing: Bool) async -> Bool {
        var isClean = true
        for system in systems {
            do {
                let counts = try await system.run(seed: seed, tracing: tracing)
                if tracing { print("\(system): \(counts)") }
            } catch {
                print("FAILED: \(error)\n  replay it: scripts/simulate.sh --only \(system) --seed \(seed)")
                isClean = false
            }
        }
        return isClean
    }
}

extension SimulatedSystem: ExpressibleByArgument {}
