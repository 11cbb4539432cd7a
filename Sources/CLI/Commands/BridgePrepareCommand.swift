import ArgumentParser
import ClusterCore
import Config
import Foundation
import Galera
import Platform

extension BridgeCommand {
    struct Prepare: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "prepare", abstract: "Make a running Galera cluster ready for a bridge.",
            discussion: """
                Creates the agent's account on all nodes, and sets what can be set while they run. Prints an option file for them. Can be \
                repeated.
                """)

        @OptionGroup var options: ConfigurationOptions
        @Option(help: "1 at one site, 2 at the other: the GTID domain of the cluster, if it has none yet.")
        var number: UInt32 = 1
        @Option(help: "An administrator's account on the Galera nodes.") var admin = "root"
        @Option(help: "A file with that account's password; asked for if not given.") var adminPasswordFile: String?
        @Option(help: "Write the option file here instead of printing it.") var output: String?

        func validate() throws {
            guard (1...1_000).contains(number) else { throw ValidationError("--number must be from 1 to 1000") }
        }

        func run() throws {
            let configuration = try options.load()
            guard !configuration.galera.endpoints.isEmpty else {
                throw CommandFailure(
                    "\(configuration.file ?? "the configuration") has no [[galera.endpoint]]; list the nodes of this site"
                )
            }
            try makePassword(configuration)
            let administrator = try SQLLogin(user: admin, password: adminPassword(), encryptedAs: configuration)
            let preparation = SitePreparation(
                configuration: configuration, administrator: administrator, number: number, say: Self.say)
            let outcome = try preparation.run()
            if let output {
                try DurableFile.write(outcome.optionFile, to: output, mode: 0o644)
                Self.say("wrote \(output)")
            } else {
                print(outcome.optionFile, terminator: "")
            }
            if outcome.restarts.isEmpty {
                Self.say("the cluster is ready. Copy the option file to all nodes, for their next restart")
            } else {
                Self.say(
                    "copy the option file to all nodes, and restart these, one after the other: "
                        + outcome.restarts.joined(separator: ", ")
                        + ". Then run this command again, and copy the file once more")
            }
        }

        /// Standard output is for the option file.
        private static func say(_ text: String) { FileHandle.standardError.write(Data("\(text)\n".utf8)) }

        private func adminPassword() throws -> String {
            if let path = adminPasswordFile {
                return try String(contentsOfFile: path, encoding: .utf8).trimmingCharacters(in: .newlines)
            }
            guard isatty(STDIN_FILENO) == 1 else { return readLine() ?? "" }
            return getpass("Password of \(admin) on the Galera nodes: ").map { String(cString: $0) } ?? ""
        }

        /// Generates a random password for the agent's account, if its password file does not exist.
        private func makePassword(_ configuration: Configuration) throws {
            guard let path = configuration.database.passwordFile, !FileManager.default.fileExists(atPath: path) else {
                return
            }
            var generator = SystemRandomNumberGenerator()
            let password = (0..<24).map { _ in UInt8.random(in: 0...255, using: &generator) }.hex
            try DurableFile.write(password + "\n", to: path, mode: 0o600, replacing: false)
            DurableFile.giveToOwnerOfFolder(path)
            Self.say("wrote \(path), the password of the agent's account")
        }
    }
}
