import ClusterCore
import MariaDBClient

/// Builds the statements that checksum ranges of a table's rows. One agent derives it from a ``TableDefinition``, and
/// sends it to the others.
package struct TableChecksumQueries: Codable, Sendable, Equatable {
    struct KeyColumn: Codable, Sendable, Equatable {
        @ExactText var name: String
        /// Whether the column's values must be written as hexadecimal literals.
        var isBinary: Bool

        fileprivate var quoted: SQL { SQL(identifier: name) }
    }

    /// The primary keys above `after`, up to and including `through`. Each bound is a list of SQL literals for the
    /// key's first columns; nil means unbounded.
    package struct Range: Codable, Sendable, Equatable {
        package var after: [String]?
        package var through: [String]?

        package init(after: [String]? = nil, through: [String]? = nil) {
            self.after = after
            self.through = through
        }

        /// The keys to report for a range that differs: those `found`, or its bounds as `4711…4800` if they are unknown.
        package func keys(found: [String]?) -> [String] {
            let bounds = [after, through].map { ($0 ?? []).joined(separator: ",").filter { $0 != "'" } }
            return found ?? [bounds.joined(separator: "…")]
        }
    }

    /// The table that stores checksums. Each server computes its own, because the INSERT is replicated as a statement.
    package static let results: SQL = "mysql.wolfscale_checks"

    @ExactText package var schema: String
    @ExactText package var name: String
    var columns: [String]
    /// Empty if the table has no primary key by which its rows can be read in ranges.
    var key: [KeyColumn]
    /// The names of the FLOAT columns.
    var floats: Set<ExactText> = []

    package var description: String { "\(schema).\(name)" }
    package var tableName: TableName { TableName(schema: schema, name: name) }
    package var hasKey: Bool { !key.isEmpty }
    private var quoted: SQL { tableName.quoted }

    /// An SQL expression for a column's value. As text, a FLOAT has only six digits.
    private func value(of column: String) -> SQL {
        floats.contains(column.exact) ? "CAST(\(identifier: column) AS DOUBLE)" : SQL(identifier: column)
    }

    /// What orders the rows. Without a key, that is their digest, so each statement on a range scans the table.
    private var keyTerms: [SQL] { hasKey ? key.map(\.quoted) : [rowDigest] }

    /// SQL expressions that return the key's values as literals.
    private var keyLiterals: [SQL] {
        guard hasKey else { return ["QUOTE(\(rowDigest))"] }
        return key.map { column in
            guard column.isBinary else { return "QUOTE(\(value(of: column.name)))" }
            return "IF(LENGTH(\(column.quoted)) = 0, QUOTE(''), CONCAT('0x', HEX(\(column.quoted))))"
        }
    }

    // MARK: Statements

    /// A query for the key of the range's row number `rows`. It returns nothing if the range has fewer rows.
    func boundary(of range: Range, rows: Int) -> SQL {
        "SELECT \(keyLiterals.joined(separator: ", ")) \(source(range)) \(keyOrder) LIMIT \(rows - 1), 1"
    }

    /// The part of `range` that holds its first `rows` rows; all of it if it has fewer.
    package func prefix(_ rows: Int, of range: Range, _ session: SQLSession) throws(SQLError) -> Range {
        let end = try session.query(boundary(of: range, rows: rows)).rows.first?.compactMap { $0 }
        return Range(after: range.after, through: end ?? range.through)
    }

    /// Divides a table of this size into consecutive ranges that several sessions can read at once.
    package func slices(ofBytes bytes: UInt64, _ session: SQLSession) throws(SQLError) -> [Range] {
        let count: Int = TableKeySplitter.sliceCount(forBytes: bytes)
        guard hasKey, count > 1,
            let splitter = try TableDefinition.read(tableName, session).flatMap(TableKeySplitter.init)
        else { return [Range()] }
        let bounds: [[String]?] = try splitter.bounds(
            slices: count, reading: keyLiterals[0], literal: { SQL(unchecked: String(decoding: $0, as: UTF8.self)) },
            session
        ).map { [String(decoding: $0, as: UTF8.self)] }
        return zip([nil] + bounds, bounds + [nil]).map { Range(after: $0, through: $1) }
    }

    package func checksum(of range: Range, run: String, item: String) -> SQL {
        "INSERT INTO \(Self.results) SELECT \(value: run), \(value: item), \(countAndChecksum) \(source(range))"
    }

    /// A statement that stores one checksum for each row of the range, named after the row's key.
    package func rows(of range: Range, run: String) -> SQL {
        """
        INSERT INTO \(Self.results) SELECT \(value: run), \(rowName), 1, \(rowChecksum) \(source(range)) \
        ON DUPLICATE KEY UPDATE found = found + 1, crc = crc ^ VALUES(crc)
        """
    }

    private var rowName: SQL {
        let names: SQL = key.map { $0.isBinary ? "HEX(\($0.quoted))" : $0.quoted }.joined(separator: ", ")
        return "LEFT(CONCAT_WS(',', \(names)), 250)"
    }

    /// A query that returns the range's checksum without storing it. Use it on snapshots of the same transaction.
    package func sum(of range: Range) -> SQL { "SELECT '', \(countAndChecksum) \(source(range))" }

    /// A query for the key and checksum of each of the range's first `rowsMax` rows.
    package func sums(of range: Range, rowsMax: Int) -> SQL {
        "SELECT \(rowName), 1, \(rowChecksum) \(source(range)) \(keyOrder) LIMIT \(rowsMax)"
    }

    /// A query for the row count and checksum of the whole table. Without a key, rows may be equal, and would cancel
    /// out in an XOR.
    package var wholeChecksum: SQL { "SELECT COUNT(*), COALESCE(SUM(\(rowHash("CRC32"))), 0) FROM \(quoted)" }

    private func source(_ range: Range) -> SQL {
        "FROM \(quoted)\(hasKey ? " FORCE INDEX (PRIMARY)" : "") WHERE \(condition(range))"
    }

    private var keyOrder: SQL { "ORDER BY \(keyTerms.joined(separator: ", "))" }
    private var countAndChecksum: SQL { "COUNT(*), COALESCE(\(hasKey ? "BIT_XOR" : "SUM")(\(rowChecksum)), 0)" }

    /// An SQL expression for a row's checksum. Hashing each column separately copes with NULL and with mixed character
    /// sets. CRC32 is linear: without the factor, the same change in two rows would cancel out in the XOR.
    private var rowChecksum: SQL {
        "\(rowHash("CRC32")) * (COALESCE(CRC32(\(key.first?.quoted ?? "''")), 2654435761) | 1)"
    }

    private func rowHash(_ function: SQL) -> SQL {
        let parts: [SQL] = columns.map { "COALESCE(\(function)(\(value(of: $0))), '-')" }
        return "\(function)(CONCAT_WS(',', \(parts.joined(separator: ", "))))"
    }

    private func condition(_ range: Range) -> SQL {
        // A server has written the literals of the bounds: see ``keyLiterals``.
        var both: [SQL] = []
        if let after = range.after?.map(SQL.init(unchecked:)) {
            both.append("\(keyTerms[0]) >= \(after[0]) AND (\(compare(after[...], 0, ">", isInclusive: false)))")
        }
        if let last = range.through?.map(SQL.init(unchecked:)) {
            both.append("\(keyTerms[0]) <= \(last[0]) AND (\(compare(last[...], 0, "<", isInclusive: true)))")
        }
        return both.isEmpty ? "TRUE" : both.joined(separator: " AND ")
    }

    /// Expands a key comparison to `a > 1 OR (a = 1 AND b > 2)`. With `(a, b) > (1, 2)`, the server may not use the
    /// index.
    private func compare(_ values: ArraySlice<SQL>, _ index: Int, _ sign: SQL, isInclusive: Bool) -> SQL {
        guard let value = values.first else { return "TRUE" }
        let column = keyTerms[index]
        let rest = values.dropFirst()
        if rest.isEmpty { return "\(column) \(sign)\(isInclusive ? "=" : "") \(value)" }
        return
            "\(column) \(sign) \(value) OR (\(column) = \(value) AND (\(compare(rest, index + 1, sign, isInclusive: isInclusive))))"
    }
}

// MARK: Identifying rows for a repair

extension TableChecksumQueries {
    package struct RowSummary: Sendable {
        /// The primary key as SQL literals.
        package var key: [String]
        package var digest: String
        package var bytes: Int
    }

    /// An SQL expression that identifies a row by its content, in hexadecimal digits.
    package var rowDigest: SQL { rowHash("SHA1") }

    /// Lists the range's rows in key order.
    package func summaries(of range: Range, _ session: SQLSession) throws(SQLError) -> [RowSummary] {
        let lengths: [SQL] = columns.map { "OCTET_LENGTH(\(identifier: $0))" }
        let list = ([rowDigest] + keyLiterals + lengths).joined(separator: ", ")
        return try session.query("SELECT \(list) \(source(range)) \(keyOrder)").rows.map { row in
            let sizes = row.suffix(columns.count).compactMap { Int($0 ?? "") }
            return RowSummary(
                key: row[1...keyTerms.count].compactMap { $0 }, digest: row[0] ?? "", bytes: sizes.reduce(0, +))
        }
    }

    /// A query for the range's rows that have one of these digests, or for all its other rows.
    package func select(_ list: SQL, in range: Range, digests: [String], areExcluded: Bool = false) -> SQL {
        let literals: SQL = digests.isEmpty ? "''" : digests.map(SQL.init(value:)).joined(separator: ",")
        return "SELECT \(list) \(source(range)) AND \(rowDigest) \(areExcluded ? "NOT IN" : "IN") (\(literals))"
    }
}

// MARK: Listing tables

extension TableChecksumQueries {
    package struct ComparableTables: Sendable {
        package var tables: [TableChecksumQueries] = []
        package var skipped: [String] = []
        /// Tables that the server cannot open, and why.
        package var unreadable: [(table: String, reason: String)] = []
    }

    /// Lists the tables whose rows can be compared.
    ///
    /// - Parameter only: One table as `schema.table`; nil for all tables.
    package static func find(
        only: String? = nil, _ session: SQLSession
    ) throws(SQLError) -> ComparableTables {
        guard let only else { return try find(in: TableNameRange(), session) }
        guard let name = try TableNameRange.Name.resolve(only, session) else { return ComparableTables() }
        return try find(in: TableNameRange(only: name), session)
    }

    package static func find(in range: TableNameRange, _ session: SQLSession) throws(SQLError) -> ComparableTables {
        var found = ComparableTables()
        for table in try TableDefinition.all(in: range, session) where table.isPlain || table.isVersioned {
            if table.engine == nil || table.columns.isEmpty, let reason = try whyUnreadable(table.name, session) {
                found.unreadable.append((table.name.description, reason))
            } else if table.columns.isEmpty {
                // The table was created or dropped between the queries.
                continue
            } else if table.isInnoDB {
                found.tables.append(TableChecksumQueries(table))
            } else {
                found.skipped.append("\(table.name) is \(table.engine ?? "of an unknown engine"), not InnoDB")
            }
        }
        return found
    }

    private static func whyUnreadable(_ name: TableName, _ session: SQLSession) throws(SQLError) -> String? {
        do throws(SQLError) {
            try session.query("SELECT 1 FROM \(name.quoted) LIMIT 0")
            return nil
        } catch {
            guard error.kind == .server else { throw error }
            return error.isDamage ? error.message : nil
        }
    }

    private init(_ table: TableDefinition) {
        let key: [KeyColumn] = (table.rangeKey?.columns ?? []).map { position in
            let type: String = table.columns[position].dataType
            let isBinary: Bool = type.hasSuffix("binary") || type.hasSuffix("blob") || type == "bit"
            return KeyColumn(name: table.columns[position].name, isBinary: isBinary)
        }
        self.init(
            schema: table.name.schema, name: table.name.name, columns: table.columns.filter(\.isVerified).map(\.name),
            key: key, floats: Set(table.columns.filter { $0.dataType == "float" }.map(\.name.exact)))
    }
}

/// One checksum, as one server computed it.
package struct ChecksumResult: Codable, Sendable, Hashable {
    @ExactText package var item: String
    package var rows: String
    package var checksum: String
}

extension ChecksumResult {
    /// Wraps a plain name, for responses that list names instead of checksums.
    package init(name: String) { self.init(item: name, rows: "", checksum: "") }

    package init(_ row: [String?]) {
        self.init(item: row[0] ?? "", rows: row[1] ?? "", checksum: row[2] ?? "")
    }

    package static func read(run: String, _ session: SQLSession) throws(SQLError) -> [ChecksumResult] {
        do throws(SQLError) {
            return try session.execute(
                "SELECT item, found, crc FROM \(TableChecksumQueries.results) WHERE run = ? ORDER BY item",
                [.string(run)]
            ).rows.map(ChecksumResult.init)
        } catch {
            // A server that lacks the checksum table has no results.
            if error.errno == 1146 { return [] }
            throw error
        }
    }

    /// The items that differ or are missing from one list; nil if a list may have been truncated at `max`.
    package static func differing(_ one: [ChecksumResult], _ other: [ChecksumResult], max: Int) -> [String]? {
        guard one.count < max, other.count < max else { return nil }
        return Set(Set(one).symmetricDifference(other).map(\.item.exact)).sorted().map(\.description)
    }
}
