import Foundation
import Glibc
import MariaDBClient

/// Runs drills at the standby site of a bridge, while production writes at the primary site.
///
/// Each drill must cause no error in production, and must end with the same rows and definitions on all nodes.
public final class DrillLab {
    /// What the test clients do.
    public enum Writes: String, CaseIterable, Sendable {
        case rows, cascades, sequences, ddl

        public var statements: [String] {
            switch self {
            case .rows:
                [
                    "UPDATE counters SET value = -1", "DELETE FROM appends ORDER BY id LIMIT 5",
                    "INSERT INTO appends SELECT id + 20, 'test', 'drill' FROM appends ORDER BY id DESC LIMIT 20",
                    "INSERT INTO customers VALUES (2147483000, 'drill')", "UPDATE keyless SET n = n + 1 LIMIT 3",
                ]
            case .cascades: ["DELETE FROM customers WHERE id <= 20", "UPDATE customers SET id = 900 WHERE id = 50"]
            case .sequences: ["SELECT NEXTVAL(numbers)", "SELECT SETVAL(numbers, 5000000)"]
            case .ddl:
                [
                    "ALTER TABLE orders ADD COLUMN drill INT DEFAULT 1", "RENAME TABLE keyless TO renamed",
                    "TRUNCATE counters", "DROP TABLE aria",
                    "CREATE SERVER drill FOREIGN DATA WRAPPER mysql OPTIONS (HOST 'drill.invalid')", "DROP VIEW names",
                    "CREATE TABLE scratch SELECT * FROM customers",
                    "CREATE DATABASE drill", "CREATE USER drill@'%' IDENTIFIED BY 'drill'",
                    "CREATE TRIGGER shout BEFORE INSERT ON appends FOR EACH ROW SET NEW.note = 'drill'",
                    "CREATE EVENT drill ON SCHEDULE EVERY 1 SECOND DO DELETE FROM customers",
                ]
            }
        }
    }

    public enum Interruption: String, CaseIterable, Sendable {
        case agentKilledWhileOpen, agentKilledWhileDiscarding, primarySiteLost
    }

    public let bridge: BridgeLab
    private let workload: BridgeWorkload

    /// The tables that ``Writes`` change, besides those of ``BridgeWorkload``.
    static let schema: [String] = [
        "CREATE TABLE customers (id INT AUTO_INCREMENT PRIMARY KEY, name VARCHAR(40))",
        """
        CREATE TABLE orders (id INT PRIMARY KEY, customer INT,
            FOREIGN KEY (customer) REFERENCES customers (id) ON DELETE CASCADE ON UPDATE CASCADE)
        """,
        "CREATE TABLE keyless (n INT)", "CREATE TABLE aria (n INT) ENGINE=Aria", "CREATE SEQUENCE numbers NOCACHE",
        "CREATE VIEW names AS SELECT name FROM customers",
        "INSERT INTO customers SELECT seq, CONCAT('customer ', seq) FROM seq_1_to_100",
        "INSERT INTO orders SELECT seq, 1 + seq MOD 100 FROM seq_1_to_1000",
        "INSERT INTO keyless SELECT seq MOD 3 FROM seq_1_to_10",
    ]

    private static let definitions = [
        "SELECT SCHEMA_NAME FROM information_schema.SCHEMATA",
        "SELECT TABLE_NAME, COLUMN_NAME FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = 'shop'",
        "SELECT TRIGGER_NAME FROM information_schema.TRIGGERS WHERE TRIGGER_SCHEMA = 'shop'",
        "SELECT EVENT_NAME FROM information_schema.EVENTS", "SELECT User FROM mysql.user WHERE User = 'drill'",
        "SELECT Server_name FROM mysql.servers", "SELECT next_not_cached_value FROM shop.numbers",
        "SELECT TABLE_NAME FROM information_schema.TABLES WHERE AUTO_INCREMENT > 1000000",
    ]

    public static func run(
        nodes: Int = 1, witness: Bool = false, ordinary: Set<String> = [], settings: [String: [String]] = [:],
        _ body: (DrillLab) throws -> Void
    ) throws {
        let elections = ["election_timeout_min_ms = 4000", "election_timeout_max_ms = 6000"]
        let bridge = try BridgeLab(
            name: "drill", nodes: nodes, witness: witness,
            settings: settings.merging(["proxy": ["enabled = true"], "cluster": elections]) { own, _ in own },
            timeouts: GaleraCluster.patient, ordinary: ordinary)
        defer { bridge.remove() }
        do {
            let lab = try DrillLab(bridge)
            defer { lab.workload.stop() }
            try body(lab)
        } catch {
            bridge.printLogs()
            throw error
        }
    }

    private init(_ bridge: BridgeLab) throws {
        self.bridge = bridge
        workload = BridgeWorkload(lab: bridge, clients: 1, restMicroseconds: 10_000)
        try bridge.start()
        try BridgeWorkload.prepare(bridge.a)
        try execute(Self.schema, at: bridge.a.nodes[0])
        workload.start()
        try awaitProduction()
        try bridge.waitUntilEqualPositions(from: bridge.a)
    }

    @discardableResult
    public func wolfscale(_ command: String, at agent: LabNode, expecting status: Int32? = 0) throws -> String {
        let arguments = command.components(separatedBy: " ") + ["--config", agent.configuration]
        return try Lab.run(Lab.agent, arguments, expecting: status, within: .seconds(300)).output
    }

    /// Runs statements in one session of an administrator.
    public func execute(_ statements: [String], at node: GaleraNode) throws {
        let session = try node.administrator()
        defer { session.close() }
        for statement in ["USE shop"] + statements { try session.query(SQL(unchecked: statement)) }
    }

    /// Runs a whole drill.
    ///
    /// - Parameter whileOpen: Runs after the test's writes.
    /// - Returns: The report that `wolfscale drill end --json` prints.
    @discardableResult
    public func drill(_ writes: [Writes], _ interruption: Interruption? = nil, whileOpen: () throws -> Void = {}) throws
        -> [String: Any]
    {
        try waitUntilHealthy()
        let primary = try bridge.primary()
        let (agent, cluster) = (
            bridge.otherAgent(than: primary.agent), primary.cluster === bridge.a ? bridge.b : bridge.a
        )
        let refusedBefore = workload.refused
        try wolfscale("drill start --yes", at: agent)
        try execute(
            ["SELECT NEXTVAL(numbers)", "UPDATE customers SET name = RAND() WHERE id = 10"],
            at: primary.cluster.nodes[0])
        try requireWritable(cluster)
        let port = try testClientPort(of: agent)
        try writeAsTestClient(at: port)
        for (index, kind) in writes.enumerated() {
            try execute(kind.statements, at: cluster.nodes[index % cluster.nodes.count])
        }
        try awaitProduction()
        try whileOpen()
        switch interruption {
        case nil: break
        case .agentKilledWhileOpen:
            try restart(agent)
            try Lab.eventually("the drill is open again") {
                try wolfscale("drill status", at: agent).contains("connect to")
            }
            try requireWritable(cluster)
            try writeAsTestClient(at: port)
        case .agentKilledWhileDiscarding:
            try wolfscale("drill end --no-wait", at: agent)
            usleep(.random(in: 0...300_000))
            try restart(agent)
        case .primarySiteLost: try lose(primary, to: agent)
        }
        let output = try wolfscale("drill end --json", at: agent)
        let report = try JSONSerialization.jsonObject(with: Data(output.utf8)) as? [String: Any] ?? [:]
        guard (try? testClient(at: port)) == nil else { throw LabError("the drill's address still works") }
        guard interruption == .primarySiteLost || report["sites_equal"] as? Bool == true else {
            throw LabError("the sites were not found equal: \(output)")
        }
        guard interruption == .primarySiteLost || workload.refused == refusedBefore else {
            throw LabError("production has had errors: \(workload.refused), before the drill \(refusedBefore)")
        }
        try requireEqual()
        return report
    }

    private func testClientPort(of agent: LabNode) throws -> Int {
        try Lab.eventually("the drill has an address") {
            let output = try wolfscale("drill status --json", at: agent)
            let status = try JSONSerialization.jsonObject(with: Data(output.utf8)) as? [String: Any]
            return (status?["address"] as? String)?.split(separator: ":").last.flatMap { Int($0) }
        }
    }

    private func testClient(at port: Int) throws -> SQLSession {
        try SQLSession(
            SQLConfiguration(
                address: .tcp(host: "127.0.0.1", port: port), user: LabNode.user, password: LabNode.password,
                database: LabNode.schema, readTimeout: .seconds(30)))
    }

    /// The large value fills the buffers of the agent, which forwards the connection, in both directions.
    private func writeAsTestClient(at port: Int) throws {
        let session = try Lab.eventually("the drill's address works") { try testClient(at: port) }
        defer { session.close() }
        try session.query("UPDATE customers SET name = 'forwarded' WHERE id = 98")
        let large = String(repeating: "0123456789", count: 400_000)
        guard try session.query("SELECT \(literal: large) AS large").scalar == large else {
            throw LabError("the drill's address has changed a value")
        }
    }

    private func restart(_ agent: LabNode) throws {
        agent.endAgent(SIGKILL)
        try agent.start(.again)
        _ = try Lab.eventually("\(agent.id) answers") { try agent.status() }
    }

    /// Kills the primary site, and lets it rejoin after the other has taken over.
    private func lose(_ primary: (agent: LabNode, cluster: GaleraCluster), to standby: LabNode) throws {
        primary.agent.endAgent(SIGKILL)
        for node in primary.cluster.nodes { node.kill() }
        if bridge.witness == nil {
            _ = try Lab.eventually("the takeover is forced", every: .milliseconds(500)) {
                try wolfscale("switchover --force --yes", at: standby)
            }
        }
        try bridge.waitUntil(standby, is: "primary")
        try awaitProduction()
        try primary.cluster.startAfterLoss()
        try primary.agent.start(.again)
        try Lab.eventually("the former primary site follows", within: .seconds(180), every: .milliseconds(500)) {
            let state = try primary.agent.status().database.state
            if state == "diverged" { try wolfscale("orphans discard --yes", at: primary.agent) }
            return state == "replica"
        }
    }

    private func waitUntilHealthy() throws {
        for agent in [bridge.agentA, bridge.agentB] {
            try Lab.eventually("\(agent.id) sees a healthy bridge", every: .milliseconds(200)) {
                let status = try wolfscale("status", at: agent)
                guard status.hasPrefix("Healthy") else { throw LabError(status) }
                return true
            }
        }
    }

    /// An administrator could write in spite of `read_only`, so this tries it as the application.
    private func requireWritable(_ cluster: GaleraCluster) throws {
        for node in cluster.nodes {
            let session = try node.client()
            defer { session.close() }
            // A node that has missed a probe opens a moment after the others.
            _ = try Lab.eventually("\(node.name) takes test writes") {
                try session.query("UPDATE customers SET name = @@wsrep_node_name WHERE id = 99")
            }
        }
    }

    private func awaitProduction() throws {
        let before = workload.acknowledgedCount
        try Lab.eventually("production writes") { workload.acknowledgedCount > before + 30 }
    }

    private func requireEqual() throws {
        try waitUntilHealthy()
        try workload.whilePaused {
            try bridge.waitUntilEqualPositions(from: bridge.primary().cluster)
            try bridge.requireEqual()
            try bridge.requireNoRowDifferenceReported()
            _ = try BridgeAudit(lab: bridge, workload: workload).requireNothingLost()
        }
        let nodes = bridge.clusters.flatMap(\.nodes)
        for query in Self.definitions {
            let answers = try nodes.map { try $0.execute(query).rows.map { "\($0)" }.sorted() }
            guard Set(answers).count == 1 else { throw LabError("the nodes differ in \(query): \(answers)") }
        }
        guard try nodes[0].execute("SELECT 1 FROM shop.appends WHERE note = 'drill'").rows.isEmpty else {
            throw LabError("a test row has reached production")
        }
    }
}
