import ArgumentParser
import LabSupport

struct RecordFormat: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Writes an archive for Tests/Fixtures: data directories and a backup, as one version stores them.")

    @Option(help: "The program of that version.") var agent: String
    @Option(help: "The archive to write, as Tests/Fixtures/COMMIT.tar.xz.") var output: String

    func run() throws { try StoredFormat.record(agent: agent, to: output) }
}
