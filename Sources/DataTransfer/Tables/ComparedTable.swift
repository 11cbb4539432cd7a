import Foundation
import MariaDBClient

/// A table as the comparison sees it: checksums over ranges of its primary key.
package struct ComparedTable: Codable, Sendable, Equatable {
    struct KeyColumn: Codable, Sendable, Equatable {
        var name: String
        /// Written as hexadecimal digits.
        var isBinary: Bool

        init(name: String, isBinary: Bool) {
            self.name = name
            self.isBinary = isBinary
        }

        fileprivate var quoted: String { SQLSession.quoted(name) }
        /// An expression that gives the value as a literal.
        fileprivate var literal: String { isBinary ? "CONCAT('0x', HEX(\(quoted)))" : "QUOTE(\(quoted))" }
    }

    /// From the key after `after` to `through`, as literals; nil: without a bound.
    package struct Range: Codable, Sendable, Equatable {
        package var after: [String]?
        package var through: [String]?

        package init(after: [String]? = nil, through: [String]? = nil) {
            self.after = after
            self.through = through
        }
    }

    /// Where the checksums are: each server computes its own, because the statement is replicated as it is.
    package static let results = "mysql.wolfscale_checks"

    package var schema: String
    package var name: String
    var columns: [String]
    var key: [KeyColumn]
    /// Of the columns, those of type FLOAT.
    var floats: Set<String> = []

    init(schema: String, name: String, columns: [String], key: [KeyColumn]) {
        self.schema = schema
        self.name = name
        self.columns = columns
        self.key = key
    }

    package var description: String { "\(schema).\(name)" }
    private var quoted: String { SQLSession.quoted(schema) + "." + SQLSession.quoted(name) }

    // MARK: Statements

    /// The last key of the next `rows` rows.
    package func boundary(of range: Range, rows: Int) -> String {
        let order = key.map(\.quoted).joined(separator: ", ")
        return """
            SELECT \(key.map(\.literal).joined(separator: ", ")) FROM \(quoted) FORCE INDEX (PRIMARY) \
            WHERE \(condition(range)) ORDER BY \(order) LIMIT \(rows - 1), 1
            """
    }

    package func checksum(of range: Range, run: String, item: String) -> String {
        """
        INSERT INTO \(Self.results) SELECT '\(run)', '\(item)', COUNT(*), COALESCE(BIT_XOR(\(rowChecksum)), 0) \
        FROM \(quoted) FORCE INDEX (PRIMARY) WHERE \(condition(range))
        """
    }

    /// One result for each row, called by its key.
    package func rows(of range: Range, run: String) -> String {
        """
        INSERT INTO \(Self.results) SELECT '\(run)', \(rowName), 1, \(rowChecksum) \
        FROM \(quoted) FORCE INDEX (PRIMARY) WHERE \(condition(range)) \
        ON DUPLICATE KEY UPDATE found = found + 1, crc = crc ^ VALUES(crc)
        """
    }

    private var rowName: String {
        let names = key.map { $0.isBinary ? "HEX(\($0.quoted))" : $0.quoted }.joined(separator: ", ")
        return "LEFT(CONCAT_WS(',', \(names)), 250)"
    }

    /// For servers whose rows are seen as of the same transaction: gives the checksum, and stores nothing.
    package func sum(of range: Range) -> String {
        """
        SELECT '', COUNT(*), COALESCE(BIT_XOR(\(rowChecksum)), 0) \
        FROM \(quoted) FORCE INDEX (PRIMARY) WHERE \(condition(range))
        """
    }

    /// The same for each of the first rows.
    package func sums(of range: Range, rowsMax: Int) -> String {
        """
        SELECT \(rowName), 1, \(rowChecksum) FROM \(quoted) FORCE INDEX (PRIMARY) WHERE \(condition(range)) \
        ORDER BY \(key.map(\.quoted).joined(separator: ", ")) LIMIT \(rowsMax)
        """
    }

    /// Over all rows, for two servers that stand at the same transaction.
    package var wholeChecksum: String { "SELECT COUNT(*), COALESCE(BIT_XOR(\(rowChecksum)), 0) FROM \(quoted)" }

    /// By column, so that NULL, and columns in different character sets, are no trouble. CRC32 is linear: without the factor, the same
    /// change in two rows would not show in the XOR of their checksums.
    private var rowChecksum: String {
        let parts = columns.map { column in
            let name = SQLSession.quoted(column)
            // As text, a FLOAT has only six digits.
            return "COALESCE(CRC32(\(floats.contains(column) ? "CAST(\(name) AS DOUBLE)" : name)), '-')"
        }
        // An import compares tables without a key, too.
        let first = key.first?.quoted ?? columns.first.map { SQLSession.quoted($0) } ?? "''"
        return "CRC32(CONCAT_WS(',', \(parts.joined(separator: ", ")))) * (COALESCE(CRC32(\(first)), 2654435761) | 1)"
    }

    private func condition(_ range: Range) -> String {
        let lower = range.after.map {
            "\(key[0].quoted) >= \($0[0]) AND (\(compare($0[...], 0, ">", isInclusive: false)))"
        }
        let upper = range.through.map {
            "\(key[0].quoted) <= \($0[0]) AND (\(compare($0[...], 0, "<", isInclusive: true)))"
        }
        let both = [lower, upper].compactMap { $0 }
        return both.isEmpty ? "TRUE" : both.joined(separator: " AND ")
    }

    /// `a > 1 OR (a = 1 AND b > 2)`: the server finds such ranges by the index, and row values not always.
    private func compare(_ values: ArraySlice<String>, _ index: Int, _ sign: String, isInclusive: Bool) -> String {
        guard let value = values.first else { return "TRUE" }
        let column = key[index].quoted
        let rest = values.dropFirst()
        if rest.isEmpty { return "\(column) \(sign)\(isInclusive ? "=" : "") \(value)" }
        return
            "\(column) \(sign) \(value) OR (\(column) = \(value) AND (\(compare(rest, index + 1, sign, isInclusive: isInclusive))))"
    }

    // MARK: Finding them

    package struct Found: Sendable {
        package var tables: [ComparedTable] = []
        package var skipped: [String] = []
        /// Tables that the server cannot open, and why.
        package var unreadable: [(table: String, reason: String)] = []
    }

    /// - Parameters:
    ///   - only: `schema.table`; nil: all of them.
    ///   - needsKey: Leaves out tables that cannot be read in ranges.
    package static func find(
        only: String? = nil, needsKey: Bool = true, _ session: SQLSession
    ) throws(SQLError) -> Found {
        var found = try find(in: TableRange(only: only.flatMap { TableRange.Name($0) }), needsKey: needsKey, session)
        if let only { found.tables.removeAll { $0.description != only } }
        return found
    }

    /// Each statement reads one table of `information_schema`. With joins, the server would compare all of their rows with each other.
    package static func find(
        in range: TableRange, needsKey: Bool = true, _ session: SQLSession
    ) throws(SQLError) -> Found {
        let columns = try Dictionary(
            grouping: session.query(
                """
                SELECT TABLE_SCHEMA, TABLE_NAME, COLUMN_NAME, DATA_TYPE, EXTRA LIKE '%VIRTUAL%' \
                FROM information_schema.COLUMNS WHERE \(range.condition()) \
                ORDER BY TABLE_SCHEMA, TABLE_NAME, ORDINAL_POSITION
                """
            ).rows, by: { TableRange.Name($0) })
        let keys = try Dictionary(
            grouping: session.query(
                """
                SELECT TABLE_SCHEMA, TABLE_NAME, COLUMN_NAME FROM information_schema.STATISTICS \
                WHERE INDEX_NAME = 'PRIMARY' AND \(range.condition()) ORDER BY TABLE_SCHEMA, TABLE_NAME, SEQ_IN_INDEX
                """
            ).rows, by: { TableRange.Name($0) })
        var found = Found()
        for row in try session.query(
            """
            SELECT TABLE_SCHEMA, TABLE_NAME, ENGINE FROM information_schema.TABLES \
            WHERE TABLE_TYPE IN ('BASE TABLE', 'SYSTEM VERSIONED') AND \(range.condition()) \
            ORDER BY TABLE_SCHEMA, TABLE_NAME
            """
        ).rows {
            guard let name = TableRange.Name(row) else { continue }
            if row[2] == nil || columns[name] == nil, let reason = try whyUnreadable(name, session) {
                found.unreadable.append((name.description, reason))
                continue
            }
            // Somebody may have dropped it meanwhile.
            guard let columns = columns[name] else { continue }
            let table = ComparedTable(name, columns: columns, key: keys[name]?.compactMap { $0[2] } ?? [])
            let types = Dictionary(columns.map { ($0[2], $0[3] ?? "") }) { first, _ in first }
            if row[2] != "InnoDB" {
                found.skipped.append("\(name.description) is \(row[2] ?? "of an unknown engine"), not InnoDB")
            } else if needsKey, table.key.isEmpty {
                found.skipped.append("\(name.description) has no primary key")
            } else if needsKey, table.key.contains(where: { ["enum", "set"].contains(types[$0.name]) }) {
                found.skipped.append("\(name.description) has an ENUM or SET in its primary key")
            } else {
                found.tables.append(table)
            }
        }
        return found
    }

    private static func whyUnreadable(_ name: TableRange.Name, _ session: SQLSession) throws(SQLError) -> String? {
        do throws(SQLError) {
            try session.query(
                "SELECT 1 FROM \(SQLSession.quoted(name.schema)).\(SQLSession.quoted(name.table)) LIMIT 0")
            return nil
        } catch {
            guard error.kind == .server else { throw error }
            return error.isDamage ? error.message : nil
        }
    }

    /// - Parameter columns: Rows with the schema, the table, the column, its type and whether it is virtual.
    private init(_ name: TableRange.Name, columns: [[String?]], key: [String]) {
        var types: [String: String] = [:]
        self.init(schema: name.schema, name: name.table, columns: [], key: [])
        for row in columns {
            guard let column = row[2], let type = row[3] else { continue }
            types[column] = type
            if row[4] != "1" { self.columns.append(column) }
            if type == "float" { floats.insert(column) }
        }
        self.key = key.map { column in
            let type = types[column] ?? ""
            let isBinary = type.hasSuffix("binary") || type.hasSuffix("blob") || type == "bit"
            return KeyColumn(name: column, isBinary: isBinary)
        }
    }
}

/// One checksum, as one server computed it.
package struct TableCheck: Codable, Sendable, Hashable {
    package var item: String
    package var rows: String
    package var checksum: String

    init(item: String, rows: String, checksum: String) {
        self.item = item
        self.rows = rows
        self.checksum = checksum
    }

    /// An entry in a list of names, which has no checksums.
    package init(name: String) { self.init(item: name, rows: "", checksum: "") }

    package init(_ row: [String?]) {
        self.init(item: row[0] ?? "", rows: row[1] ?? "", checksum: row[2] ?? "")
    }

    package static func read(run: String, _ session: SQLSession) throws(SQLError) -> [TableCheck] {
        do throws(SQLError) {
            return try session.execute(
                "SELECT item, found, crc FROM \(ComparedTable.results) WHERE run = ? ORDER BY item", [.string(run)]
            ).rows.map(TableCheck.init)
        } catch {
            // Without the table there are no results.
            if error.errno == 1146 { return [] }
            throw error
        }
    }

    /// The items that are missing in one of the lists, or differ; nil if a list was cut at `max`, so that nobody knows.
    package static func differing(_ one: [TableCheck], _ other: [TableCheck], max: Int) -> [String]? {
        guard one.count < max, other.count < max else { return nil }
        return Set(Set(one).symmetricDifference(other).map(\.item)).sorted()
    }
}
