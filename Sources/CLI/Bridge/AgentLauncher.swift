import APIModel
import Config
import Foundation
import Platform
import ReplicatedLog
import WANLink

/// Starts a new agent: as the packaged service if systemd runs that, and otherwise as a background process.
struct AgentLauncher {
    let configuration: Configuration
    let file: String
    /// The arguments of the first start, such as `start --bootstrap`.
    let command: [String]
    let token: JoinToken?

    /// A new agent fetches the log before it answers.
    private static let startTimeout: Duration = .seconds(600)
    private static let shownLogLines: Int = 3

    private var service: AgentSystemdService? { AgentSystemdService(reading: file) }
    private var logFile: String { configuration.node.dataDirectory + ".log" }

    var isRunning: Bool { AgentLockProbe.holder(dataDirectory: configuration.node.dataDirectory) == .held }

    /// The launch as a step of a plan.
    var summary: String {
        service == nil
            ? "Start the agent in the background, with its log in \(logFile). It does not start again after a reboot."
            : "Enable and start the service wolfscale."
    }

    /// What an administrator runs to start the agent.
    var manualCommand: String {
        (["wolfscale"] + command + (token.map { ["--token", $0.text] } ?? []) + ["--config", file])
            .joined(separator: " ")
    }

    /// Returns when the agent answers. If it cannot start, the error has the end of its log.
    ///
    /// - Returns: The id of a background process that was started.
    func start(_ follower: JobFollower) async throws -> pid_t? {
        var process: pid_t?
        if !isRunning {
            if let service { try service.startFirst(command, token: token) } else { process = try spawn() }
        }
        let api: LocalAgentClient = try LocalAgentClient(configuration)
        let started: ContinuousClock.Instant = .now
        // Until its socket exists, another agent on this host could answer at the API's port.
        while (try? await api.status())?.node.id != configuration.node.id {
            let waited: Duration = .now - started
            let hasEnded: Bool = process.map { waitpid($0, nil, WNOHANG) != 0 } ?? (service?.hasFailed ?? !isRunning)
            if hasEnded {
                let reason: String = lastLogLines
                try service?.disable()
                throw CLIError(
                    "the agent has not started, so run this command again later. Its log ends with:\n\(reason)")
            }
            guard waited < Self.startTimeout else {
                throw CLIError("the agent is still starting, and keeps trying. Its log ends with:\n\(lastLogLines)")
            }
            if Int(waited / .milliseconds(100)) % 150 == 149 { follower.show("the agent is still starting") }
            try await Task.sleep(for: .milliseconds(100))
        }
        return process
    }

    private var lastLogLines: String {
        let text: String =
            service?.journal(lines: Self.shownLogLines) ?? FileManager.default.text(atPath: logFile) ?? ""
        return text.split(separator: "\n").suffix(Self.shownLogLines).map { "  " + $0 }.joined(separator: "\n")
    }

    /// The agent runs as the owner of its data directory.
    private func spawn() throws -> pid_t {
        let program: String =
            AgentVersion.launcher ?? URL(filePath: AgentVersion.executable).resolvingSymlinksInPath().path
        let owner: UnixUser? = UnixUser(owning: configuration.node.dataDirectory)
        // Other users can see a process's arguments, but not its environment.
        if let token { setenv("WOLFSCALE_JOIN_TOKEN", token.text, 1) }
        let arguments: [String] = [program] + command + ["--config", file]
        _ = chdir("/")
        let process: pid_t = try ChildProcess.spawn(owner?.command(arguments) ?? arguments, log: logFile, isOwn: true)
        try DurableFile.write("\(process)\n", to: configuration.node.dataDirectory + ".pid", mode: 0o644)
        return process
    }
}

extension AgentSystemdService {
    /// Starts the service once with another command. The unit removes the file when the agent runs.
    fileprivate func startFirst(_ command: [String], token: JoinToken?) throws {
        let variables: [String] =
            ["AGENT_COMMAND=" + command.joined(separator: " ")]
            + (token.map { ["WOLFSCALE_JOIN_TOKEN=" + $0.text] } ?? [])
        try MariaDBExecutable.run("/bin/systemctl", ["stop", "wolfscale"])
        try DurableFile.write(variables.joined(separator: "\n") + "\n", to: "/run/wolfscale-first-start")
        try MariaDBExecutable.run("/bin/systemctl", ["enable", "--now", "--no-block", "wolfscale"])
    }

    /// The unit starts a failed agent again after a second.
    fileprivate var hasFailed: Bool { (try? SystemdService.property("SubState", of: "wolfscale")) == "auto-restart" }

    fileprivate func journal(lines: Int) -> String? {
        MariaDBExecutable.standardOutput(
            of: "/bin/journalctl",
            ["--quiet", "--no-pager", "--output=cat", "--lines=\(lines)", "--identifier=wolfscale"])
    }
}
