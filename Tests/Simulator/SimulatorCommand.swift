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
    @Flag(help: "Run the seeds and the pairs that once found a bug.") var regressions = false
    @Option(help: "Run the pairs of actions on a bridge whose names match, such as 'two:resync@b:*'.")
    var pairs: String?
    @Option(help: "Run only this part of the pairs, such as 3/200.") var slice: PairSlice?
    @Option(help: "Run one pair at this step, with its trace. Step 0 runs the first action alone.") var step: Int?

    func validate() throws {
        if sabotage, only?.bridgeFocus != nil || only == .outages {
            throw ValidationError("the bugs of a bridge are in its source code; run scripts/inject-bridge-bugs.sh")
        }
        guard sabotage || regressions || seed != nil || minutes != nil || seeds != nil || pairs != nil else {
            throw ValidationError("give --minutes, --seeds, --seed, --pairs, --sabotage or --regressions")
        }
        if pairs == nil, slice != nil || step != nil { throw ValidationError("--slice and --step need --pairs") }
    }

    func run() async throws {
        let passed =
            if let pairs {
                try await runPairs(matching: pairs)
            } else if sabotage {
                await InjectedBug.areAllDetected(in: only)
            } else if regressions {
                await RegressionSeed.allPass()
            } else {
                await runSeeds()
            }
        guard passed else { throw ExitCode.failure }
    }

    private func runPairs(matching pattern: String) async throws -> Bool {
        let selected: [BridgePair] = BridgePair.all.filter { $0.matches(pattern) }
        guard let first = selected.first else {
            throw ValidationError("no pair matches; a name has the form two:resync@b:reload@b")
        }
        guard let step else { return await PairSuite.run(selected.filter { slice?.contains($0) != false }) }
        guard selected.count == 1 else { throw ValidationError("--step needs the whole name of one pair") }
        return await PairSuite.trace(first, step: step)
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
            if only?.bridgeFocus != nil { print("the seeds that passed had \(await BridgeSimulation.totals)") }
            if only == .outages { print("the seeds that passed had \(await OutageSimulation.totals)") }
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

/// One of several equal parts of the pairs, written as `3/200`.
struct PairSlice: ExpressibleByArgument {
    let number: UInt64
    let count: UInt64

    init?(argument: String) {
        let parts: [UInt64?] = argument.split(separator: "/").map { UInt64($0) }
        guard parts.count == 2, let number = parts[0], let count = parts[1], number >= 1, number <= count else {
            return nil
        }
        self.number = number
        self.count = count
    }

    func contains(_ pair: BridgePair) -> Bool { pair.slice(of: count) == number }
}
