import Foundation
import LabSupport
import MariaDBClient
import Testing

@Suite(.serialized) struct BridgeAccountTests {
    @Test func aSiteKeepsItsServiceAccountsThroughCopies() throws {
        let lab = try BridgeLab(name: "bridge-accounts", nodes: 1, timeouts: GaleraCluster.patient)
        try BridgeTests.run(lab) {
            try lab.startClusters()
            for site in lab.clusters {
                try site.createServiceAccounts()
                try site.runLocally("GRANT SELECT ON shop.* TO clerk IDENTIFIED BY '\(site.name)'")
            }
            try lab.a.nodes[0].client().query("CREATE TABLE orders (id INT PRIMARY KEY)")
            try lab.startAgents()
            let query = "SELECT GROUP_CONCAT(User ORDER BY User) FROM mysql.user WHERE Password = PASSWORD('b')"
            try #require(try lab.b.nodes[0].administrator().query(query).scalar == "mariabackup,root")
            #expect(lab.tail(lab.agentB, lines: .max).contains("privileges: account mariabackup@localhost"))
            #expect(try lab.agentB.runCommand("bridge", "reload", "--yes").contains("privileges: account root@%"))
            try lab.waitUntil(lab.agentB, is: "replica")
            #expect(try lab.agentA.runCommand("verify").contains("mariabackup@localhost, root@%"))
        }
    }

    /// Site B follows without a copy. Before each step, both agents have only the feature `bridge`.
    @Test func eachFeatureWorksWithItsOwnPrivilegesAndRefusesWithoutThem() throws {
        // With a witness, an election on a busy machine would move the primary site.
        let settings = LabCluster.patientElections.merging(
            ["database": ["user = \"narrow\""], "proxy": ["enabled = true"]], uniquingKeysWith: +)
        let lab = try BridgeLab(
            name: "bridge-narrow", nodes: 1, witness: true, settings: settings, timeouts: GaleraCluster.patient)
        try BridgeTests.run(lab) {
            try lab.startClusters()
            for site in lab.clusters {
                try site.createServiceAccounts()
                try site.runLocally("CREATE USER narrow IDENTIFIED BY '\(GaleraTemplate.password)'")
                try site.limitAgent()
            }
            try lab.startAgents()
            try lab.waitUntilLeased(lab.a.nodes[0])
            let client = try lab.agentB.proxyClient()
            for statement in Self.schema { try client.query(statement) }
            try lab.waitUntilEqualPositions(from: lab.a)
            for step in [prepare, verifyAndRepair, applyOrphans, useAPI, switchOver, reload] {
                try step(lab)
                for site in lab.clusters { try site.limitAgent() }
            }
        }
    }

    private static let schema: [String] = [
        "CREATE TABLE orders (id INT PRIMARY KEY CHECK (id > 0), parent INT REFERENCES orders (id))",
        "CREATE FUNCTION one() RETURNS INT DETERMINISTIC RETURN 1", "CREATE SEQUENCE numbers NOCACHE",
        "CREATE SQL SECURITY INVOKER VIEW ones AS SELECT one() AS n FROM orders",
        "CREATE SQL SECURITY INVOKER VIEW upcoming AS SELECT NEXTVAL(numbers) AS n",
        "CREATE TABLE tickets (id INT PRIMARY KEY DEFAULT NEXTVAL(numbers))", "INSERT INTO tickets VALUES (5)",
        "CREATE TRIGGER noted BEFORE INSERT ON orders FOR EACH ROW SET @noted = 1",
        "CREATE EVENT nightly ON SCHEDULE EVERY 1 DAY DO SELECT 1", "INSERT INTO orders (id) VALUES (1)",
    ]

    private func prepare(_ lab: BridgeLab) throws {
        let arguments = ["bridge", "prepare", "--admin", GaleraTemplate.user, "--config", lab.agentB.configuration]
        let session = try lab.b.nodes[0].administrator()
        let query = "SELECT Host, JSON_VALUE(Priv, '$.access') FROM mysql.global_priv WHERE User = 'narrow'"
        let before = try session.query(query).rows
        try Lab.run(Lab.agent, arguments, input: GaleraTemplate.password + "\n")
        try #require(try session.query(query).rows == before)
        _ = try lab.agentA.refusal("verify")
        let status = try lab.agentA.runCommand("status")
        #expect(!status.contains("agent's account"), "\(status)")
    }

    private func verifyAndRepair(_ lab: BridgeLab) throws {
        for site in lab.clusters { try site.grant("verify", advisedBy: lab.agentA.refusal("verify")) }
        #expect(try lab.agentA.runCommand("verify").contains("mariabackup@localhost, root@%"))
        try lab.b.runLocally("UPDATE shop.orders SET id = 7")
        try lab.b.grant("repair", advisedBy: lab.agentA.refusal("verify", "--repair"))
        try lab.agentA.runCommand("verify", "--repair")
        #expect(try lab.b.nodes[0].client().query("SELECT id FROM orders").rows == [["1"]])
        // What the row check has found during the repair takes one more comparison, which needs these privileges.
        try Lab.eventually("no table is in doubt") {
            try lab.agentB.metric("wolfscale_row_check_differing_tables") == 0
                && lab.agentB.metric("wolfscale_row_check_tables_to_compare") == 0
        }
    }

    private func applyOrphans(_ lab: BridgeLab) throws {
        try lab.b.nodes[0].administrator().query("INSERT INTO shop.orders (id) VALUES (2)")
        try Lab.eventually("the write is noticed") {
            try MetricsCheck.read(lab.agentB).value("wolfscale_bridge_misses_writes") == 1
        }
        try lab.agentB.runCommand("bridge", "retry")
        try lab.waitUntil(lab.agentB, is: "diverged")
        for site in [lab.b, lab.a] { try site.grant("repair", advisedBy: lab.agentB.refusal("orphans", "apply")) }
        #expect(try lab.agentB.runCommand("orphans", "apply").contains("1 applied"))
        try lab.waitUntil(lab.agentB, is: "replica")
    }

    private func useAPI(_ lab: BridgeLab) throws {
        func insert() throws -> String {
            let row = #"{"table": "shop.orders", "values": {"id": 3}}"#
            let answer = try lab.agentA.http("POST", "/write/insert", body: row, headers: ["Idempotency-Key": "k"])
            return "\(answer.status) \(String(decoding: answer.body, as: UTF8.self))"
        }
        try lab.a.grant("api", advisedBy: insert())
        let answer = try insert()
        #expect(answer.hasPrefix("200"), "\(answer)")
    }

    private func switchOver(_ lab: BridgeLab) throws {
        let primary = try lab.a.nodes[0].administrator()
        try primary.query("SET GLOBAL event_scheduler = ON")
        try primary.query("ALTER EVENT shop.nightly DISABLE ON SLAVE")
        try Lab.eventually("site A knows that the event must run") { try lab.agentA.warnings().contains("GRANT") }
        try lab.switchOver(to: lab.agentB, at: lab.agentA)
        try lab.waitUntil(lab.agentA, is: "replica")
        try Lab.eventually("status names the privileges") { try lab.agentB.warnings().contains("GRANT") }
        try lab.b.grant("events", advisedBy: lab.agentB.warnings())
        let session = try lab.b.nodes[0].administrator()
        try Lab.eventually("the event is enabled") {
            try session.query("SELECT status FROM mysql.event").scalar == "ENABLED"
                && !lab.agentB.warnings().contains("GRANT")
        }
    }

    private func reload(_ lab: BridgeLab) throws {
        try lab.a.grant("receive", advisedBy: lab.agentA.refusal("bridge", "reload", "--yes"))
        #expect(try lab.agentA.status().database.state == "replica")
        try Lab.run(
            Lab.agent,
            [
                "bridge", "prepare", "--feature", "send", "--admin", GaleraTemplate.user, "--config",
                lab.agentB.configuration,
            ],
            input: GaleraTemplate.password + "\n")
        let output = try lab.agentA.runCommand("bridge", "reload", "--yes")
        #expect(!output.contains("not taken over"), "\(output)")
        try lab.waitUntil(lab.agentA, is: "replica")
        #expect(try lab.a.nodes[0].client().query("SELECT SUM(n) FROM ones").scalar == "3")
        // The narrow account must see the same definitions as the one with all privileges.
        #expect(try lab.agentB.runCommand("verify").contains("mariabackup@localhost, root@%"))
    }
}

extension LabNode {
    @discardableResult
    fileprivate func runCommand(_ arguments: String...) throws -> String {
        try Lab.run(Lab.agent, arguments + ["--config", configuration]).output
    }

    fileprivate func refusal(_ arguments: String...) throws -> String {
        let result = try Lab.run(Lab.agent, arguments + ["--config", configuration], expecting: nil)
        #expect(result.status != 0, "\(result.output)")
        return result.output
    }
}

extension GaleraCluster {
    /// Runs statements, separated by semicolons, outside Galera and the binary log.
    fileprivate func runLocally(_ statements: String) throws {
        let session = try nodes[0].administrator()
        defer { session.close() }
        try session.query("SET SESSION wsrep_on = OFF, sql_log_bin = 0")
        for statement in statements.split(separator: ";") { try session.query(String(statement)) }
    }

    /// The password is the site's name.
    fileprivate func createServiceAccounts() throws {
        try runLocally("GRANT RELOAD, PROCESS, LOCK TABLES ON *.* TO mariabackup@localhost IDENTIFIED BY '\(name)'")
        try runLocally("GRANT ALL ON *.* TO root@'%' IDENTIFIED BY '\(name)'")
    }

    /// Leaves the agent the privileges that the manual lists for `bridge`. It has those at all times.
    fileprivate func limitAgent() throws {
        let page = URL(filePath: Lab.repository + "/docs/bridge/accounts.md")
        let text = try String(contentsOf: page, encoding: .utf8)
        let row = try #require(text.firstMatch(of: #/\| `bridge` \|.*\| `(.*)`; `(.*)` on `(.*)`/#))
        try runLocally(
            """
            GRANT \(row.1) ON *.* TO draft IDENTIFIED BY '\(GaleraTemplate.password)';
            GRANT \(row.2) ON \(row.3) TO draft; RENAME USER narrow TO former, draft TO narrow; DROP USER former
            """)
    }

    /// Runs the statements that a refusal prints.
    fileprivate func grant(_ feature: String, advisedBy message: String) throws {
        try #require(message.contains("--feature \(feature)"), "\(message)")
        let advice = try #require(message.firstMatch(of: #/(?: GRANT [^;]+;)+/#), "\(message)")
        try runLocally(String(advice.output))
    }
}
