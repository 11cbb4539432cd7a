import ClusterCore
import DataTransfer
import MariaDBClient
import MariaDBWire

/// The primary keys above `after`, up to and including `through`; nil means unbounded. A bound may have values for
/// only the first columns of the key.
struct ResyncKeyRange: Codable, Equatable, Sendable {
    var after: [[UInt8]]?
    var through: [[UInt8]]?
}

/// Some rows of a key range. A hash of its key puts each row into one of `count` buckets. The default is a whole table.
struct ResyncBuckets: Codable, Equatable, Sendable {
    var range: ResyncKeyRange = ResyncKeyRange()
    var count: Int = 1
    var selected: [Int] = [0]
}

struct ResyncRow: Equatable, Sendable {
    /// A hash of the row's stored values, which the server computes.
    var digest: Int64
    /// The results of the table's select list.
    var values: [[UInt8]?]
}

/// The queries that compare, read and change one table's rows.
///
/// Each site builds them from its own catalog, and sends only values. Reading sessions need
/// ``TableRowDumper/settings``.
struct ResyncTable: Sendable {
    let definition: TableDefinition
    let columns: [TableColumnDefinition]
    /// The positions of the columns that are compared. The server computes the others from them.
    let storedColumns: [Int]
    /// The positions of the columns that identify a row: the primary key's, or else all stored ones.
    let key: [Int]
    /// Whether single rows can be found and replaced. Any other table is compared and copied as a whole.
    /// Each site decides this for itself, so neighbouring releases must agree on it.
    let isPatchable: Bool
    let encoder: RowEventEncoder
    private let source: SQL
    private let selections: [SQL]
    /// For each column, the position in ``selections`` of its value for a row image.
    private let imagePositions: [Int]

    private static let rangeRows: Int = 4_096
    /// A bucket costs 8 bytes for its checksum, and about this much if one of its rows differs.
    private static let bucketBytes: Int = 8 << 10
    private static let digestLimit: Int64 = 1 << 60

    /// Throws if the server cannot read the table.
    init(_ name: TableName, _ session: SQLSession) throws(SQLError) {
        try session.query("SELECT 1 FROM \(name.quoted) LIMIT 1")
        guard let definition = try TableDefinition.read(name, session) else {
            throw SQLError(kind: .client, message: "\(name) was dropped while it was being read")
        }
        let columns: [TableColumnDefinition] = definition.columnsWithPeriod
        let primary: TableDefinition.Index? = definition.isVersioned ? nil : definition.primaryKey
        self.definition = definition
        self.columns = columns
        storedColumns = columns.indices.filter { columns[$0].isInserted }
        key = primary?.columns ?? storedColumns
        isPatchable = definition.isInnoDB && primary?.hasPrefix == false && key.allSatisfy { columns[$0].isOrdered }
        encoder = RowEventEncoder(table: name, columns: columns.map(\.losslessEncoder), key: key)
        let history: SQL = definition.isVersioned && !definition.hasHistoryByTransaction ? " FOR SYSTEM_TIME ALL" : ""
        // A table that is copied whole is read in the order of its rows, and not in that of a covering index.
        source = "\(name.quoted)\(history) \(isPatchable ? "FORCE INDEX (PRIMARY)" as SQL : "USE INDEX ()")"
        let converted: [Int] = columns.indices.filter { columns[$0].needsConversionForImage }
        selections = columns.map(\.exactValue) + converted.map { columns[$0].losslessEncoder.selection }
        imagePositions = columns.indices.map { converted.firstIndex(of: $0).map { columns.count + $0 } ?? $0 }
    }

    var name: TableName { definition.name }
    var isInnoDB: Bool { definition.isInnoDB }
    /// Two tables with the same layout have comparable rows, whatever their indexes and options are.
    var layout: [String] { columns.map(\.layout) }

    // MARK: Comparing

    /// Divides a slice of the table into key ranges, and passes each to `body` with the checksums of its buckets.
    func forEachRange(
        in slice: ResyncKeyRange, _ session: SQLSession, _ body: (ResyncKeyRange, [Int64]) throws -> Void
    ) throws {
        guard isPatchable else { return try body(slice, checksums(of: slice, count: 1, session)) }
        var range: ResyncKeyRange = ResyncKeyRange(through: slice.after)
        let order: SQL = key.map { columns[$0].quotedName }.joined(separator: ", ")
        let sizes: SQL = storedColumns.compactMap { columns[$0].size }.map { " + \($0)" }.joined(separator: "")
        repeat {
            range = ResyncKeyRange(after: range.through, through: slice.through)
            try session.forEachRow(
                "SELECT \(order) \(rows(in: range)) ORDER BY \(order) LIMIT \(Self.rangeRows - 1), 1"
            ) {
                range.through = $0.copiedValues.compactMap(\.self)
            }
            let bytes: String? = try session.query("SELECT SUM(\(8 * columns.count)\(sizes)) \(rows(in: range))").scalar
            let count: Int = min((bytes.flatMap { Int($0) } ?? 0) / Self.bucketBytes + 1, 4 * Self.rangeRows)
            try body(range, checksums(of: range, count: count, session))
        } while range.through != slice.through
    }

    /// The sum of the digests in each of `count` buckets. Unlike XOR, a sum does not lose pairs of identical rows.
    func checksums(of range: ResyncKeyRange, count: Int, _ session: SQLSession) throws(SQLError) -> [Int64] {
        var sums: [Int64] = [Int64](repeating: 0, count: count)
        let grouping: SQL = count == 1 ? "" : " GROUP BY 1 ORDER BY NULL"
        try session.stream(
            "SELECT \(bucket(of: count)), SUM(\(digest)) MOD \(Self.digestLimit) \(rows(in: range))\(grouping)"
        ) { row in
            guard let index = Int(row[0] ?? ""), let sum = Int64(row[1] ?? ""), sums.indices.contains(index) else {
                return
            }
            sums[index] = sum
        }
        return sums
    }

    /// The checksum of a range as one bucket, from those of its buckets.
    static func total(_ checksums: [Int64]) -> Int64 { checksums.reduce(0, &+) & (digestLimit - 1) }

    func forEachRow(
        in buckets: ResyncBuckets, withValues: Bool = true, _ session: SQLSession, _ body: (ResyncRow) throws -> Void
    ) throws {
        let selected: SQL = buckets.selected.map { "\($0)" }.joined(separator: ",")
        try forEachRow(
            selecting: withValues ? selections : [],
            "\(rows(in: buckets.range)) AND \(bucket(of: buckets.count)) IN (\(selected))", session, body)
    }

    /// Reads all rows of a range. Each has one more value at its end, which is the number of its bucket.
    func forEachRow(
        in range: ResyncKeyRange, withBucketOf count: Int, _ session: SQLSession, _ body: (ResyncRow) throws -> Void
    ) throws {
        try forEachRow(selecting: selections + [bucket(of: count)], rows(in: range), session, body)
    }

    private func forEachRow(
        selecting list: [SQL], _ source: SQL, _ session: SQLSession, _ body: (ResyncRow) throws -> Void
    ) throws {
        try session.forEachRow("SELECT \(([digest] + list).joined(separator: ", ")) \(source)") { row in
            let values: [[UInt8]?] = row.copiedValues
            guard let digest = values[0].flatMap({ Int64(String(decoding: $0, as: UTF8.self)) }) else {
                throw DataTransferError("the server cannot hash a row of \(name); raise max_allowed_packet")
            }
            try body(ResyncRow(digest: digest, values: Array(values.dropFirst())))
        }
    }

    private var digest: SQL { "CAST(CONV(LEFT(SHA1(\(text(of: storedColumns))), 15), 16, 10) AS UNSIGNED)" }

    private func bucket(of count: Int) -> SQL { count == 1 ? "0" : "CRC32(\(text(of: key))) MOD \(count)" }

    private func text(of positions: [Int]) -> SQL {
        "CONCAT_WS(',', '', \(positions.map { columns[$0].hashedText }.joined(separator: ", ")))"
    }

    private func rows(in range: ResyncKeyRange) -> SQL {
        let lower: SQL? = range.after.map { keys(">", $0, ifEqual: "FALSE") }
        let upper: SQL? = range.through.map { keys("<", $0, ifEqual: "TRUE") }
        return "FROM \(source) WHERE \(lower ?? "TRUE") AND \(upper ?? "TRUE")"
    }

    /// Compares keys column by column. With `(a, b) > (1, 2)`, the server would not use the index.
    private func keys(_ sign: SQL, _ bound: [[UInt8]], ifEqual: SQL) -> SQL {
        zip(key.map { columns[$0] }, bound).reversed().reduce(ifEqual) { rest, part in
            let (column, value): (SQL, SQL) = (part.0.quotedName, part.0.literal(exactValue: part.1))
            return "(\(column) \(sign) \(value) OR \(column) = \(value) AND \(rest))"
        }
    }

    // MARK: Converting rows

    /// The row as a binlog has it. Throws unless the row has this table's layout.
    func image(of row: ResyncRow) throws -> [UInt8] {
        guard row.values.count == selections.count, let image = encoder.image(of: imagePositions.map { row.values[$0] })
        else {
            throw DataTransferError(
                "a row of \(name) does not fit the types of its columns; compare SHOW CREATE TABLE at both sites")
        }
        return image
    }

    /// A condition that selects the row, in a table that ``isPatchable``.
    func condition(for row: ResyncRow) -> SQL {
        key.map { "\(columns[$0].quotedName) = \(columns[$0].literal(exactValue: row.values[$0] ?? []))" }.joined(
            separator: " AND ")
    }

    /// A builder for the statements that write rows, and the positions in ``ResyncRow/values`` of the values that it takes.
    func makeBuilder() -> (builder: any RowStatementBuilder, positions: [Int]) {
        if let exact = definition.generatedValueEncoder(into: name) {
            return (RowEventStatementBuilder(exact), imagePositions)
        }
        return (InsertBuilder(into: name, columns: columns.filter(\.isInserted)), storedColumns)
    }
}
