import Foundation
import LabSupport
import MariaDBClient
import Testing

/// The guards of a bridge's HTTP API, and the verification that would find what passes them.
@Suite struct BridgeGuardTests {
    @Test func refusalsHoldOnEveryNodeAndVerifyReadsThemAll() throws {
        let lab = try BridgeLab(name: "guards", nodes: 2, timeouts: GaleraCluster.patient)
        try BridgeTests.run(lab) {
            try lab.start()
            try lab.a.nodes[0].execute(
                "CREATE DATABASE hr", "CREATE SEQUENCE hr.s NOCACHE",
                "CREATE FUNCTION hr.f() RETURNS INT DETERMINISTIC RETURN 1",
                "CREATE TABLE hr.pay (id INT PRIMARY KEY)", "USE shop", "CREATE TABLE t (id INT PRIMARY KEY, n INT)",
                "INSERT INTO t VALUES (1, 1)", "CREATE TABLE keyless (n INT) SELECT 1 AS n FROM seq_1_to_2",
                "CREATE VIEW foreign_view AS SELECT 1 AS a")
            try refuseDDL(lab)
            try refuseAKeyForAria(lab)
            try narrowPrivileges(lab)
            try findDifferences(lab)
        }
    }

    private func post(_ lab: BridgeLab, _ path: String, _ body: String, headers: [String: String] = [:]) throws -> Int {
        try Lab.eventually("the API answers") {
            let status = try lab.agentA.http("POST", path, body: body, headers: headers).status
            return status == 503 ? nil : status
        }
    }

    private func verify(_ lab: BridgeLab, _ options: [String] = [], expecting status: Int32) throws -> String {
        try Lab.run(Lab.agent, ["verify", "--config", lab.agentA.configuration] + options, expecting: status).output
    }

    private func refuseDDL(_ lab: BridgeLab) throws {
        func ddl(_ text: String) throws -> Int { try post(lab, "/write/ddl", #"{"ddl": "\#(text)"}"#) }
        for text in [
            "CREATE EVENT e ON SCHEDULE EVERY 1 DAY DO DO 1", "CREATE DEFINER = CURRENT_USER VIEW own AS SELECT 1",
            "ALTER VIEW own AS SELECT 2",
        ] {
            #expect(try ddl(text) == 200, "\(text)")
        }
        for text in [
            "CREATE DEFINER=root@localhost TRIGGER stamp BEFORE INSERT ON t FOR EACH ROW SET NEW.n = 1",
            "CREATE /*!50013 DEFINER=root@localhost */ VIEW v AS SELECT 1", "ALTER VIEW foreign_view AS SELECT 2 AS a",
            "CREATE VIEW v AS SELECT hr.f()", "ALTER VIEW own AS SELECT hr.f()",
            "ALTER TABLE t ADD c INT DEFAULT NEXTVAL(hr.s)",
            "ALTER EVENT e RENAME TO hr.e", "ALTER TABLE t RENAME TO hr.t", "ALTER TABLE t RENAME mysql.t",
            "ALTER TABLE t ADD FOREIGN KEY (n) REFERENCES hr.pay (id)",
        ] {
            #expect(try ddl(text) == 403, "\(text)")
        }
        for node in lab.a.nodes { try node.execute("SET GLOBAL log_bin_trust_function_creators = OFF") }
        #expect(try ddl("CREATE FUNCTION f() RETURNS INT DETERMINISTIC RETURN 1") == 403)
        let output = try verify(lab, expecting: 0)
        #expect(
            output.contains("all members hold the same rows (3 tables)") && output.contains("--all-nodes"), "\(output)")
    }

    private func refuseAKeyForAria(_ lab: BridgeLab) throws {
        try lab.a.nodes[0].execute("CREATE TABLE shop.aria (id INT) ENGINE = Aria")
        #expect(
            try post(lab, "/write/insert", #"{"table": "aria", "values": {}}"#, headers: ["Idempotency-Key": "k"])
                == 422)
        for node in lab.a.nodes { #expect(try node.execute("SELECT COUNT(*) FROM shop.aria").scalar == "0") }
        try lab.a.nodes[0].execute("DROP TABLE shop.aria")
    }

    private func narrowPrivileges(_ lab: BridgeLab) throws {
        try lab.a.nodes[0].execute("GRANT ALL ON `%`.* TO wolfscale_api@'%'", "GRANT FILE ON *.* TO wolfscale_api@'%'")
        try Lab.eventually("the grants are corrected at both sites") {
            _ = try post(lab, "/query", #"{"sql": "SELECT 1"}"#)
            try lab.waitUntilEqualPositions(from: lab.a)
            return try lab.clusters.flatMap(\.nodes).allSatisfy {
                try $0.execute("SHOW GRANTS FOR wolfscale_api@'%'").rows.count == 2
            }
        }
        #expect(try post(lab, "/write/ddl", #"{"ddl": "DROP TABLE hr.pay"}"#) == 403)
        #expect(
            try post(lab, "/write/insert", #"{"table": "t", "values": {"id": 2}}"#, headers: ["Idempotency-Key": "k"])
                == 200)
    }

    private func findDifferences(_ lab: BridgeLab) throws {
        let used = try [lab.agentA, lab.agentB].map { try #require(try lab.nodeInUse($0)) }
        let others = lab.clusters.flatMap(\.nodes).filter { node in !used.contains { $0 === node } }
        let local = "SET wsrep_on = OFF, sql_log_bin = 0"
        for node in others { try node.execute(local, "CREATE USER stray") }
        var output = try verify(lab, expecting: 1)
        for node in others {
            #expect(output.contains("account stray@% is at the node \(node.address) of"), "\(output)")
            try node.execute(local, "DROP USER stray")
        }
        try others[0].execute(local, "UPDATE shop.keyless SET n = 2")
        try others[1].execute(local, "UPDATE shop.t SET n = 2 WHERE id = 1")
        let expected = [
            "the node \(others[0].address) of agent-a differs in shop.keyless",
            "the node \(others[1].address) of agent-b differs in shop.t, at the keys: 1",
        ]
        // A node that has differed is compared again without the option.
        for options in [["--all-nodes"], []] {
            output = try verify(lab, options, expecting: 1)
            #expect(expected.allSatisfy(output.contains), "\(output)")
        }
        try others[0].execute(local, "UPDATE shop.keyless SET n = 1")
        #expect(
            try verify(lab, ["--repair"], expecting: 0).contains("repaired shop.t at the node \(others[1].address)"))
        // Rows that only the capture's node lacks must not be deleted at the standby site.
        try used[0].execute(local, "DELETE FROM shop.t WHERE id = 1")
        output = try verify(lab, ["--repair"], expecting: 1)
        #expect(
            output.contains("the node \(used[0].address) of agent-a differs in shop.t, at the keys: 1"), "\(output)")
        #expect(try used[1].execute("SELECT COUNT(*) FROM shop.t WHERE id = 1").scalar == "1")
        try used[1].execute(local, "DELETE FROM shop.keyless LIMIT 1")
        #expect(try verify(lab, expecting: 1).contains("agent-b differs in shop.keyless"))
    }
}
