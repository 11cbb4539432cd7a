import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

/// A lock on the primary site's largest table stalls a comparison when it has finished all other tables.
extension BridgeTests {
    private static let smallTables: [String] = ["archive", "audit", "child", "orders", "parent", "swapped"]

    @Test func comparisonsKeepTheirFinishedTablesAcrossRestarts() throws {
        try Self.withBridge("bridge-resume", nodes: 1) { lab in
            try lab.a.nodes[0].execute(
                "USE shop", "CREATE TABLE parent (id INT PRIMARY KEY) SELECT seq AS id FROM seq_1_to_3",
                "CREATE TABLE child (id INT PRIMARY KEY REFERENCES parent (id) ON DELETE CASCADE) SELECT * FROM parent",
                "CREATE TABLE archive (id INT PRIMARY KEY, v BLOB) SELECT seq AS id, REPEAT('x', 999) AS v FROM seq_1_to_1500",
                "CREATE TABLE swapped (id INT PRIMARY KEY) SELECT * FROM parent",
                "CREATE TABLE orders (id INT PRIMARY KEY)", "CREATE TABLE audit (id INT PRIMARY KEY)",
                "CREATE TRIGGER audited AFTER INSERT ON orders FOR EACH ROW INSERT INTO audit VALUES (NEW.id)",
                "CREATE TABLE wide (id INT PRIMARY KEY, v BLOB) SELECT seq AS id, REPEAT('x', 999) AS v FROM seq_1_to_5000",
                "ANALYZE TABLE archive, wide")
            try lab.waitUntilEqualPositions(from: lab.a)

            try interruptResync(lab, expectingKept: 1) {
                try lab.a.nodes[0].execute(
                    "USE shop", "DELETE FROM parent WHERE id = 1", "INSERT INTO orders VALUES (1)", "TRUNCATE swapped")
            }
            try interruptResync(lab, expectingKept: 0) {
                try lab.b.nodes[0].execute("SET SESSION wsrep_on = OFF, sql_log_bin = 0", "DELETE FROM shop.archive")
            }
            try interruptResync(lab, expectingKept: 0) {
                try lab.a.nodes[0].execute("DELETE FROM shop.archive WHERE id = 1")
                try lab.a.expireBinlogs()
            }
            try stallResync(lab, expectingKept: Self.smallTables.count) { lock in
                try Lab.eventually("status shows the time left") {
                    try lab.agentB.run("status", "--json").contains(/about \d+ \w+ left/)
                }
                try lock.query("ALTER TABLE wide ADD note INT")
                lock.close()
            }
            try interruptVerification(lab)

            for node in lab.clusters.flatMap(\.nodes) { try node.execute("SET GLOBAL max_connections = 25") }
            try lab.agentB.run("bridge", "resync", "--yes")
            for agent in lab.agents { #expect(lab.tail(agent, lines: 100_000).contains("is read in 1 of 4 sessions")) }
        }
    }

    /// Kills both agents, and calls `meanwhile` before they start again.
    private func interruptResync(_ lab: BridgeLab, expectingKept kept: Int, meanwhile: () throws -> Void) throws {
        try stallResync(lab, expectingKept: kept) { lock in
            for agent in lab.agents { agent.endAgent(SIGKILL) }
            lock.close()
            try meanwhile()
            for agent in lab.agents { try agent.start(.again) }
        }
    }

    /// - Parameter interrupt: Gets the session that holds the lock, and must close it.
    private func stallResync(_ lab: BridgeLab, expectingKept kept: Int, interrupt: (SQLSession) throws -> Void) throws {
        let lock: SQLSession = try lab.a.nodes[0].client()
        try lock.query("LOCK TABLES wide WRITE")
        _ = try Lab.eventually("the resynchronisation begins") {
            try lab.agentB.run("bridge", "resync", "--yes", "--no-wait")
        }
        try Lab.eventually("the small tables are recorded") {
            let record: String = try String(
                contentsOfFile: lab.agentB.dataDirectory + "/resync-tables.json", encoding: .utf8)
            return Self.smallTables.allSatisfy { record.contains("\"\($0)\"") }
        }
        let before: Int = lab.resynchronisations
        try interrupt(lock)
        try Lab.eventually("the site is resynchronised") { lab.resynchronisations > before }
        try lab.waitUntil(lab.agentB, is: "replica")
        try lab.waitUntilEqualPositions(from: lab.a)
        try lab.requireEqual()
        let counts: [Substring] = lab.tail(lab.agentB, lines: 100_000).matches(of: /tables_not_read_again=(\d+)/).map(
            \.1)
        #expect(counts.last == "\(kept)")
    }

    private func interruptVerification(_ lab: BridgeLab) throws {
        let lock: SQLSession = try lab.a.nodes[0].client()
        try lock.query("LOCK TABLES wide WRITE")
        try Lab.eventually("the bridge is healthy") { try lab.agentA.run("status").hasPrefix("Healthy") }
        let output: String = lab.folder + "/verify.log"
        let verify: Child = try Child(
            [Lab.agent, "verify", "--config", lab.agentA.configuration], output: .file(output))
        defer { verify.end() }
        func awaitStall() throws {
            try Lab.eventually("only the locked table is left") {
                let status: [String: Any]? = try lab.status(lab.agentA)["verification"] as? [String: Any]
                return status?["table"] is String && status?["tables"] as? Int == Self.smallTables.count
            }
        }
        try awaitStall()
        lab.agentA.endAgent()
        // Reading a finished table again would wait for this lock.
        let finished: SQLSession = try lab.a.nodes[0].client()
        defer { finished.close() }
        try finished.query("LOCK TABLES archive WRITE")
        try lab.agentA.start(.again)
        try awaitStall()

        lab.agentB.endAgent(SIGKILL)
        lock.close()
        // Five attempts are all that a comparison makes before it has begun.
        let failed: String = "the sites cannot be compared yet"
        func failures() -> Int { lab.tail(lab.agentA, lines: 100_000).components(separatedBy: failed).count }
        let before: Int = failures()
        try Lab.eventually("the comparison waits for the standby site") { failures() > before + 5 }
        try lab.agentB.start(.again)
        try Lab.eventually("the command ends") { !verify.isRunning }
        let text: String = try String(contentsOfFile: output, encoding: .utf8)
        #expect(text.contains("all members hold the same rows (7 tables)"), "\(text)")
    }
}
