import Glibc
import LabSupport
import MariaDBClient
import Testing

/// Whether a scheduled event runs after a promotion. `ScheduledEventPositionTests` has the decisions.
@Suite(.serialized) struct ScheduledEventTests {
    private func wolfscale(_ arguments: [String], at agent: LabNode) throws {
        try Lab.run(Lab.agent, arguments + ["--yes", "--config", agent.configuration], within: .seconds(120))
    }

    private func events(_ status: String, at cluster: GaleraCluster) throws -> [String] {
        try cluster.nodes.flatMap { try $0.execute("SELECT name FROM mysql.event WHERE status = '\(status)'").rows }
            .compactMap { $0[0] }.sorted()
    }

    /// The agent enables events in the order of their names, so `tick` comes after each event that it enables wrongly.
    private func enabledEvents(afterPromotionOf cluster: GaleraCluster) throws -> [String] {
        try Lab.eventually("the agent has enabled the events") { try events("ENABLED", at: cluster).contains("tick") }
        return try events("ENABLED", at: cluster)
    }

    @Test func aPromotedSiteRunsTheEventsThatItsLogHasEnabled() throws {
        try BridgeTests.withBridge("bridge-events", nodes: 2) { lab in
            let (a, b) = (lab.a.nodes, lab.b.nodes)
            let create: (String, String) -> String = { "CREATE EVENT s.\($0) ON SCHEDULE EVERY 1 DAY \($1) DO DO 1" }
            for node in a { try node.execute("SET GLOBAL event_scheduler = ON") }
            try a[0].execute(
                "CREATE DATABASE s", "CREATE TABLE s.ticks (id INT AUTO_INCREMENT PRIMARY KEY)",
                "CREATE EVENT s.tick ON SCHEDULE EVERY 1 SECOND DO INSERT INTO s.ticks VALUES ()",
                create("cleanup", "DISABLE"), create("mail", "DISABLE"), create("old", "DISABLE"),
                create("report", "ENABLE"), "CREATE ROLE jobs", "GRANT ALL ON s.* TO jobs",
                "SET NAMES latin1 COLLATE latin1_bin",
                "ALTER DEFINER = jobs EVENT s.tick ENABLE")
            try Lab.eventually("the agent has polled event_scheduler", within: .seconds(60)) {
                try b[0].execute("SELECT COUNT(*) > 6 FROM s.ticks").scalar == "1"
            }

            try Lab.eventually("the bridge is healthy") { try BridgeMoveTests.words(lab.agentA).hasPrefix("Healthy") }
            // This leaves the event enabled on no node until the next poll. So the switchover falls between two polls.
            try a[1].execute("ALTER EVENT s.report COMMENT 'daily'")
            try a[0].execute("SET wsrep_sync_wait = 1", "SELECT 1 FROM s.ticks")
            try Lab.eventually("the agent has polled") { try events("ENABLED", at: lab.a).contains("report") }
            try a[1].execute("ALTER EVENT s.MAIL ENABLE", "ALTER EVENT s.report DISABLE")
            try lab.switchOver(to: lab.agentB, at: lab.agentA)
            #expect(try enabledEvents(afterPromotionOf: lab.b) == ["MAIL", "tick"])
            let stored = "SELECT CONCAT_WS(' ', definer, collation_connection) FROM mysql.event WHERE name = 'tick'"
            #expect(try b[0].execute(stored).scalar == "jobs@ latin1_bin")

            try Lab.eventually("the standby site has no enabled event") { try events("ENABLED", at: lab.a).isEmpty }
            try Lab.eventually("the bridge is healthy") { try BridgeMoveTests.words(lab.agentA).hasPrefix("Healthy") }
            try wolfscale(["drill", "start", "--no-compare"], at: lab.agentA)
            try a[0].execute("ALTER EVENT s.MAIL ENABLE")
            try a[1].execute("ALTER EVENT s.old ENABLE", "ALTER EVENT s.tick DISABLE")
            try Lab.run(Lab.agent, ["drill", "end", "--config", lab.agentA.configuration], within: .seconds(120))
            #expect(try events("ENABLED", at: lab.a) == [])
            try #require(try !events("DISABLED", at: lab.a).contains("tick"))

            // These statements reach the log compressed.
            for node in b { try node.execute("SET GLOBAL log_bin_compress = ON, GLOBAL log_bin_compress_min_len = 10") }
            try b[0].execute(
                "ALTER EVENT s.mail DISABLE", "ALTER EVENT s.report ENABLE", create("new", "DISABLE"),
                "ALTER EVENT s.old RENAME TO s.older")
            try Lab.eventually("the standby site has the changes") {
                try events("SLAVESIDE_DISABLED", at: lab.a).contains("older")
            }
            lab.agentB.endAgent(SIGKILL)
            // The log never gets this statement.
            try b[1].execute("ALTER EVENT s.cleanup ENABLE")
            try Lab.eventually("the failover is forced", every: .milliseconds(500)) {
                try wolfscale(["switchover", "--force"], at: lab.agentA)
                return true
            }
            #expect(try enabledEvents(afterPromotionOf: lab.a) == ["report", "tick"])

            try lab.agentB.start(.again)
            try lab.waitUntil(lab.agentB, is: "diverged")
            try wolfscale(["bridge", "resync"], at: lab.agentB)
            try lab.waitUntil(lab.agentB, is: "replica")
            #expect(try events("ENABLED", at: lab.b) == [])
        }
    }
}
