import API
import Agent
import Backups
import ClusterCore
import Foundation
import Keeper
import MariaDBClient
import NodeRuntime
import Probes
import WANLink

/// Whether this machine has what the configuration asks for. Changes nothing.
struct MachineChecks {
    let configuration: Configuration

    init(_ configuration: Configuration) { self.configuration = configuration }

    func run() -> [Check] {
        let holder = AgentLock.holder(dataDirectory: configuration.node.dataDirectory)
        return configuration.warnings.map { Check("configuration", .warning, $0) } + [dataDirectory(holder)] + secrets()
            + TLSChecks(configuration).run() + APIChecks(configuration).run() + nodePorts(holder) + database()
            + rights()
    }

    /// What `wolfscale proxy` needs: its secrets, and its ports.
    func runForProxy() -> [Check] {
        let addresses = [
            ("proxy.bind_address", PeerAddress(configuration.proxy.bindAddress)),
            ("api.bind_address", configuration.standaloneAPI),
        ]
        return secrets() + ports(.free, addresses.compactMap { key, address in address.map { (key, $0) } })
    }

    private func dataDirectory(_ holder: AgentLock.State) -> Check {
        let path = configuration.node.dataDirectory
        switch holder {
        case .held: return Check("data_dir", .ok, "\(path) is in use by an agent that runs")
        case .unreadable:
            return Check(
                "data_dir", .warning,
                "\(path) cannot be looked into as this user; run this as the agent's user to check it")
        case .free: break
        }
        var existing = URL(fileURLWithPath: path)
        while !FileManager.default.fileExists(atPath: existing.path), existing.path != "/" {
            existing.deleteLastPathComponent()
        }
        guard FileManager.default.isWritableFile(atPath: existing.path) else {
            let what = existing.path == path ? path : "\(path) does not exist, and \(existing.path)"
            return Check("data_dir", .failed, "\(what) is not writable for this user; set node.data_dir, or its owner")
        }
        return Check("data_dir", .ok, existing.path == path ? "\(path) is writable" : "\(path) will be created")
    }

    private func secrets() -> [Check] {
        var checks: [Check] = []
        do { _ = try configuration.databasePassword() } catch {
            checks.append(Check("database.password_file", .failed, error.description))
        }
        do { _ = try configuration.apiToken() } catch {
            checks.append(Check("api.token_file", .failed, error.description))
        }
        for path in [configuration.database.passwordFile, configuration.api.tokenFile].compactMap({ $0 }) {
            guard let mode = AgentLock.mode(of: path), mode & 0o077 != 0 else { continue }
            checks.append(Check("permissions", .warning, "\(path) can be read by others; chmod 600 \(path)"))
        }
        return checks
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
            wanted.append(
                ("database.port", PeerAddress(host: configuration.database.host, port: configuration.database.port)))
        }
        return ports(holder, wanted)
    }

    private func ports(_ holder: AgentLock.State, _ wanted: [(key: String, address: PeerAddress)]) -> [Check] {
        var checks: [Check] = []
        for (index, one) in wanted.enumerated() where one.address.port != 0 {
            if let other = wanted[..<index].first(where: {
                $0.address.port == one.address.port && overlap($0.address, one.address)
            }) {
                checks.append(Check("ports", .failed, "\(one.key) and \(other.key) both take port \(one.address.port)"))
                continue
            }
            if holder == .held { continue }
            switch PortProbe.tryBinding(one.address) {
            case .free: checks.append(Check("ports", .ok, "\(one.key): \(one.address) is free"))
            case .taken(let reason):
                checks.append(Check("ports", .failed, "\(one.key): cannot listen on \(one.address): \(reason)"))
            }
        }
        return checks
    }

    private func overlap(_ a: PeerAddress, _ b: PeerAddress) -> Bool {
        a.host == b.host || a.isWildcard || b.isWildcard || (a.isLoopback && b.isLoopback)
    }

    private func attachedDatabase() -> [Check] {
        guard configuration.replication.mode == .quorum else { return [] }
        let administration: SQLConfiguration
        do { administration = try configuration.attachedAdministration() } catch {
            // `secrets` has said it.
            return []
        }
        var checks: [Check] = []
        for (key, command) in [
            ("database.start_command", configuration.database.startCommand),
            ("database.fence_command", configuration.database.fenceCommand),
        ] where command == nil {
            checks.append(Check(key, .failed, "\(key) is missing; an attached server in quorum mode needs it"))
        }
        switch AttachedServerCheck(administration: administration).run() {
        case .notRunning(let reason):
            checks.append(
                Check("database", .warning, "the server is not running, so its settings were not looked at: \(reason)"))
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

    /// Only a server that runs can tell, and only to the agent's account.
    private func rights() -> [Check] {
        guard configuration.node.role.hasDatabase, configuration.replication.mode == .quorum else { return [] }
        let paths = ServerPaths(dataDirectory: configuration.node.dataDirectory)
        let isManaged = configuration.database.managed
        guard !isManaged || FileManager.default.isReadableFile(atPath: paths.run + "/agent-password") else { return [] }
        do {
            let session = try SQLSession(
                isManaged ? RestoredServer(paths: paths).login() : configuration.attachedAdministration())
            defer { session.close() }
            return try DatabaseControl.excessRights(of: configuration.database.user, session).map {
                Check("database.user", .warning, $0)
            }
        } catch { return [] }
    }

    private func database() -> [Check] {
        guard configuration.node.role.hasDatabase else { return [] }
        guard configuration.database.managed else { return attachedDatabase() }
        var checks: [Check] = []
        if let server = ServerProgram.find("mariadbd") {
            checks.append(ServerProgram.check(server))
            if let reason = ServerProgram.refusal(of: configuration.database.serverOptions, by: server) {
                checks.append(
                    Check(
                        "server_options", .warning,
                        "the database may not start again with these database.server_options: \(reason). Correct the option, unless it is "
                            + "one of a plugin that was installed with INSTALL SONAME"))
            }
        } else {
            checks.append(Check("mariadbd", .failed, "mariadbd is not installed (Debian: apt install mariadb-server)"))
        }
        if ServerProgram.find("mariadb-install-db") == nil {
            checks.append(
                Check("mariadb-install-db", .failed, "mariadb-install-db is not installed (Debian: mariadb-server)"))
        }
        return checks
    }
}

/// Whether the HTTP API's certificate and tokens can be used.
struct APIChecks {
    let configuration: Configuration

    init(_ configuration: Configuration) { self.configuration = configuration }

    func run() -> [Check] {
        guard configuration.api.enabled else { return [] }
        return certificate() + trust() + tokens()
    }

    private func certificate() -> [Check] {
        if let problem = configuration.apiCertificateProblem { return [Check("api.tls", .failed, problem)] }
        guard let files = configuration.apiCertificate else { return [] }
        var checks: [Check] = []
        do {
            _ = try APISecurity(certificate: files.certificate, privateKey: files.privateKey)
            checks.append(Check("api.tls", .ok, "the HTTP API speaks TLS with \(files.certificate)"))
        } catch { checks.append(Check("api.tls", .failed, "api.tls: \(error.description)")) }
        if let path = configuration.api.tlsPrivateKey, let mode = AgentLock.mode(of: path), mode & 0o077 != 0 {
            checks.append(Check("permissions", .warning, "\(path) can be read by others; chmod 600 \(path)"))
        }
        return checks
    }

    private func trust() -> [Check] {
        do {
            _ = try APITrust(configuration.apiTrust)
            return []
        } catch { return [Check("api.tls_ca", .failed, "api.tls_ca: \(error.description)")] }
    }

    private func tokens() -> [Check] {
        let file = APITokenFile(dataDirectory: configuration.node.dataDirectory)
        do {
            _ = try file.read()
            return []
        } catch { return [Check("api.tokens", .failed, error.description)] }
    }
}

/// Whether the certificates that the configuration asks for can be used.
struct TLSChecks {
    let configuration: Configuration
    var now = Date()

    init(_ configuration: Configuration, now: Date = Date()) {
        self.configuration = configuration
        self.now = now
    }

    func run() -> [Check] {
        if let problem = configuration.bindingProblem {
            return [Check("node.bind_address", .failed, "node.bind_address: \(problem)")]
        }
        guard configuration.usesTLS else { return [] }
        let files = configuration.tlsFiles
        var checks: [Check] = []
        do {
            let material = try TLSLoader.load(files, node: configuration.node.id, now: now)
            let left = material.certificate.daysLeft(at: now)
            let text = "the members talk TLS; the certificate of \(configuration.node.id) ends in \(left) days"
            checks.append(
                CertificateExpiry.warning(material, now: now).map { Check("tls", .warning, $0) }
                    ?? Check("tls", .ok, text))
        } catch { checks.append(Check("tls", .failed, error.description)) }
        for path in [files.privateKey, files.caKey] {
            guard let mode = AgentLock.mode(of: path), mode & 0o077 != 0 else { continue }
            checks.append(Check("permissions", .warning, "\(path) can be read by others; chmod 600 \(path)"))
        }
        return checks
    }
}
