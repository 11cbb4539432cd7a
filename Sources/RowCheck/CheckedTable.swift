import ClusterCore
import DataTransfer
import MariaDBClient
import MariaDBWire
import Orphans

/// An InnoDB table as one server defines it, with the query that compares its rows with logged ones.
struct CheckedTable {
    /// A row that the server should have, or should lack.
    struct Probe {
        /// A value for each column. Omitted ones are not compared.
        var values: [BinlogColumnValue]
        /// Whether only the key is compared.
        var isKeyOnly: Bool
    }

    let definition: TableDefinition
    /// The index that identifies a row; nil if only all its values do.
    let index: TableDefinition.Index?
    /// The positions of the columns that identify a row.
    let keyColumns: [Int]
    private let comparedColumns: [Int]
    private let loggedKinds: [TableMapColumn.Kind?]

    /// Finding a row without a key takes a scan, so a larger table without one is not checked.
    static let keylessRowsMax: Int = 10_000
    /// The server tests each row against all probes of its statement, so a statement has few.
    private static let probesPerStatement: Int = 32
    private static let statementBytesMax: Int = 256 << 10

    /// Returns nil for a table whose row images prove nothing. Blocks.
    init?(_ definition: TableDefinition, _ session: SQLSession) throws(SQLError) {
        guard definition.isPlain, definition.isInnoDB else { return nil }
        let kinds: [TableMapColumn.Kind?] = definition.columns.map(\.loggedKind)
        let compared: [Int] = definition.baseColumns.filter { kinds[$0] != nil }
        let candidates: [TableDefinition.Index] =
            if let key = definition.primaryKey { [key] } else { try definition.indexes(ofType: "BTREE", session) }
        self.definition = definition
        loggedKinds = kinds
        comparedColumns = compared
        index = candidates.first {
            $0.isUnique && !$0.hasNullableColumn && !$0.isIgnored && $0.columns.allSatisfy(compared.contains)
        }
        keyColumns = index?.columns ?? compared
        if index == nil, compared != definition.baseColumns { return nil }
        if try isTooLarge(session) { return nil }
    }

    private func isTooLarge(_ session: SQLSession) throws(SQLError) -> Bool {
        guard index == nil else { return false }
        return try !session.query("SELECT 1 FROM \(definition.name.quoted) LIMIT \(Self.keylessRowsMax), 1").rows
            .isEmpty
    }

    /// Whether logged rows begin with this table's columns. Hidden columns follow them.
    func fits(_ logged: BinlogTableDefinition) -> Bool {
        logged.columns.count >= loggedKinds.count
            && zip(loggedKinds, logged.columns).allSatisfy { $0 == nil || $0 == $1.kind }
    }

    /// The values that identify a row; nil if the image lacks one.
    func key(of row: [BinlogColumnValue]) -> [BinlogColumnValue]? {
        let key: [BinlogColumnValue] = keyColumns.map { row[$0] }
        return key.contains(.omitted) ? nil : key
    }

    /// How many rows of the table match each probe; nil if it has no key, and has grown too large. Blocks.
    func countMatches(of probes: [Probe], _ session: SQLSession) throws(SQLError) -> [Int]? {
        if try isTooLarge(session) { return nil }
        var counts: [Int] = probes.map { _ in 0 }
        var next: Int = 0
        while next < probes.count {
            let first: Int = next
            var cases: SQL = ""
            while next < probes.count, next - first < Self.probesPerStatement,
                cases.text.utf8.count < Self.statementBytesMax
            {
                cases.append(" WHEN \(isIdentical(to: probes[next])) THEN \(next)")
                next += 1
            }
            try session.stream("SELECT CASE\(cases) END \(source(of: probes[first..<next]))") { row in
                if let match = row[0].flatMap({ Int($0) }), counts.indices.contains(match) { counts[match] += 1 }
            }
        }
        return counts
    }

    /// Keys are compared byte by byte too, because a row 'a' may have been replaced by a row 'A'.
    private func isIdentical(to probe: Probe) -> SQL {
        let others: [Int] = probe.isKeyOnly ? [] : comparedColumns.filter { !keyColumns.contains($0) }
        return (keyColumns + others).filter { probe.values[$0] != .omitted }
            .map { definition.columns[$0].isIdentical(to: probe.values[$0]) }.joined(separator: " AND ")
    }

    private func source(of probes: ArraySlice<Probe>) -> SQL {
        guard let index else { return "FROM \(definition.name.quoted)" }
        let column: TableColumnDefinition = definition.columns[keyColumns[0]]
        let condition: SQL =
            if keyColumns.count == 1, column.family == .exactNumber {
                """
                \(column.quotedName) IN \
                (\(probes.compactMap { column.literal($0.values[keyColumns[0]]) }.joined(separator: ",")))
                """
            } else {
                probes.map { definition.condition(keyColumns, $0.values) }.joined(separator: " OR ")
            }
        return "FROM \(definition.name.quoted) FORCE INDEX (\(identifier: index.name)) WHERE \(condition)"
    }
}
