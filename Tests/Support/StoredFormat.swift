import Foundation
import Glibc
import MariaDBClient

/// What one version of the agent stored: a cluster's data directory and backup, and the data directories of a bridge with those of
/// its Galera nodes. The archives are in `Tests/Fixtures`.
public struct StoredFormat: Codable, Sendable {
    /// The rows of `shop.journal` are numbered from 1.
    public var rows: Int
    /// An API token with the role `read`.
    public var token: String
    /// Nil if that version had no backups.
    public var backup: Backup?
    /// Rows of `shop.appends` at the primary site. The second half is in the log, and has not reached the standby site.
    public var bridgeRows: Int
    /// Nil if that version had no backups of a Galera cluster.
    public var galeraBackup: GaleraBackup?
    /// Nil in the archives up to 152e3e66, which share one key.
    private var recordedKey: String?

    /// The encryption key of the recorded backups.
    public var backupKey: String { recordedKey ?? String(repeating: "0123456789abcdef", count: 4) }

    /// A copy of `shop.journal` and the account `reporter`, followed by a log with transactions of both sites.
    public struct GaleraBackup: Codable, Sendable {
        public var rows: Int
        public var middle: Backup
    }

    /// A copy, followed by several pieces of the log.
    public struct Backup: Codable, Sendable {
        /// A transaction in one of the middle pieces, and the number of rows after it.
        public var gtid: String
        public var rows: Int
    }

    /// The key for new archives. The agent refuses to encrypt with a key that has a pattern.
    private static let backupKey: String = "7e616b82dedead49eebea38d4eb31627685c9248187d745cf4659a26b22bf893"
    /// The agents of a bridge find each other at the addresses in their logs, so these cannot be chosen freely. No other test uses them.
    public static let bridgePorts = (a: 32_101, b: 32_102)

    /// Unpacks an archive into `folder`: `cluster`, `backup`, `galera-backup`, `agent-a`, `agent-b`, `a1` and `b1`.
    public static func unpack(_ archive: String, into folder: String) throws -> StoredFormat {
        try Lab.run("tar", ["-xJf", archive, "-C", folder, "--no-same-owner"])
        return try JSONDecoder().decode(Self.self, from: Data(contentsOf: URL(filePath: folder + "/contents.json")))
    }

    /// Runs `agent`, and writes what it stored to `archive`.
    public static func record(agent: String, to archive: String) throws {
        let folder = try Lab.makeFolder("format")
        defer { try? FileManager.default.removeItem(atPath: folder) }
        var contents = try recordCluster(agent: agent, in: folder)
        contents.recordedKey = backupKey
        contents.bridgeRows = try recordBridge(agent: agent, in: folder)
        contents.galeraBackup = try recordGaleraBackup(agent: agent, to: folder + "/galera-backup")
        try JSONEncoder().encode(contents).write(to: URL(filePath: folder + "/contents.json"))
        let omitted = ["*.err", "*.pid", "*.sock", "ibtmp1", "galera.cache"].map { "--exclude=" + $0 }
        try Lab.run("tar", ["-cJf", archive, "-C", folder, "--sort=name"] + omitted + ["."])
    }

    private static func recordCluster(agent: String, in folder: String) throws -> StoredFormat {
        let cluster = try LabCluster(name: "format")
        defer { cluster.remove() }
        let node = try cluster.addNode()
        node.agent = agent
        try node.writeConfiguration()
        try cluster.start(1)
        try dropHelpTexts(node.administrator())
        try node.client().query("CREATE TABLE journal (id INT PRIMARY KEY, note VARCHAR(40))")
        let created = try cluster.command(node, ["token", "create", "--role", "read", "--name", "recorded"])
        guard let token = created.split(separator: "\n").first(where: { $0.hasPrefix("wolfscale_") }) else {
            throw LabError("no token in: \(created)")
        }
        var contents = StoredFormat(rows: 0, token: String(token), backup: nil, bridgeRows: 0)
        func write() throws -> String {
            let client = try node.client()
            for _ in 1...20 {
                contents.rows += 1
                try client.query("INSERT INTO journal VALUES (\(contents.rows), MD5(\(contents.rows)))")
            }
            return try client.query("SELECT @@last_gtid").scalar ?? ""
        }
        _ = try write()
        if try Lab.run(agent, ["--help"]).output.contains("\n  backup ") {
            try startBackups(cluster, to: folder + "/backup")
            for piece in 1...4 {
                let gtid = try write()
                if piece == 3 { contents.backup = Backup(gtid: gtid, rows: contents.rows) }
                let committed = try node.status().log.committedLsn
                try Lab.eventually("the log is stored") { try node.status().backup?.loggedThroughLsn ?? 0 >= committed }
            }
        }
        node.endAgent()
        try FileManager.default.moveItem(atPath: node.dataDirectory, toPath: folder + "/cluster")
        return contents
    }

    private static func startBackups(_ cluster: LabCluster, to store: String) throws {
        let (node, key) = (cluster.nodes[0], cluster.folder + "/key")
        try FileManager.default.createDirectory(atPath: store, withIntermediateDirectories: true)
        try backupKey.write(toFile: key, atomically: true, encoding: .utf8)
        node.endAgent()
        try node.writeConfiguration([
            "backup": ["destination = \"\(store)\"", "log_interval_seconds = 1", "encryption_key_file = \"\(key)\""]
        ])
        try node.start(.again)
        try cluster.waitUntilWritable()
        try Lab.eventually("the first copy is stored") { try node.status().backup?.lastCopy != nil }
    }

    private static func recordBridge(agent: String, in folder: String) throws -> Int {
        let lab = try BridgeLab(name: "format", nodes: 1, peerPorts: bridgePorts, program: agent)
        defer { lab.remove() }
        try lab.start()
        try BridgeWorkload.prepare(lab.a)
        let client = try lab.a.nodes[0].client()
        for id in 1...20 { try client.query("INSERT INTO appends VALUES (\(id), 'a1', 'applied')") }
        try lab.waitUntilEqualPositions(from: lab.a)
        lab.agentB.endAgent()
        let before = try lab.agentA.status().log.durableLsn
        for id in 21...40 { try client.query("INSERT INTO appends VALUES (\(id), 'a1', 'only in the log')") }
        try Lab.eventually("the log has the backlog") { try lab.agentA.status().log.durableLsn >= before + 20 }
        lab.agentA.endAgent()
        for agent in lab.agents {
            try FileManager.default.moveItem(atPath: agent.dataDirectory, toPath: "\(folder)/\(agent.id)")
        }
        for node in lab.clusters.flatMap(\.nodes) {
            let session = try node.administrator()
            try session.query("SET SESSION wsrep_on = OFF")
            try dropHelpTexts(session)
            try node.stop()
            try FileManager.default.moveItem(atPath: node.data, toPath: "\(folder)/\(node.name)")
        }
        return 40
    }

    private static func recordGaleraBackup(agent: String, to store: String) throws -> GaleraBackup {
        let key: String = store + ".key"
        try FileManager.default.createDirectory(atPath: store, withIntermediateDirectories: true)
        try backupKey.write(toFile: key, atomically: true, encoding: .utf8)
        defer { try? FileManager.default.removeItem(atPath: key) }
        let settings: [String] = [
            "destination = \"\(store)\"", "log_interval_seconds = 1", "encryption_key_file = \"\(key)\"",
        ]
        let lab: BridgeLab = try BridgeLab(name: "format", nodes: 1, settings: ["backup": settings], program: agent)
        defer { lab.remove() }
        var rows: Int = 0
        @discardableResult func write(at cluster: GaleraCluster) throws -> Backup {
            let client: SQLSession = try cluster.nodes[0].client()
            for _ in 1...20 {
                rows += 1
                try client.query("INSERT INTO journal VALUES (\(rows), MD5(\(rows)))")
            }
            let position: [String] = try cluster.position(cluster.nodes[0]).components(separatedBy: ",")
            return Backup(gtid: position.first { $0.hasPrefix("\(cluster.domain)-") } ?? "", rows: rows)
        }
        func waitUntilStored() throws {
            let moment: Date = Date() + 1.1
            try Lab.eventually("the log is stored", every: .milliseconds(300)) {
                try lab.agentA.listBackups().first?.until ?? .distantPast > moment
            }
        }
        try lab.startClusters()
        try lab.a.nodes[0].execute(
            "CREATE TABLE shop.journal (id INT PRIMARY KEY, note VARCHAR(40))",
            "GRANT SELECT ON shop.journal TO reporter IDENTIFIED BY 'reporter-secret'")
        try write(at: lab.a)
        try lab.startAgents()
        try waitUntilStored()
        let middle: Backup = try write(at: lab.a)
        try write(at: lab.a)
        try waitUntilStored()
        try lab.switchOver(to: lab.agentB, at: lab.agentA)
        try lab.waitUntil(lab.agentB, is: "primary")
        try write(at: lab.b)
        try waitUntilStored()
        guard try lab.agentA.listBackups().count == 1 else { throw LabError("a later copy would hide the log") }
        for agent in lab.agents { agent.endAgent() }
        return GaleraBackup(rows: rows, middle: middle)
    }

    /// They would be most of the archive.
    private static func dropHelpTexts(_ session: SQLSession) throws {
        try session.query("SET SESSION sql_log_bin = 0")
        try session.query("TRUNCATE mysql.help_topic")
    }
}
