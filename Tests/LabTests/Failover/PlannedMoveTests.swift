import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Synchronization
import Testing

/// Planned moves are invisible to short transactions. `WOLFSCALE_MOVES` sets how many moves each test makes.
@Suite(.serialized)
struct PlannedMoveTests {
    /// Long limits, because a busy machine can stall any transaction.
    private static let proxy = ["proxy": ["enabled = true", "failover_wait_ms = 60000", "drain_timeout_ms = 10000"]]
    private static let moves = ProcessInfo.processInfo.environment["WOLFSCALE_MOVES"].flatMap { Int($0) } ?? 4

    @Test func onABridge() throws {
        try BridgeTests.withBridge("moves-bridge", nodes: 1, settings: Self.proxy) { lab in
            let agents = [lab.agentA, lab.agentB]
            try requireNoErrors(of: agents.map { agent in { try agent.proxyClient() } }) { number in
                try lab.switchOver(to: agents[number % 2], at: agents[1 - number % 2])
            }
        }
    }

    @Test func inACluster() throws {
        let settings = LabCluster.patientElections.merging(Self.proxy) { $0 + $1 }
        try LabTests.withCluster("moves-cluster", settings: settings) { cluster in
            let leader = try cluster.leader()
            try leader.administrator().query("GRANT SELECT ON mysql.global_priv TO router@'%' IDENTIFIED BY 'routes'")
            let standalone = try StandaloneProxy(
                in: cluster.folder, member: leader, user: "router", password: "routes",
                more: ["failover_wait_ms = 60000"])
            defer { standalone.end() }
            let members: [Connect] = cluster.nodes.map { node in { try node.proxyClient() } }
            try requireNoErrors(of: members + [{ try standalone.client() }]) { _ in
                try cluster.switchOver(to: try cluster.followers()[0])
                try cluster.waitUntilComplete(allowingLag: true)
            }
        }
    }

    @Test func betweenSites() throws {
        let settings = LabCluster.patientElections.merging(Self.proxy) { $0 + $1 }
        try LabTests.withCluster("moves-sites", nodes: 0, settings: settings) { cluster in
            let lab = try SiteLab(cluster, witness: false)
            let sites = ["east", "west"]
            let hosts = sites.map { lab.hosts($0)[1] }
            try requireNoErrors(of: hosts.map { host in { try host.proxyClient() } }) { number in
                try cluster.command(hosts[0], ["switchover", "--site", sites[number % 2]])
                try lab.requireVoters(at: sites[number % 2])
            }
        }
    }

    private typealias Connect = @Sendable () throws -> SQLSession

    private final class Client: Sendable {
        let state = Mutex((commits: 0, error: nil as String?, isStopped: false))

        /// The sleeps are the application's own work, so that nearly every move meets an open transaction.
        func run(_ connect: Connect) {
            do {
                let session = try Lab.eventually("the proxy accepts a client") { try connect() }
                let statements = [
                    "SET TRANSACTION ISOLATION LEVEL READ COMMITTED", "BEGIN", "INSERT INTO saved VALUES (NULL)",
                    "COMMIT",
                ]
                while !state.withLock({ $0.isStopped }) {
                    for statement in statements {
                        usleep(30_000)
                        try session.query(statement)
                    }
                    state.withLock { $0.commits += 1 }
                }
            } catch { state.withLock { $0.error = "\(error)" } }
        }

        func awaitCommit() throws {
            let before = state.withLock { $0.commits }
            try Lab.eventually("a client commits") { state.withLock { $0.commits > before || $0.error != nil } }
            if let error = state.withLock({ $0.error }) { throw LabError("a client failed: \(error)") }
        }
    }

    private func requireNoErrors(of proxies: [Connect], move: (Int) throws -> Void) throws {
        try proxies[0]().query("CREATE TABLE saved (id INT AUTO_INCREMENT PRIMARY KEY)")
        let clients = proxies.map { connect in
            let client = Client()
            Thread { client.run(connect) }.start()
            return client
        }
        defer { for client in clients { client.state.withLock { $0.isStopped = true } } }
        for client in clients { try client.awaitCommit() }
        for number in 1...Self.moves {
            try move(number)
            for client in clients { try client.awaitCommit() }
        }
    }
}
