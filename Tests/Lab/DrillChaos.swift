import ArgumentParser
import ClusterCore
import Foundation
import LabSupport

struct DrillChaos: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "chaos-drills", abstract: "Runs drills under production load, and interrupts every fourth.")

    @Option(help: "How many drills.") var drills: Int = 20
    @Option var seed: UInt64 = UInt64.random(in: 0..<1_000_000_000)
    @Option(help: "How many nodes a cluster has.") var nodes: Int = 3
    @Flag(help: "Adds a witness, so that the standby site takes over automatically.") var witness: Bool = false
    @Option(help: "Makes site a or b one server without Galera; repeatable.") var ordinary: [String] = []

    func run() throws {
        progress("seed \(seed)")
        var generator: SplitMix64 = SplitMix64(seed: seed)
        let interruptions: [DrillLab.Interruption] = [
            .primarySiteLost, .agentKilledWhileDiscarding, .agentKilledWhileOpen,
        ]
        try DrillLab.run(nodes: nodes, witness: witness, ordinary: Set(ordinary)) { lab in
            for number in 1...max(1, drills) {
                let mask: UInt64 = 1 + generator.below(15)
                let writes: [DrillLab.Writes] = DrillLab.Writes.allCases.enumerated().filter {
                    mask >> $0.offset & 1 == 1
                }.map(\.element)
                let interruption: DrillLab.Interruption? =
                    number.isMultiple(of: 4) ? interruptions[(number / 4 - 1) % 3] : nil
                let report: [String: Any] = try lab.drill(writes, interruption)
                try printJSON([
                    "drill": number, "writes": writes.map(\.rawValue), "interruption": interruption?.rawValue ?? "none",
                    "seconds": report["seconds"] ?? [:], "discarded": report["discarded"] ?? [:],
                ])
            }
        }
        printLine("\(drills) drills, seed \(seed): each ended with equal sites")
    }
}
