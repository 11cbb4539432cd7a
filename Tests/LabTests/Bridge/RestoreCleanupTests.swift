import Foundation
import LabSupport
import MariaDBClient
import Testing

@Suite(.serialized) struct RestoreCleanupTests {
    @Test func aRestoreWorksInADrillAndLeavesNothingInProduction() throws {
        let store: String = try Lab.makeFolder("cleanup-backups")
        defer { try? FileManager.default.removeItem(atPath: store) }
        let backup: [String] = ["destination = \"\(store)\"", "log_interval_seconds = 1", "check_days = 0"]
        try DrillLab.run(nodes: 1, settings: ["backup": backup]) { lab in
            let production: GaleraNode = lab.bridge.a.nodes[0]
            let standby: LabNode = lab.bridge.agentB
            try production.execute(
                "CREATE DATABASE ids", "CREATE SEQUENCE ids.next NOCACHE", "CREATE DATABASE my_notes", "USE my_notes",
                "CREATE TABLE notes (id INT PRIMARY KEY DEFAULT NEXTVAL(ids.next), n INT) WITH SYSTEM VERSIONING",
                "CREATE TRIGGER doubled BEFORE INSERT ON notes FOR EACH ROW SET NEW.n = NEW.n * 2",
                "CREATE VIEW names AS SELECT name FROM shop.customers", "CREATE PROCEDURE nothing() DO 1",
                "INSERT INTO notes (n) VALUES (1)")
            try lab.wolfscale("backup now", at: lab.bridge.agentA)
            try lab.wolfscale("drill start --yes", at: standby)

            let refusal: String = try lab.wolfscale("restore --table shop.customers", at: standby, expecting: 1)
            #expect(refusal.contains("nothing is overwritten"), "\(refusal)")
            #expect(try leftovers(production) == [])

            try production.execute("SET SESSION wsrep_on = OFF, sql_log_bin = 0", "DROP DATABASE my_notes")
            let output: String = try lab.wolfscale("restore --schema my_notes", at: standby)
            #expect(output.contains("my_notes.notes has the") && !output.contains("not restored"), "\(output)")
            try production.execute("INSERT INTO my_notes.notes (n) VALUES (2)")
            #expect(try production.execute("SELECT SUM(n) FROM my_notes.notes").scalar == "6")
            #expect(try leftovers(production) == [])

            try abandonAnAccount(lab)
        }
    }

    /// This is what a command does before it is killed.
    private func abandonAnAccount(_ lab: DrillLab) throws {
        let production: GaleraNode = lab.bridge.a.nodes[0]
        let hash: String = try #require(try production.execute("SELECT PASSWORD('Secret-1')").scalar)
        let answer = try lab.bridge.agentB.http(
            "POST", "/cluster/restore-account",
            body: #"{"password_hash": "\#(hash)", "schemas": ["my_notes"], "lease_seconds": 5}"#)
        let user: String = try #require(
            (JSONSerialization.jsonObject(with: answer.body) as? [String: Any])?["user"] as? String)
        var login: SQLConfiguration = try production.client().configuration
        login.user = user
        login.password = "Secret-1"
        let session: SQLSession = try SQLSession(login)
        defer { session.close() }
        try session.query("CREATE TABLE my_notes.\(identifier: user + "_0") (id INT PRIMARY KEY)")
        for statement: SQL in ["DROP TABLE shop.customers", "CREATE USER other", "CREATE DATABASE myxnotes"] {
            #expect(throws: SQLError.self) { try session.query(statement) }
        }
        try Lab.eventually("the leader drops the account and its table") { try leftovers(production).isEmpty }
        #expect(try production.execute("SELECT COUNT(*) FROM my_notes.notes").scalar == "2")
    }

    private func leftovers(_ node: GaleraNode) throws -> [[String?]] {
        try node.execute(
            """
            SELECT User FROM mysql.global_priv WHERE User LIKE 'wolfscale_restore%' UNION ALL \
            SELECT CAST(TABLE_NAME AS BINARY) FROM information_schema.TABLES WHERE TABLE_NAME LIKE 'wolfscale_restore%'
            """
        ).rows
    }
}
