import Foundation
import LabSupport
import MariaDBClient
import Testing

/// Batched apply at a standby site.
@Suite(.serialized)
struct BridgeBatchTests {
    private static let table = "CREATE TABLE t (id INT PRIMARY KEY, v INT)"

    /// Runs the statements at the primary site while the standby's agent is offline. They run on a node that is not the
    /// source, if there is one, because the source logs such writes differently.
    ///
    /// - Returns: The values that the statements have selected.
    @discardableResult private func writeBacklog(_ lab: BridgeLab, _ statements: [String]) throws -> [String] {
        lab.agentB.endAgent()
        let source = try lab.nodeInUse(lab.agentA)
        let client = try (lab.a.nodes.first { $0 !== source } ?? lab.a.nodes[0]).client()
        let selected = try statements.compactMap { try client.query($0).scalar }
        try lab.agentB.start(.again)
        return selected
    }

    private func inserts(_ ids: ClosedRange<Int>) -> [String] { ids.map { "INSERT INTO t VALUES (\($0), 0)" } }
    private func writeSets(_ lab: BridgeLab) throws -> Int { try Int(lab.b.nodes[0].wsrep("last_committed")) ?? 0 }

    @Test(arguments: [true, false]) func aBacklogIsBatchedUnlessThatIsSwitchedOff(isOn: Bool) throws {
        let settings = ["galera": isOn ? [] : ["batch_apply = false"]]
        try BridgeTests.withBridge("bridge-batch", nodes: isOn ? 2 : 1, settings: settings) { lab in
            let before = try writeSets(lab)
            let sequences = (1...100).flatMap { _ in ["DO NEXTVAL(s)", "INSERT INTO t VALUES (1000 + NEXTVAL(s), 0)"] }
            try writeBacklog(lab, [Self.table, "CREATE SEQUENCE s NOCACHE"] + inserts(1...400) + sequences)
            try lab.waitUntilEqualPositions(from: lab.a)
            try lab.requireEqual()
            for node in lab.b.nodes {
                let state = try node.execute("SELECT COUNT(*), next_not_cached_value FROM shop.t, shop.s")
                #expect(state.rows == [["500", "201"]])
            }
            let count = try writeSets(lab) - before
            #expect(isOn ? count < 100 : count > 600, "\(count) write sets")
        }
    }

    @Test func anOrdinaryServerGetsBatchesOnlyIfItsConfigurationAsks() throws {
        let lab = try BridgeLab(
            name: "bridge-batch-ordinary", settings: LabCluster.patientElections, ordinary: ["a", "b"])
        try BridgeTests.run(lab) {
            try lab.start()
            try lab.a.nodes[0].client().query(Self.table)
            func commits(_ ids: ClosedRange<Int>, environment: [String: String]) throws -> Int {
                func count() throws -> Int {
                    try Int(lab.b.nodes[0].execute("SHOW GLOBAL STATUS LIKE 'Binlog_commits'").rows[0][1] ?? "") ?? 0
                }
                lab.agentB.endAgent()
                let (before, client) = (try count(), try lab.a.nodes[0].client())
                for statement in inserts(ids) { try client.query(statement) }
                try lab.agentB.start(.again, environment: environment)
                try lab.waitUntilEqualPositions(from: lab.a)
                return try count() - before
            }
            #expect(try commits(1...300, environment: [:]) >= 300)
            #expect(try commits(301...600, environment: ["WOLFSCALE_GALERA_BATCH_ORDINARY_SERVER": "true"]) < 100)
            try lab.switchOver(to: lab.agentB, at: lab.agentA)
            try lab.b.nodes[0].client().query("INSERT INTO t VALUES (0, 0)")
            try lab.waitUntilEqualPositions(from: lab.b)
            #expect(try lab.requireEqual() == 601)
        }
    }

    @Test func anIdleLinkSendsAtOnceAndABlockedApplierGetsLargerBatches() throws {
        let settings = LabCluster.patientElections.merging(["wal": ["flush_interval_ms = 60000"]]) { $1 }
        try BridgeTests.withBridge("bridge-pacing", nodes: 1, settings: settings) { lab in
            let client = try lab.a.nodes[0].client()
            for statement in [Self.table] + inserts(0...0) { try client.query(statement) }
            try lab.waitUntilEqualPositions(from: lab.a, within: .seconds(20))

            let blocker = try lab.b.nodes[0].administrator()
            try blocker.query("BEGIN")
            try blocker.query("SELECT * FROM shop.t FOR UPDATE")
            let before = try writeSets(lab)
            for statement in inserts(1...150) {
                // At this pace, each transaction crosses the link alone.
                try client.query("DO SLEEP(0.025)")
                try client.query(statement)
            }
            try blocker.query("ROLLBACK")
            try lab.waitUntilEqualPositions(from: lab.a)
            #expect(try lab.requireEqual() == 151)
            #expect(try writeSets(lab) - before < 120)
        }
    }

    @Test func batchesKeepEveryKindOfChangeAndStopAtTheFailingTransaction() throws {
        try BridgeTests.withBridge("bridge-batch-kinds", nodes: 2) { lab in
            var statements = [
                Self.table, "CREATE SEQUENCE s NOCACHE", "CREATE TABLE parent (id INT PRIMARY KEY, v BIGINT)",
                "CREATE TABLE child (id INT PRIMARY KEY, p INT REFERENCES parent (id) ON DELETE CASCADE)",
                "CREATE TABLE audit (id INT PRIMARY KEY)",
                "CREATE TRIGGER note AFTER INSERT ON parent FOR EACH ROW INSERT INTO audit VALUES (NEW.id)",
            ]
            for id in 1...30 {
                statements += [
                    "INSERT INTO parent VALUES (\(id), 0)", "BEGIN", "INSERT INTO child (id, p) VALUES (\(id), \(id))",
                    "SAVEPOINT a", "DELETE FROM child", "ROLLBACK TO a", "UPDATE parent SET v = v + 1", "COMMIT",
                    "SET foreign_key_checks = \(id % 2)", "DELETE FROM parent WHERE id = \(id - 2)",
                    "SET foreign_key_checks = 1",
                ]
                if id % 7 == 0 { statements.append("UPDATE parent SET v = NEXTVAL(s) WHERE id = \(id)") }
                if id % 10 == 0 { statements.append("ALTER TABLE child ADD c\(id) INT") }
            }
            try writeBacklog(lab, statements)
            try lab.waitUntilEqualPositions(from: lab.a)
            try lab.requireEqual()

            let standby = try lab.b.nodes.map { try $0.administrator() }
            for session in standby {
                try session.query("SET wsrep_on = OFF, sql_log_bin = 0")
                try session.query("INSERT INTO shop.t VALUES (100, 1)")
            }
            // The GTID cannot be counted from the last one, because a comparison writes transactions of its own.
            let backlog = inserts(1...100) + ["SELECT WSREP_LAST_WRITTEN_GTID()"] + inserts(101...400)
            let failing = try #require(try writeBacklog(lab, backlog).first)
            try Lab.eventually("the applier has stopped") { try lab.site(lab.agentB)["state"] as? String == "faulted" }
            let conflict = try Lab.run(
                Lab.agent, ["bridge", "conflict", "--config", lab.agentB.configuration], expecting: nil
            ).output
            #expect(conflict.contains("\(failing)  conflict"), "\(conflict)")
            for session in standby {
                try Lab.eventually("exactly the transactions before the conflict are applied") {
                    try session.query("SELECT COUNT(*) FROM shop.t WHERE v = 0").scalar == "99"
                }
                try session.query("DELETE FROM shop.t WHERE id = 100")
            }
            try Lab.run(Lab.agent, ["bridge", "retry", "--config", lab.agentB.configuration])
            try lab.waitUntilEqualPositions(from: lab.a)
            try lab.requireEqual()
        }
    }
}
