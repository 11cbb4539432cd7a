import Platform

/// Runs many pairs, and lists those that fail by their violation. A failure does not stop it.
@NodeLoop
final class PairSuite {
    /// The steps of each first action, by layout and action; none if that action fails alone.
    private var steps: [String: [PairRun.Step]] = [:]
    /// The names of the failed runs, by their violation without its numbers.
    private var failures: [String: [String]] = [:]
    private var runCount: Int = 0

    private static let groupLengthMax: Int = 150

    /// Returns whether all runs have passed.
    static func run(_ pairs: [BridgePair]) async -> Bool {
        let suite = PairSuite()
        for pair in pairs { await suite.run(pair) }
        suite.printSummary(pairCount: pairs.count)
        return suite.failures.isEmpty
    }

    /// Runs one pair with its trace. Step 0 is the first action alone.
    static func trace(_ pair: BridgePair, step: Int) async -> Bool {
        do {
            let steps: [PairRun.Step] = try await PairRun.findSteps(of: pair, isTracing: step == 0)
            guard (0...steps.count).contains(step) else { throw Violation("\(pair.first) has \(steps.count) steps") }
            if step > 0 { try await PairRun.run(pair, at: steps[step - 1], isTracing: true) }
            for (index, step) in steps.enumerated() { print("step \(index + 1), after \(step.offset): \(step.text)") }
            return true
        } catch {
            print("FAILED: \(error)")
            return false
        }
    }

    private func run(_ pair: BridgePair) async {
        let key: String = "\(pair.layoutName):\(pair.first)"
        if steps[key] == nil {
            steps[key] = []
            await attempt("\(pair.name) --step 0", "alone") { steps[key] = try await PairRun.findSteps(of: pair) }
        }
        for (index, step) in (steps[key] ?? []).enumerated() {
            await attempt("\(pair.name) --step \(index + 1)", step.text) { try await PairRun.run(pair, at: step) }
        }
    }

    private func attempt(_ name: String, _ stepText: String, _ run: () async throws -> Void) async {
        runCount += 1
        do { try await run() } catch {
            let violation: Substring = "\(error)".split(separator: "\n    ", maxSplits: 1)[0].replacing("\n", with: " ")
            print("FAILED: \(name) (\(stepText)): \(violation)")
            failures[String(violation.filter { !$0.isNumber }.prefix(Self.groupLengthMax)), default: []].append(name)
        }
    }

    private func printSummary(pairCount: Int) {
        for (violation, names) in failures.sorted(by: { $0.key < $1.key }) {
            print("\n\(violation)")
            for name in names { print("  scripts/simulate.sh --pairs \(name)") }
        }
        print("\(pairCount) pairs, \(runCount) runs, \(failures.values.map(\.count).reduce(0, +)) failed")
    }
}
