import Foundation
import MariaDBClient
import Synchronization

/// Tables and transactions that make an applier read pages at random. On a server with ``ColdData/serverOptions``, the
/// tables of each have 400 to 550 MB at scale 1.
public enum ApplyWorkload: String, CaseIterable, Sendable {
    /// sysbench's `oltp_update_non_index` and `oltp_write_only`.
    case singleRow = "single_row", writeOnly = "write_only"
    /// An order with three lines. The tables have foreign keys, and random UUIDs as keys.
    case orderEntry = "order_entry"
    /// An update that changes eight secondary indexes.
    case manyIndexes = "many_indexes"
    /// An update of a row with 40 KB outside its page.
    case wideRows = "wide_rows"
    /// A deleted parent takes four children along, and is inserted again.
    case cascades
    /// An update of one of ten hot rows, and of one row of a large table.
    case hotRows = "hot_rows"

    /// The name of its sysbench script, if it has one.
    public var sysbench: String? { [.singleRow: "oltp_update_non_index", .writeOnly: "oltp_write_only"][self] }

    private static let indexed = (1...8).map { "k\($0)" }
    private static func uuid(_ kind: String, _ number: Any) -> String { "UNHEX(MD5(CONCAT('\(kind)', \(number))))" }

    /// Each table's columns, its rows at scale 1, and the values of row `seq`.
    private func tables(_ scaled: (Int) -> Int) -> [(name: String, columns: String, rows: Int, values: String)] {
        let random = "CRC32(seq)"
        switch self {
        case .singleRow, .writeOnly: return []
        case .orderEntry:
            let customer = Self.uuid("c", "1 + \(random) % \(scaled(40_000))")
            let order = Self.uuid("o", "1 + seq % \(scaled(50_000))")
            return [
                (
                    "buyers", "id BINARY(16) PRIMARY KEY, address VARCHAR(250), balance DECIMAL(12,2)", 40_000,
                    "\(Self.uuid("c", "seq")), REPEAT(MD5(seq), 6), 0"
                ),
                (
                    "articles", "id BINARY(16) PRIMARY KEY, name VARCHAR(250), stock INT", 20_000,
                    "\(Self.uuid("p", "seq")), REPEAT(MD5(seq), 6), 1000000"
                ),
                (
                    "purchases",
                    "id BINARY(16) PRIMARY KEY, buyer BINARY(16) NOT NULL, placed DATETIME(3), note VARCHAR(80), "
                        + "KEY (placed), FOREIGN KEY (buyer) REFERENCES buyers (id)", 50_000,
                    "\(Self.uuid("o", "seq")), \(customer), NOW(3), MD5(seq)"
                ),
                (
                    "purchase_lines",
                    "id BINARY(16) PRIMARY KEY, purchase BINARY(16) NOT NULL, article BINARY(16) NOT NULL, quantity INT, "
                        + "FOREIGN KEY (purchase) REFERENCES purchases (id), FOREIGN KEY (article) REFERENCES articles (id)",
                    150_000,
                    "\(Self.uuid("l", "seq")), \(order), \(Self.uuid("p", "1 + \(random) % \(scaled(20_000))")), 1"
                ),
            ]
        case .manyIndexes:
            let columns = Self.indexed.map { "\($0) BINARY(16), KEY (\($0))" }.joined(separator: ", ")
            let values = Self.indexed.map { Self.uuid($0, "seq") }.joined(separator: ", ")
            return [("indexed", "id INT PRIMARY KEY, " + columns, 120_000, "seq, " + values)]
        case .wideRows:
            return [
                (
                    "documents", "id INT PRIMARY KEY, version INT, body MEDIUMBLOB", 10_000,
                    "seq, 0, REPEAT(MD5(seq), 1250)"
                )
            ]
        case .hotRows:
            return [
                ("totals", "id INT PRIMARY KEY, total INT", 10, "seq, 0"),
                (
                    "wallets", "id INT PRIMARY KEY, owner VARCHAR(250), balance INT", 200_000,
                    "seq, REPEAT(MD5(seq), 6), 0"
                ),
            ]
        case .cascades:
            return [
                ("folders", "id INT PRIMARY KEY, name VARCHAR(250)", 50_000, "seq, REPEAT(MD5(seq), 6)"),
                (
                    "files",
                    "id INT PRIMARY KEY, folder INT, name VARCHAR(250), "
                        + "FOREIGN KEY (folder) REFERENCES folders (id) ON DELETE CASCADE", 200_000,
                    "seq, 1 + seq % \(scaled(50_000)), REPEAT(MD5(seq), 5)"
                ),
            ]
        }
    }

    /// Creates and fills the tables, unless sysbench does.
    public func prepare(_ session: SQLSession, scale: Double = 1) throws {
        let scaled = { (rows: Int) in Int(Double(rows) * scale) }
        let step = self == .wideRows ? 100 : 10_000
        for table in tables(scaled) {
            try session.query("CREATE TABLE \(table.name) (\(table.columns))")
            for first in stride(from: 1, through: scaled(table.rows), by: step) {
                let last = min(first + step - 1, scaled(table.rows))
                try session.query("INSERT INTO \(table.name) SELECT \(table.values) FROM seq_\(first)_to_\(last)")
            }
        }
        if self != .wideRows { try ColdData.spread(tables(scaled).map(\.name), session) }
    }

    public func transaction(scale: Double = 1) -> [String] {
        func any(_ rows: Int) -> Int { .random(in: 1...Int(Double(rows) * scale)) }
        func newID() -> String { "UNHEX(MD5(\(UInt64.random(in: 0 ... .max))))" }
        switch self {
        case .singleRow, .writeOnly: return []
        case .orderEntry:
            let (order, buyer) = (newID(), Self.uuid("c", any(40_000)))
            let articles = (1...3).map { _ in Self.uuid("p", any(20_000)) }
            let lines = articles.map { "(\(newID()), \(order), \($0), 1)" }.joined(separator: ", ")
            return [
                "UPDATE buyers SET balance = balance + 10 WHERE id = \(buyer)",
                "UPDATE articles SET stock = stock - 1 WHERE id IN (\(articles.joined(separator: ", ")))",
                "INSERT INTO purchases (id, buyer, placed, note) VALUES (\(order), \(buyer), NOW(3), 'new')",
                "INSERT INTO purchase_lines VALUES \(lines)",
            ]
        case .manyIndexes:
            let changes = Self.indexed.map { "\($0) = \(newID())" }.joined(separator: ", ")
            return ["UPDATE indexed SET \(changes) WHERE id = \(any(120_000))"]
        case .wideRows: return ["UPDATE documents SET version = version + 1 WHERE id = \(any(10_000))"]
        case .hotRows:
            return [
                "UPDATE wallets SET balance = balance + 1 WHERE id = \(any(200_000))",
                "UPDATE totals SET total = total + 1 WHERE id = \(any(10))",
            ]
        case .cascades:
            let id = any(50_000)
            return ["DELETE FROM folders WHERE id = \(id)", "INSERT INTO folders VALUES (\(id), 'new')"]
        }
    }
}

/// Clients that run transactions until they are stopped. After any error, a client connects again.
public final class TransactionLoad: Sendable {
    private let committed = Atomic(0)
    private let isStopped = Atomic(false)
    private let finished = DispatchGroup()

    public init(
        clients: Int, restMicroseconds: UInt32 = 0, connect: @escaping @Sendable () throws -> SQLSession,
        transaction: @escaping @Sendable () throws -> [String]
    ) {
        for _ in 0..<clients {
            finished.enter()
            Thread.detachNewThread { [self] in
                var session: SQLSession?
                while !isStopped.load(ordering: .relaxed) {
                    do {
                        let open = try session ?? connect()
                        session = open
                        let statements = try transaction()
                        for statement in statements.count > 1 ? ["BEGIN"] + statements + ["COMMIT"] : statements {
                            try open.query(statement)
                        }
                        committed.add(1, ordering: .relaxed)
                        if restMicroseconds > 0 { usleep(restMicroseconds) }
                    } catch {
                        session.take()?.close()
                        usleep(20_000)
                    }
                }
                session?.close()
                finished.leave()
            }
        }
    }

    public var count: Int { committed.load(ordering: .relaxed) }

    public func stop() {
        isStopped.store(true, ordering: .relaxed)
        finished.wait()
    }
}
