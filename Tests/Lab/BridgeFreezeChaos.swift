import ArgumentParser
import Foundation
import LabSupport

struct BridgeFreezeChaos: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "chaos-bridge-freezes",
        abstract: "Freezes the agents during backups, copies and comparisons. The primary site's writes must continue.")

    @Option(help: "How many freezes.") var freezes: Int
    @Option(help: "Repeats the freezes of a run.") var seed: UInt64 = UInt64.random(in: 0..<1_000_000_000)
    @Option(help: "Only these, separated by commas: logicalBackup, physicalBackup, seed, copy, resync, comparison.")
    var only: String?
    @Option(help: "Makes site a or b one server without Galera; repeatable.") var ordinary: [String] = []
    @Flag(help: "Only print the freezes.") var list: Bool = false
    @Flag(help: "Leave the folder of the run.") var keep: Bool = false

    func validate() throws {
        guard freezes > 0 else { throw ValidationError("--freezes needs a number above 0") }
    }

    func run() throws {
        progress("seed \(seed)")
        let operations: [PlannedFreeze.Operation] = try BridgePowerChaos.cases(named: only).filter {
            (operation: PlannedFreeze.Operation) in !operation.isPhysical || !ordinary.contains("a")
        }
        guard !operations.isEmpty else { throw ValidationError("an ordinary server sends no physical copies") }
        let plan: [PlannedFreeze] = PlannedFreeze.plan(freezes, of: operations, seed: seed)
        if list {
            for freeze in plan { printLine("\(freeze)") }
            return
        }
        let began: Double = Workload.now
        let lab: FreezeLab = try FreezeLab(primaryNodes: 2, ordinary: Set(ordinary))
        defer { lab.bridge.remove(keep: keep) }
        progress("folder \(lab.bridge.folder)")
        do { try lab.run(plan, then: operations, report: printLine) } catch {
            lab.bridge.printLogs()
            throw LabError("seed \(seed) failed: \(error)")
        }
        printLine(
            "\(freezes) freezes in \(Int(Workload.now - began)) s, seed \(seed): "
                + "no write waited more than \(lab.longestWaitSeconds.rounded(1)) s")
    }
}
