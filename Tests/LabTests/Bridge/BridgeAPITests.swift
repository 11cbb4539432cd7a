import Foundation
import LabSupport
import MariaDBClient
import Testing

/// The HTTP API and remote durability at both sites of a bridge.
@Suite(.serialized)
struct BridgeAPITests {
    private static let order: String = #"{"table": "users", "values": {"name": "Carol"}}"#

    @Test func applicationsWriteAndReadAtBothSites() throws {
        let settings = [
            "proxy": ["enabled = true", "tunnel = true", "durability_timeout_ms = 5000"],
            "api": ["write_timeout_ms = 5000"],
        ]
        let lab = try BridgeLab(
            name: "bridge-api", nodes: 1, settings: settings, timeouts: GaleraCluster.patient, wan: .ideal)
        try BridgeTests.run(lab) {
            try lab.startClusters()
            try lab.agentA.start(.bootstrap)
            try lab.waitUntil(lab.agentA, is: "primary")
            try lab.agentA.write("ddl", #"{"ddl": "CREATE TABLE users (id BIGINT PRIMARY KEY, name TEXT)"}"#)
            try lab.agentA.post("/write/insert?durability=remote", Self.order, expecting: 400)
            #expect(try lab.agentA.http("GET", "/cluster/durability?gtid=1-101-1").status == 409)
            try lab.agentA.post("/query", #"{"sql": "SELECT * FROM mysql.global_priv"}"#, expecting: 403)

            try lab.agentB.start(.join(lab.joinAddress))
            try lab.waitUntil(lab.agentB, is: "replica")
            for agent in lab.agents { try writeAndRead(at: agent) }
            let standalone = try lab.startProxy(beside: lab.agentB)
            defer { standalone.end() }
            try commitRemotely(standalone.client())
            let id = try waitWhileTheLinkIsDown(lab)

            try lab.switchOver(to: lab.agentB, at: lab.agentA)
            try lab.waitUntil(lab.agentA, is: "replica")
            for agent in lab.agents {
                let replay = try agent.write("insert?durability=remote", Self.order, key: "order")
                #expect(replay.replayed == true && replay.id == id && replay.durability == "remote")
                #expect(try agent.names(withID: id, after: replay.gtid) == ["Carol"])
                try writeAndRead(at: agent)
            }
            try Lab.run(Lab.agent, ["verify", "--config", lab.agentB.configuration])
            try conflictAndMoveToAnotherNode(lab)
            try keepARemoteWriteThroughAForcedFailover(lab)
        }
    }

    private func writeAndRead(at agent: LabNode) throws {
        let inserted = try agent.write("insert", #"{"table": "users", "values": {"id": 1, "name": "Alice"}}"#)
        #expect(try inserted.durability == "local" && agent.names(withID: 1, after: inserted.gtid) == ["Alice"])
        try agent.write("update", #"{"table": "users", "set": {"name": "Bob"}, "where_key": {"id": 1}}"#)
        let fresh = try agent.post("/query", #"{"sql": "SELECT name FROM users WHERE id = 1", "consistency": "fresh"}"#)
        #expect(fresh.rows == [["Bob"]])
        let deleted = try agent.write("delete?durability=remote", #"{"table": "users", "where_key": {"id": 1}}"#)
        #expect(try deleted.durability == "remote" && agent.names(withID: 1, after: deleted.gtid) == [])
        try commitRemotely(agent.proxyClient())
        for change in ["ADD COLUMN email VARCHAR(255)", "DROP COLUMN email"] {
            try agent.write("ddl", #"{"ddl": "ALTER TABLE users \#(change)"}"#)
        }
    }

    private func commitRemotely(_ session: SQLSession) throws {
        try session.query("SET @wolfscale_durability = 'remote'")
        #expect(try session.query("INSERT INTO users VALUES (2, 'Dan')").affectedRows == 1)
        #expect(try session.query("DELETE FROM users WHERE id = 2 RETURNING name").scalar == "Dan")
    }

    /// - Returns: The Snowflake id of the row that was inserted with the key `order`.
    private func waitWhileTheLinkIsDown(_ lab: BridgeLab) throws -> UInt64 {
        let shipped = try lab.agentA.write("insert", Self.order)
        try lab.waitUntilEqualPositions(from: lab.a)
        let session = try lab.agentA.proxyClient()
        try session.query("SET @wolfscale_durability = 'remote'")
        lab.setLink(isUp: false)

        let problem = try lab.agentA.post("/write/insert?durability=remote", Self.order, key: "order", expecting: 504)
        #expect(problem.type == "urn:wolfscale:problem:committed-locally")
        let error = #expect(throws: SQLError.self) { try session.query("INSERT INTO users VALUES (3, 'Eve')") }
        #expect(error?.errno == 8007)
        #expect(try session.query("SELECT name FROM users WHERE id = 3").scalar == "Eve")
        #expect(try lab.agentB.names(withID: #require(shipped.id), after: shipped.gtid) == ["Carol"])

        lab.setLink(isUp: true)
        _ = try Lab.eventually("COMMIT confirms the earlier write") { try session.query("COMMIT") }
        return try #require(problem.id)
    }

    private func conflictAndMoveToAnotherNode(_ lab: BridgeLab) throws {
        let (first, second) = (lab.b.nodes[0], try lab.b.addNode())
        try lab.b.restart(second)
        let (watcher, rival) = (try first.administrator(), try second.administrator())
        // The transaction holds row 3 and sleeps, until a write on the other node aborts it.
        let transaction = """
            {"operations": [{"sql": "UPDATE users SET name = 'loser' WHERE id = 3"},
              {"sql": "INSERT INTO users VALUES (4, SLEEP(60))"}]}
            """
        let output = lab.folder + "/conflict.json"
        let request = try Child(
            [
                "curl", "-s", "--json", transaction, "--oauth2-bearer", LabNode.token,
                "http://127.0.0.1:\(lab.agentB.apiPort)/write/transaction",
            ], output: .file(output))
        try Lab.eventually("the transaction holds its row") {
            try watcher.query("SELECT 1 FROM information_schema.PROCESSLIST WHERE INFO LIKE 'INSERT%'").scalar != nil
        }
        try rival.query("UPDATE shop.users SET name = 'winner' WHERE id = 3")
        try Lab.eventually("the request is answered") { request.status != nil }
        let problem = try JSONDecoder().decode(BridgeAPIAnswer.self, from: Data(contentsOf: URL(filePath: output)))
        #expect(problem.type == "urn:wolfscale:problem:retry" && problem.errno == 1213)

        // The agent learns of the unlisted node only from the listed one.
        try Lab.eventually("the agent has found the second node") {
            (try lab.site(lab.agentB)["nodes"] as? [[String: Any]])?.count == 2
        }
        try first.stop()
        let written = try lab.agentA.write("insert?durability=remote", Self.order)
        #expect(try lab.agentB.names(withID: 3, after: written.gtid) == ["winner"])
    }

    private func keepARemoteWriteThroughAForcedFailover(_ lab: BridgeLab) throws {
        let written = try lab.agentB.write("insert?durability=remote", Self.order, key: "last-order")
        lab.agentB.endAgent(SIGKILL)
        _ = try Lab.eventually("site A takes over") {
            try Lab.run(Lab.agent, ["switchover", "--force", "--yes", "--config", lab.agentA.configuration])
        }
        let replay = try lab.agentA.write("insert", Self.order, key: "last-order")
        #expect(replay.replayed == true && replay.id == written.id)
        #expect(try lab.agentA.names(withID: #require(written.id), after: written.gtid) == ["Carol"])
    }
}

/// The fields of a write's answer, a query's answer or a problem.
private struct BridgeAPIAnswer: Decodable {
    var type: String?
    var errno: Int?
    var id: UInt64?
    var gtid: String?
    var durability: String?
    var replayed: Bool?
    var rows: [[String]]?
}

extension LabNode {
    /// Repeats the request after a temporary failure, as the manual tells clients to.
    @discardableResult
    fileprivate func post(_ path: String, _ body: String, key: String? = nil, expecting status: Int = 200) throws
        -> BridgeAPIAnswer
    {
        let answer: (status: Int, body: Data) = try Lab.eventually("\(id) answers \(path)", within: .seconds(60)) {
            let answer = try http("POST", path, body: body, headers: key.map { ["Idempotency-Key": $0] } ?? [:])
            let text = String(decoding: answer.body, as: UTF8.self)
            let isTemporary = [503, 504].contains(answer.status) || text.contains("idempotency-key-in-use")
            if isTemporary, answer.status != status { throw LabError(text) }
            return answer
        }
        try #require(answer.status == status, "\(String(decoding: answer.body, as: UTF8.self))")
        return try JSONDecoder().decode(BridgeAPIAnswer.self, from: answer.body)
    }

    @discardableResult
    fileprivate func write(_ route: String, _ body: String, key: String = UUID().uuidString) throws -> BridgeAPIAnswer {
        try post("/write/" + route, body, key: key)
    }

    fileprivate func names(withID id: UInt64, after gtid: String?) throws -> [String]? {
        let after = try #require(gtid)
        return try post("/query", #"{"sql": "SELECT name FROM users WHERE id = \#(id)", "after": "\#(after)"}"#).rows?
            .flatMap { $0 }
    }
}
