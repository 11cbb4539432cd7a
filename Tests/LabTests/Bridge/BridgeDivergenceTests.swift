import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

/// A bridge finds and explains differences between its sites.
@Suite(.serialized)
struct BridgeDivergenceTests {
    @Test func rowsThatDifferBetweenTheSitesAreFoundWhileClientsWrite() throws {
        try BridgeTests.withBridge("bridge-verify", nodes: 2, wan: .ideal) { lab in
            try BridgeWorkload.prepare(lab.a)
            let schema = LabNode.schema
            let writer = try lab.a.nodes[0].client()
            try writer.query("CREATE TABLE codes (id BINARY(8) PRIMARY KEY, t TEXT CHARACTER SET latin1, f FLOAT)")
            try writer.query("INSERT INTO codes SELECT RANDOM_BYTES(8), 'ä', RAND() FROM seq_1_to_50000")
            for id in 900_001...900_003 { try writer.query("INSERT INTO appends VALUES (\(id), 'a1', 'as it was')") }
            try lab.waitUntilEqualPositions(from: lab.a)
            // No more than the one applier of the other site keeps up with, also on a busy machine.
            let workload = BridgeWorkload(lab: lab, clients: 2, restMicroseconds: 20_000)
            workload.start()
            defer { workload.stop() }
            func verify(_ agent: LabNode, _ options: [String] = [], expecting status: Int32 = 0) throws -> String {
                try Lab.run(Lab.agent, ["verify"] + options + ["--config", agent.configuration], expecting: status)
                    .output
            }
            func changeAtB(_ statement: String) throws {
                for node in lab.b.nodes {
                    let session = try node.administrator()
                    defer { session.close() }
                    try session.query("SET SESSION wsrep_on = OFF, sql_log_bin = 0")
                    try session.query(statement)
                }
            }
            for agent in [lab.agentA, lab.agentB] {
                let clean = try verify(agent)
                #expect(clean.contains("all members hold the same rows (3 tables)"), "\(clean)")
            }
            try changeAtB("UPDATE \(schema).appends SET note = 'changed' WHERE id = 900001")
            try changeAtB("DELETE FROM \(schema).appends WHERE id = 900002")
            try changeAtB("INSERT INTO \(schema).appends VALUES (900004, 'b1', 'only here')")
            let found = try verify(lab.agentB, expecting: 1)
            #expect(
                found.contains("agent-b differs in \(schema).appends, at the keys: 900001 900002 900004"), "\(found)")
            #expect(!found.contains("differs in \(schema).codes"), "\(found)")

            try changeAtB("DELETE FROM \(schema).appends WHERE id = 900004")
            for id in [900_001, 900_002] {
                try changeAtB("REPLACE INTO \(schema).appends VALUES (\(id), 'a1', 'as it was')")
            }
            let corrected = try verify(lab.agentA, ["--table", "\(schema).appends"])
            #expect(corrected.contains("all members hold the same rows (1 tables)"), "\(corrected)")
            workload.stop()
            try lab.waitUntilEqualPositions(from: lab.a)
            try lab.requireEqual()
        }
    }

    @Test func aComparisonRunsDDLOnlyIfSomeSiteNeedsTheMarkerTable() throws {
        try BridgeTests.withBridge("bridge-marker-table", nodes: 1) { lab in
            let c = try lab.addSite("c")
            try BridgeWorkload.prepare(lab.a)
            func tablesCreated() throws -> Int {
                let status = try lab.a.nodes[0].execute("SHOW GLOBAL STATUS LIKE 'Com_create_table'")
                return try #require(status.rows[0][1].flatMap { Int($0) })
            }
            func tablesCreatedByVerify(expecting status: Int32? = 0) throws -> Int {
                let before = try tablesCreated()
                try Lab.run(Lab.agent, ["verify", "--config", lab.agentA.configuration], expecting: status)
                return try tablesCreated() - before
            }
            try lab.waitUntilEqualPositions(from: lab.a)
            #expect(try tablesCreatedByVerify() <= 1)
            #expect(try tablesCreatedByVerify() == 0)

            for (cluster, statement) in [
                (lab.b, "ALTER TABLE mysql.wolfscale_marks DISCARD TABLESPACE"),
                (lab.b, "ALTER TABLE mysql.wolfscale_marks MODIFY mark CHAR(36) CHARACTER SET latin1"),
                (c.cluster, "DROP TABLE mysql.wolfscale_marks"), (lab.a, "DROP TABLE mysql.wolfscale_marks"),
            ] {
                try lab.waitUntilEqualPositions(from: lab.a)
                try cluster.nodes[0].execute("SET wsrep_on = OFF, sql_log_bin = 0", statement)
                #expect(try tablesCreatedByVerify() == 1, "after \(statement) at site \(cluster.name)")
            }

            // A site that is offline cannot say that it lacks the table.
            try lab.waitUntilEqualPositions(from: lab.a)
            c.agent.endAgent()
            try c.cluster.nodes[0].execute("SET wsrep_on = OFF, sql_log_bin = 0", "DROP TABLE mysql.wolfscale_marks")
            #expect(try tablesCreatedByVerify(expecting: nil) == 1)
            try c.agent.start(.again)
            try lab.waitUntilEqualPositions(from: lab.a)
        }
    }

    /// Restored from an older backup, or all hosts crashed and the last commits were not on their disks.
    @Test func aSiteThatWasSetBackIsFoundOutOnEitherSide() throws {
        try BridgeTests.withBridge("bridge-setback") { lab in
            try BridgeWorkload.prepare(lab.a)
            let writer = try lab.a.nodes[0].client()
            try writer.query("INSERT INTO appends VALUES (1, 'a1', 'in the backup')")
            try lab.waitUntilEqualPositions(from: lab.a)
            let backups = try lab.clusters.map { cluster in
                try cluster.backUp(cluster.nodes[2])
            }
            for id in 2...20 { try writer.query("INSERT INTO appends VALUES (\(id), 'a1', 'after the backup')") }
            try lab.waitUntilEqualPositions(from: lab.a)

            // The site that is fed lost nothing of its own, so it is fed again.
            try lab.b.restore(backups[1])
            try lab.waitUntil(lab.agentB, is: "replica")
            try lab.waitUntilEqualPositions(from: lab.a)
            #expect(try lab.requireEqual() >= 20)

            // The primary lost what the other site has, under GTIDs that it would give anew.
            try lab.a.restore(backups[0])
            try lab.waitUntil(lab.agentA, is: "provisioning")
            // The site is checked again for each node that joins.
            try Lab.eventually("status names the cause and the remedy") {
                let trouble = try lab.site(lab.agentA)["trouble"] as? String ?? ""
                return trouble.contains("older backup") && trouble.contains("wolfscale switchover")
            }
            for node in lab.a.nodes {
                try Lab.eventually("\(node.name) takes no writes") {
                    try node.client().query("SELECT @@read_only").scalar == "1"
                }
            }
            try lab.switchOver(to: lab.agentB, at: lab.agentA)
            try lab.waitUntil(lab.agentB, is: "primary")
            let other = try lab.b.nodes[0].client()
            #expect(try other.query("SELECT COUNT(*) FROM appends").scalar == "20")
            try other.query("INSERT INTO appends VALUES (21, 'b1', 'goes on')")

            // It gets everything anew, and may lead again.
            try Lab.run(Lab.agent, ["bridge", "reload", "--yes", "--config", lab.agentA.configuration])
            try lab.waitUntil(lab.agentA, is: "replica")
            try other.query("INSERT INTO appends VALUES (23, 'b1', 'after the copy')")
            try lab.waitUntilEqualPositions(from: lab.b)
            try lab.switchOver(to: lab.agentA, at: lab.agentB)
            try lab.waitUntil(lab.agentA, is: "primary")
            try lab.a.nodes[1].client().query("INSERT INTO appends VALUES (22, 'a1', 'is back')")
            try lab.waitUntilEqualPositions(from: lab.a)
            #expect(try lab.requireEqual() >= 23)
            try aWriteThatOnlyTheOldPrimarysLogHasIsExported(lab)
        }
    }

    /// Site A fails with a write that it has not shipped, and is restored from a backup that lacks the write.
    private func aWriteThatOnlyTheOldPrimarysLogHasIsExported(_ lab: BridgeLab) throws {
        let backup = try lab.a.backUp(lab.a.nodes[2])
        lab.agentB.endAgent(SIGKILL)
        let committed = try lab.agentA.status().log.committedLsn
        try lab.a.nodes[0].client().query("INSERT INTO appends VALUES (24, 'a1', 'only in the log')")
        try Lab.eventually("the log has it") { try lab.agentA.status().log.committedLsn > committed }
        lab.agentA.endAgent(SIGKILL)
        try lab.agentB.start(.again)
        try lab.forceFailover(to: lab.agentB)
        try lab.a.restore(backup)
        try lab.agentA.start(.again)
        try lab.waitUntil(lab.agentA, is: "replica")
        let exports = try FileManager.default.contentsOfDirectory(atPath: lab.agentA.dataDirectory + "/orphans")
        let name = try #require(exports.first { $0.hasPrefix("log-") })
        let shown = try Lab.run(Lab.agent, ["orphans", "apply", name, "--config", lab.agentA.configuration]).output
        #expect(shown.contains(": 1 applied"), "\(shown)")
        try lab.waitUntilEqualPositions(from: lab.b)
        #expect(try lab.requireEqual() >= 24)
    }
}
