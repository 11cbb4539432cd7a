import Config
import Foundation
import MariaDBServer

/// Finds the options with which a trial server equals the running one, and lists what still differs. Changes nothing.
struct AdoptionComparison {
    private let server: ExistingServer
    private let configuration: Configuration
    private(set) var options: AdoptedServerOptions
    private var trial: ServerProfile

    private var paths: ServerPaths { ServerPaths(dataDirectory: configuration.node.dataDirectory) }

    init(_ server: ExistingServer, _ configuration: Configuration, owner: String?) throws {
        self.server = server
        self.configuration = configuration
        let runner = TrialServer(configuration: configuration, owner: owner)
        let plugins = Set(try server.installedPlugins().map(\.library)).sorted()
        options = try AdoptedServerOptions(server)
        trial = try runner.onEmptyDatabase(options, plugins: plugins)

        // Each round pins variables that were never tried, so the loop ends.
        var tried = options.pinned
        while true {
            var added = Set(
                differing(in: trial).keys.filter { ServerVariableOwner($0) == .administrator && options.isOption($0) })
            added.subtract(tried)
            guard !added.isEmpty else { break }
            options.pinned.formUnion(added)
            do { trial = try runner.onEmptyDatabase(options, plugins: plugins) } catch let failure
                as TrialServer.StartFailure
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
    private func differing(in new: ServerProfile) -> [String: String] {
        var changed: [String: String] = [:]
        for name in server.profile.variables.keys where ServerVariableOwner(name) != .layout {
            guard !TrialServer.replacedPrefixes.contains(where: name.hasPrefix) else { continue }
            let value = new.variables[name].map { ServerRoleRequirements.correction(of: name, $0) ?? $0 } ?? "unknown"
            if value != options.value(of: name, for: paths) { changed[name] = value }
        }
        return changed
    }

    private func describe(_ changed: [String: String], of owners: ServerVariableOwner...) -> [String] {
        changed.filter { owners.contains(ServerVariableOwner($0.key)) }.sorted(by: <).map { name, value in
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
    func unexpectedDifferences(in real: ServerProfile) -> [String] {
        let announced = differing(in: trial)
        return describe(differing(in: real).filter { announced[$0.key] == nil }, of: .administrator)
    }
}
