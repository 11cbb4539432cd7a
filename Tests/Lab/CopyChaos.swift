import ArgumentParser
import LabSupport

struct CopyChaos: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "chaos-copies", abstract: "Compares copies and restores with their source, after further DDL.",
        discussion:
            "The seed picks the history, the kind of copy and the time zone. Six seeds cover all of the latter two.")

    @Option var seed: UInt64 = 1
    @Option(help: "How many seeds are run, from --seed on.") var seeds: UInt64 = 1
    @Flag(help: "Takes the history from MariaDB's own test files.") var mariadbTests: Bool = false
    @Option(help: "How many of those files each seed takes.") var files: Int = 30

    func run() throws {
        let failed: [UInt64] = (seed..<seed + seeds).filter { seed in
            do { try CopyDifferential(seed: seed, testFiles: mariadbTests ? files : 0).run() } catch {
                progress("\(error)")
                return true
            }
            return false
        }
        guard failed.isEmpty else { throw LabError("these seeds failed: \(failed)") }
    }
}
