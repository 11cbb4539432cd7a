import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

/// The agent checks what its Galera cluster really is and does, whatever the configuration says.
@Suite(.serialized)
struct BridgeSafetyTests {
    private func command(_ agent: LabNode, _ words: String..., expecting status: Int32? = 0) throws -> String {
        try Lab.run(Lab.agent, words + ["--config", agent.configuration], expecting: status).output
    }

    private func waitForStatus(_ agent: LabNode, begins first: String, with words: String = "") throws {
        try Lab.eventually(
            "the status of \(agent.id) begins with '\(first)' and has '\(words)'", every: .milliseconds(200)
        ) {
            let text = try command(agent, "status")
            guard text.hasPrefix(first), words.isEmpty || text.contains(words) else { throw LabError(text) }
            return true
        }
    }

    @Test func theAdviceForALostQuorumRestoresTheSite() throws {
        let lab = try BridgeLab(name: "bridge-quorum", nodes: 1, timeouts: GaleraCluster.quick)
        try BridgeTests.run(lab) {
            let survivor = lab.a.nodes[0]
            let lost = try lab.a.addNode()
            try lab.start()
            try BridgeWorkload.prepare(lab.a)
            let statement = try survivor.bootstrapStatement()

            lost.kill()
            lab.a.forget(lost)
            try waitForStatus(lab.agentA, begins: "", with: "`\(statement)`")
            #expect(try MetricsCheck.nodes("non-primary", at: lab.agentA) == 1)
            try survivor.administrator().query(statement)

            try Lab.eventually("the site takes writes") {
                try survivor.client().query("INSERT INTO appends VALUES (1, 'a1', '')").affectedRows == 1
            }
            try lab.waitUntilEqualPositions(from: lab.a)
            try lab.requireEqual()
        }
    }

    @Test func nodesThatAreNotInTheConfigurationAreFencedAndUsed() throws {
        let lab = try BridgeLab(name: "bridge-unlisted", nodes: 1, timeouts: GaleraCluster.patient)
        try BridgeTests.run(lab) {
            let a1 = lab.a.nodes[0]
            let a2 = try lab.a.addNode()
            try lab.start()
            // It has no database, so it neither needs a fence nor blocks a move.
            try lab.a.addArbitrator()
            try BridgeWorkload.prepare(lab.a)
            try waitForStatus(lab.agentA, begins: "Healthy", with: a2.address)
            #expect(try command(lab.agentA, "validate").contains("\(a2.address) is set as a bridge needs it"))

            // A member that the agent cannot log in to cannot be fenced.
            let administrator = try a2.administrator()
            try administrator.query("SET SESSION wsrep_on = OFF, sql_log_bin = 0")
            try administrator.query("ALTER USER wolfscale ACCOUNT LOCK")
            try administrator.query(
                "BEGIN NOT ATOMIC FOR p IN (SELECT ID FROM information_schema.PROCESSLIST WHERE USER = 'wolfscale' "
                    + "AND ID <> CONNECTION_ID()) DO KILL p.ID; END FOR; END")
            try waitForStatus(lab.agentA, begins: "", with: "the agent cannot fence it")
            let refusal = try command(lab.agentA, "switchover", "--to", "agent-b", expecting: 1)
            #expect(refusal.contains("a2") && refusal.contains("cannot fence it"), "\(refusal)")
            try administrator.query("ALTER USER wolfscale ACCOUNT UNLOCK")

            try lab.switchOver(to: lab.agentB, at: lab.agentA)
            #expect(try administrator.query("SELECT @@read_only").scalar == "1")

            // The only configured node is replaced, and the agent remembers the other one.
            try a1.stop()
            lab.agentA.endAgent(SIGKILL)
            try lab.agentA.start(.again)
            try lab.b.nodes[0].client().query("INSERT INTO appends VALUES (1, 'b1', '')")
            try lab.waitUntilEqualPositions(from: lab.b)
            try lab.switchOver(to: lab.agentA, at: lab.agentB)
            try a2.client().query("INSERT INTO appends VALUES (2, 'a2', '')")

            // A node takes the name of one that is gone, at another address.
            lab.a.forget(a1)
            lab.a.removeArbitrator()
            let a3 = try lab.a.addNode()
            try lab.a.restart(a3)
            try waitForStatus(lab.agentA, begins: "Healthy", with: a3.address)
            try a3.stop()
            lab.a.forget(a3)
            let successor = try lab.a.addNode(named: a3.name)
            try lab.a.restart(successor)
            try waitForStatus(lab.agentA, begins: "Healthy", with: successor.address)
            try lab.waitUntilEqualPositions(from: lab.a)
            try lab.requireEqual()
        }
    }

    @Test func statusIsNotHealthyWhileWritesDoNotCrossTheBridge() throws {
        try BridgeTests.withBridge("bridge-alarms", nodes: 1) { lab in
            try BridgeWorkload.prepare(lab.a)
            try waitForStatus(lab.agentA, begins: "Healthy")
            try aWriteAtTheStandbySiteIsAnAlarmUntilItIsApplied(lab)
            try theProductionAdviceWorks(lab)
            try theCaptureLagSurvivesARestart(lab)
            try filtersAreRefused(lab)
            try aWriteSetLimitIsNamedAndTheLagGrows(lab)
            try writesAfterABootstrapAreShipped(lab)
            try aForeignDomainIsAnAlarmUntilTheOtherSiteHasIt(lab)
        }
    }

    private func aWriteAtTheStandbySiteIsAnAlarmUntilItIsApplied(_ lab: BridgeLab) throws {
        try lab.waitUntilEqualPositions(from: lab.a)
        // Maintenance changes no data.
        try lab.b.nodes[0].administrator().query("ANALYZE TABLE \(LabNode.schema).appends")
        try Lab.eventually("it is accepted") { lab.tail(lab.agentB).contains("has logged maintenance") }
        #expect(!lab.tail(lab.agentB, lines: .max).contains("was written at this site"))
        try lab.b.nodes[0].administrator().query("INSERT INTO \(LabNode.schema).appends VALUES (900, 'b1', 'stray')")
        try waitForStatus(lab.agentA, begins: "Degraded", with: "was written at this site")
        #expect(try MetricsCheck.read(lab.agentB).value("wolfscale_bridge_misses_writes") == 1)
        let refusal = try command(lab.agentA, "switchover", "--to", "agent-b", expecting: 1)
        #expect(refusal.contains("was written at this site"), "\(refusal)")
        _ = try command(lab.agentB, "bridge", "retry")
        try lab.waitUntil(lab.agentB, is: "diverged")
        #expect(try command(lab.agentB, "orphans", "show").contains("note='stray'"))
        _ = try command(lab.agentB, "orphans", "apply")
        try waitForStatus(lab.agentA, begins: "Healthy")
        #expect(try lab.a.nodes[0].client().query("SELECT note FROM appends WHERE id = 900").scalar == "stray")
    }

    private func theProductionAdviceWorks(_ lab: BridgeLab) throws {
        let node = lab.a.nodes[0]
        let session = try node.administrator()
        try session.query("SET GLOBAL binlog_expire_logs_seconds = 3600")
        try session.query("GRANT ALL ON *.* TO careless IDENTIFIED BY 'secret'")
        let before = try command(lab.agentA, "validate", "--production")
        let findings = ["expire after 3600 s", "gap in the binlog", "'careless'@'%'"]
        #expect((findings + ["has one node", "\nskipped "]).allSatisfy { before.contains($0) }, "\(before)")
        for advice in before.matches(of: /SET GLOBAL \w+=\d+|REVOKE .+ FROM …/) {
            try session.query(String(advice.0).replacing("…", with: "careless"))
        }
        let after = try command(lab.agentA, "validate", "--production")
        #expect(!findings.contains { after.contains($0) }, "\(after)")
        let retention = #"wolfscale_galera_binlog_retention_seconds{endpoint="\#(node.address)"}"#
        try MetricsCheck.wait(for: retention, at: lab.agentA) { $0 == 604_800 }
    }

    private func theCaptureLagSurvivesARestart(_ lab: BridgeLab) throws {
        let (session, lag) = (try lab.a.nodes[0].administrator(), "wolfscale_bridge_capture_lag_seconds")
        lab.agentA.endAgent()
        try lab.a.nodes[0].client().query("INSERT INTO appends VALUES (903, 'a1', 'only in the binlog')")
        let written = Date()
        try session.query("SET SESSION wsrep_on = OFF, sql_log_bin = 0")
        try session.query("REVOKE REPLICATION SLAVE ON *.* FROM wolfscale")
        try lab.agentA.start(.again)
        try MetricsCheck.wait(for: "wolfscale_bridge_at_risk_seconds", at: lab.agentA) { $0 > 0 }
        try MetricsCheck.wait(for: lag, at: lab.agentA) { $0 > Date().timeIntervalSince(written) }
        try session.query("GRANT REPLICATION SLAVE ON *.* TO wolfscale")
        try MetricsCheck.wait(for: lag, at: lab.agentA) { $0 == 0 }
        try waitForStatus(lab.agentA, begins: "Healthy")
    }

    private func filtersAreRefused(_ lab: BridgeLab) throws {
        let password = lab.folder + "/password"
        try "wolfscale-secret".write(toFile: password, atomically: true, encoding: .utf8)
        func prepare(_ agent: LabNode, expecting status: Int32) throws -> String {
            try command(
                agent, "bridge", "prepare", "--admin", "wolfscale", "--admin-password-file", password,
                expecting: status)
        }
        let standby = try lab.b.nodes[0].administrator()
        try standby.query("SET GLOBAL replicate_ignore_db = 'shop'")
        try waitForStatus(lab.agentA, begins: "Degraded", with: "replicate_ignore_db is shop")
        #expect(try command(lab.agentB, "validate", expecting: 1).contains("SET GLOBAL replicate_ignore_db = ''"))
        #expect(try prepare(lab.agentB, expecting: 1).contains("replicate_ignore_db is shop"))
        #expect(try lab.agentB.http("GET", "/health").status == 200)
        #expect(try MetricsCheck.read(lab.agentB).value("wolfscale_bridge_misses_writes") == 1)
        try standby.query("SET GLOBAL replicate_ignore_db = ''")
        // The lab's nodes start writable.
        try waitForStatus(lab.agentB, begins: "Healthy", with: "started without read_only")
        #expect(try prepare(lab.agentB, expecting: 0).contains("\nread_only = ON\n"))
        #expect(try lab.b.nodes[0].administrator().query("SELECT CURRENT_USER()").scalar == "wolfscale@127.0.0.1")

        // At a primary site that is ready, the command writes nothing.
        let position = try lab.a.position(lab.a.nodes[0])
        _ = try prepare(lab.agentA, expecting: 0)
        #expect(try lab.a.position(lab.a.nodes[0]) == position)
    }

    private func aWriteSetLimitIsNamedAndTheLagGrows(_ lab: BridgeLab) throws {
        let (writer, standby) = (try lab.a.nodes[0].client(), try lab.b.nodes[0].administrator())
        try standby.query("SET GLOBAL wsrep_max_ws_size = 65536")
        try writer.query("INSERT INTO appends SELECT seq + 1000, 'a1', REPEAT('x', 80) FROM seq_1_to_2000")
        try lab.waitUntil(lab.agentB, is: "faulted")
        try waitForStatus(lab.agentA, begins: "Degraded", with: "wsrep_max_ws_size (65536 bytes)")
        #expect(try lab.agentB.metric(#"wolfscale_database_state{state="faulted"}"#) == 1)
        let first = try #require(try MetricsCheck.read(lab.agentB).value("wolfscale_log_apply_lag_seconds"))
        try Lab.eventually("the lag grows") {
            try MetricsCheck.read(lab.agentB).value("wolfscale_bridge_channel_lag_seconds") ?? 0 > first + 1
        }
        try standby.query("SET GLOBAL wsrep_max_ws_size = DEFAULT")
        _ = try command(lab.agentB, "bridge", "retry")
        try waitForStatus(lab.agentA, begins: "Healthy")
    }

    private func writesAfterABootstrapAreShipped(_ lab: BridgeLab) throws {
        try lab.a.startAnew()
        let writer = try lab.a.nodes[0].client()
        for id in 1...5 { try writer.query("INSERT INTO appends VALUES (\(id), 'a1', 'under the new UUID')") }
        try waitForStatus(lab.agentA, begins: "", with: "has a new UUID")
        _ = try command(lab.agentA, "bridge", "retry")
        try lab.waitUntilEqualPositions(from: lab.a)
        try lab.requireEqual()
        try waitForStatus(lab.agentA, begins: "Healthy")
    }

    private func aForeignDomainIsAnAlarmUntilTheOtherSiteHasIt(_ lab: BridgeLab) throws {
        let upstream = try GaleraCluster(name: "upstream", number: 3, folder: lab.folder, nodes: 1)
        defer { upstream.remove() }
        try upstream.start()
        let writer = try upstream.nodes[0].client()
        try writer.query("CREATE TABLE imported (id INT PRIMARY KEY)")
        try writer.query("INSERT INTO imported VALUES (1)")
        let replica = try lab.a.nodes[0].administrator()
        try replica.query(
            "CHANGE MASTER 'erp' TO MASTER_HOST = '127.0.0.1', MASTER_PORT = \(upstream.nodes[0].port), "
                + "MASTER_USER = 'wolfscale', MASTER_PASSWORD = 'wolfscale-secret', MASTER_USE_GTID = slave_pos, MASTER_SSL = 0"
        )
        try replica.query("START SLAVE 'erp'")
        try Lab.eventually("site A has the row") {
            try replica.query("SELECT id FROM \(LabNode.schema).imported").scalar == "1"
        }
        try waitForStatus(lab.agentB, begins: "Degraded", with: "does not ship")
        #expect(try command(lab.agentA, "switchover", "--to", "agent-b", expecting: 1).contains("does not ship"))
        // The third server could replicate from site B, so its channel must first ignore that site's writes.
        let refusal = try command(lab.agentB, "bridge", "reload", "--yes", expecting: 1)
        for statement in try #require(refusal.firstMatch(of: /run: (.*);/)).1.split(separator: ";") {
            try replica.query(String(statement))
        }
        _ = try command(lab.agentB, "bridge", "reload", "--yes")
        try waitForStatus(lab.agentA, begins: "Healthy")
        try lab.requireEqual()
    }
}
