import ClusterCore
import MariaDBClient
import MariaDBWire

/// Finds the keys that the applier will search for when it applies a row change. It reads each table's definition from
/// the server when it first needs it. All functions block.
struct PrefetchCatalog {
    private struct Lookups {
        let table: PrefetchTable
        let row: IndexLookup?
        let wideRow: IndexLookup?
        let secondary: [IndexLookup]
        var parents: [IndexLookup] = []
        /// Nil until a row is deleted, or one of its keys changes.
        var children: [IndexLookup]?
    }

    private var tables: [TableName: PrefetchTable?] = [:]
    private var lookups: [TableName: Lookups?] = [:]
    /// For each parent, the tables whose foreign keys refer to it.
    private var childTables: [TableName: [TableName]]?
    private var expiry: ContinuousClock.Instant = .now + lifetime

    /// Definitions also change without the log, and one that was locked could not be read.
    private static let lifetime: Duration = .seconds(60)
    private static let tablesMax: Int = 1_024
    /// InnoDB moves long columns to pages of their own when a row exceeds about half a page.
    private static let inlineBytesMax: Int = 8_000
    private static let pageBytes: Int = 16_384
    /// An estimate for one parent: a page of the index, and a few rows.
    private static let childrenPages: Int = 4

    mutating func forgetTables() { (tables, lookups) = ([:], [:]) }
    mutating func forget(_ table: TableName) { (tables[table], lookups[table]) = (nil, nil) }

    mutating func keys(for change: RowChange, _ session: SQLSession) throws(SQLError) -> [PrefetchKey] {
        if tables.count > Self.tablesMax { forgetTables() }
        if ContinuousClock.now > expiry { self = PrefetchCatalog() }
        guard let known = try lookups(of: change.table, session) else { return [] }
        let before: [BinlogColumnValue]? = change.before
        var after: [BinlogColumnValue]? = change.after
        if let before, let logged = after { after = zip(before, logged).map { $1 == .omitted ? $0 : $1 } }
        func isAffected(_ lookup: IndexLookup?) -> Bool {
            guard let before, let after else { return true }
            return lookup?.positions.contains { before[$0] != after[$0] } ?? false
        }

        var keys: [PrefetchKey] = []
        // A new primary key moves the row's entry in every index.
        let moves: Bool = isAffected(known.row)
        if let before, let key = rowKey(before, known) { keys.append(key) }
        if let after, moves, let row = known.row { keys.append(PrefetchKey(lookup: row, row: after)) }
        var changesKey: Bool = moves
        for lookup in known.secondary where moves || isAffected(lookup) {
            keys += [before, after].compactMap { $0.map { PrefetchKey(lookup: lookup, row: $0) } }
            changesKey = true
        }
        guard change.checksForeignKeys else { return keys }
        if let after { keys += known.parents.filter(isAffected).map { PrefetchKey(lookup: $0, row: after) } }
        if let before, changesKey {
            let children: [IndexLookup] =
                if let children = known.children { children } else { try children(of: known.table, session) }
            keys += children.filter(isAffected)
                .map { PrefetchKey(lookup: $0, row: before, pages: Self.childrenPages) }
        }
        return keys
    }

    private func rowKey(_ row: [BinlogColumnValue], _ known: Lookups) -> PrefetchKey? {
        let bytes: Int = row.reduce(0) { sum, value in
            if case .bytes(let bytes) = value { sum + bytes.count } else { sum }
        }
        guard bytes > Self.inlineBytesMax else { return known.row.map { PrefetchKey(lookup: $0, row: row) } }
        return known.wideRow.map { PrefetchKey(lookup: $0, row: row, pages: 2 + bytes / Self.pageBytes) }
    }

    /// Nil for a table that cannot be prefetched.
    private mutating func lookups(of logged: BinlogTableDefinition, _ session: SQLSession) throws(SQLError) -> Lookups?
    {
        if let known = lookups[logged.name] { return known?.table.matches(logged) == true ? known : nil }
        lookups.updateValue(nil, forKey: logged.name)
        guard let table = try table(logged.name, session) else { return nil }
        var found: Lookups = Lookups(
            table: table, row: table.rowLookup(isWide: false), wideRow: table.rowLookup(isWide: true),
            secondary: table.secondaryLookups)
        for key in table.foreignKeys {
            let parent: PrefetchTable? = try self.table(key.parent, session)
            if let lookup = parent?.lookup(key.parentColumns, for: .parent, from: table, key.columns) {
                found.parents.append(lookup)
            }
        }
        lookups[logged.name] = found
        return table.matches(logged) ? found : nil
    }

    private mutating func children(of parent: PrefetchTable, _ session: SQLSession) throws(SQLError) -> [IndexLookup] {
        if childTables == nil {
            childTables = try Self.tolerating { () throws(SQLError) in try Self.readChildTables(session) } ?? [:]
        }
        var found: [IndexLookup] = []
        for name in childTables?[parent.name] ?? [] {
            guard let child = try table(name, session) else { continue }
            found += child.foreignKeys.filter { $0.parent == parent.name }
                .compactMap { child.lookup($0.columns, for: .children, from: parent, $0.parentColumns) }
        }
        lookups[parent.name]??.children = found
        return found
    }

    private mutating func table(_ name: TableName, _ session: SQLSession) throws(SQLError) -> PrefetchTable? {
        if let known = tables[name] { return known }
        let table: PrefetchTable? = try Self.tolerating { () throws(SQLError) in try PrefetchTable(name, session) }
        tables.updateValue(table, forKey: name)
        return table
    }

    /// Reads InnoDB's dictionary, because the standard views would open every table of the server.
    private static func readChildTables(_ session: SQLSession) throws(SQLError) -> [TableName: [TableName]] {
        let names: [SQL] = ["REF_NAME", "FOR_NAME"].flatMap { (column: SQL) in
            [1, -1].map { "CONVERT(CAST(SUBSTRING_INDEX(\(column), '/', \($0)) AS BINARY) USING filename)" }
        }
        let query: SQL = "SELECT DISTINCT \(names.joined(separator: ", ")) FROM information_schema.INNODB_SYS_FOREIGN"
        return try session.query(query).rows.reduce(into: [:]) { children, row in
            children[TableName(schema: row[0] ?? "", name: row[1] ?? ""), default: []]
                .append(TableName(schema: row[2] ?? "", name: row[3] ?? ""))
        }
    }

    /// Nil if the server refuses a statement. One table's trouble must not end the prefetching of the others.
    private static func tolerating<Value>(_ body: () throws(SQLError) -> Value?) throws(SQLError) -> Value? {
        do { return try body() } catch {
            guard error.kind == .server else { throw error }
            return nil
        }
    }
}
