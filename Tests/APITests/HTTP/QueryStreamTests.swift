import APIModel
import ClusterCore
import Foundation
import HTTPTypes
import LabSupport
import MariaDBClient
import NIOCore
import NIOHTTP1
import Statements
import Synchronization
import Testing

@testable import API

@Suite("Large answers and clients that go", .serialized) struct QueryStreamTests {
    private static let large = "SELECT seq, REPEAT('x', 100) AS x FROM seq_1_to_30000"

    private func stream(
        _ sql: String, at client: APIClient, accept: String = "application/json",
        _ read: (APIAnswer, inout StreamedBody) async throws -> Void
    ) async throws {
        try await APIClient.stream(
            port: client.port, uri: "/query", method: .post,
            headers: [.contentType: "application/json", .accept: accept],
            body: ByteBuffer(string: "{\"sql\": \(JSONValue.string(sql).text)}"), read)
    }

    private func running(_ text: String) async throws -> Int {
        let rows = try await SharedServer.server().sql(
            "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE INFO LIKE '\(text)%' AND ID <> CONNECTION_ID()")
        return Int(rows.first?.first ?? "") ?? -1
    }

    /// `DataAPITests` streams 220 MB through an agent and checks its memory.
    @Test("An answer of a hundred chunks arrives whole, as JSON and as lines")
    func large() async throws {
        try await withLeader("s_large", tables: []) { client, _, _ in
            for accept in ["application/json", "application/x-ndjson"] {
                var bytes = 0
                var rows = 0
                var tail = ""
                try await stream(Self.large, at: client, accept: accept) { answer, body in
                    #expect(answer.headers[.transferEncoding] == "chunked")
                    while let part = try await body.next() {
                        bytes += part.readableBytes
                        rows += part.occurrences(of: UInt8(ascii: "["))
                        tail = String((tail + part.suffix(80)).suffix(80))
                    }
                }
                #expect(bytes > 3_200_000)
                #expect(
                    rows == 30_000 + (accept == "application/json" ? 2 : 1), "brackets of rows, columns and the list")
                #expect(
                    tail.hasSuffix(
                        accept == "application/json"
                            ? "\"]],\"truncated\":false}" : "{\"rows\":30000,\"truncated\":false}\n"))
            }
        }
    }

    @Test("A client that reads slowly holds the server back; one that goes ends its query")
    func slowReader() async throws {
        try await withLeader("s_slow", tables: []) { client, _, _ in
            let sql = "SELECT /* slow reader */ seq, REPEAT('x', 1000) FROM seq_1_to_10000000"
            try await stream(sql, at: client) { _, body in
                _ = try await body.next()
                #expect(try await running("SELECT /* slow reader */") == 1)
            }
            try await MariaDBServer.eventually("the query has ended") {
                try await running("SELECT /* slow reader */") == 0
            }
        }
    }

    @Test("A client that goes before the first row ends its query too")
    func impatient() async throws {
        try await withLeader("s_gone", tables: []) { client, _, _ in
            let sql = "SELECT /* impatient */ SUM(a.seq * b.seq) FROM seq_1_to_1000000 a, seq_1_to_1000000 b"
            let asking = Task { try await stream(sql, at: client) { _, _ in } }
            try await MariaDBServer.eventually("the query runs") { try await running("SELECT /* impatient */") == 1 }
            asking.cancel()
            _ = await asking.result
            try await MariaDBServer.eventually("the query has ended") {
                try await running("SELECT /* impatient */") == 0
            }
        }
    }

    @Test("An error in the midst of the rows breaks a JSON answer off, and is the last line of the other")
    func midway() async throws {
        try await withLeader("s_midway", tables: []) { client, _, _ in
            // Fails at row 20,000, after many chunks have been sent.
            let sql =
                "SELECT seq, REPEAT('x', 100), IF(seq = 20000, (SELECT 1 UNION SELECT s.seq), 1) FROM seq_1_to_30000 s"
            try await stream(sql, at: client) { answer, body in
                #expect(answer.status == .ok)
                await #expect(throws: (any Error).self) { while try await body.next() != nil {} }
            }
            var tail = ""
            try await stream(sql, at: client, accept: "application/x-ndjson") { _, body in
                while let part = try await body.next() { tail = String((tail + part.suffix(400)).suffix(400)) }
            }
            let last = try #require(tail.split(separator: "\n").last)
            #expect(last.hasPrefix("{\"error\":{") && last.contains("\"errno\":1242"), "\(last)")
        }
    }

    @Test("More queries at once than sessions: all are answered")
    func many() async throws {
        try await withLeader("s_many", tables: []) { client, _, _ in
            let statuses = try await withThrowingTaskGroup(of: Int.self) { group in
                for index in 0..<60 {
                    group.addTask { Int(try await client.query("SELECT \(index), SLEEP(0.01)").status.code) }
                }
                return try await group.reduce(into: []) { $0.append($1) }
            }
            #expect(statuses == Array(repeating: 200, count: 60))
        }
    }

    @Test("Commits that wait for their quorum hold no query up")
    func heldCommits() async throws {
        try await MariaDBServer.withServer(id: 18) { server in
            try await server.sql(
                "CREATE DATABASE d; CREATE TABLE d.t (id INT PRIMARY KEY); SET GLOBAL rpl_semi_sync_master_enabled = ON"
            )
            let login = server.login(database: "d")
            let writes = SQLPool(login, size: 4)
            let queries = SQLPool(login, size: 2)
            defer {
                writes.close(interrupting: true)
                queries.close(interrupting: true)
            }
            for id in 1...3 {
                await #expect(throws: SQLError.self) {
                    try await writes.run(deadline: .milliseconds(200)) { session throws(SQLError) in
                        try session.query("INSERT INTO t VALUES (\(id))")
                    }
                }
            }
            let cluster = FakeCluster()
            cluster.state.withLock { $0.places = APIReadTargets(here: queries, leads: true) }
            try await withAPI(cluster: cluster) { client in
                let answer = try await client.query("SELECT COUNT(*) FROM t")
                #expect(answer.text.contains("\"rows\":[[0]]"), "\(answer.text)")
            }
            try await server.sql("SET GLOBAL rpl_semi_sync_master_enabled = OFF")
        }
    }
}

extension ByteBuffer {
    fileprivate func suffix(_ count: Int) -> String { String(decoding: readableBytesView.suffix(count), as: UTF8.self) }

    /// Uses `memchr`, since a loop over every byte takes many seconds in a debug build.
    fileprivate func occurrences(of byte: UInt8) -> Int {
        withUnsafeReadableBytes { bytes in
            guard let base = bytes.baseAddress else { return 0 }
            var (count, offset) = (0, 0)
            while let found = memchr(base + offset, Int32(byte), bytes.count - offset) {
                (count, offset) = (count + 1, UnsafeRawPointer(found) - base + 1)
            }
            return count
        }
    }
}

@Suite("Where a query goes") struct QueryDestinationTests {
    @Test("The proxy's rules", arguments: [false, true], [false, true])
    func places(hasLeader: Bool, allowsStale: Bool) throws {
        let after = try #require(GTIDPosition("0-1-7"))
        func place(
            _ route: StatementRoute, _ consistency: ReadConsistency, _ after: GTIDPosition = .init(), here: Bool = true
        ) -> APIQueryDestination {
            APIQueryDestination(
                route, consistency, after: after,
                .init(
                    isReadableHere: here, leadsHere: false, hasLeaderElsewhere: hasLeader, allowsStaleReads: allowsStale
                ))
        }
        let away: APIQueryDestination = hasLeader ? .leader : .nowhere
        let mayStay = hasLeader || allowsStale
        #expect(place(.replica, .causal, after) == (mayStay ? .here(waitingFor: after) : .nowhere))
        #expect(place(.replica, .eventual) == (mayStay ? .here(waitingFor: nil) : .nowhere))
        #expect(place(.replica, .leader) == away)
        #expect(place(.leader, .eventual) == away)
        #expect(place(.anywhere, .causal) == (hasLeader ? .leader : allowsStale ? .here(waitingFor: nil) : .nowhere))
        #expect(place(.replica, .causal, here: false) == away)
    }

    @Test("A named state is waited for, whatever the node's default is")
    func namedState() throws {
        func request(_ more: String = "") throws -> APIQueryRequest {
            try APIQueryRequest(try JSONValue(body: Array(#"{"sql": "SELECT 1"\#(more)}"#.utf8)))
        }
        let named = try request(#", "after": "0-1-42""#)
        #expect(named.consistency(nodeDefault: .eventual) == .causal)
        #expect(named.consistency(nodeDefault: .leader) == .leader)
        #expect(try request().consistency(nodeDefault: .eventual) == .eventual)
        #expect(try request(#", "consistency": "leader""#).consistency(nodeDefault: .eventual) == .leader)
    }

    @Test("The leader itself reads everything, and waits for nothing")
    func leading() throws {
        let after = try #require(GTIDPosition("0-1-7"))
        for consistency in ReadConsistency.allCases {
            for route in [StatementRoute.replica, .anywhere, .asBefore, .leader] {
                let availability = APIQueryDestination.ReadAvailability(
                    isReadableHere: true, leadsHere: true, hasLeaderElsewhere: false, allowsStaleReads: false)
                #expect(APIQueryDestination(route, consistency, after: after, availability) == .here(waitingFor: nil))
            }
        }
    }

    @Test("A replica that does not get there in time passes the query on, once; an uncertain leader answers nothing")
    func behind() async throws {
        try await withLeader("p_behind", tables: []) { client, cluster, _ in
            var configuration = HTTPAPIConfiguration()
            configuration.data.causalTimeout = .milliseconds(50)
            let replica = FakeCluster()
            let port = client.port
            let here = cluster.state.withLock { $0.places.here }
            let target = LeaderAPITarget(baseURL: "http://127.0.0.1:\(port)", secret: "unused")
            replica.state.withLock { $0.places = APIReadTargets(here: here, leader: target) }
            try await withAPI(configuration, cluster: replica) { follower in
                let here = try await follower.query("SELECT 1")
                #expect(here.status == .ok)
                // The leader knows no such secret: that it says so shows that it was asked.
                #expect(try await follower.query("SELECT 1", #""after": "0-1-99999999""#).status == .unauthorized)
                #expect(try await follower.query("SELECT 1", #""consistency": "leader""#).status == .unauthorized)
                #expect(
                    try await follower.query(
                        "SELECT 1", #""consistency": "leader""#, headers: [.forwardedBy: "another"]
                    ).status
                        == .serviceUnavailable)
            }
            cluster.state.withLock { $0.holdsLease = false }
            #expect(try await client.query("SELECT 1").status == .ok)
            let uncertain = try await client.query("SELECT 1", #""consistency": "leader""#)
            #expect(uncertain.status == .serviceUnavailable)
        }
    }
}
