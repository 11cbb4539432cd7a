import Foundation
import LabSupport
import MariaDBClient
import Testing

extension BridgeTests {
    @Test func aSiteIsResynchronisedAfterExpiredBinlogsAndAfterAFailover() throws {
        try Self.withBridge("bridge-resync", nodes: 2) { lab in
            try BridgeWorkload.prepare(lab.a)
            try lab.a.nodes[0].client().query("INSERT INTO appends SELECT seq, 'a1', 'old' FROM seq_1_to_5")
            try lab.waitUntilEqualPositions(from: lab.a)
            try resyncAcrossAGap(lab)
            try resyncAFormerPrimary(lab)
        }
    }

    @Test func aResynchronisationCanBeCancelledAndAvoidsADisabledNode() throws {
        try Self.withBridge("bridge-cancel", nodes: 2) { lab in
            let (a1, b1, b2) = (lab.a.nodes[0], lab.b.nodes[0], lab.b.nodes[1])
            try BridgeWorkload.prepare(lab.a)
            try a1.client().query("INSERT INTO appends SELECT seq, 'a1', 'old' FROM seq_1_to_5")
            try lab.waitUntilEqualPositions(from: lab.a)

            // The comparison waits while the primary site's table is locked.
            let locks = try lab.a.nodes.map { try $0.client() }
            for lock in locks { try lock.query("LOCK TABLES appends WRITE") }
            try Self.output(of: "bridge resync --yes --no-wait", at: lab.agentB)
            try Lab.eventually("the sites are being compared") { try lab.agentB.warnings().contains("comparing") }
            let refusal = try Self.output(of: "bridge reload --yes", at: lab.agentB, expecting: 1)
            #expect(refusal.contains("a resynchronisation of this site is in progress"), "\(refusal)")
            #expect(try Self.output(of: "bridge cancel", at: lab.agentB).contains("a resynchronisation is cancelled"))
            for lock in locks { try lock.query("UNLOCK TABLES") }
            try a1.client().query("INSERT INTO appends VALUES (6, 'a1', 'new')")
            try lab.waitUntil(lab.agentB, is: "replica")
            try lab.waitUntilEqualPositions(from: lab.a)
            try lab.requireEqual()

            // A site can have applied the CREATE USER of a table restore, but not its DROP USER.
            for node in [b1, b2] {
                try node.execute("SET wsrep_on = OFF, sql_log_bin = 0", "CREATE USER wolfscale_restore_1_2@'%'")
            }
            try Self.output(of: "bridge reload --yes", at: lab.agentB)
            #expect(
                try b2.execute("SELECT COUNT(*) FROM mysql.user WHERE User = 'wolfscale_restore_1_2'").scalar == "0")
            try lab.waitUntil(lab.agentB, is: "replica")

            try Self.output(of: "bridge disable \(b1.address)", at: lab.agentB)
            try b1.execute("SET wsrep_on = OFF, sql_log_bin = 0", "DELETE FROM \(LabNode.schema).appends LIMIT 1")
            let result = try Self.output(of: "bridge resync --yes", at: lab.agentB)
            #expect(result.contains("rows removed: 0, rows written: 0"), "\(result)")
            #expect(try b2.client().query("SELECT COUNT(*) FROM appends").scalar == "6")
        }
    }

    @Test func aResynchronisationGetsPastTablesThatAPowerCutHasDamaged() throws {
        try Self.withBridge("bridge-damaged", nodes: 1) { lab in
            let (a1, b1) = (lab.a.nodes[0], lab.b.nodes[0])
            try BridgeWorkload.prepare(lab.a)
            try a1.execute("CREATE PROCEDURE \(LabNode.schema).answer() SELECT 42")
            try lab.waitUntilEqualPositions(from: lab.a)
            for table in ["wolfscale_reload", "wolfscale_unfinished_accounts", "wolfscale_kept_accounts"] {
                try b1.execute("SET wsrep_on = OFF, sql_log_bin = 0", "DROP TABLE IF EXISTS mysql.\(table)")
                try FileManager.default.copyItem(
                    atPath: "\(b1.data)/\(LabNode.schema)/appends.frm", toPath: "\(b1.data)/mysql/\(table).frm")
            }

            // A cut empties the files, and an SST from that node leaves them out.
            for damage in [["truncate", "-s0"], ["rm"]] {
                try a1.execute("FLUSH LOCAL TABLES mysql.proc")
                try Lab.run("env", damage + ["MAI", "MAD"].map { "\(a1.data)/mysql/proc.\($0)" })
                let refusal = try Self.output(of: "bridge resync --yes", at: lab.agentB, expecting: 1)
                #expect(refusal.contains("mysql.proc is damaged on 127.0.0.1:\(a1.port)"), "\(refusal)")
                try a1.restoreSystemTable("proc", from: b1)
            }

            // A cut inside CREATE TABLE can leave an empty .frm file.
            try a1.execute("CREATE TABLE \(LabNode.schema).torn (id INT PRIMARY KEY)", "FLUSH LOCAL TABLES")
            try Lab.run("truncate", ["-s0", "\(a1.data)/\(LabNode.schema)/torn.frm"])
            let resync = try Child([Lab.agent, "bridge", "resync", "--yes", "--config", lab.agentB.configuration])
            defer { resync.end() }
            try Lab.eventually("status names the table, and does not say to wait", every: .milliseconds(300)) {
                let status = try Self.output(of: "status", at: lab.agentB, expecting: nil)
                return status.contains("torn is damaged on") && status.contains("Next step   Run")
            }
            try a1.dropDamagedTable("\(LabNode.schema).torn")

            try Self.output(of: "bridge resync --yes", at: lab.agentB)
            try lab.waitUntil(lab.agentB, is: "replica")
            try lab.requireEqual()
            for node in [a1, b1] { #expect(try node.client().query("CALL answer()").scalar == "42") }
            // The table stays, so that no later cut can interrupt its DDL.
            #expect(try b1.execute("SELECT COUNT(*) FROM mysql.wolfscale_unfinished_accounts").scalar == "0")
        }
    }

    @Test func aTableSurvivesTheLossOfItsFilesOnOnePrimaryNode() throws {
        try Self.withBridge("bridge-tablespace", nodes: 2) { lab in
            let (intact, damaged) = (lab.a.nodes[0], lab.a.nodes[1])
            try BridgeWorkload.prepare(lab.a)
            try intact.client().query("INSERT INTO appends SELECT seq, 'a1', 'old' FROM seq_1_to_5")
            try lab.waitUntilEqualPositions(from: lab.a)
            try damaged.stop()
            try FileManager.default.removeItem(atPath: "\(damaged.data)/\(LabNode.schema)/appends.ibd")
            try lab.a.restart(damaged)

            // The node with the fewest clients is read, once the agent has proved its GTIDs.
            let clients = try (1...20).map { _ in try intact.client() }
            defer { for client in clients { client.close() } }
            var resync: Child?
            defer { resync?.end() }
            try Lab.eventually("status names the table, the node and the repair", every: .milliseconds(300)) {
                if resync?.isRunning != true {
                    resync = try Child([Lab.agent, "bridge", "resync", "--yes", "--config", lab.agentB.configuration])
                }
                let warnings = try lab.agentB.warnings()
                return warnings.contains("appends is damaged on \(damaged.address)") && warnings.contains("SST")
            }

            try damaged.stop()
            try FileManager.default.removeItem(atPath: damaged.data + "/grastate.dat")
            try lab.a.restart(damaged)
            try lab.waitUntil(lab.agentB, is: "replica")
            try lab.requireEqual()
            #expect(try damaged.client().query("SELECT COUNT(*) FROM appends").scalar == "5")

            // Without its definition, the table causes no error. It is just missing from that node's snapshot.
            try FileManager.default.removeItem(atPath: "\(damaged.data)/\(LabNode.schema)/appends.frm")
            try Self.output(of: "bridge resync --yes", at: lab.agentB)
            #expect(try lab.b.nodes[0].client().query("SELECT COUNT(*) FROM appends").scalar == "5")
        }
    }

    /// One node of the standby site is offline meanwhile.
    private func resyncAcrossAGap(_ lab: BridgeLab) throws {
        lab.agentA.endAgent(SIGKILL)
        try lab.a.nodes[0].execute(
            "USE \(LabNode.schema)", "REPLACE INTO appends VALUES (1, 'a1', 'in the gap')",
            "CREATE TABLE added (id INT PRIMARY KEY)", "INSERT INTO added VALUES (1)", "CREATE USER anna")
        try lab.a.expireBinlogs()
        try lab.b.nodes[1].stop()
        // A power cut during DDL can leave an .frm file without its InnoDB table.
        let folder: String = "\(lab.b.nodes[0].data)/\(LabNode.schema)"
        try FileManager.default.copyItem(atPath: folder + "/appends.frm", toPath: folder + "/added.frm")
        try lab.agentA.start(.again)
        _ = try Lab.eventually("the standby site can be resynchronised") {
            try Self.output(of: "bridge resync --dry-run", at: lab.agentB)
        }
        try Self.output(of: "bridge resync --yes", at: lab.agentB)
        try lab.waitUntil(lab.agentB, is: "replica")
        try lab.waitUntil(lab.agentA, is: "primary")
        try lab.b.restart(lab.b.nodes[1])
        try lab.a.nodes[0].client().query("INSERT INTO added VALUES (2)")
        try lab.waitUntilEqualPositions(from: lab.a)
        try lab.requireEqual()
        #expect(try lab.b.nodes[1].execute("SHOW GRANTS FOR anna").rows.count == 1)

        #expect(try Self.output(of: "orphans apply", at: lab.agentB).contains("no export is open"))
        let saved: Substring = try #require(
            Self.output(of: "orphans list", at: lab.agentB).firstMatch(of: /\S+-replaced/)
        ).0
        #expect(try Self.output(of: "orphans show \(saved)", at: lab.agentB).contains("'old'"))
        #expect(
            try Self.output(of: "orphans apply \(saved)", at: lab.agentB, expecting: 1).contains("undo newer writes"))
    }

    /// No binlog has the site's last writes.
    private func resyncAFormerPrimary(_ lab: BridgeLab) throws {
        lab.agentA.endAgent(SIGKILL)
        try lab.a.nodes[0].client().query("REPLACE INTO appends VALUES (2, 'a1', 'orphan'), (3, 'a1', 'orphan')")
        try lab.a.expireBinlogs()
        try lab.forceFailover(to: lab.agentB)
        let client: SQLSession = try lab.b.nodes[0].client()
        try client.query("REPLACE INTO appends VALUES (3, 'b1', 'newer'), (4, 'b1', 'newer')")
        try lab.agentA.start(.again)
        try lab.waitUntil(lab.agentA, is: "diverged")
        #expect(try Self.output(of: "orphans apply", at: lab.agentA, expecting: 1).contains("`wolfscale repair`"))
        try Self.output(of: "bridge resync --yes", at: lab.agentA)
        lab.agentA.endAgent(SIGKILL)
        try lab.agentA.start(.again)
        try lab.waitUntil(lab.agentA, is: "replica")
        #expect(try Self.output(of: "status", at: lab.agentA, expecting: nil).contains("wolfscale orphans show"))
        let report: String = try Self.output(of: "orphans apply", at: lab.agentA, expecting: 1)
        #expect(report.contains("1 applied, 0 applied before, 1 in conflict"), "\(report)")
        try lab.waitUntilEqualPositions(from: lab.b)
        try lab.requireEqual()
        #expect(
            try client.query("SELECT * FROM appends ORDER BY id").rows.map { $0[2] } == [
                "in the gap", "orphan", "newer", "newer", "old",
            ])
    }

    @discardableResult
    private static func output(of command: String, at agent: LabNode, expecting status: Int32? = 0) throws -> String {
        try Lab.run(
            Lab.agent, command.components(separatedBy: " ") + ["--config", agent.configuration], expecting: status
        ).output
    }
}

extension GaleraCluster {
    /// Leaves each node with one empty binlog.
    func expireBinlogs() throws {
        for node in nodes {
            let files: SQLResult = try node.execute(
                "SET SESSION wsrep_sync_wait = 1", "SELECT 1 FROM mysql.gtid_slave_pos", "FLUSH LOCAL BINARY LOGS",
                "SHOW MASTER STATUS")
            let newest: String = try #require(files.scalar)
            try Lab.eventually("\(node.name) has only its newest binlog") {
                try node.execute("PURGE BINARY LOGS TO '\(newest)'", "SHOW BINARY LOGS").rows.count == 1
            }
        }
    }
}
