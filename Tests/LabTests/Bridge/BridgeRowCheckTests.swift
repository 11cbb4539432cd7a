import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

/// A standby site notices rows that differ from the log, has them repaired, and is not trusted meanwhile. (I27)
@Suite(.serialized)
struct BridgeRowCheckTests {
    private struct Scene {
        let lab: BridgeLab
        let client: SQLSession

        init(_ lab: BridgeLab) throws {
            self.lab = lab
            try BridgeWorkload.prepare(lab.a)
            client = try lab.a.nodes[0].client()
            try write("CREATE TABLE t (id INT PRIMARY KEY, v INT)")
            try waitUntilChecked()
        }

        func write(_ statements: String...) throws {
            for statement in statements { try client.query(statement) }
            try lab.waitUntilEqualPositions(from: lab.a)
        }

        /// Changes rows after their arrival. A restart of the agent then has them read again at once.
        func spoil(_ write: String, with tampering: String, on nodes: [GaleraNode]) throws {
            try self.write(write)
            try tamper(tampering, on: nodes)
            lab.agentB.endAgent()
            try lab.agentB.start(.again)
            try lab.waitUntil(lab.agentB, is: "replica")
        }

        func tamper(_ statement: String, on nodes: [GaleraNode]) throws {
            for node in nodes {
                try node.execute("SET wsrep_on = OFF, sql_log_bin = 0", "USE \(LabNode.schema)", statement)
            }
        }

        @discardableResult
        func run(_ agent: LabNode, _ arguments: String..., expecting status: Int32 = 0) throws -> String {
            try Lab.run(agent.agent, arguments + ["--config", agent.configuration], expecting: status).output
        }

        /// Settles the difference of a table that is gone. The comparison after a rename may have done so already.
        func verifyVanishedTable(_ table: String) throws {
            let command = ["verify", "--table", table, "--all-nodes", "--config", lab.agentB.configuration]
            let result = try Lab.run(lab.agentB.agent, command, expecting: nil)
            #expect(result.status == 0 || result.output.contains("there is no table \(table)"), "\(result.output)")
        }

        func waitForStatus(_ parts: String...) throws {
            try Lab.eventually("status has \(parts)", every: .milliseconds(200)) {
                let status = try run(lab.agentA, "status")
                guard parts.allSatisfy(status.contains) else { throw LabError(status) }
                return true
            }
        }

        func waitUntilChecked() throws { try waitForStatus("Healthy", "The changes at site b up to") }

        func waitUntilRepaired() throws {
            try Lab.eventually("the sites are equal", every: .milliseconds(200)) { try lab.requireEqual() >= 0 }
            try waitUntilChecked()
        }

        func isOffered(_ role: String, _ node: GaleraNode, by agent: LabNode) throws -> Bool {
            try agent.http("GET", "/health/\(role)?endpoint=\(node.address)").status == 200
        }
    }

    @Test func aDifferenceHasConsequencesUntilItIsRepairedAutomatically() throws {
        try BridgeTests.withBridge("row-check", nodes: 2) { lab in
            let scene = try Scene(lab)
            let holder = try #require(try lab.nodeInUse(lab.agentB))
            let other = try #require(lab.b.nodes.first { $0 !== holder })

            try scene.run(lab.agentA, "pause")
            try scene.write("INSERT INTO t SELECT seq, seq FROM seq_1_to_100")
            try scene.tamper("UPDATE t SET v = 4711 WHERE id = 7", on: [other])
            try scene.waitForStatus("Degraded", "has different data", "the rows of shop.t differ on \(other.name)")
            #expect(try !scene.isOffered("readable", other, by: lab.agentB))
            #expect(try !scene.isOffered("replica", other, by: lab.agentB))
            #expect(try scene.isOffered("replica", holder, by: lab.agentB))
            #expect(try lab.agentA.http("GET", "/health/writable").status == 200)
            #expect(try lab.agentB.metric("wolfscale_row_check_differing_tables") == 1)
            let refusal = try scene.run(lab.agentA, "switchover", "--to", "agent-b", expecting: 1)
            #expect(
                refusal.contains("differs from the primary site in shop.t") && refusal.contains("--accept-differences"))
            let advice = try scene.run(lab.agentA, "bridge", "resync", "--yes", expecting: 1)
            #expect(advice.contains("Run this command on agent-b") && !advice.contains("switchover"), "\(advice)")
            // The site keeps applying, and the difference follows its rows into another table.
            try scene.write("INSERT INTO t VALUES (101, 0)", "RENAME TABLE t TO swapped", "CREATE TABLE t LIKE swapped")

            try scene.run(lab.agentA, "resume")
            try scene.waitUntilRepaired()
            #expect(try lab.agentB.metric("wolfscale_row_check_repairs_total") == 1)
            let exports = try Lab.run("grep", ["-rl", "4711", lab.agentB.dataDirectory + "/orphans"]).output
            #expect(exports.contains("-replaced/"))

            // The rows of a table without a key are doubled, and a converted table lacks older rows on one node.
            try scene.write("CREATE TABLE keyless (v INT)", "CREATE TABLE converted (id INT PRIMARY KEY)")
            try scene.spoil(
                "INSERT INTO keyless VALUES (1), (1), (2)", with: "INSERT INTO keyless VALUES (1)", on: lab.b.nodes)
            try scene.tamper("INSERT INTO converted VALUES (1), (2)", on: lab.a.nodes + [holder])
            try scene.write("ALTER TABLE converted ENGINE = InnoDB")
            try scene.waitUntilRepaired()

            // A rename has the rows compared, however old they are, and leaves nothing else in doubt.
            try scene.write(
                "CREATE VIEW v AS SELECT 1", "CREATE SEQUENCE s NOCACHE", "CREATE TABLE m (v INT) ENGINE = MyISAM")
            try scene.tamper("DELETE FROM converted WHERE id = 1", on: [other])
            try scene.write("RENAME TABLE v TO v2, s TO s2, m TO m2, converted TO renamed")
            try scene.waitUntilRepaired()

            // A wrong definition is blamed on its node alone, whether or not that is the one in use.
            for (column, node) in zip(["w", "x"], lab.b.nodes) {
                try scene.tamper("CREATE INDEX stray ON t (v)", on: [node])
                try scene.write("ALTER TABLE t ADD \(column) INT")
                try scene.waitForStatus("the definition of shop.t differs on \(node.name)", "SST")
                try scene.tamper("DROP INDEX stray ON t", on: [node])
                try scene.waitUntilChecked()
            }
            // The same holds at the primary site, where a resync of the standby site would spread the wrong definition.
            for node in lab.a.nodes {
                try scene.tamper("CREATE INDEX stray ON t (v)", on: [node])
                try scene.run(lab.agentA, "verify", "--table", "shop.t", expecting: 1)
                try scene.waitForStatus("agent-a: the definition of shop.t differs on \(node.name)", "SST")
                #expect(try lab.agentB.metric("wolfscale_row_check_differing_tables") == 0)
                try scene.tamper("DROP INDEX stray ON t", on: [node])
                try scene.run(lab.agentA, "verify", "--table", "shop.t", "--all-nodes")
                try scene.waitUntilChecked()
            }
        }
    }

    @Test func aDifferenceThatTheLogCannotDecideWaitsForAnAdministrator() throws {
        try BridgeTests.withBridge("row-check-undecided", nodes: 1) { lab in
            let scene = try Scene(lab)

            // Neither site has what the log says.
            try scene.write("INSERT INTO t VALUES (1, 1), (2, 2)")
            try scene.tamper("UPDATE t SET v = 10 WHERE id = 1", on: lab.a.nodes)
            try scene.spoil(
                "UPDATE t SET v = 3 WHERE id = 2", with: "UPDATE t SET v = 20 WHERE id = 1", on: lab.b.nodes)
            try scene.waitForStatus("Degraded", "the primary site's own rows contradict the log", "which site is right")
            #expect(try lab.b.nodes[0].execute("SELECT v FROM shop.t WHERE id = 1").scalar == "20")
            try scene.run(lab.agentA, "verify", "--table", "shop.t", "--repair")
            try scene.waitUntilRepaired()

            // The primary site has lost older rows. A repair of other rows must not remove their last copy.
            try scene.write("CREATE TABLE u LIKE t")
            try scene.tamper("INSERT INTO u VALUES (100, 0), (101, 0)", on: lab.b.nodes)
            try scene.write("INSERT INTO u SELECT seq, seq FROM seq_1_to_9")
            try scene.tamper("DELETE FROM u WHERE id < 5", on: lab.b.nodes)
            try scene.spoil(
                "UPDATE u SET v = 0 WHERE id = 5", with: "UPDATE u SET v = -1 WHERE id = 5", on: lab.b.nodes)
            try scene.waitForStatus("Degraded", "delete or overwrite 2 rows", "which site is right")
            #expect(try lab.b.nodes[0].execute("SELECT COUNT(*) FROM shop.u WHERE id >= 100").scalar == "2")

            // The manual's steps bring those rows back to both sites, and keep the wrong row out.
            try scene.run(lab.agentA, "verify", "--table", "shop.u", "--all-nodes", "--repair")
            let exports = try FileManager.default.contentsOfDirectory(atPath: lab.agentB.dataDirectory + "/orphans")
            let export = try #require(exports.filter { $0.hasSuffix("-replaced") }.max())
            let applied = try scene.run(lab.agentB, "orphans", "apply", export, "--yes", expecting: 1)
            #expect(applied.contains("conflict"), "\(applied)")
            try scene.waitUntilRepaired()
            #expect(try lab.a.nodes[0].execute("SELECT COUNT(*), MIN(v) FROM shop.u").rows == [["11", "0"]])

            // A child table's export names the way out if it is applied before its parent's.
            try scene.write("CREATE TABLE child (id INT PRIMARY KEY, parent INT REFERENCES u (id))")
            try scene.tamper(
                "SET STATEMENT foreign_key_checks = 0 FOR INSERT INTO child VALUES (1, 999)", on: lab.b.nodes)
            try scene.run(lab.agentA, "verify", "--table", "shop.child", "--repair")
            let later = try FileManager.default.contentsOfDirectory(atPath: lab.agentB.dataDirectory + "/orphans")
            let child = try #require(later.first { $0.hasSuffix("-replaced") && !exports.contains($0) })
            let refused = try scene.run(lab.agentB, "orphans", "apply", child, "--yes", expecting: 1)
            #expect(refused.contains("then run `wolfscale orphans apply \(child)` again"), "\(refused)")

            // Only a verification finds a row that the log never had. Its finding survives restarts of both agents.
            try scene.tamper("INSERT INTO t VALUES (3, 3)", on: lab.a.nodes)
            try scene.run(lab.agentA, "verify", expecting: 1)
            for agent in [lab.agentA, lab.agentB] {
                agent.endAgent()
                try agent.start(.again)
            }
            try lab.waitUntil(lab.agentA, is: "primary")
            try lab.waitUntil(lab.agentB, is: "replica")
            try scene.waitForStatus("Degraded", "has different data", "All data at", "site b: replica")
            #expect(
                try scene.run(lab.agentB, "switchover", "--to", "agent-b", expecting: 1).contains(
                    "differs from the primary site"))

            // The site that has the row keeps it after an override.
            try scene.run(lab.agentA, "switchover", "--to", "agent-b", "--accept-differences")
            try scene.waitForStatus("its data may be wrong", "the standby site may have the right rows")
            #expect(try lab.agentB.http("GET", "/health/writable").status == 200)
            #expect(try lab.agentB.http("GET", "/health/readable").status == 200)
            #expect(try lab.a.nodes[0].execute("SELECT v FROM shop.t WHERE id = 3").scalar == "3")

            // The difference follows the table's name at the primary site too, and ends with the table.
            try lab.b.nodes[0].execute("RENAME TABLE shop.t TO shop.moved")
            try scene.waitForStatus("shop.moved")
            try scene.verifyVanishedTable("shop.t")
            try scene.waitForStatus("its data may be wrong", "verify --table shop.moved")
            try lab.b.nodes[0].execute("DROP TABLE shop.moved")
            try scene.verifyVanishedTable("shop.moved")
            try scene.waitForStatus("Healthy")
        }
    }

    @Test func anInterruptedRepairLeavesItsTableKnownToDiffer() throws {
        try BridgeTests.withBridge("row-check-interrupted", nodes: 1) { lab in
            let scene = try Scene(lab)
            let standby = lab.b.nodes[0]
            try scene.write("CREATE TABLE keyless (v INT)")
            try scene.tamper("INSERT INTO t VALUES (1, 1)", on: [standby])

            // The repair waits for this row, and the primary site's agent is lost meanwhile.
            let lock = try standby.administrator()
            for statement in ["BEGIN", "SELECT * FROM shop.t FOR UPDATE"] { try lock.query(statement) }
            let repair = try Child([
                Lab.agent, "verify", "--repair", "--table", "shop.t", "--config", lab.agentA.configuration,
            ])
            defer { repair.end() }
            try Lab.eventually("the repair waits") {
                try standby.execute("SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_current_waits'").rows[0][1] == "1"
            }
            lab.agentA.endAgent(SIGKILL)
            lock.close()
            try lab.agentA.start(.again)
            try scene.waitForStatus("Degraded", "the rows of shop.t differ", "site b: replica")
            try Lab.eventually("the table is repaired") {
                try !scene.run(lab.agentA, "verify", "--repair", "--table", "shop.t").isEmpty
            }
            try scene.waitUntilRepaired()

            // Without a key, the export has only the copies that the primary site lacks.
            try scene.tamper("INSERT INTO keyless VALUES (1), (1)", on: lab.a.nodes)
            try scene.tamper("INSERT INTO keyless VALUES (1), (1), (1)", on: [standby])
            let folder = lab.agentB.dataDirectory + "/orphans"
            let earlier = try FileManager.default.contentsOfDirectory(atPath: folder)
            try scene.run(lab.agentA, "verify", "--repair", "--table", "shop.keyless")
            let export = try #require(
                FileManager.default.contentsOfDirectory(atPath: folder).first { !earlier.contains($0) })
            try scene.run(lab.agentB, "orphans", "apply", export, "--yes")
            #expect(try scene.client.query("SELECT COUNT(*) FROM keyless").scalar == "3")
        }
    }

    @Test func aSwappedTableIsComparedAndNoAutomaticResynchronisationDecidesItsDifference() throws {
        let lab = try BridgeLab(name: "row-check-swap", ordinary: ["a", "b"])
        try BridgeTests.run(lab) {
            try lab.start()
            let scene = try Scene(lab)
            // MariaDB's default character set depends on the release, and must not matter to a comparison's marker.
            try lab.b.nodes[0].execute("SET sql_log_bin = 0", "ALTER DATABASE mysql CHARACTER SET utf32")
            try scene.write("CREATE TABLE shadow LIKE t")
            try lab.b.nodes[0].execute("SET sql_log_bin = 0", "INSERT INTO shop.shadow VALUES (100, 0)")
            try scene.write("RENAME TABLE t TO old, shadow TO t", "DROP TABLE old")
            try scene.waitForStatus("Degraded", "the rows of shop.t differ", "which site is right")

            try lab.a.nodes[0].execute("RESET MASTER")
            try scene.client.query("INSERT INTO t VALUES (2, 2)")
            try scene.waitForStatus("Save shop.t from a node of agent-b", "wolfscale repair agent-b")
            #expect(try lab.b.nodes[0].execute("SELECT COUNT(*) FROM shop.t WHERE id = 100").scalar == "1")
            try scene.run(lab.agentB, "bridge", "resync", "--yes")
            try scene.waitUntilRepaired()
        }
    }

    @Test func acceptedOrphansAreNoDifference() throws {
        try BridgeTests.withBridge("row-check-orphans", nodes: 1) { lab in
            let scene = try Scene(lab)
            try scene.write(
                "INSERT INTO t VALUES (1, 1), (2, 2)", "CREATE TABLE other LIKE t", "INSERT INTO other VALUES (1, 1)",
                "CREATE TABLE child (id INT PRIMARY KEY, parent INT REFERENCES t (id) ON DELETE CASCADE)",
                "INSERT INTO child VALUES (1, 2)")
            try lab.b.nodes[0].execute("UPDATE shop.t SET v = 10 WHERE id = 1", "DELETE FROM shop.t WHERE id = 2")
            lab.agentB.endAgent()
            try lab.agentB.start(.again)
            try lab.waitUntil(lab.agentB, is: "diverged")
            try Lab.eventually("the orphans are accepted") {
                try !scene.run(lab.agentB, "bridge", "retry", "--accept-orphans").isEmpty
            }
            try scene.waitUntilChecked()
            try scene.run(lab.agentA, "verify", expecting: 1)
            try scene.write("INSERT INTO t VALUES (3, 3)")
            try scene.waitUntilChecked()
            #expect(try lab.agentB.metric("wolfscale_row_check_differences_total") == 0)

            // The orphans excuse no other table, not even for the changes before them.
            try scene.spoil("INSERT INTO t VALUES (4, 4)", with: "UPDATE other SET v = -1", on: lab.b.nodes)
            try Lab.eventually("the other table is repaired") {
                try lab.b.nodes[0].execute("SELECT v FROM shop.other").scalar == "1"
            }
            try scene.waitUntilChecked()
            #expect(try lab.b.nodes[0].execute("SELECT v FROM shop.t WHERE id = 1").scalar == "10")
            #expect(try lab.b.nodes[0].execute("SELECT COUNT(*) FROM shop.child").scalar == "0")
        }
    }

    @Test func aDelayedSiteIsCheckedButNotRepaired() throws {
        let lab = try BridgeLab(name: "row-check-delayed", nodes: 1, timeouts: GaleraCluster.patient)
        try BridgeTests.run(lab) {
            try lab.start()
            let scene = try Scene(lab)
            lab.agentB.endAgent()
            try lab.agentB.start(.again, environment: ["WOLFSCALE_REPLICATION_DELAY_SECONDS": "3"])
            try lab.waitUntil(lab.agentB, is: "replica")
            try scene.client.query("INSERT INTO t VALUES (1, 0), (2, 0)")
            let begun = try lab.agentB.metric("wolfscale_row_check_differences_total")
            try Lab.eventually("rows that change all the time were read back", every: .milliseconds(50)) {
                try scene.client.query("UPDATE t SET v = v + 1 WHERE id = 1")
                return try lab.agentB.metric("wolfscale_row_check_rows_total{endpoint=\"\(lab.b.nodes[0].address)\"}")
                    > 40
            }
            #expect(try lab.agentB.metric("wolfscale_row_check_differences_total") == begun)

            try scene.write("UPDATE t SET v = 1 WHERE id = 2")
            try scene.tamper("DELETE FROM t WHERE id = 2", on: lab.b.nodes)
            try scene.waitForStatus("Degraded", "wolfscale delay suspend")
            try scene.run(lab.agentB, "delay", "suspend", "--yes")
            try scene.waitUntilRepaired()
        }
    }
}
