import ArgumentParser
import Foundation
import LabSupport

struct BridgeCommandChaos: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "chaos-bridge-commands",
        abstract: "Issues random, overlapping commands under load, on three sites with a witness and backups.")

    @Option(help: "How many commands.") var commands: Int
    @Option(help: "Repeats the commands of a run.") var seed: UInt64 = UInt64.random(in: 0..<1_000_000_000)
    @Flag(help: "Only print the commands.") var list: Bool = false
    @Flag(help: "Leave the folder of the run.") var keep: Bool = false

    func validate() throws {
        guard commands > 0 else { throw ValidationError("--commands needs a number above 0") }
    }

    func run() throws {
        progress("seed \(seed)")
        let rounds: [[PlannedCommand]] = PlannedCommand.plan(commands, seed: seed)
        if list {
            for command in rounds.joined() { printLine("\(command)") }
            return
        }
        let began: Double = Workload.now
        let lab: BridgeCommandLab = try BridgeCommandLab()
        defer { lab.remove(keep: keep) }
        progress("folder \(lab.bridge.folder)")
        do { try lab.run(rounds) } catch {
            lab.bridge.printLogs()
            throw LabError("seed \(seed) failed: \(error)")
        }
        printLine(lab.summary)
        printLine("\(commands) commands in \(Int(Workload.now - began)) s, seed \(seed): equal dumps on every node")
    }
}
