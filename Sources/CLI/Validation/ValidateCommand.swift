import Agent
import ArgumentParser
import ClusterCore
import Config
import Foundation
import Galera
import MariaDBClient
import MariaDBServer
import Platform
import Probes
import ReplicatedLog
import WANLink

struct ValidateCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "validate", abstract: "Check the configuration and what it needs on this machine.",
        discussion: "Exits with 0 when the agent can start, with 1 when it cannot.")

    @OptionGroup var options: ConfigFileOption
    @Flag(help: "Check a file for `wolfscale proxy`.") var proxy = false
    @Flag(help: "Also check that this host and its cluster are ready for production.") var production = false
    @Flag(help: "Print the checks as JSON.") var json = false

    func run() async throws {
        let path = try options.path()
        var checks: [DiagnosticCheck]
        do {
            let configuration = try ConfigurationReader.read(path: path, for: proxy ? .proxy : .node)
            checks =
                (configuration.mistakes.isEmpty ? [DiagnosticCheck("configuration", .ok, "\(path) is correct")] : [])
                + configuration.notices.map { DiagnosticCheck("configuration", .warning, $0) }
            checks +=
                (proxy
                    ? HostPrerequisiteChecks(configuration).runForProxy()
                    : HostPrerequisiteChecks(configuration).run() + GaleraSettingChecks(configuration).run()
                        + RestoreReadinessCheck.run(configuration))
            if !proxy { checks += await SecretChecks(configuration: configuration).run() }
            if production, proxy {
                checks.append(DiagnosticCheck("production", .skipped, "the production checks: run them on the members"))
            } else if production {
                checks += await ProductionChecks(configuration).run()
            }
        } catch {
            checks = error.problems.map { DiagnosticCheck("configuration", .failed, $0.description) }
        }
        let isValid = !checks.contains { $0.result == .failed }
        if json {
            try ValidationReport(valid: isValid, checks: checks).printAsJSON(pretty: true)
        } else {
            for check in checks {
                let result: String = check.result.rawValue.padding(toLength: 8, withPad: " ", startingAt: 0)
                print(result + check.message.escapingControlCharacters())
            }
        }
        if !isValid { throw ExitCode.failure }
    }

    private struct ValidationReport: Encodable {
        var valid: Bool
        var checks: [DiagnosticCheck]
    }
}

/// Checks that this machine has the directories, ports and programs that the configuration needs. Changes nothing.
struct HostPrerequisiteChecks {
    let configuration: Configuration

    init(_ configuration: Configuration) { self.configuration = configuration }

    func run() -> [DiagnosticCheck] {
        let holder = AgentLockProbe.holder(dataDirectory: configuration.node.dataDirectory)
        var checks = configuration.mistakes.map { DiagnosticCheck("configuration", .failed, $0) }
        checks += configuration.warnings.map { DiagnosticCheck("configuration", .warning, $0) }
        checks += [dataDirectory(holder)] + (holder == .unreadable ? [] : identity())
        return checks + CredentialChecks(configuration: configuration).run() + nodePorts(holder) + database() + rights()
    }

    /// Checks the secrets and ports that `wolfscale proxy` needs.
    func runForProxy() -> [DiagnosticCheck] {
        let addresses = [
            ("proxy.bind_address", PeerAddress(configuration.proxy.bindAddress)),
            ("api.bind_address", configuration.standaloneAPI),
        ]
        return CredentialChecks(configuration: configuration).run()
            + ports(.free, addresses.compactMap { key, address in address.map { (key, $0) } })
    }

    private func dataDirectory(_ holder: AgentLockProbe.State) -> DiagnosticCheck {
        let path = configuration.node.dataDirectory
        switch holder {
        case .held: return DiagnosticCheck("data_dir", .ok, "\(path) is in use by a running agent")
        case .unreadable:
            return DiagnosticCheck(
                "data_dir", .warning,
                "\(path) cannot be read as this user; run this as the agent's user to check it")
        case .free: break
        }
        let existing = FileManager.default.nearestExistingPath(to: path)
        guard FileManager.default.isWritableFile(atPath: existing) else {
            let what = existing == path ? path : "\(path) does not exist, and \(existing)"
            return DiagnosticCheck(
                "data_dir", .failed, "\(what) is not writable for this user; set node.data_dir, or its owner")
        }
        return DiagnosticCheck("data_dir", .ok, existing == path ? "\(path) is writable" : "\(path) will be created")
    }

    private func identity() -> [DiagnosticCheck] {
        DiagnosticCheck.failure("data_dir") {
            try AgentDataDirectory.check(configuration.node.dataDirectory)
            guard configuration.hasLog,
                let known = try OpenedRaftLog.metadata(in: configuration.node.dataDirectory + "/wal")
            else { return }
            try configuration.check(known.identity)
        }
    }

    private func nodePorts(_ holder: AgentLockProbe.State) -> [DiagnosticCheck] {
        var wanted: [(key: String, address: PeerAddress)] = [("node.bind_address", configuration.peerBinding)]
        if configuration.api.enabled, let address = PeerAddress(configuration.api.bindAddress) {
            wanted.append(("api.bind_address", address))
        }
        if configuration.proxy.enabled, let address = PeerAddress(configuration.proxy.bindAddress) {
            wanted.append(("proxy.bind_address", address))
        }
        if configuration.database.managed, configuration.node.role.hasDatabase {
            wanted += configuration.databaseAddresses.map { ("database.port", $0) }
        }
        if let address = PeerAddress(configuration.relay.bindAddress) { wanted.append(("relay.bind_address", address)) }
        return ports(holder, wanted)
    }

    private func ports(_ holder: AgentLockProbe.State, _ wanted: [(key: String, address: PeerAddress)])
        -> [DiagnosticCheck]
    {
        var checks: [DiagnosticCheck] = []
        for (index, one) in wanted.enumerated() where one.address.port != 0 {
            if let other = wanted[..<index].first(where: {
                $0.key != one.key && $0.address.port == one.address.port && overlap($0.address, one.address)
            }) {
                checks.append(
                    DiagnosticCheck(
                        "ports", .failed,
                        "\(one.key) and \(other.key) both take port \(one.address.port); change one of them"))
                continue
            }
            // A running node holds its own ports. Binding port 0 still detects a wrong host.
            let isRunning = holder == .held || (one.key == "database.port" && isServerRunning)
            switch FreePortProbe.tryBinding(host: one.address.host, port: isRunning ? 0 : one.address.port) {
            case .free where isRunning: break
            case .free: checks.append(DiagnosticCheck("ports", .ok, "\(one.key): \(one.address) is free"))
            case .taken(let reason):
                checks.append(
                    DiagnosticCheck(
                        "ports", .failed,
                        """
                        \(one.key): cannot listen on \(one.address): \(reason). Stop the program that has the port, \
                        or change \(one.key)
                        """))
            }
        }
        return checks
    }

    private var paths: MariaDBPaths { MariaDBPaths(dataDirectory: configuration.node.dataDirectory) }
    private var isServerRunning: Bool { MariaDBProcess.isRunning(pidFile: paths.pidFile, marker: paths.marker) }

    private func overlap(_ a: PeerAddress, _ b: PeerAddress) -> Bool {
        a.host == b.host || a.isWildcard || b.isWildcard || (a.isLoopback && b.isLoopback)
    }

    private func attachedDatabase() -> [DiagnosticCheck] {
        guard configuration.hasUnmanagedServer else { return [] }
        // `CredentialChecks` reports an unreadable password file.
        guard let administration = try? configuration.attachedAdministration() else { return [] }
        var checks: [DiagnosticCheck] = []
        switch UnmanagedMariaDBCheck.run(as: administration) {
        case .notRunning(let reason):
            checks.append(
                DiagnosticCheck(
                    "database", .warning,
                    """
                    the server is not running, so its settings were not checked: \(reason). Start it, and run \
                    `wolfscale validate` again
                    """))
        case .refused(let reason): checks.append(DiagnosticCheck("database", .failed, reason))
        case .answered(let found):
            checks += found.map { requirement in
                if requirement.isMet {
                    return DiagnosticCheck(requirement.variable, .ok, "\(requirement.variable) is right")
                }
                return DiagnosticCheck(
                    requirement.variable, requirement.weight == .required ? .failed : .warning, requirement.sentence)
            }
            checks.append(
                DiagnosticCheck(
                    "init_rpl_role", .warning,
                    "look at the server's option file yourself. It must set init_rpl_role = SLAVE, read_only = ON, "
                        + "skip_slave_start = ON and event_scheduler = OFF "
                        + "(/usr/share/doc/wolfscale/docs/cluster/server.md)"))
        }
        return checks
    }

    /// Warns about excess privileges of `database.user`. Needs a running server and the agent's account.
    private func rights() -> [DiagnosticCheck] {
        guard configuration.hasDatabase(that: \.controlsServer) else { return [] }
        let isManaged = configuration.database.managed
        guard !isManaged || FileManager.default.isReadableFile(atPath: paths.run + "/agent-password") else { return [] }
        do {
            let session = try SQLSession(
                isManaged ? AgentAccount.load(paths).login(paths) : configuration.attachedAdministration())
            defer { session.close() }
            return try MariaDBAdminSession.excessPrivileges(
                of: configuration.database.user, on: configuration.database.database, session
            ).map {
                DiagnosticCheck("database.user", .warning, $0)
            }
        } catch { return [] }
    }

    private func serverOptions(_ server: String) -> [DiagnosticCheck] {
        // Without its data directory, mariadbd does not know the options of plugins from `INSTALL SONAME`.
        let plugins =
            isServerRunning
            ? try? DatabaseProbe.plugins(SQLSession(AgentAccount.load(paths).login(paths))) : nil
        let options = configuration.database.serverOptions + (plugins ?? []).map { "plugin_load_add=\($0)" }
        guard let reason = MariaDBExecutable.refusal(of: options, by: server) else { return [] }
        let text = "the database does not start with these database.server_options: \(reason). Correct the option"
        guard plugins == nil, FileManager.default.fileExists(atPath: paths.data), reason.contains("unknown") else {
            return [DiagnosticCheck("server_options", .failed, text)]
        }
        return [
            DiagnosticCheck("server_options", .warning, text + ", unless it is one of a plugin from INSTALL SONAME")
        ]
    }

    private func database() -> [DiagnosticCheck] {
        guard configuration.node.role.hasDatabase else { return [] }
        guard configuration.database.managed else { return attachedDatabase() }
        var checks: [DiagnosticCheck] = []
        if let server = MariaDBExecutable.find("mariadbd") {
            checks += [MariaDBExecutable.check(server)] + serverOptions(server)
        } else {
            checks.append(
                DiagnosticCheck("mariadbd", .failed, MariaDBExecutable.absence(of: "mariadbd")))
        }
        if let socket = configuration.database.socket, socket != paths.socket,
            let problem = ManagedMariaDB.folderProblem(ofSocket: socket)
        {
            checks.append(DiagnosticCheck("database.socket", .warning, "database.socket is ignored: \(problem)"))
        }
        if MariaDBExecutable.find("mariadb-install-db") == nil {
            checks.append(
                DiagnosticCheck(
                    "mariadb-install-db", .failed, MariaDBExecutable.absence(of: "mariadb-install-db")))
        }
        return checks
    }
}
