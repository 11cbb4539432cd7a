import Config
import Foundation
import Glibc
import MariaDBClient
import MariaDBServer

/// Finds the options with which a trial server equals the running one, and lists what still differs. Changes nothing.
struct AdoptionSettingsComparison {
    private let server: PreexistingMariaDB
    private let configuration: Configuration
    private(set) var options: AdoptedServerOptions
    private var trial: MariaDBSettingsSnapshot

    private var paths: MariaDBPaths { MariaDBPaths(dataDirectory: configuration.node.dataDirectory) }

    init(_ server: PreexistingMariaDB, _ configuration: Configuration, owner: String?) throws {
        self.server = server
        self.configuration = configuration
        let runner = AdoptionTrialServer(configuration: configuration, owner: owner)
        let plugins = Set(try server.installedPlugins().map(\.library)).sorted()
        options = try AdoptedServerOptions(server)
        trial = try runner.onEmptyDatabase(options, plugins: plugins)

        // Each round pins variables that were never tried, so the loop ends.
        var tried = options.pinned
        while true {
            var added = Set(
                differing(in: trial).keys.filter { ManagedVariablePolicy($0) == .administrator && options.isOption($0) }
            )
            added.subtract(tried)
            guard !added.isEmpty else { break }
            options.pinned.formUnion(added)
            do { trial = try runner.onEmptyDatabase(options, plugins: plugins) } catch let failure
                as AdoptionTrialServer.StartFailure
            {
                options.pinned.subtract(added)
                let refused = added.filter {
                    failure.description.replacing("-", with: "_").contains(AdoptedServerOptions.optionName(of: $0))
                }
                if !refused.isEmpty { added = refused }
            }
            tried.formUnion(added)
        }
    }

    /// The variables that differ from the running server's, with the values that they will have on the leader.
    private func differing(in new: MariaDBSettingsSnapshot) -> [String: String] {
        var changed: [String: String] = [:]
        for name in server.profile.variables.keys where ManagedVariablePolicy(name) != .layout {
            guard !AdoptionTrialServer.replacedPrefixes.contains(where: name.hasPrefix) else { continue }
            let value = new.variables[name].map { ServerRoleRequirements.correction(of: name, $0) ?? $0 } ?? "unknown"
            if value != options.value(of: name, for: paths) { changed[name] = value }
        }
        return changed
    }

    private func describe(_ changed: [String: String], of owners: ManagedVariablePolicy...) -> [String] {
        changed.filter { owners.contains(ManagedVariablePolicy($0.key)) }.sorted(by: <).map { name, value in
            guard !name.contains(/filekey|token|_auth$|_password$/) else { return "\(name) changes" }
            let values = [server.profile.variables[name] ?? "", value].map { $0.isEmpty ? "empty" : $0 }
            return "\(name): \(values[0]) becomes \(values[1])"
        }
    }

    /// The server settings that the agent changes for replication and for its own connections.
    var agentChanges: [String] {
        describe(differing(in: trial), of: .replication, .agentDefault) + options.dropped.map { "\($0) is dropped" }
    }

    /// The differences after the adoption that applications can notice.
    func clientChanges() throws -> [String] {
        let old = server.profile
        var changed = differing(in: trial)
        if old.variables["init_file"] == "" { changed["init_file"] = nil }
        var lines = describe(changed, of: .administrator, .agent)
        lines += old.plugins.subtracting(trial.plugins).sorted().map { "the plugin \"\($0)\" is no longer active" }
        if !old.hosts.isEmpty, !trial.hosts.isEmpty, old.hosts != trial.hosts {
            let hosts = [old.hosts, trial.hosts].map { $0.sorted().joined(separator: ", ") }
            lines.append("it listens on \(hosts[1]) instead of \(hosts[0]); see database.host and database.extra_hosts")
        }
        lines += old.sockets.union([server.socket]).filter { $0 != configuration.database.socket }.sorted().map {
            "the socket \($0) disappears. Its clients must use TCP, or a database.socket in a folder of the agent's user"
        }
        return try lines + server.loginChanges()
    }

    /// The variables that differ on the real data, although they matched in the trial on an empty database.
    func unexpectedDifferences(in real: MariaDBSettingsSnapshot) -> [String] {
        let announced = differing(in: trial)
        return describe(differing(in: real).filter { announced[$0.key] == nil }, of: .administrator)
    }
}

/// Everything about a running server that its clients can notice, apart from its data.
struct MariaDBSettingsSnapshot {
    /// The server's global variables, with NULL as an empty string.
    var variables: [String: String] = [:]
    /// The variables that the server reports as set by an administrator. It misses some, such as the time zone.
    private(set) var configured: Set<String> = []
    /// The variables that an option of the same name sets.
    private(set) var settable: Set<String> = []
    /// The active plugins, such as `authentication ed25519`.
    private(set) var plugins: Set<String> = []
    /// The addresses on which the server listens at its main port. Empty if this user may not inspect the process.
    private(set) var hosts: Set<String> = []
    private(set) var sockets: Set<String> = []

    init(_ session: SQLSession, pid: pid_t) throws {
        let rows = try session.query(
            """
            SELECT LOWER(VARIABLE_NAME), GLOBAL_VALUE, GLOBAL_VALUE_ORIGIN IN ('CONFIG', 'COMMAND-LINE', 'SQL'), \
            COMMAND_LINE_ARGUMENT FROM information_schema.SYSTEM_VARIABLES WHERE VARIABLE_SCOPE <> 'SESSION ONLY'
            """
        ).rows
        for row in rows {
            guard let name = row[0] else { continue }
            variables[name] = row[1] ?? ""
            if row[1] != nil, row[2] == "1" { configured.insert(name) }
            if row[3] != nil { settable.insert(name) }
        }
        variables["character_set_client_handshake"] = try Self.honoursCharacterSet(session.configuration) ? "ON" : "OFF"
        plugins = Set(
            try session.query(
                "SELECT LOWER(CONCAT(PLUGIN_TYPE, ' ', PLUGIN_NAME)) FROM information_schema.PLUGINS WHERE PLUGIN_STATUS = 'ACTIVE'"
            ).rows.compactMap { $0[0] })
        readListeners(of: pid)
    }

    /// Detects `skip_character_set_client_handshake` by logging in, because no variable shows it.
    private static func honoursCharacterSet(_ login: SQLConfiguration) throws(SQLError) -> Bool {
        var login = login
        (login.characterSet, login.initStatements) = ("macroman", [])
        let session = try SQLSession(login)
        defer { session.close() }
        return try session.query("SELECT @@character_set_client").scalar == login.characterSet
    }

    /// Reads the listening sockets from `/proc`, because the server's variables omit those from systemd.
    private mutating func readListeners(of pid: pid_t) {
        let (files, process) = (FileManager.default, "/proc/\(pid)")
        let descriptors = (try? files.contentsOfDirectory(atPath: process + "/fd")) ?? []
        let open = Set(descriptors.compactMap { try? files.destinationOfSymbolicLink(atPath: "\(process)/fd/\($0)") })
        func rows(_ table: String, inodeColumn: Int) -> [[Substring]] {
            let text = (try? FileHandle(forReadingAtPath: "\(process)/net/\(table)")?.readToEnd()) ?? Data()
            return String(decoding: text, as: UTF8.self).split(separator: "\n").map { $0.split(separator: " ") }
                .filter { $0.count > inodeColumn + 1 && open.contains("socket:[\($0[inodeColumn])]") }
        }
        let (tcpListen, acceptsConnections) = ("0A", "00010000")
        for row in rows("tcp", inodeColumn: 9) + rows("tcp6", inodeColumn: 9) where row[3] == tcpListen {
            let parts = row[1].split(separator: ":")
            if Int(parts[1], radix: 16).map(String.init) == variables["port"] {
                hosts.insert(Self.address(hex: parts[0]))
            }
        }
        sockets = Set(
            rows("unix", inodeColumn: 6).filter { $0[3] == acceptsConnections }.map { $0[7...].joined(separator: " ") })
    }

    /// Formats an IP address from `/proc/net/tcp`, which prints 32-bit hex words in the machine's byte order.
    private static func address(hex: Substring) -> String {
        let words = stride(from: 0, to: hex.count, by: 8).compactMap { UInt32(hex.dropFirst($0).prefix(8), radix: 16) }
        var text = [UInt8](repeating: 0, count: Int(INET6_ADDRSTRLEN))
        inet_ntop(words.count == 1 ? AF_INET : AF_INET6, words, &text, socklen_t(text.count))
        return String(decoding: text.prefix { $0 != 0 }, as: UTF8.self)
    }
}
