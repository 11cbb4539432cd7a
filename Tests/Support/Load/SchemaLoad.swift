import Foundation
import MariaDBClient

/// A client that runs DDL statements and account changes of every kind through the proxies, and remembers which were confirmed.
///
/// It uses the account of ``DefinitionLoad``. Each round works on objects of its own, in a schema of its own.
public final class SchemaLoad: @unchecked Sendable {
    /// A statement, and a query that returns 1 once the statement is done and until its round is dropped. `#` is the round.
    private typealias Step = (statement: String, evidence: String?)

    private static func exists(_ view: String, _ condition: String) -> String {
        "SELECT COUNT(*) > 0 FROM \(view.contains(".") ? view : "information_schema." + view) WHERE \(condition)"
    }

    private static let steps: [Step] = [
        (
            "CREATE DATABASE s# CHARACTER SET latin1",
            exists("SCHEMATA", "SCHEMA_NAME = 's#' AND DEFAULT_CHARACTER_SET_NAME LIKE 'latin%'")
        ),
        (
            "CREATE TABLE s#.p (id INT PRIMARY KEY) PARTITION BY RANGE (id) (PARTITION a VALUES LESS THAN (10))",
            "SELECT COUNT(*) >= 0 FROM s#.p"
        ),
        ("ALTER TABLE s#.p ADD PARTITION (PARTITION b VALUES LESS THAN (20), PARTITION c VALUES LESS THAN (30))", nil),
        ("INSERT INTO s#.p VALUES (1), (11), (21)", exists("s#.p", "id = 21")),
        ("ALTER TABLE s#.p DROP PARTITION a", "SELECT COUNT(*) = 0 FROM s#.p WHERE id = 1"),
        ("ALTER TABLE s#.p TRUNCATE PARTITION b", "SELECT COUNT(*) = 0 FROM s#.p WHERE id = 11"),
        (
            "ALTER TABLE s#.p REORGANIZE PARTITION b, c INTO (PARTITION d VALUES LESS THAN (30))",
            "SELECT COUNT(*) FROM s#.p PARTITION (d)"
        ),
        ("ALTER TABLE s#.p ADD note TEXT", exists("s#.p", "note IS NULL")),
        (
            "ALTER DATABASE s# CHARACTER SET latin2",
            exists("SCHEMATA", "SCHEMA_NAME = 's#' AND DEFAULT_CHARACTER_SET_NAME = 'latin2'")
        ),
        ("CREATE TABLE s#.old (id INT PRIMARY KEY, n INT)", nil),
        ("INSERT INTO s#.old VALUES (1, 1)", nil),
        ("RENAME TABLE s#.old TO s#.t", "SELECT COUNT(*) >= 0 FROM s#.t"),
        ("TRUNCATE TABLE s#.t", "SELECT COUNT(*) = 0 FROM s#.t"),
        ("CREATE INDEX by_n ON s#.t (n)", exists("STATISTICS", "TABLE_SCHEMA = 's#' AND INDEX_NAME = 'by_n'")),
        ("CREATE VIEW s#.v AS SELECT 1 AS one", "SELECT one FROM s#.v"),
        (
            "CREATE TRIGGER s#.g BEFORE INSERT ON s#.t FOR EACH ROW SET NEW.n = 1",
            exists("TRIGGERS", "TRIGGER_SCHEMA = 's#'")
        ),
        ("CREATE SEQUENCE s#.q", exists("s#.q", "TRUE")),
        ("CREATE FUNCTION s#.f() RETURNS INT DETERMINISTIC RETURN 1", "SELECT s#.f()"),
        ("CREATE EVENT s#.e ON SCHEDULE EVERY 1 YEAR STARTS '2037-01-01' DO DO 1", exists("mysql.event", "db = 's#'")),
        ("CREATE ROLE role#", exists("mysql.global_priv", "User = 'role#'")),
        ("CREATE USER before#", nil),
        ("GRANT role# TO before#", nil),
        ("RENAME USER before# TO after#", exists("mysql.roles_mapping", "User = 'after#' AND Role = 'role#'")),
    ]

    private static let cleanUp = [
        "DROP DATABASE IF EXISTS s#", "DROP USER IF EXISTS before#, after#", "DROP ROLE IF EXISTS role#",
    ]
    private static let roundsMax = 12

    private let cluster: LabCluster
    private let lock = NSLock()
    /// For each round that is kept, how many of its steps were confirmed.
    private var confirmed: [Int: Int] = [:]
    private var total = 0
    private var isStopped = false
    private var paused = false
    private let finished = DispatchGroup()

    public init(cluster: LabCluster) { self.cluster = cluster }

    /// While paused, it starts no statement.
    public var isPaused: Bool {
        get { lock.withLock { paused } }
        set { lock.withLock { paused = newValue } }
    }

    public var confirmedCount: Int { lock.withLock { total } }

    public func start(restMicroseconds: UInt32) {
        finished.enter()
        Thread { [self] in
            var round = 0
            while !lock.withLock({ isStopped }) {
                do {
                    let session = try connect()
                    defer { session.close() }
                    round += 1
                    try run(round, session, rest: restMicroseconds)
                } catch { usleep(50_000) }
            }
            finished.leave()
        }.start()
    }

    public func stop() {
        lock.withLock { isStopped = true }
        finished.wait()
    }

    /// - Returns: the confirmed statements whose effect the node lacks.
    public func missing(at node: LabNode) throws -> [String] {
        let session = try node.administrator()
        defer { session.close() }
        var missing: [String] = []
        for (round, count) in lock.withLock({ confirmed }) {
            for (statement, evidence) in Self.steps.prefix(count) {
                guard let evidence else { continue }
                var answer: String?
                do throws(SQLError) { answer = try session.query(Self.text(evidence, round)).scalar } catch {
                    guard error.kind == .server, !error.isOutcomeUnknown else { throw error }
                    answer = error.message
                }
                // The round may have been dropped meanwhile.
                guard answer != "1", lock.withLock({ confirmed[round] != nil }) else { continue }
                missing.append("\(Self.text(statement, round)): \(answer ?? "NULL")")
            }
        }
        return missing
    }

    private func run(_ round: Int, _ session: SQLSession, rest: UInt32) throws {
        for (index, step) in Self.steps.enumerated() where !lock.withLock({ isStopped }) {
            while lock.withLock({ paused && !isStopped }) { usleep(2_000) }
            try session.query(Self.text(step.statement, round))
            lock.withLock { (confirmed[round], total) = (index + 1, total + 1) }
            usleep(rest)
        }
        while let old = lock.withLock({ confirmed.count > Self.roundsMax ? confirmed.keys.min() : nil }) {
            lock.withLock { confirmed[old] = nil }
            for statement in Self.cleanUp { try session.query(Self.text(statement, old)) }
        }
    }

    private func connect() throws -> SQLSession {
        guard let node = cluster.nodes.randomElement() else { throw LabError("the cluster has no node") }
        return try SQLSession(
            SQLConfiguration(
                address: .tcp(host: node.host, port: node.proxyPort), user: "dba", password: LabNode.password,
                connectTimeout: .seconds(5), readTimeout: .seconds(30)))
    }

    private static func text(_ template: String, _ round: Int) -> String {
        template.replacingOccurrences(of: "#", with: "\(round)")
    }
}
