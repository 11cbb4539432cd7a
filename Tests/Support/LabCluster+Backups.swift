import Foundation
import Glibc
import MariaDBClient

extension LabCluster {
    /// Waits until everything that is committed can be restored.
    public func waitUntilBackedUp() throws {
        let committed = try leader().status().log.committedLsn
        try Lab.eventually("the log is backed up", every: .milliseconds(100)) {
            let backup = try leader().status().backup
            return backup?.lastCopy != nil && backup?.loggedThroughLsn ?? 0 >= committed
        }
    }

    /// Runs a command with `--json` that prints one object on each line.
    public func objects(_ node: LabNode, _ arguments: [String]) throws -> [[String: Any]] {
        try command(node, arguments + ["--json"]).split(separator: "\n").compactMap {
            try JSONSerialization.jsonObject(with: Data($0.utf8)) as? [String: Any]
        }
    }

    /// Restores a backup into a scratch server with the configuration of `node`.
    ///
    /// - Returns: the result of `query` there, and what the command printed.
    public func restore(at node: LabNode, _ arguments: [String] = [], query: String) throws -> (
        value: String?, output: String
    ) {
        try node.inspectBackup(arguments) { try $0.query(query).scalar }
    }

    /// Restarts an agent with its database, after `wolfscale validate` has passed.
    public func restart(_ node: LabNode) throws {
        try command(node, ["validate"])
        node.endAgent()
        try node.start(.again)
        try Lab.eventually("\(node.id) serves again") {
            ["primary", "replica"].contains(try node.status().database.state)
        }
    }
}

extension LabNode {
    /// Runs `wolfscale restore --inspect`, and calls `body` with a session at the restored server.
    public func inspectBackup<Value>(
        _ arguments: [String], within limit: Duration = .seconds(240), _ body: (SQLSession) throws -> Value
    ) throws -> (
        value: Value, output: String
    ) {
        let (directory, log) = ((folder as NSString).deletingLastPathComponent + "/restored", folder + "/restored.log")
        let command = [agent, "restore", "--config", configuration, "--inspect", "--data-dir", directory]
        let process = try Child(prefix + command + arguments, output: .file(log))
        defer {
            process.end(SIGHUP)
            for path in [directory, log] { try? FileManager.default.removeItem(atPath: path) }
        }
        let output = { try String(contentsOfFile: log, encoding: .utf8) }
        try Lab.eventually("the backup is restored", within: limit, every: .milliseconds(100)) {
            try !process.isRunning || output().contains("everything is there")
        }
        guard process.isRunning else { throw LabError(try output()) }
        let password = try String(contentsOfFile: directory + "/run/agent-password", encoding: .utf8)
        let login = SQLConfiguration(
            address: .unix(directory + "/run/mariadbd.sock"), user: "wolfscale_agent", password: password,
            connectTimeout: .seconds(60))
        return (try body(SQLSession(login)), try output())
    }

    /// The output of `wolfscale backup list`.
    public func listBackups() throws -> [ListedBackup] {
        let decoder = JSONDecoder()
        decoder.dateDecodingStrategy = .iso8601
        return try Lab.run(agent, ["backup", "list", "--json", "--config", configuration]).output.split(separator: "\n")
            .filter { $0.hasPrefix("{") }.map { try decoder.decode(ListedBackup.self, from: Data($0.utf8)) }
    }
}

public struct ListedBackup: Decodable {
    public struct Exclusion: Decodable {
        public var after: Date
        public var before: Date
    }

    public var id: String
    public var node: String
    /// Nil from an earlier release.
    public var method: String?
    public var since: Date
    public var until: Date?
    public var excluded: [Exclusion]

    public func covers(_ moment: Date) -> Bool {
        since <= moment && moment <= until ?? .distantPast
            && !excluded.contains { $0.after < moment && moment < $0.before }
    }
}
