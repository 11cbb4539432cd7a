import Foundation
import LabSupport
import MariaDBClient
import Testing

@Suite(.serialized) struct DrillTests {
    @Test func aDrillIsInvisibleToProductionAndLeavesNothingBehind() throws {
        let backups = try Lab.makeFolder("drill-backups")
        defer { try? FileManager.default.removeItem(atPath: backups) }
        try DrillLab.run(nodes: 2, settings: ["backup": ["destination = \"\(backups)\"", "check_days = 0"]]) { lab in
            let (bridge, standby) = (lab.bridge, lab.bridge.agentB)
            let report = try lab.drill([.rows, .sequences]) {
                try lab.execute(["CREATE TABLE scratch SELECT 1 AS n"], at: bridge.b.nodes[0])
                let query = "SELECT COUNT(*) FROM customers WHERE name = 'drill'"
                #expect(try bridge.b.nodes[1].client().query(SQL(unchecked: query)).scalar == "1")
                #expect(try standby.proxyClient().query(SQL(unchecked: query)).scalar == "0")
                let read = try standby.http(
                    "POST", "/query", body: #"{"sql": "SELECT name FROM customers", "consistency": "stale"}"#)
                #expect(!String(decoding: read.body, as: UTF8.self).contains("\"drill\""))
                for route in ["readable", "replica", "writable"] {
                    #expect(try standby.http("GET", "/health/" + route).status == 503, "\(route)")
                }
                let stored = try bridge.agentA.status().log.committedLsn
                try Lab.eventually("the standby site stores the log") { try standby.status().log.durableLsn > stored }
                #expect(try lab.wolfscale("status", at: bridge.agentA).hasPrefix("Healthy"))
                #expect(
                    try lab.wolfscale("switchover --yes", at: standby, expecting: 1).contains("wolfscale drill end"))

                try lab.wolfscale("backup now", at: standby)
                try lab.wolfscale("restore --table shop.customers --as shop.restored", at: bridge.agentA)
                #expect(
                    try bridge.a.nodes[0].execute("SELECT COUNT(*), SUM(name = 'drill') FROM shop.restored").rows == [
                        ["100", "0"]
                    ])
            }
            let counts = try #require(report["discarded"] as? [String: Int])
            #expect(
                counts["row_changes", default: 0] > 50 && counts["tables_scanned"] == 0,
                "\(counts)\n\(bridge.tail(standby, lines: 60))")

            try lab.drill([.cascades, .ddl], .agentKilledWhileDiscarding) {
                try lab.execute(
                    ["SET wsrep_OSU_method = RSU", "ALTER TABLE appends ADD COLUMN rsu INT"], at: bridge.b.nodes[1])
                try lab.execute(["SET wsrep_on = OFF", "UPDATE customers SET name = 'local'"], at: bridge.b.nodes[1])
                try bridge.b.nodes[0].execute("SET GLOBAL event_scheduler = ON")
                try Lab.eventually("events are off again") {
                    try bridge.b.nodes[0].execute("SELECT @@event_scheduler").scalar == "OFF"
                }
            }
            #expect(!FileManager.default.fileExists(atPath: standby.dataDirectory + "/drill.snapshot"))
            #expect(bridge.resynchronisations == 0)
        }
    }

    @Test func aDrillsAccountsAndCountersDoNotOutliveALostHost() throws {
        try DrillLab.run { lab in
            let (standby, node) = (lab.bridge.agentB, lab.bridge.b.nodes[0])
            try Lab.eventually("the bridge is healthy") {
                try lab.wolfscale("status", at: standby, expecting: nil).hasPrefix("Healthy")
            }
            #expect(try lab.wolfscale("drill start --yes", at: standby).contains("if this site takes over"))
            try lab.execute(
                ["CREATE USER drill", "DELETE FROM orders", "INSERT INTO customers VALUES (2147483000, 'drill')"],
                at: node)
            standby.endAgent(SIGKILL)
            try FileManager.default.removeItem(atPath: standby.dataDirectory)
            try standby.start(.join(lab.bridge.agentA.address))
            try Lab.eventually("the site follows again", within: .seconds(120)) {
                try standby.status().database.state == "replica"
            }
            #expect(try node.execute("SELECT COUNT(*) FROM mysql.user WHERE User = 'drill'").scalar == "0")
            #expect(try node.execute("SELECT COUNT(*) FROM shop.orders").scalar == "1000")
            let exhausted = "SELECT COUNT(*) FROM information_schema.TABLES WHERE AUTO_INCREMENT > 1000000"
            #expect(try node.execute(exhausted).scalar == "0")

        }
    }

    @Test func anOrdinaryServerDiscardsItsDrillBeforeItTakesOver() throws {
        try DrillLab.run(witness: true, ordinary: ["b"]) { lab in
            let server = lab.bridge.b.nodes[0]
            let client = try server.client()
            defer { client.close() }
            try lab.drill([.rows]) {
                try lab.execute(["XA START 'x'", "DELETE FROM keyless", "XA END 'x'", "XA PREPARE 'x'"], at: server)
                // These get GTIDs that production is about to use.
                try lab.execute(
                    ["SET gtid_domain_id = 1", "DELETE FROM orders LIMIT 1", "DELETE FROM orders LIMIT 1"], at: server)
                try client.query("LOCK TABLES customers WRITE")
            }
            try lab.drill([.cascades], .agentKilledWhileOpen)
            try lab.drill(DrillLab.Writes.allCases, .primarySiteLost)
            #expect(try lab.bridge.primary().agent === lab.bridge.agentB)
        }
    }
}
