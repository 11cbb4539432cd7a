import ClusterCore
import Foundation
import MariaDBClient

/// Copies a site at some point of its history, applies the remainder, and compares each standby node and a restore with the
/// source. (I24)
public struct CopyDifferential {
    public let seed: UInt64
    /// Whether the site is seeded and backed up physically, or else by SQL.
    public let isPhysical: Bool
    /// Of the nodes' hosts. The agents' host keeps its own.
    public let timeZone: String
    private let histories: [SchemaHistory]

    private static let timeZones: [String] = ["UTC", "America/New_York", "Asia/Kathmandu"]

    /// Six consecutive seeds cover both kinds of copy in each time zone.
    ///
    /// - Parameter testFiles: How many of MariaDB's own test files make the history; 0 for a generated one.
    public init(seed: UInt64, testFiles: Int = 0) throws {
        (self.seed, isPhysical, timeZone) = (seed, seed % 2 == 0, Self.timeZones[Int(seed % 3)])
        var generator: SchemaHistoryGenerator = SchemaHistoryGenerator(seed: seed)
        guard testFiles > 0 else {
            histories = [.knownHazards] + (1...3).map { generator.history(of: "generated_\($0)") }
            return
        }
        histories = try SchemaHistory.fromMariaDBTests(count: testFiles, seed: seed)
    }

    /// Throws at the first difference, after printing the logs.
    public func run() throws {
        Lab.tell("seed \(seed): \(isPhysical ? "physical" : "logical") copies in \(timeZone)")
        let store: String = try Lab.makeFolder("backups")
        defer { try? FileManager.default.removeItem(atPath: store) }
        let backup: [String] = [
            "destination = \"\(store)\"", "log_interval_seconds = 1",
            "method = \"\(isPhysical ? "physical" : "logical")\"",
        ]
        let lab: BridgeLab = try BridgeLab(
            name: "copies", nodes: 2, settings: ["backup": backup, "log": ["level = \"info\""]],
            // Parallel appliers may store the rows of a table without a key in another order than the source's node.
            serverOptions: ["wsrep_slave_threads=1"], timeouts: GaleraCluster.patient
        ) { _ in GaleraNode.Place(prefix: ["env", "TZ=\(timeZone)"]) }
        defer { lab.remove() }
        do { try run(lab) } catch {
            lab.printLogs()
            throw LabError("seed \(seed): \(error)")
        }
    }

    private func run(_ lab: BridgeLab) throws {
        try lab.a.start()
        let source: GaleraNode = lab.a.nodes[0]
        for history in histories { try source.execute("CREATE DATABASE `\(history.schema)`") }
        var count: Int = try apply(\.before, at: source)
        let invalidViews: [String] = isPhysical ? [] : try Self.invalidViews(at: source)
        try lab.agentA.start(.bootstrap)
        try Lab.eventually("the first backup is complete", within: .seconds(600)) {
            let backup: LabStatus.Backup? = try lab.agentA.status().backup
            return backup?.lastCopy != nil
        }
        if isPhysical {
            try lab.a.waitUntilComplete()
            try lab.seed(lab.b, [lab.joinAddress])
            try lab.startSeeded(lab.b)
        } else {
            try lab.b.start()
        }
        // The standby site would take over the backups, and the restore would not start at the copy's point.
        try Lab.run("sed", ["-i", "/^destination/d", lab.agentB.configuration])
        try lab.agentB.start(.join(lab.joinAddress))
        try lab.waitUntil(lab.agentB, is: "replica", within: .seconds(600))
        count += try apply(\.after, at: source)
        // Their placeholders stay invalid, even if the source's views are valid again.
        for view in invalidViews { try source.execute("DROP VIEW IF EXISTS \(view)") }
        let gtid: String = try lab.agentA.archiveLog(of: source)
        try lab.waitUntilEqualPositions(from: lab.a)

        let expected: SchemaDump = try SchemaDump(
            of: histories.map(\.schema), at: source.administrator().configuration, to: lab.folder + "/source.sql")
        for node in lab.b.nodes { try expected.requireEqual(node.administrator().configuration, as: node.name) }
        _ = try lab.agentA.inspectBackup(["--to-gtid", gtid]) {
            try expected.requireEqual($0.configuration, as: "the restore")
        }
        if !isPhysical { try restoreSingleTables(lab, through: gtid) }
        try lab.requireNoRowDifferenceReported()
        Lab.tell("seed \(seed): equal after \(count) statements in \(histories.count) schemas")
    }

    /// The known hazards are left out, because they redefine their view.
    private static func invalidViews(at node: GaleraNode) throws -> [String] {
        try node.execute(
            """
            SELECT TABLE_SCHEMA, TABLE_NAME FROM information_schema.VIEWS \
            WHERE TABLE_SCHEMA NOT IN ('sys', '\(SchemaHistory.knownHazards.schema)') \
            AND (TABLE_SCHEMA, TABLE_NAME) NOT IN (SELECT TABLE_SCHEMA, TABLE_NAME FROM information_schema.COLUMNS)
            """
        ).rows.map { TableName(schema: $0[0] ?? "", name: $0[1] ?? "").quoted.text }
    }

    /// - Returns: How many statements succeeded.
    private func apply(_ part: KeyPath<SchemaHistory, [String]>, at node: GaleraNode) throws -> Int {
        var count: Int = 0
        for history in histories {
            let session: SQLSession = try node.administrator(readTimeout: .seconds(300))
            defer { session.close() }
            try session.query("USE `\(history.schema)`")
            for statement in history[keyPath: part] {
                do {
                    try session.query(statement)
                    count += 1
                } catch {
                    guard error.kind != .server || history.schema == SchemaHistory.knownHazards.schema else { continue }
                    throw LabError("\(history.schema): \(statement): \(error)")
                }
            }
        }
        return count
    }

    /// A restore of some tables leaves the others out, so it takes another way through the log.
    private func restoreSingleTables(_ lab: BridgeLab, through gtid: String) throws {
        let session: SQLSession = try lab.a.nodes[0].administrator()
        // The restore may write through another node.
        try session.query("SET SESSION wsrep_sync_wait = 1")
        let candidates: [[String?]] = try session.query(
            """
            SELECT MIN(TABLE_SCHEMA), TABLE_NAME FROM information_schema.TABLES WHERE TABLE_TYPE = 'BASE TABLE' \
            AND TABLE_SCHEMA IN ('\(histories.map(\.schema).joined(separator: "', '"))') \
            GROUP BY TABLE_NAME ORDER BY TABLE_NAME <> 'lines_', CRC32(CONCAT(TABLE_NAME, \(seed))) LIMIT 4
            """
        ).rows
        let tables: [TableName] = candidates.map { TableName(schema: $0[0] ?? "", name: $0[1] ?? "") }
        let target: [String] = ["--to-gtid", gtid, "--as", "restored", "--config", lab.agentA.configuration]
        try Lab.run(
            Lab.agent, ["restore"] + tables.flatMap { ["--table", $0.quoted.text] } + target, within: .seconds(600))
        for table in tables {
            let rows: [[[String?]]] = try [table, TableName(schema: "restored", name: table.name)].map {
                try session.query("SELECT * FROM \($0.quoted.text) USE INDEX ()").rows
            }
            guard rows[0] == rows[1] else { throw LabError("the restored \(table) has \(rows[1].count) other rows") }
        }
    }
}
