import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Synchronization
import Testing

/// The shipped configuration, with only its addresses replaced. `WOLFSCALE_LAB_SWITCHOVERS` sets the number of moves.
/// Without it, site b is an ordinary server.
@Suite(.serialized) struct HAProxyTests {
    private static let measuredSwitchovers: Int? = ProcessInfo.processInfo.environment["WOLFSCALE_LAB_SWITCHOVERS"]
        .flatMap { Int($0) }
    /// An odd number leaves the drill to site a, which HAProxy prefers while no agent answers.
    private static let switchovers: Int = measuredSwitchovers ?? 3

    /// Inserts rows through HAProxy, and reconnects after each error, as a connection pool does.
    private final class Writer: Sendable {
        struct Record {
            var failures = 0
            var confirmed: [(at: ContinuousClock.Instant, node: String)] = []
            var isStopped = false
        }

        let record = Mutex(Record())

        init(port: Int) {
            Thread.detachNewThread { [self] in
                var (session, id): (SQLSession?, Int) = (nil, 0)
                while !record.withLock(\.isStopped) {
                    id += 1
                    do {
                        let open = try session ?? connect(to: port)
                        session = open
                        let insert = "INSERT INTO appends VALUES (\(id), @@wsrep_node_name, '') RETURNING node"
                        let node = try open.query(insert).scalar ?? ""
                        record.withLock { $0.confirmed.append((.now, node)) }
                    } catch {
                        record.withLock { $0.failures += 1 }
                        session = nil
                    }
                    // Every tenth write also needs a new connection.
                    if id % 10 == 0 { session = nil }
                    usleep(20_000)
                }
            }
        }

        func awaitWrites(_ count: Int, at node: String) throws {
            let before = record.withLock(\.confirmed.count)
            try Lab.eventually("\(count) writes arrive at \(node)") {
                record.withLock { $0.confirmed.dropFirst(before).count { $0.node == node } } >= count
            }
        }
    }

    private static func connect(to port: Int) throws -> SQLSession {
        try SQLSession(
            SQLConfiguration(
                address: .tcp(host: "127.0.0.1", port: port), user: LabNode.user, password: LabNode.password,
                database: LabNode.schema, readTimeout: .seconds(30)))
    }

    private func configuration(for lab: BridgeLab, writes: Int, reads: Int) throws -> String {
        let shipped = try String(
            contentsOfFile: Lab.repository + "/topologies/galera-bridge/haproxy.cfg", encoding: .utf8)
        var text =
            shipped.split(separator: "\n").filter { !$0.contains(#/server [ab][23] /#) }.joined(separator: "\n") + "\n"
        for (net, node, agent) in [("10.0.1", lab.a.nodes[0], lab.agentA), ("10.0.2", lab.b.nodes[0], lab.agentB)] {
            text.replace("\(net).11:3306", with: node.address)
            text.replace("\(net).10:8080", with: "127.0.0.1:\(agent.apiPort)")
            text.replace("\(net).10 port 8080", with: "127.0.0.1 port \(agent.apiPort)")
        }
        text.replace("bind :3306", with: "bind 127.0.0.1:\(writes)")
        text.replace("bind :3307", with: "bind 127.0.0.1:\(reads)")
        try #require(!text.contains("10.0."), "an address of the example is left")
        // A second send fails only if a full node closes the connection first, which this test would rarely see.
        #expect(text.ranges(of: "tcp-check send").count == 1)
        try text.write(toFile: lab.folder + "/haproxy.cfg", atomically: true, encoding: .utf8)
        return lab.folder + "/haproxy.cfg"
    }

    @Test(.needs(.program("haproxy"))) func writesFollowEachSwitchoverAndOutliveTheAgents() throws {
        let lab = try BridgeLab(
            name: "haproxy", nodes: 1, timeouts: GaleraCluster.patient,
            ordinary: Self.measuredSwitchovers == nil ? ["b"] : [])
        try BridgeTests.run(lab) {
            try lab.start()
            try BridgeWorkload.prepare(lab.a)
            try lab.a.nodes[0].execute("CREATE USER haproxy@'127.0.0.1'")
            try lab.waitUntilEqualPositions(from: lab.a)
            let (writes, reads) = (try FreePort.take(), try FreePort.take())
            let haproxy = try Child(
                ["haproxy", "-db", "-f", try configuration(for: lab, writes: writes, reads: reads)],
                output: .file(lab.folder + "/haproxy.log"))
            defer { haproxy.end() }
            let writer = Writer(port: writes)
            defer { writer.record.withLock { $0.isStopped = true } }
            func reader() throws -> String? { try Self.connect(to: reads).query("SELECT @@wsrep_node_name").scalar }
            try writer.awaitWrites(50, at: "a1")

            var (primary, standby) = ((lab.agentA, "a1"), (lab.agentB, "b1"))
            var pauses: [Duration] = []
            for _ in 0..<Self.switchovers {
                let before = writer.record.withLock(\.confirmed.count)
                try lab.switchOver(to: standby.0, at: primary.0)
                swap(&primary, &standby)
                try writer.awaitWrites(50, at: primary.1)
                let times = writer.record.withLock { $0.confirmed.dropFirst(before - 1).map(\.at) }
                pauses.append(zip(times.dropFirst(), times).map(-).max() ?? .zero)
                try lab.waitUntil(standby.0, is: "replica")
                try Lab.eventually("site a serves the reads") { try reader() == "a1" }
            }
            Lab.tell("writes paused for \(pauses.sorted().map { Int($0 / .milliseconds(1)) }) ms")

            // From here on the standby site is writable too, and must get no write.
            _ = try Lab.eventually("a drill begins", every: .milliseconds(200)) {
                try Lab.run(Lab.agent, ["drill", "start", "--yes", "--config", standby.0.configuration], expecting: 0)
            }
            let beforeDrill = writer.record.withLock(\.confirmed.count)
            let failures = writer.record.withLock(\.failures)
            for signal in [SIGTERM, SIGKILL] {
                primary.0.endAgent(signal)
                try writer.awaitWrites(100, at: primary.1)
                if signal == SIGKILL {
                    standby.0.endAgent()
                    try writer.awaitWrites(100, at: primary.1)
                }
                try primary.0.start(.again)
                try lab.waitUntil(primary.0, is: "primary")
                try writer.awaitWrites(50, at: primary.1)
            }
            #expect(writer.record.withLock(\.failures) == failures)
            #expect(writer.record.withLock { $0.confirmed.dropFirst(beforeDrill).allSatisfy { $0.node == primary.1 } })
            writer.record.withLock { $0.isStopped = true }
            try aFullNodeKeepsItsSessions(primary.1 == "a1" ? lab.a.nodes[0] : lab.b.nodes[0], port: writes)
        }
    }

    private func aFullNodeKeepsItsSessions(_ node: GaleraNode, port: Int) throws {
        let (administrator, session) = (try node.administrator(), try Self.connect(to: port))
        func refusals() throws -> Int {
            try administrator.query("SHOW STATUS LIKE 'Connection_errors_max_connections'").rows.first?[1].flatMap {
                Int($0)
            } ?? 0
        }
        try administrator.query("SET GLOBAL max_connections = 20")
        var held: [SQLSession] = []
        // With the administrator's slot taken too, the node refuses a client before its greeting.
        for takesReserve in [false, true] {
            while let next = try? takesReserve ? node.administrator() : node.client() { held.append(next) }
            let before = try refusals()
            try Lab.eventually("HAProxy's checks are refused") { try refusals() >= before + 5 }
            try session.query("DO 1")
        }
    }
}
