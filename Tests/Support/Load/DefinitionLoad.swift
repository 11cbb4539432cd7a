import Foundation
import MariaDBClient

/// Clients with all privileges that make tables from queries, accounts, grants, routines and XA transactions, and remember what was confirmed.
/// A server that is killed may lose these although its binary log names them, and `read_only` does not stop such clients.
public final class DefinitionLoad: @unchecked Sendable {
    private enum Kind: String, CaseIterable { case table, account, grant, routine, branch, row }

    private static let user = "dba"
    /// More are dropped again, the oldest first.
    private static let objectsMax = 120

    private let cluster: LabCluster
    private let throughProxy: Bool
    private let lock = NSLock()
    private var confirmed: [String] = []
    private var total = 0
    private var next = 0
    private var isStopped = false
    private var paused = false
    private let finished = DispatchGroup()

    public init(cluster: LabCluster, throughProxy: Bool) {
        self.cluster = cluster
        self.throughProxy = throughProxy
    }

    /// While paused, it starts no statement.
    public var isPaused: Bool {
        get { lock.withLock { paused } }
        set { lock.withLock { paused = newValue } }
    }

    public var confirmedCount: Int { lock.withLock { total } }

    public static func prepare(_ cluster: LabCluster) throws {
        let session = try cluster.leader().administrator()
        try session.query("CREATE USER \(user)@'%' IDENTIFIED BY '\(LabNode.password)'")
        try session.query("GRANT ALL PRIVILEGES ON *.* TO \(user)@'%' WITH GRANT OPTION")
        try session.query("CREATE TABLE \(LabNode.schema).def_rows (id INT PRIMARY KEY)")
    }

    public func start(clients: Int, restMicroseconds: UInt32 = 0) {
        for _ in 0..<clients {
            finished.enter()
            Thread { [self] in
                while !lock.withLock({ isStopped }) {
                    do {
                        let session = try connect()
                        defer { session.close() }
                        while !lock.withLock({ isStopped }) {
                            while lock.withLock({ paused && !isStopped }) { usleep(2_000) }
                            try makeOne(session)
                            usleep(restMicroseconds)
                        }
                    } catch { usleep(20_000) }
                }
                finished.leave()
            }.start()
        }
    }

    public func stop() {
        lock.withLock { isStopped = true }
        finished.wait()
    }

    private func connect() throws -> SQLSession {
        for node in cluster.nodes.shuffled() {
            let port = throughProxy ? node.proxyPort : node.databasePort
            do {
                let session = try SQLSession(
                    SQLConfiguration(
                        address: .tcp(host: node.host, port: port), user: Self.user, password: LabNode.password,
                        database: LabNode.schema, connectTimeout: .seconds(2), readTimeout: .seconds(30)))
                // Such a client could write to a follower.
                if try throughProxy || session.query("SELECT @@global.read_only").scalar == "0" { return session }
                session.close()
            } catch { continue }
        }
        throw LabError("no node is writable")
    }

    private func makeOne(_ session: SQLSession) throws {
        let number = lock.withLock {
            next += 1
            return next
        }
        let kind = Kind.allCases[number % Kind.allCases.count]
        for statement in Self.statements(kind, number) { try session.query(statement) }
        let old = lock.withLock {
            confirmed.append("\(kind) \(number)")
            total += 1
            return confirmed.count > Self.objectsMax ? confirmed.removeFirst() : nil
        }
        guard let parts = old?.split(separator: " "), let kind = Kind(rawValue: String(parts[0])) else { return }
        switch kind {
        case .table: try session.query("DROP TABLE def_\(parts[1])")
        case .account, .grant: try session.query("DROP USER def_\(parts[1])")
        case .routine: try session.query("DROP PROCEDURE def_\(parts[1])")
        case .branch, .row: try session.query("DELETE FROM def_rows WHERE id = \(parts[1])")
        }
    }

    private static func statements(_ kind: Kind, _ number: Int) -> [String] {
        switch kind {
        case .table: ["CREATE TABLE def_\(number) AS SELECT seq FROM seq_1_to_5"]
        case .account: ["CREATE USER def_\(number)"]
        case .grant: ["GRANT SELECT ON \(LabNode.schema).* TO def_\(number) IDENTIFIED BY 'x'"]
        case .routine: ["CREATE PROCEDURE def_\(number)() SELECT \(number)"]
        case .branch:
            [
                "XA START '\(number)'", "INSERT INTO def_rows VALUES (\(number))", "XA END '\(number)'",
                "XA PREPARE '\(number)'", "XA COMMIT '\(number)'",
            ]
        case .row: ["INSERT INTO def_rows VALUES (\(number))"]
        }
    }

    /// - Returns: what was confirmed by now and is not there.
    public func missing(at node: LabNode) throws -> [String] {
        let wanted = lock.withLock { confirmed }
        let found = Set(try Self.objects(node.administrator()).map { $0.split(separator: ":")[0].description })
        // Somebody may have dropped one meanwhile.
        return lock.withLock { wanted.filter { !found.contains($0) && confirmed.contains($0) } }
    }

    /// Throws when the nodes have other objects, or others of these transactions are prepared.
    public static func requireEqual(_ cluster: LabCluster) throws {
        var first: (id: String, objects: Set<String>)?
        for node in cluster.nodes {
            let session = try node.administrator()
            let branches = try session.query("XA RECOVER").rows.map { "prepared \($0[3] ?? "")" }
            let objects = Set(try objects(session) + branches)
            if let first, first.objects != objects {
                let differences = first.objects.symmetricDifference(objects).sorted().prefix(5)
                throw LabError(
                    "\(node.id) has other definitions than \(first.id): \(differences.joined(separator: ", "))")
            }
            first = first ?? (node.id, objects)
        }
    }

    private static func objects(_ session: SQLSession) throws -> [String] {
        try session.query(
            """
            SELECT CONCAT('table ', SUBSTR(TABLE_NAME, 5), ':') FROM information_schema.TABLES \
            WHERE TABLE_SCHEMA = '\(LabNode.schema)' AND TABLE_NAME LIKE 'def\\_%' AND TABLE_NAME <> 'def_rows' \
            UNION ALL SELECT CONCAT('account ', SUBSTR(User, 5), ':', JSON_VALUE(Priv, '$.authentication_string')) \
            FROM mysql.global_priv WHERE User LIKE 'def\\_%' \
            UNION ALL SELECT CONCAT('grant ', SUBSTR(User, 5), ':', Select_priv, Insert_priv) FROM mysql.db \
            WHERE User LIKE 'def\\_%' \
            UNION ALL SELECT CONCAT('routine ', SUBSTR(name, 5), ':', body, definer) FROM mysql.proc \
            WHERE name LIKE 'def\\_%' \
            UNION ALL SELECT CONCAT(kind, id, ':') FROM \(LabNode.schema).def_rows \
            JOIN (SELECT 'branch ' AS kind UNION SELECT 'row ') AS kinds
            """
        ).rows.compactMap { $0[0] }
    }
}
