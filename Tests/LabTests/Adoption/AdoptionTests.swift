import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// Servers with data become clusters.
    @Suite struct AdoptionTests {
        /// A server as a distribution sets it up, with every kind of object, and clients that write until the last moment.
        @Test func aServerWithDataBecomesAClusterAndAServerAgain() throws {
            try LabTests.withCluster("adoption", nodes: 0, settings: LabCluster.quickElections) { cluster in
                let server = try OrdinaryServer(cluster.folder + "/old", options: Self.options, installs: true)
                defer { server.end() }
                let port = server.port
                let administrator = try server.session()
                for statement in Self.objects { try administrator.query(statement) }
                try administrator.query("CREATE USER \(LabNode.user)@'%' IDENTIFIED BY '\(LabNode.password)'")
                try administrator.query("GRANT ALL ON shop.* TO \(LabNode.user)@'%'")

                let file = cluster.folder + "/adopted.toml"
                let arguments = [
                    "init", "--node-id", "node-1", "--output", file, "--data-dir", cluster.folder + "/node-1/data",
                    "--adopt", cluster.folder + "/old/data", "--socket", server.socket, "--owner", NSUserName(),
                ]
                let plan = try Lab.run(Lab.agent, arguments + ["--dry-run"]).output
                #expect(
                    plan.contains("Clients cannot write") && !FileManager.default.fileExists(atPath: file), "\(plan)")

                let first = try cluster.addNode()
                let writers = AdoptionWriter(port: port)
                writers.start()
                try Lab.eventually("clients write") { writers.confirmed > 50 }
                let output = try Lab.run(Lab.agent, arguments + ["--yes"]).output
                #expect(output.contains("now start the agent"), "\(output)")
                let options = try String(contentsOfFile: file, encoding: .utf8)
                #expect(options.contains("max_allowed_packet=33554432") && options.contains("event_scheduler=OFF"))
                // Without the plugin, the server would not know its options, and not start.
                #expect(options.contains("plugin_load_add=server_audit") && options.contains("server_audit_logging=ON"))
                // The lab's ports, and the old server's for clients.
                try first.writeConfiguration(
                    LabCluster.quickElections.merging(["database": ["port = \(port)"]]) { $0 + $1 })
                try first.start(.again)
                let before = writers.confirmed
                try Lab.eventually("clients write again") { writers.confirmed > before + 20 }
                print("writes paused for \(writers.longestPause)")
                #expect(writers.longestPause < .seconds(60), "a busy machine is much slower than a real one")
                writers.stop()

                for _ in 2...3 { try cluster.addNode().start(.join(first.address)) }
                try cluster.waitUntilComplete()
                try cluster.requireEqual()
                let count = try cluster.nodes[2].administrator().query("SELECT COUNT(*) FROM shop.written").scalar
                #expect(Int(count ?? "") ?? 0 >= writers.confirmed)
                #expect(try cluster.nodes[2].administrator().query("SELECT shop.twice(21)").scalar == "42")

                for node in cluster.nodes.reversed() { node.endAgent(SIGTERM) }
                let back = cluster.folder + "/back"
                try cluster.command(first, ["release", "--to", back + "/data", "--owner", NSUserName()])
                let ordinary = try OrdinaryServer(back, port: port, options: Self.options)
                defer { ordinary.end() }
                #expect(try ordinary.session().query("SELECT COUNT(*) FROM shop.written").scalar == count)
                #expect(try ordinary.session().query("SHOW ALL SLAVES STATUS").rows.isEmpty)
            }
        }

        private static let objects = [
            "CREATE DATABASE shop", "CREATE TABLE shop.orders (id INT PRIMARY KEY, v INT) CHARACTER SET latin1",
            "CREATE TABLE shop.log (id INT AUTO_INCREMENT PRIMARY KEY, v INT)",
            "CREATE TABLE shop.written (id BIGINT AUTO_INCREMENT PRIMARY KEY, v INT)",
            "CREATE TRIGGER shop.noted AFTER INSERT ON shop.orders FOR EACH ROW INSERT INTO shop.log (v) VALUES (NEW.v)",
            "CREATE VIEW shop.large AS SELECT * FROM shop.orders WHERE v > 10",
            "CREATE FUNCTION shop.twice(a INT) RETURNS INT DETERMINISTIC RETURN 2 * a",
            "CREATE EVENT shop.never ON SCHEDULE EVERY 1 YEAR STARTS '2037-01-01' DO DELETE FROM shop.log",
            "INSERT INTO shop.orders SELECT seq, seq FROM shop.seq_1_to_1000",
        ]

        private static let options = [
            "log_bin=mysql-bin", "server_id=7", "max_allowed_packet=32M", "event_scheduler=OFF",
            "plugin_load_add=server_audit", "server_audit_events=CONNECT", "server_audit_logging=ON",
            "lc_messages=de_DE",
        ]

        /// `start --bootstrap` beside a server that somebody else set up, while clients write.
        @Test func anAttachedServerWithDataKeepsItAndJoinersAreToldToCopyIt() throws {
            try LabTests.withCluster("attached-data", nodes: 0) { cluster in
                let node = try cluster.addNode()
                try node.writeConfiguration(LabCluster.patientElections.merging(try node.attachDatabase()) { $1 })
                try Lab.run("bash", ["\(node.folder)/server/start.sh"])
                let session = try Lab.eventually("the server answers") { try node.administrator() } as SQLSession
                try session.query("SET GLOBAL read_only = 0")
                try session.query("CREATE DATABASE shop")
                try session.query("CREATE TABLE shop.t (id INT PRIMARY KEY)")
                try session.query("INSERT INTO shop.t SELECT seq FROM shop.seq_1_to_100")
                let server = node.databasePID
                try node.start(.bootstrap)
                try cluster.waitUntilWritable()
                #expect(node.databasePID == server, "clients keep their connections")
                try node.client().query("INSERT INTO t VALUES (1000)")
                // A managed server copies by itself, but not from a server that the agent does not run.
                let other = try cluster.addNode()
                try other.start(.join(node.address))
                try Lab.eventually("the new member says what it needs") {
                    let answer = try node.http("GET", "/cluster/nodes")
                    return String(decoding: answer.body, as: UTF8.self).contains("database.managed = true")
                }
            }
        }
    }
}

/// A client that goes on through a restart of its server.
private final class AdoptionWriter: @unchecked Sendable {
    private let port: Int
    private let lock = NSLock()
    private var count = 0
    private var last = ContinuousClock.now
    private var pause = Duration.zero
    private var isStopping = false

    init(port: Int) { self.port = port }

    var confirmed: Int { lock.withLock { count } }
    var longestPause: Duration { lock.withLock { pause } }
    func stop() { lock.withLock { isStopping = true } }

    func start() {
        let login = SQLConfiguration(
            address: .tcp(host: "127.0.0.1", port: port), user: LabNode.user, password: LabNode.password,
            database: "shop",
            connectTimeout: .seconds(1), readTimeout: .seconds(5))
        Thread.detachNewThread { [self] in
            var session: SQLSession?
            while !lock.withLock({ isStopping }) {
                do {
                    let open = try session ?? SQLSession(login)
                    session = open
                    try open.query("INSERT INTO written (v) VALUES (1)")
                    lock.withLock {
                        count += 1
                        pause = max(pause, .now - last)
                        last = .now
                    }
                } catch {
                    session = nil
                    usleep(10_000)
                }
            }
        }
    }
}
