import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

/// A bridge beside an operator, administrators, greedy applications and a disk that hangs.
@Suite(.serialized) struct BridgeNeighbourTests {
    private func isReadOnly(_ node: GaleraNode) throws -> Bool {
        try node.execute("SELECT \(SQLSession.isReadOnly)").scalar == "1"
    }

    private func hasGuard(_ node: GaleraNode) throws -> Bool {
        try node.execute("SELECT 1 FROM information_schema.PROCESSLIST WHERE INFO LIKE 'DO ''wolfscale fence%'").scalar
            != nil
    }

    private func liftFence(of node: GaleraNode) throws {
        try Lab.eventually("\(node.name) guards its fence") { try hasGuard(node) }
        try node.execute("SET GLOBAL read_only = OFF")
        try Lab.eventually("\(node.name) is fenced again", within: .seconds(10)) { try isReadOnly(node) }
    }

    private func reversals(_ lab: BridgeLab) -> Int {
        lab.tail(lab.agentB, lines: .max).components(separatedBy: "another client has set read_only = OFF").count - 1
    }

    @Test func globalQueryLimitsApplyToApplicationsButNotToTheAgent() throws {
        try BridgeTests.withBridge("query-limits", nodes: 1) { lab in
            let (a1, b1) = (lab.a.nodes[0], lab.b.nodes[0])
            try a1.execute("CREATE TABLE shop.numbers (n INT PRIMARY KEY) SELECT seq AS n FROM shop.seq_1_to_100")
            lab.agentB.endAgent()
            for node in [a1, b1] { try node.execute("SET GLOBAL sql_select_limit = 1, GLOBAL max_join_size = 5") }
            try a1.execute("DELETE FROM shop.numbers WHERE n = 1")
            try lab.agentB.start(.again)
            try Lab.eventually("the standby site has applied the write") {
                try b1.execute("SET sql_big_selects = 1", "SELECT COUNT(*) FROM shop.numbers").scalar == "99"
            }
            try lab.waitUntil(lab.agentB, is: "replica")
            #expect(!lab.tail(lab.agentB, lines: .max).contains("log_bin is missing"))
            let query =
                #"{"sql": "SELECT SUM(a.n + b.n) FROM shop.numbers a, shop.numbers b"}"#
            let answer = String(decoding: try lab.agentB.http("POST", "/query", body: query).body, as: UTF8.self)
            #expect(answer.contains("MAX_JOIN_SIZE"), "\(answer)")
        }
    }

    @Test func anOperatorNeitherLiftsTheFenceNorStopsTheStandbySite() throws {
        try BridgeTests.withBridge("operator", nodes: 1) { lab in
            let (a1, b1) = (lab.a.nodes[0], lab.b.nodes[0])
            try BridgeWorkload.prepare(lab.a)
            for time in 1...3 {
                try liftFence(of: b1)
                try Lab.eventually("change \(time) is logged") { reversals(lab) >= time }
            }
            #expect(try lab.agentB.warnings().contains("keeps changing read_only"))

            // A statement that changes nothing is accepted, also if the agent finds it only when it starts.
            let grant = "GRANT SELECT ON shop.* TO reports@'%'"
            try a1.execute("CREATE USER reports@'%', zabbix@'%'", grant)
            try lab.waitUntilEqualPositions(from: lab.a)
            try b1.execute(
                grant, "CREATE DATABASE IF NOT EXISTS shop",
                "ALTER USER reports@'%' REQUIRE NONE WITH MAX_USER_CONNECTIONS 0 MAX_STATEMENT_TIME 0 ACCOUNT UNLOCK PASSWORD EXPIRE DEFAULT"
            )
            try Lab.eventually("the statements are accepted") {
                lab.tail(lab.agentB, lines: .max).contains("still have the same accounts")
            }
            lab.agentB.endAgent(SIGKILL)
            try liftFence(of: b1)
            try b1.execute(grant, "GRANT SELECT, UPDATE, DELETE ON mysql.global_priv TO 'mariadb.sys'@localhost")
            try lab.agentB.start(.again)
            try lab.waitUntil(lab.agentB, is: "replica")
            try lab.switchOver(to: lab.agentB, at: lab.agentA)
            try lab.waitUntil(lab.agentA, is: "replica")
            #expect(try !isReadOnly(b1) && !hasGuard(b1))
            // A write before the channel runs would make the site diverged, which is another alarm.
            try Lab.eventually("the channel runs") {
                try lab.agentA.run("status").contains("channel on \(a1.address), running")
            }

            // A real change is an alarm until the sites are equal again, also for a service account.
            func hasAlarm() throws -> Bool { try lab.agentA.warnings().contains("was written at this site") }
            try a1.execute("DROP USER zabbix@'%'")
            try Lab.eventually("the missing account is an alarm", hasAlarm)
            try a1.execute("CREATE USER zabbix@'%'")
            try Lab.eventually("the alarm ends") { try !hasAlarm() }
            try a1.execute("GRANT DELETE ON shop.* TO reports@'%'")
            try Lab.eventually("the new privilege is an alarm", hasAlarm)

            // The manual's way to lift the fence of a site whose agent is gone for good.
            lab.agentA.endAgent()
            // The test's own session has the same account, and ends too.
            _ = try? a1.execute("KILL USER \(GaleraTemplate.user)")
            try Lab.eventually("the guard has ended") { try !hasGuard(a1) }
        }
    }

    @Test func theLeaseSurvivesARestartOnAFullNodeAndItsFenceOutlivesTheAgent() throws {
        try BridgeTests.withBridge("full-node", nodes: 1, witness: true, settings: BridgeLeaseTests.settings) { lab in
            let a1 = lab.a.nodes[0]
            try BridgeWorkload.prepare(lab.a)
            try lab.waitUntilLeased(a1)
            let (administrator, client) = (try a1.administrator(), try a1.client())
            try administrator.query("SET GLOBAL max_connections = 30")
            lab.agentA.endAgent(SIGTERM)
            var held: [SQLSession] = []
            func takeAllConnections() { while let session = try? a1.client() { held.append(session) } }
            takeAllConnections()
            try lab.agentA.start(.again)
            var (rows, leases) = (0, Set<String>())
            try Lab.eventually("the lease has been renewed five times", every: .milliseconds(50)) {
                takeAllConnections()
                rows += 1
                try client.query("INSERT INTO appends VALUES (\(rows), '', '')")
                let running = try administrator.query(
                    "SELECT LEFT(INFO, 40) FROM information_schema.PROCESSLIST WHERE INFO LIKE 'DO ''wolfscale lease%'")
                leases.formUnion(running.rows.compactMap { $0[0] })
                return leases.count > 5
            }
            #expect(try client.query("SELECT COUNT(*) FROM appends").scalar == "\(rows)")
            #expect(held.count < 30)
            try Lab.eventually("the limit is back") {
                try administrator.query("SELECT @@max_connections").scalar == "30"
            }
            try administrator.query("SET GLOBAL max_connections = 100")
            try lab.waitUntilEqualPositions(from: lab.a)

            lab.agentA.endAgent(SIGKILL)
            try lab.waitUntil(lab.agentB, is: "primary")
            try liftFence(of: a1)
            #expect(throws: SQLError.self) { try client.query("INSERT INTO appends VALUES (0, '', '')") }
        }
    }

    @Test(.needs(.loopDevices)) func aNodeThatStallsItsClusterIsNamedAndCanBeTakenOutOfService() throws {
        // A node whose gcache hangs too cannot even ask for flow control, so its cluster continues.
        let lab = try BridgeLab(
            name: "stall", nodes: 2, serverOptions: ["sync_binlog=1"],
            timeouts: GaleraCluster.patient + ";gcache.name=../galera.cache")
        var disk: PowerDisk?
        defer { disk?.remove() }
        try BridgeTests.run(lab) {
            defer { disk?.thaw() }
            let (a1, a2) = (lab.a.nodes[0], lab.a.nodes[1])
            try lab.a.start()
            try a2.stop()
            disk = try a2.moveToDisk()
            try lab.a.restart(a2)
            try BridgeWorkload.prepare(lab.a)
            try lab.agentA.start(.bootstrap)
            try lab.waitUntil(lab.agentA, is: "primary")

            try disk?.freeze()
            let client = try a1.client(readTimeout: .seconds(2))
            let stuck = (1...5_000).first { (try? client.query("INSERT INTO appends VALUES (\($0), '', '')")) == nil }
            try #require(stuck != nil, "flow control has not set in")
            let text = try Lab.eventually("status says that no commit completes") {
                let text = try BridgeMoveTests.words(lab.agentA)
                return text.hasPrefix("No writes") ? text : nil
            }
            #expect(text.contains("because a2") && text.contains("disk hangs"), "\(text)")
            let connections = try a2.execute("SHOW STATUS LIKE 'Threads_connected'").rows.first?[1].flatMap { Int($0) }
            #expect(try #require(connections) < 15, "abandoned probes must not pile up")
            disk?.thaw()
            try Lab.eventually("all is well") { try BridgeMoveTests.words(lab.agentA).hasPrefix("Healthy") }

            #expect(try lab.agentA.run("bridge", "disable", "a1").contains("out of service, and is read-only"))
            #expect(try lab.nodeInUse(lab.agentA) === a2 && isReadOnly(a1))
            #expect(try lab.agentA.http("GET", "/health/writable?endpoint=a1").status == 503)
            #expect(try lab.agentA.http("GET", "/health/writable?endpoint=\(a2.address)").status == 200)
            #expect(try lab.agentA.run("bridge", "enable", "a1").contains("back in service, and is writable"))
        }
    }
}
