import Agent
import ArgumentParser
import Backups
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

    @OptionGroup var options: ConfigurationOptions
    @Flag(help: "Check a file for `wolfscale proxy`.") var proxy = false
    @Flag(help: "Also check that this host and its cluster are ready for production.") var production = false
    @Flag(help: "Print the checks as JSON.") var json = false

    func run() async throws {
        let path = try options.path()
        var checks: [Check]
        do {
            let configuration = try ConfigurationReader.read(path: path, for: proxy ? .proxy : .node)
            checks =
                (configuration.mistakes.isEmpty ? [Check("configuration", .ok, "\(path) is correct")] : [])
                + configuration.notices.map { Check("configuration", .warning, $0) }
            checks +=
                (proxy
                    ? MachineChecks(configuration).runForProxy()
                    : MachineChecks(configuration).run() + GaleraChecks(configuration).run())
            if production, !proxy { checks += await ProductionChecks(configuration).run() }
        } catch {
            checks = error.problems.map { Check("configuration", .failed, $0.description) }
        }
        let isValid = !checks.contains { $0.result == .failed }
        if json {
            try ValidationReport(valid: isValid, checks: checks).printAsJSON(pretty: true)
        } else {
            for check in checks {
                print("\(check.result.rawValue.padding(toLength: 8, withPad: " ", startingAt: 0))\(check.message)")
            }
        }
        if !isValid { throw ExitCode.failure }
    }

    private struct ValidationReport: Encodable {
        var valid: Bool
        var checks: [Check]
    }
}

/// Checks that this machine has the directories, ports and programs that the configuration needs. Changes nothing.
struct MachineChecks {
    let configuration: Configuration

    init(_ configuration: Configuration) { self.configuration = configuration }

    func run() -> [Check] {
        let holder = AgentLock.holder(dataDirectory: configuration.node.dataDirectory)
        var checks = configuration.mistakes.map { Check("configuration", .failed, $0) }
        checks += configuration.warnings.map { Check("configuration", .warning, $0) }
        checks += [dataDirectory(holder)] + (holder == .unreadable ? [] : identity())
        return checks + CredentialChecks(configuration: configuration).run() + nodePorts(holder) + database() + rights()
    }

    /// Checks the secrets and ports that `wolfscale proxy` needs.
    func runForProxy() -> [Check] {
        let addresses = [
            ("proxy.bind_address", PeerAddress(configuration.proxy.bindAddress)),
            ("api.bind_address", configuration.standaloneAPI),
        ]
        return CredentialChecks(configuration: configuration).run()
            + ports(.free, addresses.compactMap { key, address in address.map { (key, $0) } })
    }

    private func dataDirectory(_ holder: AgentLock.State) -> Check {
        let path = configuration.node.dataDirectory
        switch holder {
        case .held: return Check("data_dir", .ok, "\(path) is in use by a running agent")
        case .unreadable:
            return Check(
                "data_dir", .warning,
                "\(path) cannot be read as this user; run this as the agent's user to check it")
        case .free: break
        }
        let existing = FileManager.default.nearestExistingPath(to: path)
        guard FileManager.default.isWritableFile(atPath: existing) else {
            let what = existing == path ? path : "\(path) does not exist, and \(existing)"
            return Check("data_dir", .failed, "\(what) is not writable for this user; set node.data_dir, or its owner")
        }
        return Check("data_dir", .ok, existing == path ? "\(path) is writable" : "\(path) will be created")
    }

    private func identity() -> [Check] {
        Check.failure("data_dir") {
            try DataDirectory.check(configuration.node.dataDirectory)
            guard configuration.hasLog,
                let known = try StoredLog.metadata(in: configuration.node.dataDirectory + "/wal")
            else { return }
            try configuration.check(known.identity)
        }
    }

    private func nodePorts(_ holder: AgentLock.State) -> [Check] {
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

    private func ports(_ holder: AgentLock.State, _ wanted: [(key: String, address: PeerAddress)]) -> [Check] {
        var checks: [Check] = []
        for (index, one) in wanted.enumerated() where one.address.port != 0 {
            if let other = wanted[..<index].first(where: {
                $0.key != one.key && $0.address.port == one.address.port && overlap($0.address, one.address)
            }) {
                checks.append(Check("ports", .failed, "\(one.key) and \(other.key) both take port \(one.address.port)"))
                continue
            }
            // A running node holds its own ports. Binding port 0 still detects a wrong host.
            let isRunning = holder == .held || (one.key == "database.port" && isServerRunning)
            switch PortProbe.tryBinding(isRunning ? PeerAddress(host: one.address.host, port: 0) : one.address) {
            case .free where isRunning: break
            case .free: checks.append(Check("ports", .ok, "\(one.key): \(one.address) is free"))
            case .taken(let reason):
                checks.append(Check("ports", .failed, "\(one.key): cannot listen on \(one.address): \(reason)"))
            }
        }
        return checks
    }

    private var paths: ServerPaths { ServerPaths(dataDirectory: configuration.node.dataDirectory) }
    private var isServerRunning: Bool { ServerProcess.isRunning(pidFile: paths.pidFile, marker: paths.marker) }

    private func overlap(_ a: PeerAddress, _ b: PeerAddress) -> Bool {
        a.host == b.host || a.isWildcard || b.isWildcard || (a.isLoopback && b.isLoopback)
    }

    private func attachedDatabase() -> [Check] {
        guard configuration.replication.mode == .quorum else { return [] }
        // `CredentialChecks` reports an unreadable password file.
        guard let administration = try? configuration.attachedAdministration() else { return [] }
        var checks: [Check] = []
        switch AttachedServerCheck(administration: administration).run() {
        case .notRunning(let reason):
            checks.append(
                Check("database", .warning, "the server is not running, so its settings were not checked: \(reason)"))
        case .refused(let reason): checks.append(Check("database", .failed, reason))
        case .answered(let found):
            checks += found.map { requirement in
                if requirement.isMet { return Check(requirement.variable, .ok, "\(requirement.variable) is right") }
                return Check(
                    requirement.variable, requirement.weight == .required ? .failed : .warning, requirement.sentence)
            }
            checks.append(
                Check(
                    "init_rpl_role", .warning,
                    "look at the server's option file yourself. It must set init_rpl_role = SLAVE, read_only = ON, "
                        + "skip_slave_start = ON and event_scheduler = OFF (/usr/share/doc/wolfscale/docs/install.md)"))
        }
        return checks
    }

    /// Warns about excess privileges of `database.user`. Needs a running server and the agent's account.
    private func rights() -> [Check] {
        guard configuration.node.role.hasDatabase, configuration.replication.mode == .quorum else { return [] }
        let isManaged = configuration.database.managed
        guard !isManaged || FileManager.default.isReadableFile(atPath: paths.run + "/agent-password") else { return [] }
        do {
            let session = try SQLSession(
                isManaged ? RestoredServer(paths: paths).login() : configuration.attachedAdministration())
            defer { session.close() }
            return try DatabaseControl.excessPrivileges(of: configuration.database.user, session).map {
                Check("database.user", .warning, $0)
            }
        } catch { return [] }
    }

    private func serverOptions(_ server: String) -> [Check] {
        // Without its data directory, mariadbd does not know the options of plugins from `INSTALL SONAME`.
        let plugins =
            isServerRunning ? try? DatabaseProbe.plugins(SQLSession(RestoredServer(paths: paths).login())) : nil
        let options = configuration.database.serverOptions + (plugins ?? []).map { "plugin_load_add=\($0)" }
        guard let reason = ServerProgram.refusal(of: options, by: server) else { return [] }
        let text = "the database does not start with these database.server_options: \(reason). Correct the option"
        guard plugins == nil, FileManager.default.fileExists(atPath: paths.data), reason.contains("unknown") else {
            return [Check("server_options", .failed, text)]
        }
        return [Check("server_options", .warning, text + ", unless it is one of a plugin from INSTALL SONAME")]
    }

    private func database() -> [Check] {
        guard configuration.node.role.hasDatabase else { return [] }
        guard configuration.database.managed else { return attachedDatabase() }
        var checks: [Check] = []
        if let server = ServerProgram.find("mariadbd") {
            checks += [ServerProgram.check(server)] + serverOptions(server)
        } else {
            checks.append(Check("mariadbd", .failed, "mariadbd is not installed (Debian: apt install mariadb-server)"))
        }
        if let socket = configuration.database.socket, socket != paths.socket,
            let problem = ManagedServer.folderProblem(ofSocket: socket)
        {
            checks.append(Check("database.socket", .warning, "database.socket is ignored: \(problem)"))
        }
        if ServerProgram.find("mariadb-install-db") == nil {
            checks.append(
                Check("mariadb-install-db", .failed, "mariadb-install-db is not installed (Debian: mariadb-server)"))
        }
        return checks
    }
}
