import Channels
import ClusterCore
import Foundation
import WANLink

/// Rules that span several settings: derived defaults, and invalid combinations.
struct ConfigurationRules {
    /// The configuration with its derived defaults filled in.
    private(set) var configuration: Configuration
    /// The errors that were found, each with the setting at which it is reported.
    private(set) var violations: [(key: String, message: String)] = []

    init(_ given: Configuration, for use: Configuration.ProcessKind) {
        configuration = given
        configuration.use = use
        if given.cluster.autoBootstrap { LocalHost.current.fillInIdentity(&configuration) }
        deriveDefaults()
        if use == .proxy, configuration.proxy.members.isEmpty, !configuration.node.id.isEmpty {
            deriveProxyFromNodeFile()
        } else {
            configuration.notices += Self.ignoredSettings(configuration)
        }
        switch use {
        case .proxy:
            checkProxy()
            checkAPI()
            checkStandalone()
        case .node:
            configuration.mistakes = Self.mistakes(configuration) + Self.unusableHooks(configuration.hooks)
            if given.cluster.autoBootstrap, let problem = LocalHost.renameProblem(configuration) {
                configuration.mistakes.append(problem)
            }
            checkNode()
            checkAPI()
            checkDatabase()
            checkDelay()
            checkCluster()
            checkNetwork()
            checkProxy()
            checkBridge()
            checkRelayTLS()
            checkBackup()
            checkHooks()
        }
    }

    /// With a node's configuration file, `wolfscale proxy` polls that node, and its peers at the same API port.
    private mutating func deriveProxyFromNodeFile() {
        guard let own = configuration.localAPI else { return }
        let hosts = (configuration.cluster.peers + [configuration.node.advertiseAddress ?? ""]).compactMap {
            PeerAddress($0)?.host
        }
        // On a bridge, the first member names the proxy's site.
        let others = Set(hosts).subtracting([own.host]).sorted()
        configuration.proxy.members = ([own.host] + others).map { PeerAddress(host: $0, port: own.port).description }
        configuration.api.tls = configuration.apiCertificate != nil
        // The API address and the tunnel setting belong to the node's agent, not to this proxy.
        configuration.given.remove("api.bind_address")
        configuration.proxy.tunnel = false
    }

    private mutating func deriveDefaults() {
        derivePaths()
        let capabilities: DatabaseCapabilities = configuration.capabilities
        if !configuration.given.contains("database.managed") {
            configuration.database.managed = capabilities.controlsServer
        }
        // A bridge that encrypts its connections to the Galera nodes also encrypts theirs to the relay.
        if capabilities.discoversServers, !configuration.given.contains("relay.tls"),
            configuration.proxy.databaseTLS != .off
        {
            configuration.relay.tls = .required
        }
        guard let timeout = configuration.cluster.electionTimeoutMs else { return }
        if !configuration.given.contains("cluster.election_timeout_min_ms") {
            configuration.cluster.electionTimeoutMinMs = timeout
        }
        if !configuration.given.contains("cluster.election_timeout_max_ms") {
            configuration.cluster.electionTimeoutMaxMs = timeout * 2
        }
    }

    /// Resolves relative paths against the folder of the configuration file.
    private mutating func derivePaths() {
        if configuration.node.dataDirectory.isEmpty, !configuration.node.id.isEmpty {
            configuration.node.dataDirectory = "/var/lib/wolfscale/\(configuration.node.id)"
        }
        let base = URL(fileURLWithPath: configuration.file ?? "x").deletingLastPathComponent()
        for setting in SettingDefinition.all where setting.kind == .path {
            guard case .text(let path)? = setting.read(configuration) else { continue }
            let absolute = URL(fileURLWithPath: path, relativeTo: base).standardizedFileURL.path
            setting.write(&configuration, .text(absolute))
        }
    }

    private mutating func report(_ key: String, _ message: String) { violations.append((key, message)) }

    private mutating func checkHooks() {
        let hooks: Configuration.Hooks = configuration.hooks
        for (key, command) in [("hooks.command", hooks.command), ("hooks.fence_command", hooks.fenceCommand)]
        where command.first?.hasPrefix("/") == false {
            violations.append(
                (
                    key,
                    "\(key) runs without a shell, so it begins with a program's absolute path, and lists each argument: "
                        + #"["/usr/local/bin/notify", "--quiet"]"#
                ))
        }
        if let url = hooks.url, !url.hasPrefix("http://"), !url.hasPrefix("https://") {
            violations.append(("hooks.url", "hooks.url must begin with http:// or https://"))
        }
    }

    private mutating func checkKeyPair(_ section: String, _ certificate: String?, _ privateKey: String?) {
        guard (certificate == nil) != (privateKey == nil) else { return }
        report(
            section + (certificate == nil ? ".tls_private_key" : ".tls_certificate"),
            "\(section).tls_certificate and \(section).tls_private_key go together: give both, or neither")
    }

    private mutating func checkNode() {
        let id = configuration.node.id
        if id.isEmpty {
            report("node.id", "node.id is missing: give this node a name that no other member has")
        } else if !id.isNodeID {
            report("node.id", "node.id is \"\(id)\"; wanted: 1 to 64 letters, digits, hyphens, underscores, dots")
        }
    }

    /// `api.tls` may be set before its certificate exists, so ``Configuration/apiCertificateProblem`` checks that later.
    private mutating func checkAPI() {
        checkKeyPair("api", configuration.api.tlsCertificate, configuration.api.tlsPrivateKey)
    }

    /// Server options that are refused, because the agent cannot override them later in the option file.
    private static let harmfulOptions = [
        ("binlog_do_db", "writes to all other databases would be on this host only"),
        ("binlog_ignore_db", "writes to this database would be on this host only"),
        (
            "binlog_storage_engine",
            "with the binlog inside InnoDB, MariaDB cannot wait for a majority before it confirms a write"
        ),
        ("slave_skip_errors", "this host would silently lack what it cannot apply"),
    ]

    private var obstacleToLogDurability: String? {
        if !configuration.capabilities.holdsCommits {
            return "a Galera cluster confirms a commit before the bridge's log has it"
        }
        if !configuration.database.managed { return "only a server that the agent runs can be recovered from the log" }
        return configuration.wal.fsync ? nil : "with wal.fsync = false, nothing would sync a commit"
    }

    private mutating func checkDatabase() {
        let database = configuration.database
        if database.password != nil, database.passwordFile != nil {
            report("database.password_file", "give database.password or database.password_file, not both")
        }
        for (option, reason) in Self.harmfulOptions
        where MariaDBOptionFileBuilder.value(of: option, in: database.serverOptions) != nil {
            report("database.server_options", "remove \(option) from database.server_options: \(reason)")
        }
        guard configuration.node.role.hasDatabase else { return }
        if database.durability == .log, let reason = obstacleToLogDurability {
            report("database.durability", "database.durability cannot be \"log\": \(reason). Remove the setting")
        }
        switch (configuration.replication.mode, database.managed) {
        case (.async, true):
            report(
                "database.managed",
                "a managed server needs replication.mode = \"quorum\"; set that, or database.managed = false")
        case (.quorum, false):
            let commands = [
                ("database.fence_command", database.fenceCommand), ("database.start_command", database.startCommand),
            ]
            for (key, command) in commands where command?.isEmpty ?? true {
                report(
                    key,
                    "\(key) is needed in quorum mode for a server that the agent does not run itself, "
                        + "because a server with waiting commits must be killed, not stopped")
            }
        case (.quorum, true), (.async, false): break
        }
    }

    private mutating func checkDelay() {
        guard configuration.replication.delaySeconds > 0 else { return }
        let key: String = "replication.delay_seconds"
        if !configuration.node.role.hasDatabase {
            report(key, "\(key) cannot be used on a witness, which has no database; remove it")
        } else if configuration.node.role.votes, !configuration.capabilities.assignsVotes {
            report(
                key,
                "\(key) cannot be used on a voter, which must be able to take over at once; set node.role = \"learner\""
            )
        }
    }

    private mutating func checkBackup() {
        let backup = configuration.backup
        if BackupSchedule(backup.schedule) == nil {
            report(
                "backup.schedule",
                "backup.schedule is \"\(backup.schedule)\"; wanted: an interval as \"12h\" or \"7d\", or a time of "
                    + "day as \"02:30\"")
        }
        if let destination = backup.destination, !destination.hasPrefix("/"),
            !destination.hasPrefix("s3://") || ["", "/", "?"].contains(destination.dropFirst(5).prefix(1))
        {
            report(
                "backup.destination",
                "backup.destination is \"\(destination)\"; wanted: a folder by its whole path, or s3://BUCKET/PREFIX")
        }
    }

    private mutating func checkBridge() {
        guard configuration.hasDatabase(that: \.discoversServers) else { return }
        if configuration.galera.endpoints.isEmpty {
            report(
                "galera.endpoint",
                "replication.mode = \"async\" bridges a Galera cluster: name its nodes, each with [[galera.endpoint]], host, "
                    + "port")
        }
        let relay = PeerAddress(configuration.relay.bindAddress)
        let isElsewhere = configuration.galera.endpoints.contains {
            !(PeerAddress(host: $0.host, port: $0.port).isLoopback || $0.host == "localhost")
        }
        if configuration.relay.advertiseAddress == nil,
            relay?.isWildcard == true || (isElsewhere && relay?.isLoopback == true)
        {
            report(
                "relay.advertise_address",
                "relay.advertise_address is missing: say by which address the Galera nodes reach this agent, and let "
                    + "relay.bind_address listen there")
        }
    }

    private mutating func checkCluster() {
        let cluster = configuration.cluster
        if cluster.autoBootstrap, Set(cluster.peers).count < cluster.peers.count {
            report("cluster.peers", "cluster.peers has an address twice; list each member once")
        }
        if cluster.secretFile != nil, configuration.tls.ca != nil {
            report("cluster.secret_file", "give cluster.secret_file or your own certificates in [tls], not both")
        }
        if cluster.electionTimeoutMaxMs < cluster.electionTimeoutMinMs {
            report(
                "cluster.election_timeout_max_ms",
                """
                the longest election timeout (\(cluster.electionTimeoutMaxMs) ms) is below the shortest \
                (\(cluster.electionTimeoutMinMs) ms); raise cluster.election_timeout_max_ms, or lower \
                cluster.election_timeout_min_ms
                """)
        }
        if cluster.heartbeatIntervalMs * 2 > cluster.electionTimeoutMinMs {
            report(
                "cluster.heartbeat_interval_ms",
                """
                a heartbeat each \(cluster.heartbeatIntervalMs) ms is too rare for an election timeout of \
                \(cluster.electionTimeoutMinMs) ms; the interval may be half of it at most. Lower \
                cluster.heartbeat_interval_ms
                """)
        }
    }

    private mutating func checkProxy() {
        let proxy = configuration.proxy
        checkKeyPair("proxy", proxy.tlsCertificate, proxy.tlsPrivateKey)
        if proxy.databaseTLS == .off, proxy.databaseTLSCA != nil {
            report(
                "proxy.database_tls_ca",
                """
                proxy.database_tls_ca applies only with proxy.database_tls = \"required\" or \"verify\"; set one of \
                those, or remove the setting
                """)
        }
        for network in proxy.proxyProtocolNetworks where IPNetwork(network) == nil {
            report(
                "proxy.proxy_protocol_networks",
                "\"\(network)\" in proxy.proxy_protocol_networks is not a network; wanted: an address, one with a "
                    + "prefix length as \"10.0.0.0/8\", or \"*\"")
        }
    }

    private mutating func checkStandalone() {
        if configuration.proxy.members.isEmpty {
            report(
                "proxy.members",
                "proxy.members is missing: name the HTTP APIs of some members, as [\"db1:8080\", \"db2:8080\"]")
        }
        if let problem = ReadWeights.problem(configuration.proxy.readWeights) {
            report("proxy.read_weights", problem)
        }
        if configuration.proxy.tunnel {
            report("proxy.tunnel", "proxy.tunnel is for members: a standalone proxy connects to the databases itself")
        }
    }

    /// Checks that `[tls]` names all three files or none. Missing certificates are left to ``Configuration/bindingProblem``,
    /// because `wolfscale cert` and `wolfscale join --token` must run before any exist.
    private mutating func checkNetwork() {
        let tls = [
            ("tls.ca", configuration.tls.ca), ("tls.certificate", configuration.tls.certificate),
            ("tls.private_key", configuration.tls.privateKey),
        ]
        guard tls.contains(where: { $0.1 != nil }) else { return }
        for (key, path) in tls where path == nil {
            report(
                key,
                "\(key) is missing: give tls.ca, tls.certificate and tls.private_key together, or none of them "
                    + "and have the files in \(configuration.node.dataDirectory)/tls")
        }
    }

    private mutating func checkRelayTLS() {
        let relay = configuration.relay
        let files = [
            "relay.tls_ca": relay.tlsCA, "relay.tls_certificate": relay.tlsCertificate,
            "relay.tls_private_key": relay.tlsPrivateKey,
        ]
        guard relay.tls != .off else {
            for key in files.compactMapValues(\.self).keys.sorted() {
                report(
                    key,
                    """
                    \(key) applies only with relay.tls = \"required\" or \"verify\"; set one of those, or remove the \
                    setting
                    """)
            }
            return
        }
        guard configuration.capabilities.discoversServers else {
            return report("relay.tls", "relay.tls is for Galera bridges only; remove it")
        }
        checkKeyPair("relay", relay.tlsCertificate, relay.tlsPrivateKey)
        guard relay.tlsCertificate == nil, relay.tlsPrivateKey == nil, relay.tls == .verify || relay.tlsCA != nil else {
            return
        }
        report(
            relay.tlsCA == nil ? "relay.tls" : "relay.tls_ca",
            "the Galera nodes cannot verify a certificate that the agent makes; set relay.tls_certificate and "
                + "relay.tls_private_key")
    }
}
