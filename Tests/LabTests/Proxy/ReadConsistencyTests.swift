import Foundation
import LabSupport
import MariaDBClient
import Synchronization
import Testing

/// What a read sees of the writes on other connections.
@Suite(.serialized)
struct ReadConsistencyTests {
    /// The long timeout keeps reads local on a busy machine.
    private static let settings = LabCluster.patientElections.merging([
        "proxy": ["enabled = true", "causal_timeout_ms = 30000"]
    ]) { $1 }
    private static let link = Line(delay: .milliseconds(15))
    private static let timeouts = "wolfscale_proxy_read_waits_total{outcome=\"timed_out\"}"
    private static let requests = "wolfscale_proxy_position_requests_total"

    @Test func atAFollower() throws {
        try LabTests.withCluster("reads-follower", settings: Self.settings) { cluster in
            let (follower, other) = (try cluster.followers()[0], try cluster.followers()[1])
            try requireCausalReads(at: follower)
            try requireFreshReads(at: follower, writer: cluster.leader().proxyClient())
            try follower.proxyClient().query("UPDATE t SET v = -1")
            try cluster.switchOver(to: other)
            #expect(try readLocally(follower.proxyClient()) == "-1")
        }
    }

    @Test func atAStandbySite() throws {
        try BridgeTests.withBridge("reads-standby", nodes: 2, settings: Self.settings, wan: Self.link) { lab in
            let source = try #require(try lab.nodeInUse(lab.agentA))
            let direct = try #require(lab.a.nodes.first { $0 !== source }).client()
            try requireCausalReads(at: lab.agentB)
            try requireFreshReads(at: lab.agentB, writer: direct)

            let atPrimary = try lab.agentA.proxyClient()
            try atPrimary.query("SET @wolfscale_consistency = 'fresh'")
            for value in 1...200 {
                try direct.query("UPDATE t SET v = \(value)")
                #expect(try atPrimary.query("SELECT v FROM t").scalar == "\(value)")
            }

            try lab.switchOver(to: lab.agentB, at: lab.agentA)
            try lab.waitUntil(lab.agentA, is: "replica")
            try requireCausalReads(at: lab.agentA)
            // This write stays on one node, so nobody may wait for it.
            let writer = try lab.agentA.proxyClient()
            try writer.query("CREATE TABLE local (id INT) ENGINE=MyISAM")
            try writer.query("INSERT INTO local VALUES (1)")
            try requireFreshReads(at: lab.agentA, writer: lab.agentB.proxyClient())
            #expect(try readLocally(lab.agentA.proxyClient()) != nil)
        }
    }

    @Test func whileAStandbySiteLagsAndThenLosesItsLink() throws {
        let settings = LabCluster.patientElections.merging([
            "proxy": ["enabled = true", "tunnel = true", "failover_wait_ms = 3000"]
        ]) {
            $1
        }
        try BridgeTests.withBridge("reads-lag", nodes: 1, settings: settings, wan: Self.link) { lab in
            let writer = try Lab.eventually("the proxy accepts a client") { try lab.agentB.proxyClient() }
            _ = try Lab.eventually("the proxy has a leader") {
                try writer.query("CREATE TABLE t (id INT PRIMARY KEY, v INT)")
            }
            try writer.query("INSERT INTO t VALUES (1, 0)")
            try lab.waitUntilEqualPositions(from: lab.a)
            try requireSharedRequests(at: lab.agentB)
            let blocker = try lab.b.nodes[0].administrator()
            try blocker.query("BEGIN")
            try blocker.query("SELECT * FROM shop.t FOR UPDATE")
            try writer.query("UPDATE t SET v = 1")

            let readers = try ["session", "causal", "fresh"].map { mode in
                let session = try lab.agentB.proxyClient()
                try session.query("SET @wolfscale_consistency = '\(mode)'")
                return session
            }
            func values() -> [String?] { readers.map { try? $0.query("SELECT v FROM t").scalar } }
            #expect(values() == ["0", "1", "1"])
            lab.setLink(isUp: false)
            try Lab.eventually("only the fresh read fails") { values() == ["0", "0", nil] }
            let waits = try lab.agentB.metric(Self.timeouts)
            try readers[1].query("SELECT v FROM t")
            #expect(try lab.agentB.metric(Self.timeouts) == waits, "only the first read waits")
            lab.setLink(isUp: true)
            try Lab.eventually("the primary site answers again") { values() == ["0", "1", "1"] }
            try blocker.query("ROLLBACK")
            try Lab.eventually("reads are local again") { try readLocally(readers[1]) == "1" }
        }
    }

    private func requireCausalReads(at proxy: LabNode) throws {
        let reader = try Lab.eventually("the proxy accepts a client") { try proxy.proxyClient() }
        _ = try Lab.eventually("reads are local") { try readLocally(reader, "SELECT seq FROM seq_1_to_1") }
        try proxy.proxyClient().query("CREATE OR REPLACE TABLE t (id INT PRIMARY KEY, v INT)")
        #expect(try readLocally(reader) == nil)
        try proxy.proxyClient().query("CREATE OR REPLACE PROCEDURE save(n INT) REPLACE INTO t VALUES (1, n)")
        try proxy.proxyClient().query(
            "CREATE OR REPLACE FUNCTION saved(n INT) RETURNS INT DETERMINISTIC BEGIN UPDATE t SET v = n; RETURN n; END")
        let writes = [
            "REPLACE INTO t VALUES (1, ?)", "BEGIN; UPDATE t SET v = ?; COMMIT", "CALL save(?)", "SELECT saved(?)",
            "REPLACE INTO t VALUES (1, ?) RETURNING id", "SET autocommit = 0; UPDATE t SET v = ?; SET autocommit = 1",
            "BEGIN; UPDATE t SET v = ?; BEGIN", "SET session_track_system_variables = ''; UPDATE t SET v = ?",
            "LOCK TABLES t WRITE; UPDATE t SET v = ?; UNLOCK TABLES", "BEGIN; UPDATE t SET v = ?; CHECK TABLE t",
        ]
        for (value, write) in (writes + writes + writes).enumerated() {
            let writer = try proxy.proxyClient()
            for statement in write.split(separator: ";") {
                try writer.query(String(statement.replacing("?", with: "\(value)")))
            }
            writer.close()
            #expect(try readLocally(reader) == "\(value)", "\(write)")
        }
    }

    private func requireFreshReads(at proxy: LabNode, writer: SQLSession) throws {
        let read = "SELECT v FROM t"
        let ways = [
            ("SET @wolfscale_consistency = 'fresh'", read), ("SET wsrep_sync_wait = 1", read),
            ("SET @@wsrep_sync_wait = 15", read), ("DO 0", "SET STATEMENT wsrep_sync_wait = 1 FOR " + read),
        ]
        for (setting, query) in ways {
            let reader = try proxy.proxyClient()
            try reader.query(setting)
            for value in 100..<110 {
                try writer.query("UPDATE t SET v = \(value)")
                #expect(try readLocally(reader, query) == "\(value)", "\(setting)")
            }
            try reader.query("SET wsrep_sync_wait = 0, @wolfscale_consistency = 'causal'")
            let before = try proxy.metric(Self.requests)
            try reader.query(read)
            #expect(try proxy.metric(Self.requests) == before, "\(setting)")
        }
    }

    private func requireSharedRequests(at proxy: LabNode) throws {
        let (clients, reads) = (32, 20)
        let before = try proxy.metric(Self.requests)
        let finished = DispatchGroup()
        let answers = Mutex(0)
        for _ in 0..<clients {
            finished.enter()
            Thread {
                let session = try? proxy.proxyClient()
                let count = (0..<reads).count { _ in
                    (try? session?.query("SET STATEMENT wsrep_sync_wait = 1 FOR SELECT v FROM t").scalar) == "0"
                }
                answers.withLock { $0 += count }
                finished.leave()
            }.start()
        }
        finished.wait()
        let (answered, requests) = (answers.withLock { $0 }, Int(try proxy.metric(Self.requests) - before))
        print("\(answered) fresh reads made \(requests) requests")
        #expect(answered == clients * reads && (reads..<answered).contains(requests))
    }

    private func readLocally(_ session: SQLSession, _ query: String = "SELECT v FROM t") throws -> String? {
        let value = try session.query(query).scalar
        let route = try session.query("SHOW WOLFSCALE ROUTE")
        guard route.scalar == "follower" else { throw LabError("\(query) was not local: \(route.rows)") }
        return value
    }
}
