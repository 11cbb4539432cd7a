import Foundation
import Glibc
import MariaDBClient

/// One host of a cluster on this machine: an agent and the database it manages, in a folder of their own.
public final class LabNode: @unchecked Sendable {
    public let id: String
    public let folder: String
    public let host: String
    public let peerPort: Int
    public let apiPort: Int
    public let databasePort: Int
    public let proxyPort: Int
    /// In front of the agent's command line, as `ip netns exec NAME`.
    public var prefix: [String] = []
    /// Another release of the agent, for upgrades and comparisons.
    public var agent = Lab.agent
    /// A folder that comes first in the agent's `PATH`, for another `mariadbd` than the machine's.
    public lazy var programs: String? = Lab.programs(of: id)
    /// Whether the members talk TLS; without it `tls.required = false` opens other addresses than loopback.
    public var isSecured = false
    /// Whether the database listens on its namespace's loopback only; the lab then uses its socket.
    public var hidesDatabase = false
    /// The disk of its data directory, if it has one of its own.
    public var disk: PowerDisk?
    /// The authority that signed the API's certificate; nil while it speaks plain HTTP.
    public var apiAuthority: String?
    private let lock = NSLock()
    private var agentProcess: Child?

    public var configuration: String { folder + "/wolfscale.toml" }
    /// Elsewhere when the configuration says so.
    public private(set) var dataDirectory: String
    /// Where an attached database lies; nil for a managed one.
    public internal(set) var databaseFolder: String?
    public var socket: String { databaseFolder.map { $0 + "/server.sock" } ?? dataDirectory + "/run/mariadbd.sock" }
    private var pidFile: String { databaseFolder.map { $0 + "/server.pid" } ?? dataDirectory + "/run/mariadbd.pid" }
    public var log: String { folder + "/agent.log" }
    public var address: String { "\(host):\(peerPort)" }

    public static let user = "app"
    public static let password = "app-secret"
    public static let schema = "shop"
    /// Of the API; the lab speaks from outside the node's network namespace.
    public static let token = "lab-token-5f1c9a7e3b"

    public init(
        id: String, folder: String, host: String = "127.0.0.1", peerPort: Int? = nil, apiPort: Int? = nil,
        databasePort: Int? = nil
    ) throws {
        self.id = id
        self.folder = folder
        dataDirectory = folder + "/data"
        self.host = host
        self.peerPort = try peerPort ?? FreePort.take()
        self.apiPort = try apiPort ?? FreePort.take()
        self.databasePort = try databasePort ?? FreePort.take()
        proxyPort = try FreePort.take()
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
    }

    /// - Parameter extra: tables and keys to add; `section` → lines.
    public func writeConfiguration(_ extra: [String: [String]] = [:]) throws {
        // Where it is cleaned up, it must be looked for in the right place.
        if let line = extra["node"]?.last(where: { $0.hasPrefix("data_dir = \"") }) {
            dataDirectory = String(line.dropFirst("data_dir = \"".count).dropLast())
        }
        var sections: [(String, [String])] = [
            ("node", ["id = \"\(id)\"", "bind_address = \"\(address)\"", "data_dir = \"\(dataDirectory)\""]),
            (
                "database",
                [
                    "host = \"\(host)\"", "port = \(databasePort)", "user = \"\(Self.user)\"",
                    "password = \"\(Self.password)\"", "database = \"\(Self.schema)\"",
                ]
            ),
            (
                "api",
                [
                    "bind_address = \"\(host):\(apiPort)\"", "token_file = \"\(folder)/token\"",
                    "write_timeout_ms = 60000",
                ]
            ),
            ("proxy", ["enabled = false", "bind_address = \"\(host):\(proxyPort)\""]),
            ("cluster", []),
            ("tls", host == "127.0.0.1" || isSecured ? [] : ["required = false"]),
        ]
        for (name, lines) in extra.sorted(by: { $0.key < $1.key }) {
            if let index = sections.firstIndex(where: { $0.0 == name }) {
                let keys = Set(lines.map { $0.prefix { $0 != "=" }.trimmingCharacters(in: .whitespaces) })
                sections[index].1.removeAll {
                    keys.contains($0.prefix { $0 != "=" }.trimmingCharacters(in: .whitespaces))
                }
                sections[index].1 += lines
            } else {
                sections.append((name, lines))
            }
        }
        let text = sections.filter { !$0.1.isEmpty }
            .map { "[\($0.0)]\n" + $0.1.joined(separator: "\n") }.joined(separator: "\n\n")
        try Self.token.write(toFile: folder + "/token", atomically: true, encoding: .utf8)
        chmod(folder + "/token", 0o600)
        try (text + "\n").write(toFile: configuration, atomically: true, encoding: .utf8)
    }

    // MARK: The agent

    public enum Start {
        case bootstrap
        case join(String)
        case joinWithToken(String, String)
        case again

        var arguments: [String] {
            switch self {
            case .bootstrap: ["start", "--bootstrap"]
            case .join(let address): ["join", address]
            case .joinWithToken(let address, let token): ["join", address, "--token", token]
            case .again: ["start"]
            }
        }
    }

    public func start(_ start: Start, environment: [String: String] = [:]) throws {
        let command = prefix + [agent] + start.arguments + ["--config", configuration]
        let path = (programs.map { $0 + ":" } ?? "") + Lab.pathWithTemplates
        let more = ["PATH": path].merging(environment) { $1 }
        let process = try Child(command, environment: more, output: .file(log))
        lock.withLock { agentProcess = process }
    }

    public var agentIsRunning: Bool { lock.withLock { agentProcess?.isRunning ?? false } }
    public var agentPID: pid_t? { lock.withLock { agentProcess.flatMap { $0.isRunning ? $0.pid : nil } } }
    public var exitStatus: Int32? { lock.withLock { agentProcess?.status } }

    /// The most memory that the running agent has had.
    public var peakMegabytes: Int {
        get throws {
            let status = try Lab.run("cat", ["/proc/\(agentPID ?? 0)/status"]).output
            return (status.firstMatch(of: /VmHWM:\s*(\d+)/).flatMap { Int($0.1) } ?? .max) / 1_024
        }
    }

    public func signalAgent(_ signal: Int32) { lock.withLock { agentProcess }?.signal(signal) }

    /// Sends a signal and waits until the agent has ended.
    public func endAgent(_ signal: Int32 = SIGTERM) { lock.withLock { agentProcess }?.end(signal) }

    // MARK: The database

    /// The database's, if it runs.
    public var databasePID: pid_t? {
        guard let data = FileManager.default.contents(atPath: pidFile),
            let pid = pid_t(String(decoding: data, as: UTF8.self).trimmingCharacters(in: .whitespacesAndNewlines)),
            let line = FileManager.default.contents(atPath: "/proc/\(pid)/cmdline"),
            String(decoding: line, as: UTF8.self).contains(databaseFolder ?? dataDirectory)
        else { return nil }
        return pid
    }

    public func signalDatabase(_ signal: Int32) { if let databasePID { Lab.send(signal, to: databasePID) } }

    /// A session that may do everything: the agent's own account where there is one, or root's.
    public func administrator(database: String? = nil) throws -> SQLSession {
        let password = FileManager.default.contents(atPath: dataDirectory + "/run/agent-password").map {
            String(decoding: $0, as: UTF8.self)
        }
        let login = SQLConfiguration(
            address: .unix(socket), user: password == nil ? NSUserName() : "wolfscale_agent", password: password,
            database: database, connectTimeout: .seconds(30), readTimeout: .seconds(60))
        do { return try SQLSession(login) } catch {
            guard [1_045, 1_698].contains(error.errno) else { throw error }
            // A test has dropped the account, and the agent makes it again.
            return try Lab.eventually("the agent's account is there") { try SQLSession(login) }
        }
    }

    /// A session as the application.
    ///
    /// - Parameter connectTimeout: Short for clients that go on to the next node when one stands still.
    public func client(
        readTimeout: Duration? = .seconds(60), connectTimeout: Duration = .seconds(30)
    ) throws -> SQLSession {
        if databaseFolder != nil { return try administrator(database: Self.schema) }
        return try SQLSession(
            SQLConfiguration(
                address: hidesDatabase ? .unix(socket) : .tcp(host: host, port: databasePort), user: Self.user,
                password: Self.password,
                database: Self.schema, connectTimeout: connectTimeout, readTimeout: readTimeout))
    }

    /// A session as the application through this node's proxy, which must be enabled.
    public func proxyClient(readTimeout: Duration? = .seconds(60)) throws -> SQLSession {
        try SQLSession(
            SQLConfiguration(
                address: .tcp(host: host, port: proxyPort), user: Self.user, password: Self.password,
                database: Self.schema, connectTimeout: .seconds(60), readTimeout: readTimeout))
    }

    // MARK: HTTP

    /// One HTTP exchange with the node's API.
    public func http(
        _ method: String, _ path: String, body: String? = nil, timeout: TimeInterval = 60,
        headers: [String: String] = [:]
    ) throws -> (status: Int, body: Data) {
        var defaults = ["Authorization": "Bearer \(Self.token)"]
        if body != nil { defaults["Content-Type"] = "application/json" }
        return try LabHTTP(
            method: method, url: "\(apiAuthority == nil ? "http" : "https")://\(host):\(apiPort)\(path)",
            headers: defaults.merging(headers) { $1 }, body: body, timeout: timeout, authority: apiAuthority
        ).send()
    }

    /// The warnings of `/status`, one a line.
    public func warnings() throws -> String { try status().warnings?.joined(separator: "\n") ?? "" }

    /// - Parameter series: The metric's name with its labels.
    public func metric(_ series: String) throws -> Double {
        let lines = String(decoding: try http("GET", "/metrics").body, as: UTF8.self).split(separator: "\n")
        guard let line = lines.first(where: { $0.hasPrefix(series + " ") }),
            let value = Double(line.dropFirst(series.count + 1))
        else { throw LabError("\(id) has no metric \(series)") }
        return value
    }

    /// - Parameter timeout: Short for whoever asks one node after the other.
    public func status(timeout: TimeInterval = 30) throws -> LabStatus {
        let answer = try http("GET", "/status", timeout: timeout)
        let decoder = JSONDecoder()
        decoder.keyDecodingStrategy = .convertFromSnakeCase
        return try decoder.decode(LabStatus.self, from: answer.body)
    }
}

/// What `/status` says, as far as the lab looks at it.
public struct LabStatus: Decodable, Sendable {
    public struct Node: Decodable, Sendable { public var id: String; public var number: Int; public var role: String }
    public struct Raft: Decodable, Sendable {
        public var state: String; public var term: UInt64; public var leaderId: String?
    }
    public struct Log: Decodable, Sendable {
        public var lastLsn: UInt64
        public var durableLsn: UInt64
        public var committedLsn: UInt64
        public var appliedLsn: UInt64
    }
    public struct Database: Decodable, Sendable {
        public var state: String
        public var gtid: String?
        public var writable: Bool
        public var durability: String?
    }
    public struct Backup: Decodable, Sendable {
        public var lastCopy: String?
        public var loggedThroughLsn: UInt64?
    }
    public var warnings: [String]?
    public var backup: Backup?
    public var node: Node
    public var raft: Raft
    public var log: Log
    public var database: Database
}
