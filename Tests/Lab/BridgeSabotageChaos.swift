import ArgumentParser
import Foundation
import LabSupport

struct BridgeSabotageChaos: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "chaos-bridge-sabotage",
        abstract: "Damages rows of a standby site behind Galera's back. Each act must be noticed and repaired.")

    @Option(help: "How many acts.") var sabotage: Int
    @Option(help: "Repeats the acts of a run.") var seed: UInt64 = UInt64.random(in: 0..<1_000_000_000)
    @Option(help: "Only at these moments, separated by commas: arrival, stoppedNode, stoppedSite, seed.")
    var only: String?
    @Flag(help: "Only print the acts.") var list: Bool = false
    @Flag(help: "Leave the folder of the run.") var keep: Bool = false

    func validate() throws {
        guard sabotage > 0 else { throw ValidationError("--sabotage needs a number above 0") }
    }

    func run() throws {
        progress("seed \(seed)")
        let rounds: [[SabotageAct]] = try SabotageAct.plan(
            sabotage, at: BridgePowerChaos.cases(named: only), seed: seed)
        if list {
            for act in rounds.joined() { printLine("\(act)") }
            return
        }
        let began: Double = Workload.now
        let lab: SabotageLab = try SabotageLab()
        defer { lab.bridge.remove(keep: keep) }
        progress("folder \(lab.bridge.folder)")
        do { try lab.run(rounds, report: printLine) } catch {
            lab.bridge.printLogs()
            throw LabError("seed \(seed) failed: \(error)")
        }
        for (kind, outcomes) in Dictionary(grouping: lab.outcomes, by: \.act.kind).sorted(by: { $0.key < $1.key }) {
            let slowest: Double = outcomes.map(\.seconds).max() ?? 0
            printLine(
                "\(kind): \(outcomes.count) acts, \(outcomes.count(where: \.wasReported)) seen in status, "
                    + "noticed within \(slowest.rounded(1)) s")
        }
        printLine("\(sabotage) acts in \(Int(Workload.now - began)) s, seed \(seed): equal dumps on every node")
    }
}
