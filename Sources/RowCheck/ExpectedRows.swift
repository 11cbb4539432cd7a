import ClusterCore
import DataTransfer
import MariaDBClient
import MariaDBWire
import NIOCore

/// What logged changes say that a server's rows must be. It compares them with the server, and keeps those that differ
/// until a later change explains them. (I27, decision 73)
///
/// Call ``expect(_:at:_:)`` with changes that the server has applied, then ``compare(_:)``, and then
/// ``explain(by:_:)`` with all later changes that the server may have applied. All functions block.
package struct ExpectedRows {
    private typealias Mismatch = RowCheckFindings.Mismatch

    private struct Row {
        enum State: Equatable {
            case unread, differs
            /// A table without a key has more copies than the changes have added.
            case surplus
        }

        var values: [BinlogColumnValue]
        /// How many copies the changes leave. A deletion makes that 0, or less in a table without a key.
        var copies: Int
        var entries: ClosedRange<LSN>
        /// The number of the oldest change on which ``values`` rest.
        var since: Int
        var state: State = .unread
    }

    private struct TableRows {
        let table: CheckedTable
        var rows: [[BinlogColumnValue]: Row] = [:]
    }

    package private(set) var catalog: CheckedTableCatalog
    private let isSelected: (TableName) -> Bool
    private var tables: [TableName: TableRows] = [:]
    /// The tables that do not fit their logged rows, or cannot be read.
    private var defects: [TableName: Mismatch] = [:]
    private var cascades: CascadeHistory = CascadeHistory()
    private var found: RowCheckFindings = RowCheckFindings()
    private var scanner: BinlogChangeScanner = BinlogChangeScanner(eventBytesMax: eventBytesMax)
    private var transaction: (gtid: GTID?, tables: Set<TableName>) = (nil, [])
    private var changeNumber: Int = 0
    private var unread: (rows: Int, bytes: Int) = (0, 0)

    private static let eventBytesMax: Int = 4 << 20
    private static let pieceBytes: Int = 32 << 10
    private static let unreadMax: (rows: Int, bytes: Int) = (2_000, 1 << 20)
    /// The limits for the rows of all tables that differ and await an explanation.
    private static let differingMax: (rows: Int, bytes: Int) = (5_000, 4 << 20)

    /// - Parameter isSelected: Whether a table is checked.
    package init(
        catalog: CheckedTableCatalog = CheckedTableCatalog(),
        selecting isSelected: @escaping (TableName) -> Bool = { _ in true }
    ) {
        self.catalog = catalog
        self.isSelected = isSelected
    }

    /// Whether a row or a table differs from the changes so far.
    package var needsExplanation: Bool { !defects.isEmpty || tables.values.contains { !$0.rows.isEmpty } }

    package var findings: RowCheckFindings {
        var findings: RowCheckFindings = found
        findings.mismatches = defects
        findings.unproven.formUnion(cascades.tables.filter(isSelected))
        for (name, entry) in tables {
            for row in entry.rows.values {
                let values: [BinlogColumnValue]? = row.copies > 0 ? row.values : nil
                if cascades.mayHaveChanged(values, in: entry.table, since: row.since) {
                    findings.uncheckedChanges += 1
                    continue
                }
                let kind: WritableKeyPath<RowCheckFindings, [TableName: Mismatch]> =
                    row.state == .surplus ? \.surpluses : \.mismatches
                findings[keyPath: kind][name, default: Mismatch(entries: row.entries)]
                    .add(row.values, keyColumns: entry.table.keyColumns, changedBy: row.entries)
            }
        }
        return findings
    }

    // MARK: Changes

    /// Adds the binlog events of a transaction, or of its next fragment. It compares rows when enough have accumulated.
    ///
    /// - Parameter lsn: The first entry of the transaction.
    package mutating func expect(_ events: ByteBuffer, at lsn: LSN, _ session: SQLSession) throws {
        try scan(events, at: lsn, session)
    }

    /// Gives up on the rows that these later events change.
    package mutating func explain(by events: ByteBuffer, _ session: SQLSession) throws {
        try scan(events, at: nil, session)
    }

    /// Gives up on the rows of a transaction that the log does not complete.
    mutating func abandonTransaction() {
        apply(.ownTransaction)
        scanner = BinlogChangeScanner(eventBytesMax: Self.eventBytesMax)
    }

    mutating func giveUp() { apply(.all) }

    private mutating func scan(_ events: ByteBuffer, at lsn: LSN?, _ session: SQLSession) throws {
        var rest: ByteBuffer = events
        while rest.readableBytes > 0, let piece = rest.readSlice(length: min(Self.pieceBytes, rest.readableBytes)) {
            var items: [(BinlogChangeScanner.Item, GTID?)] = []
            try scanner.scan(piece) { items.append(($0, $1)) }
            for (item, gtid) in items {
                if gtid != transaction.gtid { transaction = (gtid, []) }
                try add(item, of: events, at: lsn, session)
            }
            guard lsn != nil else { continue }
            unread.bytes += piece.readableBytes
            if unread.rows >= Self.unreadMax.rows || unread.bytes >= Self.unreadMax.bytes { try compare(session) }
        }
    }

    private mutating func add(
        _ item: BinlogChangeScanner.Item, of events: ByteBuffer, at lsn: LSN?, _ session: SQLSession
    ) throws(SQLError) {
        changeNumber += 1
        switch item {
        case .row(let change): try add(change, at: lsn, session)
        case .statement(let text):
            let effect: StatementEffect = StatementEffect(text, BinlogDDLStatement(events))
            apply(effect)
            if effect != .none { catalog.forget { effect.reaches($0, changed: []) } }
        case .undecodable(nil): apply(.all)
        case .undecodable(let name?):
            try cascades.record(in: name, nil, from: nil, to: nil, number: changeNumber, &catalog, session)
            giveUp(on: name)
            if lsn != nil, isSelected(name) { noteUnchecked(in: name) }
        }
    }

    private mutating func add(_ change: RowChange, at lsn: LSN?, _ session: SQLSession) throws(SQLError) {
        let name: TableName = change.table.name
        transaction.tables.insert(name)
        let isWanted: Bool = lsn == nil ? tables[name]?.rows.isEmpty == false : isSelected(name)
        let mayCascade: Bool =
            if change.isInsert || !change.checksForeignKeys { false } else {
                try !catalog.cascadingKeys(of: name, session).isEmpty
            }
        guard isWanted || mayCascade else { return }

        let entry: CheckedTableCatalog.Entry = try catalog.entry(for: name, session)
        var table: CheckedTable?
        if case .checked(let checked) = entry, checked.fits(change.table) { table = checked }
        let (before, after): ([BinlogColumnValue]?, [BinlogColumnValue]?) = (change.before, change.after)
        if mayCascade {
            try cascades.record(in: name, table, from: before, to: after, number: changeNumber, &catalog, session)
        }
        guard isWanted else { return }
        guard let lsn else { return supersede(before, after, in: name, table) }
        switch entry {
        case .ignored: break
        case .comparable: noteUnchecked(in: name)
        case .unreadable(let reason): noteDefect(reason, in: name, at: lsn...lsn)
        case .checked(let checked):
            guard table != nil else {
                return noteDefect("it has other columns than the logged rows", in: name, at: lsn...lsn)
            }
            record(before, after, in: checked, at: lsn)
        }
    }

    private mutating func record(
        _ before: [BinlogColumnValue]?, _ after: [BinlogColumnValue]?, in table: CheckedTable, at lsn: LSN
    ) {
        let name: TableName = table.definition.name
        let result: [BinlogColumnValue]? = after.map { Self.merge($0, over: before) }
        let oldKey: [BinlogColumnValue]? = before.flatMap(table.key)
        let newKey: [BinlogColumnValue]? = result.flatMap(table.key)
        guard (before == nil) == (oldKey == nil), (after == nil) == (newKey == nil) else {
            giveUp(on: name)
            return noteUnchecked(in: name)
        }
        found.changes += 1
        unread.rows += 1
        if tables[name] == nil { tables[name] = TableRows(table: table) }
        guard table.index != nil else {
            // Rows that are missing from the beginning, or that the log adds twice, leave no trace.
            found.unproven.insert(name)
            if let before, let oldKey { addCopies(-1, of: before, oldKey, in: name, at: lsn) }
            if let result, let newKey { addCopies(1, of: result, newKey, in: name, at: lsn) }
            return
        }
        var earlier: Row?
        if let before, let oldKey {
            let deleted: Row = Row(values: before, copies: 0, entries: lsn...lsn, since: changeNumber)
            earlier = tables[name]?.rows.updateValue(deleted, forKey: oldKey)
        }
        guard let result, let newKey else { return }
        var row: Row = Row(values: result, copies: 1, entries: lsn...lsn, since: changeNumber)
        if let earlier, earlier.copies > 0, result.contains(.omitted) {
            row.values = Self.merge(result, over: earlier.values)
            row.entries = row.entries.spanning(earlier.entries)
            row.since = earlier.since
        }
        tables[name]?.rows[newKey] = row
    }

    private mutating func addCopies(
        _ count: Int, of values: [BinlogColumnValue], _ key: [BinlogColumnValue], in name: TableName, at lsn: LSN
    ) {
        var row: Row =
            tables[name]?.rows[key] ?? Row(values: values, copies: 0, entries: lsn...lsn, since: changeNumber)
        row.copies += count
        row.entries = row.entries.spanning(lsn...lsn)
        row.state = .unread
        tables[name]?.rows[key] = row
    }

    /// Fills in what `binlog_row_image = MINIMAL` or `NOBLOB` omits.
    private static func merge(_ row: [BinlogColumnValue], over earlier: [BinlogColumnValue]?) -> [BinlogColumnValue] {
        guard let earlier, earlier.count == row.count else { return row }
        return zip(row, earlier).map { $0 == .omitted ? $1 : $0 }
    }

    private mutating func supersede(
        _ before: [BinlogColumnValue]?, _ after: [BinlogColumnValue]?, in name: TableName, _ table: CheckedTable?
    ) {
        for case let row? in [before, after.map { Self.merge($0, over: before) }] {
            guard let key = table?.key(of: row) else { return giveUp(on: name) }
            tables[name]?.rows[key] = nil
        }
    }

    private mutating func apply(_ effect: StatementEffect) {
        guard effect != .none else { return }
        for name in Set(tables.keys).union(defects.keys) where effect.reaches(name, changed: transaction.tables) {
            giveUp(on: name)
        }
    }

    private mutating func giveUp(on name: TableName) {
        let rows: Int = tables.removeValue(forKey: name)?.rows.count ?? 0
        if defects.removeValue(forKey: name) != nil || rows > 0 { found.unproven.insert(name) }
        found.uncheckedChanges += rows
    }

    private mutating func noteUnchecked(in name: TableName) {
        found.changes += 1
        found.uncheckedChanges += 1
        found.unproven.insert(name)
    }

    private mutating func noteDefect(_ reason: String, in name: TableName, at entries: ClosedRange<LSN>) {
        defects[name] = Mismatch(entries: entries.spanning(defects[name]?.entries), defect: reason)
    }

    // MARK: Comparing

    /// Reads the expected rows from the server, and forgets those that are as expected.
    package mutating func compare(_ session: SQLSession) throws(SQLError) {
        unread = (0, 0)
        for (name, entry) in tables {
            let rows: [(key: [BinlogColumnValue], value: Row)] = entry.rows.filter { $0.value.state == .unread }
            guard let first = rows.first else { continue }
            let probes: [CheckedTable.Probe] = rows.map { .init(values: $1.values, isKeyOnly: $1.copies <= 0) }
            do throws(SQLError) {
                let counts: [Int]? = try session.releasingLocks { () throws(SQLError) in
                    try entry.table.countMatches(of: probes, session)
                }
                guard let counts else {
                    giveUp(on: name)
                    continue
                }
                for ((key, row), count) in zip(rows, counts) {
                    var read: Row = row
                    read.state =
                        entry.table.index == nil && count > row.copies
                        ? .surplus : .differs
                    tables[name]?.rows[key] = count == max(row.copies, 0) ? nil : read
                }
            } catch {
                guard error.kind == .server else { throw error }
                giveUp(on: name)
                guard error.isBrokenTable else { continue }
                noteDefect(
                    error.redactedMessage, in: name,
                    at: rows.reduce(first.value.entries) { $0.spanning($1.value.entries) })
            }
        }
        limitDifferingRows()
    }

    /// Bounds the memory. The rows that remain still show that their table differs, unless all are explained later.
    private mutating func limitDifferingRows() {
        var kept: (rows: Int, bytes: Int) = (0, 0)
        for (name, entry) in tables.sorted(by: { $0.value.rows.count < $1.value.rows.count }) {
            for (key, row) in entry.rows {
                kept.rows += 1
                kept.bytes += row.values.reduce(0) { sum, value in
                    if case .bytes(let bytes) = value { sum + 32 + bytes.count } else { sum + 32 }
                }
                guard kept.rows > Self.differingMax.rows || kept.bytes > Self.differingMax.bytes else { continue }
                tables[name]?.rows[key] = nil
                found.uncheckedChanges += 1
                found.unproven.insert(name)
            }
        }
    }
}

extension SQLSession {
    /// Runs queries, and then releases their metadata locks, for which DDL would wait until the transaction ends.
    func releasingLocks<Value>(_ body: () throws(SQLError) -> Value) throws(SQLError) -> Value {
        guard isInTransaction else { return try body() }
        try query("SAVEPOINT locks")
        let result: Result<Value, SQLError> = Result(catching: body)
        if isInTransaction, !isLost { try query("ROLLBACK TO SAVEPOINT locks") }
        return try result.get()
    }
}
