import Foundation
import LabSupport
import MariaDBClient
import Testing

/// What an administrator does on a running bridge. The steps share one bridge, because starting it takes longest.
@Suite struct BridgeOperationsTests {
    @Test func tablesAreRepairedRepairsArePausedAndAStoppedClusterIsBootstrapped() throws {
        try BridgeTests.withBridge("bridge-operations", nodes: 2) { lab in
            try BridgeWorkload.prepare(lab.a)
            try repairsTablesUnderLoad(lab)
            try aRepairSurvivesABrieflyStalledNode(lab)
            try pauseLeavesTheChannelStoppedAndStillFences(lab)
            try refusesRepairsThatCannotBeExact(lab)
            try namesTheNodeToBootstrapFrom(lab)
        }
    }

    /// A column type, and a value that is hard to encode.
    private static let samples: [(type: String, value: String)] = [
        ("TINYINT", "-128"), ("SMALLINT ZEROFILL", "7"), ("MEDIUMINT", "-70000"), ("BIGINT UNSIGNED", "~0"),
        ("FLOAT", "1.2345678"), ("DOUBLE", "-1e-300"), ("DOUBLE(8,2)", "0.1"), ("DECIMAL(4,4)", "0.05"),
        ("DECIMAL(30,11)", "-1234567890123456789.01234567891"), ("DECIMAL(9)", "5"), ("BIT(11)", "1025"),
        ("YEAR", "2155"), ("YEAR", "0"), ("DATE", "'2024-02-29'"), ("DATE", "0"), ("TIME", "'-838:59:59'"),
        ("TIME(1)", "'-00:00:01.5'"), ("TIME(4)", "'-1:02:03.0405'"), ("TIME(6)", "'-1:02:03.000004'"),
        ("DATETIME", "0"), ("DATETIME(6)", "'9999-12-31 23:59:59.999999'"), ("TIMESTAMP(2) NULL", "0"),
        ("TIMESTAMP(3) NULL ON UPDATE NOW(3)", "'2020-01-02 03:04:05.067'"), ("ENUM('a,','b''c')", "2"),
        ("SET('a','b','c','d','e','f','g','h','i')", "'a,i'"), ("CHAR(100) CHARSET utf8mb4", "'🐺'"),
        ("CHAR(3) CHARSET utf16", "'ä'"), ("BINARY(4)", "0xFF00"), ("VARCHAR(9) CHARSET latin1", "'ä '"),
        ("VARBINARY(300)", "0x005C27"), ("TINYTEXT", "''"), ("TEXT CHARSET latin1 UNIQUE", "'ö'"), ("JSON", "'[1]'"),
        ("MEDIUMBLOB", "REPEAT(0xFE, 1500000)"), ("POINT", "POINT(1, 2)"), ("INET6", "'2001:db8::'"),
        ("UUID", "'123e4567-e89b-12d3-a456-426614174000'"),
    ]

    /// All DDL comes before the first row. DDL on a table that InnoDB is purging can stall the purge of `types`, and
    /// then the node's shutdown. (docs/bridge/runbook.md)
    private func createTables(_ session: SQLSession) throws {
        let hasUUID = try session.query("SELECT 0 /*M!100700 + 1 */").scalar == "1"
        let samples = Self.samples.filter { hasUUID || $0.type != "UUID" }
        let columns = samples.enumerated().map { "c\($0) \($1.type)" }.joined(separator: ", ")
        let audit = "FOR EACH ROW IF @skip_audit IS NULL THEN INSERT INTO audit VALUES (); END IF"
        for statement in [
            "CREATE TABLE types (\(columns), id INT DEFAULT 1, name VARCHAR(9) DEFAULT 'x', "
                + "v INT AS (id + 1) VIRTUAL, s INT AS (id + 2) STORED, KEY (v), PRIMARY KEY (name, id))",
            "CREATE TABLE parent (id INT PRIMARY KEY, code INT UNIQUE)",
            "CREATE TABLE child (id INT PRIMARY KEY, FOREIGN KEY (id) REFERENCES parent (id) ON DELETE CASCADE)",
            "CREATE TABLE audit (id INT AUTO_INCREMENT PRIMARY KEY)",
            "CREATE TRIGGER on_insert AFTER INSERT ON parent \(audit)",
            "CREATE TRIGGER on_delete AFTER DELETE ON parent \(audit)",
            "SET @skip_audit = 1",
            "INSERT INTO types VALUES (\(samples.map(\.value).joined(separator: ", ")), 1, 'x', DEFAULT, DEFAULT)",
            "INSERT INTO types (id) VALUES (2), (3)",
            "INSERT INTO parent SELECT seq, seq FROM seq_1_to_23000",
            "INSERT INTO child VALUES (1), (2900)",
        ] { try session.query(statement) }
    }

    private func repairsTablesUnderLoad(_ lab: BridgeLab) throws {
        let primary = try lab.a.nodes[0].administrator()
        try primary.query("USE \(LabNode.schema)")
        try createTables(primary)
        try primary.query("INSERT INTO appends VALUES (900001, 'a1', 'right')")
        try lab.waitUntilEqualPositions(from: lab.a)
        try change(
            lab.b.nodes, "UPDATE types SET c0 = 0 WHERE id = 1", "UPDATE types SET name = 'X' WHERE id = 2",
            "DELETE FROM types WHERE id = 3", "UPDATE appends SET note = 'wrong'",
            // Two ranges hold each other's unique keys, and more ranges differ than one round repairs.
            "UPDATE parent SET code = NULL WHERE id IN (1, 2900)",
            "UPDATE parent SET code = 2901 - id WHERE code IS NULL",
            "DELETE FROM parent WHERE id % 2000 BETWEEN 100 AND 200 OR id > 20000",
            "INSERT INTO parent SELECT seq, seq FROM seq_30000_to_32500")
        try change([lab.b.nodes[0]], "DELETE FROM parent WHERE id = 2")
        try change([lab.b.nodes[1]], "DELETE FROM parent WHERE id = 3")

        let workload = BridgeWorkload(lab: lab, clients: 2, restMicroseconds: 100_000)
        workload.start()
        defer { workload.stop() }
        let output = try command(lab.agentB, "verify", "--repair")
        for table in ["appends", "parent", "types"] {
            #expect(output.contains("repaired \(LabNode.schema).\(table) at agent-b"), "\(output)")
        }
        workload.stop()
        try lab.waitUntilEqualPositions(from: lab.a)
        try lab.requireEqual()
        #expect(try primary.query("SELECT COUNT(*) FROM parent WHERE code = id").scalar == "23000")
        let check = try lab.b.nodes[0].client().query("CHECK TABLE types")
        #expect(check.rows.map { $0[3] } == ["OK"])
    }

    /// A row lock holds the repair in one step, so that the next step finds the node marked as unreachable.
    private func aRepairSurvivesABrieflyStalledNode(_ lab: BridgeLab) throws {
        let holder = try Lab.eventually("a node has the channel") { try lab.nodeInUse(lab.agentB) }
        let other = try #require(lab.b.nodes.first { $0 !== holder })
        let table = "\(LabNode.schema).child"
        try change(lab.b.nodes, "INSERT INTO child VALUES (7)")
        let blocker = try other.administrator()
        defer { blocker.close() }
        try blocker.query("SET SESSION wsrep_on = OFF, autocommit = 0")
        try blocker.query("SELECT id FROM \(table) WHERE id = 7 FOR UPDATE")

        let repair = try Child(
            [Lab.agent, "verify", "--repair", "--table", table, "--config", lab.agentA.configuration],
            output: .inherited)
        defer { repair.end() }
        try Lab.eventually("the repair waits for the row") {
            try blocker.query("SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_current_waits'").rows[0][1] == "1"
        }
        other.signal(SIGSTOP)
        try waitUntilUnreachable(other, lab)
        other.signal(SIGCONT)
        try blocker.query("ROLLBACK")

        try #require(repair.wait() == 0)
        for node in lab.b.nodes { #expect(try node.client().query("SELECT id FROM child WHERE id = 7").rows.isEmpty) }
    }

    /// Restarting the channel also compares the site with the log, and would find GTIDs that the repair left behind.
    private func pauseLeavesTheChannelStoppedAndStillFences(_ lab: BridgeLab) throws {
        try command(lab.agentB, "pause")
        let holder = try Lab.eventually("a node has the channel") { try lab.nodeInUse(lab.agentB) }.administrator()
        try holder.query("STOP SLAVE 'wolfscale'")
        try lab.a.nodes[0].client().query("INSERT INTO child VALUES (5)")
        try waitForStatus(lab.agentA, "its replica channel is stopped")
        try holder.query("SET GLOBAL read_only = OFF")
        try Lab.eventually("the node is fenced again") { try holder.query("SELECT @@read_only").scalar == "1" }
        #expect(try holder.query("SELECT id FROM \(LabNode.schema).child WHERE id = 5").rows.isEmpty)
        try command(lab.agentA, "resume")
        try lab.waitUntilEqualPositions(from: lab.a)
        try waitForStatus(lab.agentB, "Healthy")
    }

    private func refusesRepairsThatCannotBeExact(_ lab: BridgeLab) throws {
        func refusal(_ table: String) throws -> String {
            try command(lab.agentA, "verify", "--repair", "--table", "\(LabNode.schema).\(table)", expecting: 1)
        }
        // The duplicate is on the other node, in a range that the comparison finds equal.
        let holder = try Lab.eventually("a node has the channel") { try lab.nodeInUse(lab.agentB) }
        try change(lab.b.nodes, "UPDATE parent SET code = -1 WHERE id = 1")
        try change(lab.b.nodes.filter { $0 !== holder }, "UPDATE parent SET code = 1 WHERE id = 9000")
        #expect(try refusal("parent").contains("same unique key"))
        for node in lab.b.nodes {
            #expect(try node.client().query("SELECT code FROM parent WHERE id = 1").scalar == "-1", "rolled back")
        }

        // A node can stop between two probes. Until the agent notices, a repair fails with a connection error.
        try lab.b.nodes[0].stop()
        try waitUntilUnreachable(lab.b.nodes[0], lab)
        try Lab.eventually("the channel is on the other node") { try lab.nodeInUse(lab.agentB) === lab.b.nodes[1] }
        #expect(try refusal("parent").contains("all Galera nodes must be Synced"))
    }

    /// The standby site's first node has stopped already.
    private func namesTheNodeToBootstrapFrom(_ lab: BridgeLab) throws {
        let last = lab.b.nodes[1]
        last.kill()
        let advice = "\(last.name) (\(last.address)) was last seen furthest ahead"
        for agent in lab.agents { try waitForStatus(agent, advice) }
        lab.agentB.endAgent()
        try lab.agentB.start(.again)
        try waitForStatus(lab.agentB, advice)
    }

    /// Runs statements on each node, outside Galera, the binary log and the audit.
    private func change(_ nodes: [GaleraNode], _ statements: String...) throws {
        for node in nodes {
            let session = try node.administrator()
            defer { session.close() }
            try session.query("USE \(LabNode.schema)")
            try session.query("SET SESSION wsrep_on = OFF, sql_log_bin = 0, @skip_audit = 1")
            for statement in statements { try session.query(statement) }
        }
    }

    @discardableResult
    private func command(_ agent: LabNode, _ words: String..., expecting status: Int32 = 0) throws -> String {
        try Lab.run(Lab.agent, words + ["--config", agent.configuration], expecting: status).output
    }

    private func waitUntilUnreachable(_ node: GaleraNode, _ lab: BridgeLab) throws {
        try Lab.eventually("\(node.name) has missed its probes", every: .milliseconds(100)) {
            let nodes = try lab.site(lab.agentB)["nodes"] as? [[String: Any]] ?? []
            return nodes.contains {
                $0["endpoint"] as? String == node.address && $0["verdict"] as? String == "unreachable"
            }
        }
    }

    private func waitForStatus(_ agent: LabNode, _ expected: String) throws {
        try Lab.eventually("the status of \(agent.id) has '\(expected)'", every: .milliseconds(300)) {
            let text = try command(agent, "status").split(whereSeparator: \.isWhitespace).joined(separator: " ")
            guard text.contains(expected) else { throw LabError(text) }
            return true
        }
    }
}
