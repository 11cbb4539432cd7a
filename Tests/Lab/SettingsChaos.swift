import ArgumentParser
import LabSupport

struct SettingsChaos: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "chaos-settings",
        abstract: "Runs a bridge with unusual server settings, which must work or be refused by name.")

    @Option(help: "Groups, settings, and primary, standby or both, separated by commas.") var only: String = ""
    @Option(help: "Settings to leave out, separated by commas.") var without: String = ""
    @Option(help: "How many labs run at once.") var jobs: Int = 1
    @Flag(help: "Only print the trials, and check that no setting lacks one.") var list: Bool = false
    @Flag(help: "Print the transcripts of passed runs too.") var verbose: Bool = false
    @Flag(help: "Leave the folders of failed runs.") var keep: Bool = false

    func validate() throws {
        guard jobs > 0 else { throw ValidationError("--jobs must be at least 1") }
    }

    func run() throws {
        let sweep: SettingsSweep = try SettingsSweep(
            only: only.split(separator: ",").map(String.init), without: without.split(separator: ",").map(String.init),
            print: { printLine($0) })
        if list { sweep.list() }
        if list || only.isEmpty { try sweep.requireCoverage() }
        if !list, try !sweep.run(jobs: jobs, keepsFailures: keep, isVerbose: verbose) { throw ExitCode.failure }
    }
}
