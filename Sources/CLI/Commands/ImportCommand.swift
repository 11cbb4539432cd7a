import APIModel
import ArgumentParser
import Foundation
import Platform

struct ImportCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "import", abstract: "Move the data of a running MariaDB server, or Galera node, into the cluster.",
        discussion: """
            `start` copies the data and then follows the source, while its clients continue. `finish` compares the rows, closes the source \
            for writes, and takes over its last transaction; that takes seconds. Then connect the clients to the cluster.
            """,
        subcommands: [Start.self, Status.self, Finish.self, Abort.self])

    struct Start: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "start", abstract: "Begin to copy, and then follow the source.",
            discussion: """
                The cluster must not have databases of the same names. Do not write to the imported databases in the cluster before the \
                import is finished. Without --databases, accounts are taken over as well.
                """)

        @OptionGroup var options: ConfigFileOption
        @Option(help: ArgumentHelp("The source.", valueName: "host:port")) var from: String
        @Option(help: "An account there that has all privileges.") var user: String
        @Option(help: "A file with its password.") var passwordFile: String?
        @Option(help: ArgumentHelp("Import only these databases, separated by commas.", valueName: "a,b"))
        var databases: String?
        @Flag(help: "Encrypt the connections to the source.") var tls = false
        @Flag(help: "Print the import's status as JSON when done, and nothing else.") var json = false

        func run() async throws {
            let api = try LocalAgentClient(options.load())
            var password: String?
            if let passwordFile {
                do { password = try String(contentsOfFile: passwordFile, encoding: .utf8) } catch {
                    throw CLIError(
                        """
                        cannot read \(passwordFile): \(error.readableReason). Correct --password-file, or run \
                        this command with sudo
                        """)
                }
            }
            let names = databases?.split(separator: ",").map { $0.trimmingCharacters(in: .whitespaces) }
            let request = ImportRequest(
                .start, from: from, user: user, password: password?.trimmingCharacters(in: .newlines), usesTLS: tls,
                databases: names)
            let started: ImportStatus = try await api.call(
                .post, ImportCommand.path, body: request, timeout: .seconds(60))
            if !json { print("the import has begun; it continues if you interrupt this command") }
            let status = try await ImportCommand.follow(started, api, silently: json) {
                $0.phase == .following && $0.behindSeconds == nil
            }
            if json { return try status.printAsJSON() }
            for note in status.notes { print(note) }
            print("the cluster has everything, and follows the source. `wolfscale import finish` ends the import")
        }
    }

    struct Status: AsyncParsableCommand {
        static let configuration = CommandConfiguration(commandName: "status", abstract: "Show the import's progress.")

        @OptionGroup var options: CLIRequestOptions

        func run() async throws {
            try await options.show(.get, ImportCommand.path, timeout: .seconds(20)) { (status: ImportStatus) in
                guard status.phase != .none else { return "there is no import" }
                var lines = ["from \(status.from ?? "?"): \(status.phase.rawValue)"]
                if status.phase != .finished { lines.append(status.description) }
                if let position = status.position, !position.isEmpty {
                    lines.append("imported through GTID \(position); the source is at \(status.sourcePosition ?? "?")")
                }
                lines += status.notes
                if let failure = status.failure { lines.append("problem: \(failure)") }
                return lines.joined(separator: "\n")
            }
        }
    }

    struct Finish: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "finish", abstract: "Make the source read-only, and import its last transaction.",
            discussion: """
                The rows are compared first, while clients continue. If they differ, or the last transactions take too long, the source \
                stays writable.
                """)

        @OptionGroup var options: ConfigFileOption
        @Flag(help: "Do not compare the rows first.") var skipComparison = false
        @Flag(help: "Do not ask for confirmation.") var yes = false
        @Flag(help: "Print the import's status as JSON when done, and nothing else.") var json = false

        func run() async throws {
            let api = try LocalAgentClient(options.load())
            let status = try await ImportCommand.status(api)
            if !yes { try ConfirmationPrompt.ask("\(status.from ?? "The source") will take no more writes.") }
            let request = ImportRequest(.finish, skipComparison: skipComparison)
            try await api.send(.post, ImportCommand.path, body: request, timeout: .seconds(20))
            let end = try await ImportCommand.follow(status, api, failing: true, silently: json) {
                $0.phase == .finished
            }
            if json { return try end.printAsJSON() }
            for note in end.notes { print(note) }
            print(
                """
                the import is finished, and \(status.from ?? "the source") is read-only. Connect the clients to the cluster.
                Stop the old server, or put read_only into its configuration: it takes writes again after a restart
                """)
        }
    }

    struct Abort: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "abort", abstract: "End the import, and remove from the cluster what was copied.")

        @OptionGroup var options: ConfigFileOption
        @Flag(help: "Keep the databases that were copied.") var keepData = false
        @Flag(help: "Do not ask for confirmation.") var yes = false
        @Flag(help: "Print the API's JSON.") var json = false

        func run() async throws {
            let api = try LocalAgentClient(options.load())
            if !yes, !keepData {
                try ConfirmationPrompt.ask(
                    "This deletes the imported databases from the cluster. The source keeps its data.")
            }
            let status: ImportStatus = try await api.call(
                .post, ImportCommand.path, body: ImportRequest(.abort, keepData: keepData), timeout: .seconds(60))
            if json { return try status.printAsJSON() }
            for note in status.notes { print(note) }
            print("the import is over")
        }
    }

    // MARK: API requests

    private static let path = "/cluster/import"

    private static func status(_ api: LocalAgentClient) async throws -> ImportStatus {
        try await api.call(.get, path, timeout: .seconds(20))
    }

    /// Polls the import's status and prints its progress until `isDone`.
    private static func follow(
        _ started: ImportStatus, _ api: LocalAgentClient, failing: Bool = false, silently: Bool,
        until isDone: (ImportStatus) -> Bool
    ) async throws -> ImportStatus {
        var follower: JobFollower = JobFollower(isQuiet: silently, skipsStaleReport: true)
        // The import is recorded in the log, so the next leader continues it after any outage.
        follower.outageMax = nil
        return try await follower.follow {
            try await status(api)
        } assess: { status in
            if status.phase == .none || started.from != nil && status.from != started.from {
                throw CLIError("somebody has aborted the import; `wolfscale import start` begins a new one")
            }
            if isDone(status) { return .ended(status) }
            if status.phase == .finished {
                throw CLIError("somebody has finished the import meanwhile; see `wolfscale import status`")
            }
            if failing, status.isFinishing != true, let failure = status.failure { throw CLIError(failure) }
            return .running(status.failure.map { "problem: \($0)" } ?? status.description)
        }
    }
}

extension ImportStatus {
    fileprivate var description: String {
        var text = step ?? "waiting for the leader to begin"
        if phase == .copying, let copiedMB, let totalMB {
            text += ": \(copiedMB) MB" + (copiedMB < totalMB ? " of about \(totalMB)" : " so far")
        }
        if let behindSeconds { text += ", \(Int(behindSeconds.rounded(.up))) s behind" }
        return text
    }
}
