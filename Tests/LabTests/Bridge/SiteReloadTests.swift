import Foundation
import LabSupport
import MariaDBClient
import Testing

extension BridgeTests {
    /// Existing data of every kind reaches all nodes of the other cluster, over a line that is cut, while clients write.
    @Test func anEmptySiteIsLoadedByItselfOverALineThatIsCut() throws {
        let lab = try BridgeLab(
            name: "site-copy", nodes: 2, timeouts: GaleraCluster.patient,
            wan: Line(delay: .milliseconds(10), bytesPerSecond: 4_000_000))
        try Self.run(lab) { try loadEmptySite(of: lab) }
    }

    private func loadEmptySite(of lab: BridgeLab) throws {
        try lab.startClusters()
        try BridgeWorkload.prepare(lab.a)
        try Self.makeExistingData(lab.a)
        try lab.agentA.start(.bootstrap)
        try lab.waitUntil(lab.agentA, is: "primary")
        let workload = BridgeWorkload(lab: lab, clients: 2, restMicroseconds: 20_000)
        workload.start()
        defer { workload.stop() }
        try lab.agentB.start(.join("127.0.0.1:\(try #require(lab.lines.first).port)"))
        func reload() throws -> (state: String, step: String, receivedBytes: UInt64) {
            let answer = try lab.agentB.http("GET", "/bridge/reload")
            let status = try JSONSerialization.jsonObject(with: answer.body) as? [String: Any] ?? [:]
            return (
                status["state"] as? String ?? "", status["step"] as? String ?? "",
                (status["received_bytes"] as? NSNumber)?.uint64Value ?? 0
            )
        }
        var cutAt: UInt64 = 0
        for cuts in 0..<2 {
            cutAt = try Lab.eventually("the copy goes on after \(cuts) cuts", every: .milliseconds(20)) {
                let now = try reload()
                return now.receivedBytes > cutAt + 300_000 || now.state == "finished" ? now.receivedBytes : nil
            }
            for line in lab.lines { line.cut() }
        }
        // The line is down once more when all data has come, and only the leader has yet to hear of it.
        try Lab.eventually("the copy is whole", every: .milliseconds(2)) {
            let now = try reload()
            return now.step == "finishing" || now.state == "finished"
        }
        for line in lab.lines {
            line.setRefusing(true)
            line.cut()
        }
        try Lab.eventually("the last step has met the cut, or was before it") { try reload().step != "finishing" }
        for line in lab.lines { line.setRefusing(false) }
        try lab.waitUntil(lab.agentB, is: "replica")
        workload.stop()
        try lab.waitUntilEqualPositions(from: lab.a)
        #expect(try lab.requireEqual() > 20_000)
        let log = lab.tail(lab.agentB, lines: 10_000)
        let starts = log.split(separator: "\n").filter {
            $0.contains("loading the other site's data") && !$0.contains("code=")
        }
        #expect(starts.count == 1, "it began once:\n\(log)")
        for node in lab.b.nodes {
            let session = try node.administrator()
            defer { session.close() }
            #expect(try session.query("SELECT v FROM old.plain").rows == [["not replicated"]])
            #expect(
                try session.query("SELECT id, f, t, b, e FROM old.seen").rows == [["7", "0.1", "ä'\\", "'\\\n", "ü"]])
            #expect(try session.query("SELECT old.twice(21)").scalar == "42")
            #expect(try session.query("SELECT COUNT(*) FROM old.past FOR SYSTEM_TIME ALL").scalar == "2")
            #expect(try session.query("SELECT id FROM old.past").scalar == "2")
            #expect(try session.query("SELECT COUNT(*) FROM old.keyless").scalar == "3")
            #expect(try session.query("SELECT STATUS FROM information_schema.EVENTS").scalar == "SLAVESIDE_DISABLED")
            #expect(try session.query("SHOW GRANTS FOR anna").rows.count == 2)
        }
        // What the copy wrote is nothing that the other site needs, and what comes after it is.
        try lab.switchOver(to: lab.agentB, at: lab.agentA)
        try lab.waitUntil(lab.agentB, is: "primary")
        try lab.b.nodes[0].client().query("INSERT INTO appends VALUES (9000001, 'b1', 'after the copy')")
        try lab.waitUntilEqualPositions(from: lab.b)
        #expect(try lab.requireEqual() > 20_000)
    }

    static func makeExistingData(_ cluster: GaleraCluster) throws {
        let session = try cluster.nodes[0].administrator()
        defer { session.close() }
        for statement in [
            "CREATE DATABASE old", "USE old",
            """
            CREATE TABLE items (id INT PRIMARY KEY, f FLOAT, t VARCHAR(20) CHARACTER SET latin1, b BLOB, \
            e ENUM('ü', 'x') CHARACTER SET utf8mb4, g INT AS (id + 1) STORED)
            """,
            #"INSERT INTO items (id, f, t, b, e) VALUES (7, 0.1, 'ä\'\\', '\'\\\n', 'ü')"#,
            "CREATE TABLE keyless (a INT)", "INSERT INTO keyless VALUES (1), (1), (NULL)",
            "CREATE VIEW seen AS SELECT * FROM z_items", "CREATE FUNCTION twice(n INT) RETURNS INT RETURN 2 * n",
            "CREATE TRIGGER changed BEFORE UPDATE ON items FOR EACH ROW SET NEW.f = OLD.f",
            "CREATE EVENT daily ON SCHEDULE EVERY 1 DAY DO DELETE FROM items",
            "CREATE TABLE past (id INT PRIMARY KEY) WITH SYSTEM VERSIONING", "INSERT INTO past VALUES (1)",
            "UPDATE past SET id = 2", "CREATE TABLE plain (v VARCHAR(20)) ENGINE=MyISAM",
            "CREATE USER anna IDENTIFIED BY 'secret'", "GRANT SELECT ON old.* TO anna",
            "CREATE TABLE \(LabNode.schema).large (id INT PRIMARY KEY, v CHAR(200))",
            "INSERT INTO \(LabNode.schema).large SELECT seq, SHA2(seq, 512) FROM seq_1_to_80000",
        ] {
            // A view that needs another, which is made later in the alphabet.
            if statement.hasPrefix("CREATE VIEW") { try session.query("CREATE VIEW z_items AS SELECT * FROM items") }
            try session.query(statement)
        }
        for node in cluster.nodes {
            let session = try node.administrator()
            defer { session.close() }
            try session.query("SET SESSION wsrep_on = OFF, sql_log_bin = 0")
            try session.query("INSERT INTO old.plain VALUES ('not replicated')")
        }
    }
}

extension BridgeTests {
    @Test func anInterruptedCopyKeepsItsFinishedTablesAndDDLThatDependsOnOrderIsChecked() throws {
        let lab = try BridgeLab(
            name: "resumed-copy", nodes: 1, timeouts: GaleraCluster.patient,
            wan: Line(delay: .milliseconds(5), bytesPerSecond: 1_000_000))
        try Self.run(lab) {
            try lab.startClusters()
            let (source, target) = (lab.a.nodes[0], lab.b.nodes[0])
            try BigTable.fill(source.client(), gigabytes: 0.02, rowBytes: 1_000)
            try source.execute(
                "USE shop", "CREATE TABLE first (id INT PRIMARY KEY, v CHAR(200), KEY (v))",
                "CREATE TABLE visits (n INT)",
                "INSERT INTO first SELECT seq, REPEAT(MD5(seq), 6) FROM seq_1_to_8000",
                "INSERT INTO visits VALUES (1), (2)",
                "ANALYZE TABLE first, big")
            try lab.agentA.start(.bootstrap)
            try lab.waitUntil(lab.agentA, is: "primary")
            try lab.agentB.start(.join(lab.joinAddress))
            _ = try Lab.eventually("the first table is finished") {
                try target.execute("SELECT name FROM mysql.wolfscale_copied_tables").scalar
            }
            lab.agentB.endAgent(SIGKILL)
            let identity = "SELECT TABLE_ID FROM information_schema.INNODB_SYS_TABLES WHERE NAME = 'shop/first'"
            let finished = try target.execute(identity).scalar
            try source.execute(
                "UPDATE shop.first SET v = 'changed' WHERE id = 7", "CREATE TABLE shop.later (id INT PRIMARY KEY)")
            try lab.agentB.start(.again)
            try lab.waitUntil(lab.agentB, is: "replica")
            #expect(try target.execute(identity).scalar == finished)
            let sums = "CHECKSUM TABLE shop.first, shop.big, shop.visits, shop.later"
            #expect(try target.execute(sums).rows == source.execute(sums).rows)
            #expect(FileManager.default.subpaths(atPath: lab.agentB.dataDirectory + "/orphans") ?? [] == [])

            // An earlier release may have copied these rows in another order.
            try target.execute(
                "SET SESSION wsrep_on = OFF, sql_log_bin = 0", "DELETE FROM shop.visits WHERE n = 1",
                "INSERT INTO shop.visits VALUES (1)")
            try source.execute("ALTER TABLE shop.visits ADD id INT AUTO_INCREMENT PRIMARY KEY")
            try Lab.eventually("the difference is reported") { try lab.agentA.warnings().contains("shop.visits") }
        }
    }
}
