import ArgumentParser
import LabSupport

struct FalseAlarmChaos: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "chaos-alarms", abstract: "Runs varied schemas through a bridge, whose row check must stay quiet.",
        discussion: "The seed picks the histories and the binlog_row_image. Three seeds cover all images.")

    @Option var seed: UInt64 = 1
    @Option(help: "How many seeds are run, from --seed on.") var seeds: UInt64 = 1
    @Flag(help: "Takes the histories from MariaDB's own test files.") var mariadbTests: Bool = false
    @Option(help: "How many of those files each seed takes.") var files: Int = 50

    func run() throws {
        let failed: [UInt64] = (seed..<seed + seeds).filter { seed in
            do { try FalseAlarmHunt(seed: seed, testFiles: mariadbTests ? files : 0).run() } catch {
                progress("\(error)")
                return true
            }
            return false
        }
        guard failed.isEmpty else { throw LabError("these seeds failed: \(failed)") }
    }
}
