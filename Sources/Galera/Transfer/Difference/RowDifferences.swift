import ClusterCore
import DataTransfer
import MariaDBClient
import MariaDBWire
import Orphans
import Replication

/// The rows that differ between a fenced site and the primary site's snapshot, paired by key, and the three-way
/// comparison that finds the orphans among them.
///
/// A row is *explained* if this site's version of it, or its absence, occurs in the log or in an earlier export. Any
/// other row is an orphan: a change from its *base*, the last version that both sites had. If the primary site has
/// changed the row too, the base is not what it has now, and `orphans apply` reports a conflict.
final class RowDifferences {
    private(set) var tables: [TableName: ResyncTable] = [:]
    /// The rows that only this site has, and those that only the primary site has.
    private(set) var ownRows: Int = 0
    private(set) var primaryRows: Int = 0
    /// The tables for which the log may not have all changes. None of their rows counts as an orphan.
    var tablesWithoutBase: Set<TableName> = []
    private let scratch: ResyncScratchFile

    /// The content hash of a row that does not exist.
    private static let absent: SQLite.Value = .integer(0)

    init(_ scratch: ResyncScratchFile) throws {
        self.scratch = scratch
        // `own`, `theirs` and `base` refer to row images, and are NULL for a missing row. `content` is the hash of `own`.
        try scratch.run(
            """
            CREATE TABLE differences (name TEXT, identity INTEGER, content INTEGER DEFAULT 0, explained DEFAULT 0,
            has_base DEFAULT 0, own INTEGER, theirs INTEGER, base INTEGER)
            """)
        try scratch.run("CREATE INDEX difference_names ON differences (name)")
        try scratch.run("CREATE INDEX difference_identities ON differences (identity, content)")
    }

    // MARK: Collecting

    /// Call this before ``add(own:of:)`` for the same key.
    func add(primary row: ResyncRow, of table: ResyncTable) throws {
        let version: RowVersion = RowVersion(try table.image(of: row), of: table)
        tables[table.name] = table
        primaryRows += 1
        try scratch.run(
            "INSERT INTO differences (name, identity, theirs) VALUES (?, ?, ?)", table.label, version.identity,
            scratch.store(version.image))
    }

    func add(own row: ResyncRow, of table: ResyncTable) throws {
        let version: RowVersion = RowVersion(try table.image(of: row), of: table)
        let (identity, content): (SQLite.Value, SQLite.Value) = (version.identity, version.content)
        tables[table.name] = table
        ownRows += 1
        let own: SQLite.Value = try scratch.store(version.image)
        let isPaired: Bool = try scratch.change(
            "UPDATE differences SET own = ?, content = ? WHERE identity = ? AND content = 0", own,
            content, identity)
        if isPaired { return }
        try scratch.run(
            "INSERT INTO differences (name, identity, content, own) VALUES (?, ?, ?, ?)", table.label, identity,
            content, own)
    }

    // MARK: Explaining

    /// Takes the log's next change into account.
    ///
    /// - Parameter isOwn: Whether this site made it. Then its orphans build on that change.
    func explain(byLogged change: RowChange, isOwn: Bool) throws {
        guard let table = tables[change.table.name] else { return }
        guard let steps = Self.steps(of: change, in: table) else {
            tablesWithoutBase.insert(table.name)
            return
        }
        for step in steps {
            let unexplained: [[SQLite.Value]] = try scratch.run(
                "SELECT MIN(has_base) FROM differences WHERE identity = ? AND NOT explained", step.identity)
            guard let hasBase = unexplained[0][0].integer else { continue }
            let base: SQLite.Value? = hasBase == 1 ? nil : try step.before.map { try scratch.store($0.image) }
            try scratch.run(
                """
                UPDATE differences SET explained = content IN (?, ?), base = CASE WHEN has_base THEN base ELSE ? END,
                has_base = ? WHERE identity = ? AND NOT explained
                """, step.before?.content ?? Self.absent, step.after?.content ?? Self.absent,
                base ?? .null, .integer(isOwn ? 0 : 1), step.identity)
        }
    }

    /// Keeps the result of an exported orphan from being exported as an orphan again.
    func explain(byExported change: RowChange) throws {
        for step in tables[change.table.name].flatMap({ Self.steps(of: change, in: $0) }) ?? [] {
            try scratch.run(
                "UPDATE differences SET explained = 1 WHERE identity = ? AND content = ?", step.identity,
                step.after?.content ?? Self.absent)
        }
    }

    /// Marks the rows for which `isExplained` holds, and returns whether there were any.
    func explain(in table: ResyncTable, where isExplained: (_ own: RowVersion?, _ primary: RowVersion?) throws -> Bool)
        throws -> Bool
    {
        var found: Bool = false
        try scratch.forEach("own, theirs", "FROM differences WHERE name = ? AND NOT explained", table.label) { row in
            let versions: [RowVersion?] = try row.prefix(2).map {
                try scratch.load($0).map { RowVersion($0, of: table) }
            }
            guard try isExplained(versions[0], versions[1]) else { return }
            found = try scratch.change("UPDATE differences SET explained = 1 WHERE rowid = ?", row[2])
        }
        return found
    }

    private typealias Step = (identity: SQLite.Value, before: RowVersion?, after: RowVersion?)

    /// What a change does under each key that it touches; nil if it was logged with other columns.
    private static func steps(of change: RowChange, in table: ResyncTable) -> [Step]? {
        guard change.hasValues(for: table.storedColumns), let images = table.encoder.images(of: change) else {
            return nil
        }
        let before: RowVersion? = images.before.map { RowVersion($0, of: table) }
        let after: RowVersion? = images.after.map { RowVersion($0, of: table) }
        if let before, before.identity == after?.identity { return [(before.identity, before, after)] }
        let steps: [Step?] = [before.map { ($0.identity, $0, nil) }, after.map { ($0.identity, nil, $0) }]
        return steps.compactMap(\.self)
    }

    // MARK: Exporting

    func countOrphans() throws -> Int {
        try tables.values.filter { !tablesWithoutBase.contains($0.name) }.reduce(0) { count, table in
            let rows: [[SQLite.Value]] = try scratch.run(
                "SELECT COUNT(*) FROM differences WHERE name = ? AND NOT explained", table.label)
            return count + Int(rows[0][0].integer ?? 0)
        }
    }

    /// Whether this site has rows in the table that may be orphans, but do not count as such.
    func hasUndecidedRows(in table: ResyncTable) throws -> Bool {
        try tablesWithoutBase.contains(table.name)
            && !scratch.run(
                "SELECT 1 FROM differences WHERE name = ? AND own IS NOT NULL AND NOT explained LIMIT 1", table.label
            ).isEmpty
    }

    /// Exports the orphans in an order that foreign keys allow.
    ///
    /// - Parameter tables: All tables, each parent before its children.
    func exportOrphans(of tables: [ResyncTable], to export: RowExportWriter) throws {
        let based: [ResyncTable] = tables.filter { !tablesWithoutBase.contains($0.name) }
        let base: String = "CASE WHEN has_base THEN base ELSE theirs END"
        for table in based.reversed() {
            try write(table, from: base, where: "NOT explained AND own IS NULL", to: export)
        }
        for table in based { try write(table, from: base, where: "NOT explained AND own IS NOT NULL", to: export) }
    }

    /// Exports this site's other rows, as changes to the primary site's.
    func exportRest(of tables: [ResyncTable], to export: RowExportWriter) throws {
        for table in tables {
            let condition: String = tablesWithoutBase.contains(table.name) ? "" : " AND explained"
            try write(table, from: "theirs", where: "own IS NOT NULL\(condition)", to: export)
        }
    }

    private func write(_ table: ResyncTable, from before: String, where condition: String, to export: RowExportWriter)
        throws
    {
        try scratch.forEach("\(before), own", "FROM differences WHERE name = ? AND \(condition)", table.label) { row in
            try export.append(
                RowEventEncoder.Images(before: scratch.load(row[0]), after: scratch.load(row[1])), table.encoder)
        }
    }
}

/// A row image, with hashes that do not depend on whether a query or a binlog gave it. They hold within one process.
struct RowVersion {
    let image: [UInt8]
    private let table: ResyncTable
    private let values: [BinlogColumnValue]

    init(_ image: [UInt8], of table: ResyncTable) {
        (self.image, self.table, values) = (image, table, table.encoder.values(in: image))
    }

    var identity: SQLite.Value { hash(of: table.key, seed: table.name) }
    var content: SQLite.Value { hash(of: table.storedColumns, seed: table.name) }

    func hash(of columns: [Int], seed: some Hashable) -> SQLite.Value {
        var hasher: Hasher = Hasher()
        hasher.combine(seed)
        for column in columns {
            if table.columns[column].isZeroPadded, case .bytes(let bytes) = values[column] {
                hasher.combine(bytes.prefix(bytes.lastIndex { $0 != 0 }.map { $0 + 1 } ?? 0))
            } else {
                hasher.combine(values[column])
            }
        }
        return .integer(Int64(hasher.finalize()))
    }
}

extension ResyncTable {
    fileprivate var label: SQLite.Value { .text(name.quoted.text) }
}
