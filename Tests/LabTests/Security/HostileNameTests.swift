import ClusterCore
import Foundation
import LabSupport
import MariaDBClient
import Testing

/// Names and values stay data in every statement that the agent composes. (I25)
@Suite(.serialized) struct HostileNameTests {
    private static let hostileMode: SQL = "SET GLOBAL sql_mode = 'ORACLE,NO_BACKSLASH_ESCAPES,EMPTY_STRING_IS_NULL'"

    @Test func hostileNamesSurviveEveryPathOfABridge() throws {
        let store: String = try Lab.makeFolder("backups")
        defer { try? FileManager.default.removeItem(atPath: store) }
        let lab: BridgeLab = try BridgeLab(
            name: "hostile", nodes: 1,
            settings: [
                "backup": ["destination = \"\(store)\"", "log_interval_seconds = 1"], "proxy": ["enabled = true"],
            ],
            timeouts: GaleraCluster.patient)
        try BridgeTests.run(lab) {
            var schema: HostileSchema = HostileSchema()
            try lab.startClusters()
            let (primary, standby) = (try lab.a.nodes[0].administrator(), try lab.b.nodes[0].administrator())
            try schema.create(primary)
            for site in [primary, standby] {
                try site.query(Self.hostileMode)
            }

            // The standby site starts with a copy.
            try lab.startAgents()
            #expect(try schema.contents(standby) == schema.contents(primary))
            #expect(try run(lab.agentA, "verify").contains("the same rows (\(schema.tables.count) tables)"))

            try restore(schema, lab, primary)
            try repair(&schema, lab)
            #expect(try schema.contents(standby) == schema.contents(primary))
            try applyOrphans(&schema, lab, primary, standby)
            try useAPI(&schema.text, lab.agentA, primary)
            try run(lab.agentA, "verify")
        }
    }

    private func restore(_ schema: HostileSchema, _ lab: BridgeLab, _ primary: SQLSession) throws {
        try Lab.eventually("there is a backup", every: .milliseconds(200)) { try !lab.agentA.listBackups().isEmpty }
        let copy: String = schema.name.uppercased()
        try run(lab.agentA, "restore", "--schema=\(schema.name)", "--as=\(SQL(identifier: copy))")
        #expect(try schema.contents(primary, in: copy) == schema.contents(primary))
        try lab.waitUntilEqualPositions(from: lab.a)
    }

    private func repair(_ schema: inout HostileSchema, _ lab: BridgeLab) throws {
        let unlogged: SQLSession = try lab.b.nodes[0].administrator()
        try unlogged.query("SET SESSION wsrep_on = OFF, sql_log_bin = 0")
        for table in schema.tables { try unlogged.query("DELETE FROM \(table.quoted) LIMIT 1") }
        try schema.write(unlogged)
        let one: String = try run(lab.agentA, "verify", "--table=\(schema.tables[1])", expecting: 1)
        #expect(one.fields(separatedBy: "differs in ").count == 2, "\(one)")
        let all: String = try run(lab.agentA, "verify", expecting: 1)
        #expect(all.fields(separatedBy: "differs in ").count == schema.tables.count + 1, "\(all)")
        try run(lab.agentA, "verify", "--repair")
    }

    private func applyOrphans(
        _ schema: inout HostileSchema, _ lab: BridgeLab, _ primary: SQLSession, _ standby: SQLSession
    ) throws {
        try standby.query("START TRANSACTION")
        try schema.write(standby)
        try standby.query("COMMIT")
        let written: [String] = try schema.contents(standby)
        try Lab.eventually("the write at the standby site is found") {
            try (lab.status(lab.agentB)["warnings"] as? [String])?.contains { $0.contains("written at this site") }
                == true
        }
        try run(lab.agentB, "bridge", "retry")
        try lab.waitUntil(lab.agentB, is: "diverged")
        try Lab.eventually("the orphans are exported") { try run(lab.agentB, "orphans", "list").contains(" open ") }
        let script: String = try Lab.run(
            "find", [lab.agentB.dataDirectory, "-name", "orphans.replay.sql", "-exec", "cat", "{}", "+"]
        ).output
        #expect(script.cut(at: "\n# DO 1;") != nil && script.cut(at: "\nDO 1;") == nil, "\(script)")
        try run(lab.agentB, "orphans", "apply")
        try lab.waitUntil(lab.agentB, is: "replica")
        try lab.waitUntilEqualPositions(from: lab.a)
        for site in [primary, standby] { #expect(try schema.contents(site) == written) }
    }

    /// The routes for single rows refuse punctuation in names. Statements may have any name.
    private func useAPI(_ text: inout HostileText, _ agent: LabNode, _ primary: SQLSession) throws {
        func json(_ text: String) throws -> String { String(decoding: try JSONEncoder().encode(text), as: UTF8.self) }
        @discardableResult
        func post(_ path: String, _ body: String, expecting status: Int = 200) throws -> Data {
            let answer: (status: Int, body: Data) = try agent.http("POST", path, body: body)
            try #require(answer.status == status, "\(body): \(String(decoding: answer.body, as: UTF8.self))")
            return answer.body
        }
        struct Answer: Decodable { var rows: [[ExactText]] }

        let (key, column) = ("\u{E9}", "e\u{301}")
        for table in [key, column] {
            let (name, id, value) = (SQL(identifier: text.name()), text.value(), text.value())
            let ddl: String =
                "CREATE TABLE \(table) (\(key) VARCHAR(60) PRIMARY KEY, \(column) TEXT, \(name) INT) CHARSET utf8mb4"
            try post("/write/ddl", #"{"ddl": \#(json(ddl))}"#)
            let values: String = try #"{"\#(key)": \#(json(id)), "\#(column)": \#(json(value))}"#
            try post("/write/insert", #"{"table": "\#(table)", "values": \#(values)}"#)
            try post("/write/insert", #"{"table": \#(json(text.name())), "values": \#(values)}"#, expecting: 400)
            let query: String = "SELECT \(key), \(column) FROM \(table) WHERE \(name) IS NULL"
            let answer: Data = try post("/query", #"{"sql": \#(json(query))}"#)
            #expect(try JSONDecoder().decode(Answer.self, from: answer).rows == [[id.exact, value.exact]])
            try post("/write/delete", #"{"table": "\#(table)", "where_key": \#(values)}"#)
            #expect(try primary.query("SELECT COUNT(*) FROM \(LabNode.schema).\(table)").scalar == "0")
        }
    }

    @Test func hostileDefinitionsAreRepairedInACluster() throws {
        try LabTests.withCluster("hostile-cluster", nodes: 2, settings: LabCluster.patientElections) { cluster in
            var schema: HostileSchema = HostileSchema()
            let (leader, follower) = (try cluster.leader(), try cluster.followers()[0].administrator())
            try schema.create(leader.administrator())
            try cluster.waitUntilApplied()
            for server in [try leader.administrator(), follower] { try server.query(Self.hostileMode) }
            let drift: [SQL] = [
                "SET SESSION sql_log_bin = 0", "DROP VIEW \(schema.view.quoted)",
                "DROP TRIGGER \(schema.trigger.quoted)",
                "DROP USER \(identifier: schema.user)",
            ]
            for statement in drift { try follower.query(statement) }
            try run(leader, "verify", "--repair", expecting: 1)
            #expect(try run(leader, "verify").contains("the same rows (\(schema.tables.count) tables)"))
            #expect(try schema.contents(follower) == schema.contents(leader.administrator()))
        }
    }

    @Test func hostileNamesAreImported() async throws {
        try await MariaDBServer.withServer(id: 9, options: SharedServer.options + ["--skip-name-resolve"]) { server in
            let (login, port) = (server.login(), server.port)
            try LabTests.withCluster("hostile-import", nodes: 1) { cluster in
                var schema: HostileSchema = HostileSchema()
                let (leader, source) = (try cluster.leader(), try SQLSession(login))
                let (password, file) = ("p" + schema.text.name(), cluster.folder + "/password")
                try password.write(toFile: file, atomically: true, encoding: .utf8)
                try source.query("GRANT ALL ON *.* TO mover IDENTIFIED BY \(literal: password)" as SQL)
                try schema.create(source)
                try run(
                    leader, "import", "start", "--from=127.0.0.1:\(port)", "--user=mover", "--password-file=\(file)")
                try schema.write(source)
                try run(leader, "import", "finish", "--yes")
                #expect(try schema.contents(leader.administrator()) == schema.contents(source))
            }
        }
    }

    @discardableResult
    private func run(_ agent: LabNode, _ words: String..., expecting status: Int32 = 0) throws -> String {
        try Lab.run(Lab.agent, words + ["--config", agent.configuration], expecting: status, within: .seconds(120))
            .output
    }
}
