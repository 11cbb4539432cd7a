import ArgumentParser
import ClusterCore
import Foundation
import LabSupport

struct BridgePowerChaos: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "chaos-bridge-power",
        abstract: "Cuts the power of a bridge's nodes, agents and sites under load, and follows the advice of status.")

    @Option(help: "How many cuts for each seed.") var faults: Int = 9
    @Option(help: "The first seed.") var seed: UInt64 = UInt64.random(in: 0..<1_000_000_000)
    @Option(help: "How many consecutive seeds.") var seeds: UInt64 = 1
    @Option(help: "Only cut these hosts, separated by commas.") var only: String?
    @Option(help: "Only cut during these activities, separated by commas.") var during: String?
    @Option(help: "Makes site a or b one server without Galera; repeatable.") var ordinary: [String] = []
    @Option(help: "Leave out these features, separated by commas: sequences, keylessTable, createSelect, streaming.")
    var without: String?
    @Flag(help: "Adds order entry and cascades on tables that exceed the buffer pool, on a slow disk.")
    var cold: Bool = false
    @Flag(help: "Only print the scenarios and their cuts.") var list: Bool = false

    func run() throws {
        guard list || PowerDisk.isAvailable else { throw ValidationError("power cuts need root and loop devices") }
        var hasFailed: Bool = false
        for seed in (0..<seeds).lazy.map({ self.seed &+ $0 }) {
            var generator: SplitMix64 = SplitMix64(seed: seed)
            var scenario: PowerScenario = PowerScenario(using: &generator)
            scenario.removeGalera(from: ordinary)
            scenario.isCold = cold
            // With a generator of their own, the features do not depend on the number of cuts.
            var featureGenerator: SplitMix64 = SplitMix64(seed: ~seed)
            scenario.addFeatures(except: try without.map(Self.cases(named:)) ?? [], using: &featureGenerator)
            let cuts: [BridgePowerCut] = try BridgePowerCut.plan(
                faults, targets: Self.cases(named: only), activities: Self.cases(named: during), using: &generator)
            printLine("seed \(seed): \(scenario)")
            if list {
                for cut in cuts { printLine("  \(cut)") }
            } else if !passes(scenario, cuts, seed: seed) {
                hasFailed = true
            }
        }
        if hasFailed { throw ExitCode.failure }
    }

    private func passes(_ scenario: PowerScenario, _ cuts: [BridgePowerCut], seed: UInt64) -> Bool {
        let begun: Double = Workload.now
        var step: String = "the installation"
        do {
            try BridgePowerLab.run("power-\(seed)", scenario) { lab in
                for (index, cut) in cuts.enumerated() {
                    step = "cut \(index + 1)/\(cuts.count) (\(cut))"
                    printLine(step)
                    try cut.inflict(on: lab)
                }
                printLine("seed \(seed) passed \(cuts.count) cuts in \(Int(Workload.now - begun)) s: \(lab.summary)")
            }
            return true
        } catch {
            printLine("seed \(seed) FAILED at \(step): \(error)")
            return false
        }
    }

    /// - Parameter names: Separated by commas; nil selects all cases.
    static func cases<Kind: CaseIterable & RawRepresentable<String>>(named names: String?) throws -> [Kind] {
        guard let names else { return Array(Kind.allCases) }
        return try names.components(separatedBy: ",").map { name in
            guard let kind = Kind(rawValue: name) else {
                throw ValidationError("\(name) is none of " + Kind.allCases.map(\.rawValue).joined(separator: ", "))
            }
            return kind
        }
    }
}
