import ClusterCore
import Foundation
import Platform
import WANLink

/// Finds settings that are well-formed, but would not have the effect that their author expects.
extension ConfigurationRules {
    /// Finds settings that cannot work as intended. See ``Configuration/mistakes``.
    static func mistakes(_ configuration: Configuration) -> [String] {
        guard configuration.node.role.hasDatabase else { return [] }
        let (database, endpoints) = (configuration.database, configuration.galera.endpoints)
        var mistakes = [hostProblem(database.host, "database.host")]
        mistakes += database.extraHosts.map { hostProblem($0, "database.extra_hosts") }
        mistakes += endpoints.map { hostProblem($0.host, "galera.endpoint.host") }
        if database.user.isEmpty { mistakes.append("database.user is empty: name an account") }
        if !endpoints.isEmpty, !configuration.capabilities.discoversServers {
            mistakes.append(
                "[[galera.endpoint]] is for a Galera bridge: add mode = \"async\" under [replication], or remove the endpoints"
            )
        }
        if let socket = configuration.socketPath, socket.utf8.count > MariaDBPaths.socketBytesMax {
            mistakes.append(
                "\(socket) is too long for a socket, which allows \(MariaDBPaths.socketBytesMax) bytes: shorten "
                    + (database.managed ? "node.data_dir" : "database.socket"))
        }
        return mistakes.compactMap(\.self)
    }

    /// Finds hooks that would fail at every event.
    static func unusableHooks(_ hooks: Configuration.Hooks) -> [String] {
        var problems: [String?] = [
            programProblem(hooks.command, "hooks.command"), programProblem(hooks.fenceCommand, "hooks.fence_command"),
        ]
        if let url = hooks.url {
            problems.append(webhookProblem(url))
            do { _ = try hooks.token() } catch { problems.append(error.description) }
        }
        return problems.compactMap(\.self)
    }

    private static func programProblem(_ command: [String], _ key: String) -> String? {
        guard let program = command.first else { return nil }
        var isDirectory: ObjCBool = false
        if FileManager.default.fileExists(atPath: program, isDirectory: &isDirectory), isDirectory.boolValue {
            return "\(key) names \(program), which is a directory: write the path of a program"
        }
        if FileManager.default.isExecutableFile(atPath: program) { return nil }
        return "\(key) names \(program), which is missing or not executable: correct the path, or run chmod +x"
    }

    /// The result never quotes the URL, because many services put their secret into it.
    private static func webhookProblem(_ url: String) -> String? {
        if url.contains(where: \.isWhitespace) { return "hooks.url has a space or a line break: write a space as %20" }
        guard let parts = URLComponents(string: url), parts.host?.isEmpty == false else {
            return "hooks.url lacks a valid host or port: write it as https://HOST/PATH or https://HOST:PORT/PATH"
        }
        guard parts.rangeOfPort?.isEmpty == false, !(1...65_535).contains(parts.port ?? 0) else { return nil }
        return "hooks.url has an impossible port: write a number from 1 to 65535"
    }

    private static func hostProblem(_ host: String, _ key: String) -> String? {
        if let address = PeerAddress(host) {
            return
                "\(key) is \(host.quoted), with a port: write host = \(address.host.quoted) and port = \(address.port)"
        }
        let isHost = PeerAddress("[\(host)]:1") != nil && !host.contains(",") && host.count(where: { $0 == ":" }) != 1
        return isHost ? nil : "\(key) is \(host.quoted): write one host name or IP address, without brackets or spaces"
    }

    /// One sentence for each setting that differs from its default, and has no effect in this configuration.
    static func ignoredSettings(_ configuration: Configuration) -> [String] {
        let rules = ignoredPrefixes(configuration).filter(\.applies)
        let settings = SettingDefinition.all.compactMap { setting -> String? in
            guard configuration.given.contains(setting.key), setting.read(configuration) != setting.defaultValue,
                let rule = rules.first(where: { $0.prefixes.contains(where: setting.key.hasPrefix) })
            else { return nil }
            return "\(setting.key) is ignored: \(rule.reason). You can remove it"
        }
        return settings
            + MariaDBOptionFileBuilder.overridden(in: configuration.database.serverOptions).map {
                "\($0.name) in database.server_options is ignored: \($0.reason). You can remove it"
            }
    }

    private typealias Rule = (applies: Bool, prefixes: [String], reason: String)

    private static func ignoredPrefixes(_ configuration: Configuration) -> [Rule] {
        var managed = ["database.extra_hosts", "database.log_max_size_mb"]
        // A bridge starts the scratch servers of its restores with these options.
        if configuration.capabilities.controlsServer || configuration.backup.destination == nil {
            managed.append("database.server_options")
        }
        let attached = ["database.fence_command", "database.start_command"]
        let server =
            managed + attached + [
                "database.socket", "database.rebuild", "database.verify_hours", "replication.max_apply_",
            ]
        let bridge = ["galera.", "relay.advertise_address", "wal.flush_interval_ms"]
        guard configuration.use == .node else {
            let sections = ["node.", "wal.", "cluster.", "tls.", "link.", "relay.", "backup.", "hooks."]
            let keys = [
                "database.host", "database.port", "database.pool_size", "proxy.enabled", "proxy.drain_timeout_ms",
                "api.loopback_", "api.rate_limit_", "api.write_", "api.query_", "api.idempotency_",
                "database.durability",
            ]
            return [(true, sections + keys + server + bridge, "`wolfscale proxy` does not use it")]
        }
        let isWitness = !configuration.node.role.hasDatabase
        let database: DatabaseCapabilities = configuration.capabilities
        let clients = [
            "proxy.tls_", "proxy.max_connections", "proxy.pool", "proxy.proxy_protocol_", "proxy.failover_wait_ms",
        ]
        return [
            (
                true, ["proxy.members", "proxy.nearest_window_ms", "proxy.read_weights"],
                "only `wolfscale proxy` uses it"
            ),
            (
                isWitness, server + bridge + ["backup.", "database.durability", "hooks.fence_command"],
                "a witness has no database"
            ),
            (!isWitness, ["cluster.site_takeover"], "only a witness uses it"),
            (
                !database.controlsServer, server.filter { $0 != "database.verify_hours" },
                "a Galera bridge does not use it"
            ),
            (database.holdsCommits, bridge + ["proxy.durability_timeout_ms"], "only a Galera bridge uses it"),
            (
                database.discoversServers, ["database.host", "database.port"],
                "a Galera bridge finds its nodes by [[galera.endpoint]]"
            ),
            (
                database.assignsVotes, ["cluster.site_takeover"],
                "the witness of a Galera bridge allows a failover without it"
            ),
            (configuration.database.managed, attached, "the agent runs this server itself (database.managed)"),
            (!configuration.database.managed, managed, "the agent does not run this server (database.managed)"),
            (
                configuration.backup.destination == nil,
                ["backup.schedule", "backup.keep", "backup.log_", "backup.check_days"],
                "backup.destination is not set"
            ),
            (configuration.hooks.url == nil, ["hooks.token_file"], "hooks.url is not set"),
            (!configuration.proxy.enabled, clients, "proxy.enabled is false"),
            (!configuration.api.enabled, ["api.tls", "api.rate_limit_"], "api.enabled is false"),
        ]
    }
}

extension Configuration.Hooks {
    /// Reads the webhook's bearer token. Returns nil if `hooks.token_file` is not set.
    package func token() throws(AgentError) -> String? {
        guard let tokenFile else { return nil }
        guard let token = FileManager.default.text(atPath: tokenFile)?.split(whereSeparator: \.isWhitespace).first
        else {
            throw AgentError(
                """
                hooks.token_file (\(tokenFile)) is empty, or cannot be read; it must hold the webhook's token, and be \
                readable by the agent's user
                """)
        }
        return String(token)
    }
}
