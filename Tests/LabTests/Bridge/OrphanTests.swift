import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

/// `wolfscale orphans` on real servers. `OrphanApplierTests` has the rules for single rows.
@Suite(.serialized)
struct OrphanTests {
    @discardableResult
    private static func command(_ agent: LabNode, _ arguments: String..., expecting status: Int32? = 0) throws -> String
    {
        try Lab.run(Lab.agent, arguments + ["--config", agent.configuration], expecting: status).output
    }

    /// Runs the steps of docs/run/orphans.md.
    @Test func afterAForcedFailoverOneCommandBringsTheWritesBack() throws {
        try BridgeTests.withBridge("bridge-orphans", nodes: 1, wan: .ideal) { lab in
            let (a, b) = (try lab.a.nodes[0].client(), try lab.b.nodes[0].client())
            try BridgeWorkload.prepare(lab.a)
            try a.query("CREATE TABLE journal (note LONGTEXT)")
            try lab.waitUntilEqualPositions(from: lab.a)

            // The link fails under load, and site A takes writes until it learns of the failover.
            var confirmed = 0
            func write() throws {
                try a.query(
                    "BEGIN NOT ATOMIC START TRANSACTION; INSERT INTO appends VALUES (\(confirmed + 1), 'a', 'load'); "
                        + "UPDATE counters SET value = value + 1 WHERE id = 1; INSERT INTO journal VALUES ('load'); COMMIT; END"
                )
                confirmed += 1
            }
            while confirmed < 20 { try write() }
            for line in lab.lines {
                line.setRefusing(true)
                line.cut()
            }
            try a.query("UPDATE counters SET value = 100 WHERE id = 2")
            while confirmed < 50 { try write() }
            // It needs several chunks.
            try a.query("INSERT INTO journal VALUES (REPEAT('x', 600000))")
            try Lab.eventually("site B takes over", every: .milliseconds(100)) {
                try write()
                if try lab.agentB.status().database.writable { return true }
                throw LabError(try Self.command(lab.agentB, "switchover", "--force", "--yes", expecting: nil))
            }
            try b.query("UPDATE counters SET value = 200 WHERE id = 2")
            for line in lab.lines { line.setRefusing(false) }
            try lab.waitUntil(lab.agentA, is: "diverged")
            #expect(try Self.command(lab.agentA, "orphans", "list").contains(" open "))
            lab.agentA.endAgent(SIGKILL)
            try lab.agentA.start(.again)
            try lab.waitUntil(lab.agentA, is: "diverged")

            let list = try Self.command(lab.agentA, "orphans", "list")
            #expect(list.split(separator: "\n").count == 2, "\(list)")
            #expect(try Self.command(lab.agentA, "orphans", "show").contains("after:   id=2, value=100"))
            let plan = try Self.command(lab.agentA, "orphans", "apply", "--dry-run", expecting: 1)
            #expect(plan.contains("1 in conflict, 0 unsupported") && plan.contains("would undo"), "\(plan)")
            #expect(try b.query("SELECT COUNT(*) <= 20 FROM appends").scalar == "1")
            let report = try Self.command(lab.agentA, "orphans", "apply", expecting: 1)
            #expect(report.contains("current: id=2, value=200") && report.contains("rejoins"), "\(report)")
            try lab.waitUntil(lab.agentA, is: "replica")
            #expect(try Self.command(lab.agentA, "orphans", "apply", expecting: 1).contains(": 0 applied"))
            try Self.command(lab.agentA, "orphans", "discard", "--yes")
            try lab.waitUntilEqualPositions(from: lab.b)
            try Self.command(lab.agentB, "verify")
            try lab.requireEqual()
            let totals = try b.query(
                "SELECT (SELECT COUNT(*) FROM appends), (SELECT COUNT(*) - 1 FROM journal), "
                    + "(SELECT value FROM counters WHERE id = 1), (SELECT value FROM counters WHERE id = 2)")
            #expect(totals.rows == [["\(confirmed)", "\(confirmed)", "\(confirmed)", "200"]])
            #expect((try lab.status(lab.agentA)["orphans"] as? [Any])?.isEmpty == true)

            try aStrayWriteIsDiscarded(lab, b)
            try theConflictingRowIsShown(lab, b)
            try aCorrectionIsNeverAppliedToThePrimary(lab, b)
            try lab.switchOver(to: lab.agentA, at: lab.agentB)
            try aDivergedSiteTakesOverFromALostPrimary(lab)
        }
    }

    private func aCorrectionIsNeverAppliedToThePrimary(_ lab: BridgeLab, _ primary: SQLSession) throws {
        let table = "\(LabNode.schema).appends"
        let (unlogged, logged) = (try lab.a.nodes[0].administrator(), try lab.a.nodes[0].administrator())
        try unlogged.query("SET SESSION wsrep_on = OFF, sql_log_bin = 0")
        for id in [9100, 9101] {
            try unlogged.query("INSERT INTO \(table) VALUES (\(id), 'b', 'same')")
            try primary.query("INSERT INTO \(table) VALUES (\(id), 'b', 'same')")
            try lab.waitUntil(lab.agentA, is: "faulted")
            try logged.query("DELETE FROM \(table) WHERE id = \(id)")
            // The manual's single command works too.
            if id == 9100 {
                try Self.command(lab.agentA, "bridge", "retry")
                try lab.waitUntil(lab.agentA, is: "diverged")
                #expect(try Self.command(lab.agentA, "orphans", "apply", expecting: 1).contains("--accept-orphans"))
            }
            try Self.command(lab.agentA, "bridge", "retry", "--accept-orphans")
            try lab.waitUntilEqualPositions(from: lab.b)
            #expect(try primary.query("SELECT note FROM \(table) WHERE id = \(id)").scalar == "same")
        }
        try lab.requireEqual()
        #expect((try lab.status(lab.agentA)["orphans"] as? [Any])?.isEmpty == true)
    }

    private func aDivergedSiteTakesOverFromALostPrimary(_ lab: BridgeLab) throws {
        try lab.waitUntil(lab.agentB, is: "replica")
        let standby = try lab.b.nodes[0].administrator()
        func rows() throws -> String? {
            try standby.query("SELECT SUM(id) FROM \(LabNode.schema).appends WHERE id IN (1e5, 2e5)").scalar
        }
        try standby.query("INSERT INTO \(LabNode.schema).appends VALUES (100000, 'b', 'stray')")
        try Lab.eventually("the site has diverged", every: .milliseconds(300)) {
            try Self.command(lab.agentB, "bridge", "retry")
            return try lab.agentB.status().database.state == "diverged"
        }
        let before = try lab.agentA.status().log.committedLsn
        try lab.a.nodes[0].client().query("INSERT INTO appends VALUES (200000, 'a', 'in the log')")
        try Lab.eventually("site B's agent has the write") { try lab.agentB.status().log.committedLsn > before }
        try Lab.eventually("site B reports its lag") {
            try MetricsCheck.read(lab.agentB).value("wolfscale_log_apply_lag_seconds") ?? 0 > 1
        }
        lab.agentA.endAgent(SIGKILL)
        try Lab.eventually("site B misses the primary") { try Self.command(lab.agentB, "status").hasPrefix("No ") }
        #expect(
            try Self.command(lab.agentB, "orphans", "discard", "--yes", expecting: 1).contains("wolfscale failover"))
        #expect(try rows() == "100000")
        #expect(try Self.command(lab.agentB, "switchover", "--force", "--yes").contains("takes no writes until"))
        #expect(try Self.command(lab.agentB, "orphans", "apply").contains(": 1 applied"))
        #expect(try rows() == "300000")
        try lab.agentA.start(.again)
        try lab.waitUntilEqualPositions(from: lab.b)
        try lab.requireEqual()
    }

    private func aStrayWriteIsDiscarded(_ lab: BridgeLab, _ primary: SQLSession) throws {
        let stray = try lab.a.nodes[0].administrator()
        try stray.query("INSERT INTO \(LabNode.schema).appends VALUES (9001, 'a', 'stray')")
        try primary.query("INSERT INTO appends VALUES (9001, 'b', 'real')")
        try lab.waitUntil(lab.agentA, is: "diverged")
        #expect(try Self.command(lab.agentA, "orphans", "show").contains("note='stray'"))
        // Nothing is discarded before it is exported.
        try stray.query("INSERT INTO \(LabNode.schema).appends VALUES (9002, 'a', 'later')")
        #expect(try Self.command(lab.agentA, "orphans", "discard", "--yes", expecting: 1).contains("more transactions"))
        #expect(try Self.command(lab.agentA, "orphans", "show", "--json").contains("'later'"))
        try Self.command(lab.agentA, "orphans", "discard", "--yes")
        try lab.waitUntil(lab.agentA, is: "replica")
        try lab.waitUntilEqualPositions(from: lab.b)
        try lab.requireEqual()
    }

    private func theConflictingRowIsShown(_ lab: BridgeLab, _ primary: SQLSession) throws {
        let unlogged = try lab.a.nodes[0].administrator()
        try unlogged.query("SET SESSION wsrep_on = OFF, sql_log_bin = 0")
        try unlogged.query("INSERT INTO \(LabNode.schema).appends VALUES (987654321, 'a', 'in the way')")
        try primary.query("INSERT INTO appends VALUES (987654321, 'b', 'real')")
        try lab.waitUntil(lab.agentA, is: "faulted")
        let conflict = try Self.command(lab.agentA, "bridge", "conflict")
        #expect(conflict.contains("current: id=987654321, node='a', note='in the way'"), "\(conflict)")
        #expect(try !Self.command(lab.agentA, "status", "--json", expecting: nil).contains("987654321"))
        #expect(!lab.tail(lab.agentA, lines: 10_000).contains("987654321"))
        try unlogged.query("DELETE FROM \(LabNode.schema).appends WHERE id = 987654321")
        try Self.command(lab.agentA, "bridge", "retry")
        try lab.waitUntil(lab.agentA, is: "replica")
    }

    /// A part of `whatSomebodyWroteToAFollowerIsExportedAndUndone`, whose follower has exported the value 4711.
    static func theStrayRowIsApplied(_ cluster: LabCluster, _ follower: LabNode) throws {
        #expect(try cluster.command(follower, ["orphans", "show"]).contains("v=4711"))
        let report = try cluster.command(follower, ["orphans", "apply"])
        #expect(report.contains(": 1 applied"), "\(report)")
        #expect(try cluster.command(follower, ["orphans", "list"]).contains(" applied "))
        try cluster.waitUntilApplied()
        #expect(try follower.administrator().query("SELECT v FROM shop.acts").rows == [["4711"]])
        try cluster.requireEqual()
    }
}
