import ArgumentParser
import Foundation
import LabSupport

struct InstallationChaos: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "chaos-install",
        abstract: "Adds a bridge to Galera clusters in production, whose settings and channels a seed picks.")

    @Option(help: "The first seed.") var seed: UInt64 = UInt64.random(in: 0..<1_000_000_000)
    @Option(help: "How many consecutive seeds.") var seeds: UInt64 = 1
    @Flag(help: "Only print the scenarios.") var list: Bool = false
    @Flag(help: "Print the transcript and logs of passed seeds too.") var verbose: Bool = false
    @Flag(help: "Leave the folders of failed seeds.") var keep: Bool = false

    func run() throws {
        var failed: [UInt64] = []
        for seed in (0..<seeds).lazy.map({ self.seed &+ $0 }) {
            let scenario: InstallationScenario = InstallationScenario(seed: seed)
            printLine("seed \(seed)\n\(scenario)")
            if !list, try !passes(scenario, seed: seed) { failed.append(seed) }
        }
        if list { return }
        printLine(
            "\(seeds - UInt64(failed.count)) of \(seeds) seeds passed" + (failed.isEmpty ? "" : "; failed: \(failed)"))
        if !failed.isEmpty { throw ExitCode.failure }
    }

    private func passes(_ scenario: InstallationScenario, seed: UInt64) throws -> Bool {
        let begun: Double = Workload.now
        let lab: InstallationLab = try InstallationLab(name: "install", scenario: scenario)
        do {
            try lab.startBridge()
            try lab.load.start(at: lab.bridge.a)
            try lab.switchOver()
            try lab.restartNodeAtA()
            try lab.load.waitForWrites()
            try lab.stopLoadAndCheck()
        } catch {
            lab.printLogs()
            printLine("seed \(seed) FAILED: \(error)")
            if keep { printLine("its files are in \(lab.bridge.folder)") }
            lab.remove(keep: keep)
            return false
        }
        if verbose { lab.printLogs() }
        lab.remove()
        printLine("seed \(seed) passed in \(Int(Workload.now - begun)) s")
        return true
    }
}
