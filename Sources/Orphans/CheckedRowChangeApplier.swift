import APIModel
import ClusterCore
import DataTransfer
import Foundation
import MariaDBClient
import MariaDBWire
import NIOCore
import Platform

/// Writes row changes to a server, each only if the row still equals its before-image. The caller owns the transaction.
///
/// A change is sent as a BINLOG statement. The server then stores exactly the logged values and runs no triggers, whose
/// effects are among the logged rows already. It enforces unique and foreign keys, but compares only the key of a
/// before-image, so a locking read compares the rest.
///
/// A dry run writes and locks nothing. It remembers the changes instead, since later ones build on them.
package struct CheckedRowChangeApplier {
    /// Why a change was not written.
    package struct Refusal {
        package var result: OrphanApplyOutcome.Result
        package var reason: String
        package var change: DisplayedRowChange?
    }

    /// What the changes of a dry run would have done, by hashes of keys and rows.
    private struct DryRunState {
        /// The row under each unique key; nil when it was removed.
        var rows: [Int: Int?] = [:]
        /// How many copies of a row without a key were added or removed.
        var copies: [Int: Int] = [:]
        /// The tables in which rows were updated or deleted.
        var changedTables: Set<TableName> = []
    }

    let isDryRun: Bool
    /// Whether this dry run only asks if the rows fit the changes. It then reports no conflict that is just a precaution.
    var isComparison: Bool = false
    /// False if the rows are known to fit the changes. Only cascades are checked then.
    var comparesRows: Bool = true
    package var catalog = TableDefinitionCache()
    private var serverID: UInt32 = 0
    private var packetBytesMax = 0
    private var forcesTriggers = false
    private var committed = DryRunState()
    private var pending = DryRunState()

    package init(isDryRun: Bool) { self.isDryRun = isDryRun }

    /// Sets the session variables for BINLOG statements, and reads the server's limits. Call it for each new session.
    package mutating func prepare(_ session: SQLSession) throws(SQLError) {
        try session.query(
            """
            SET SESSION time_zone = '+00:00', sql_mode = 'ALLOW_INVALID_DATES', innodb_lock_wait_timeout = 10, \
            lock_wait_timeout = 30, max_statement_time = 0
            """)
        let settings = try session.query("SELECT @@server_id, @@max_allowed_packet, @@slave_run_triggers_for_rbr")
        guard let row = settings.rows.first else { return }
        serverID = row[0].flatMap { UInt32($0) } ?? 0
        packetBytesMax = row[1].flatMap { Int($0) } ?? 0
        forcesTriggers = row[2] == "ENFORCE"
        if !isDryRun { try session.query(Self.statement(RowChange.formatDescription)) }
    }

    mutating func begin(_ session: SQLSession) throws(SQLError) {
        pending = DryRunState()
        if !isDryRun { try session.query("START TRANSACTION") }
    }

    mutating func commit(_ session: SQLSession) throws(SQLError) {
        if !isDryRun { try session.query("COMMIT") }
        committed.rows.merge(pending.rows) { $1 }
        committed.copies.merge(pending.copies, uniquingKeysWith: +)
        committed.changedTables.formUnion(pending.changedTables)
    }

    func rollBack(_ session: SQLSession) throws(SQLError) { if !isDryRun { try session.query("ROLLBACK") } }

    /// - Returns: nil when the change was written. Otherwise the caller must roll back.
    package mutating func write(_ change: RowChange, _ session: SQLSession) throws(SQLError) -> Refusal? {
        guard let table = try catalog.table(change.table.name, session) else {
            return Refusal(result: .unsupported, reason: "the table \(change.table.name) does not exist")
        }
        if let reason = table.obstacle(to: change) { return Refusal(result: .unsupported, reason: reason) }
        if forcesTriggers, try table.runsTriggersForRowEvents(session) {
            return Refusal(
                result: .unsupported,
                reason: "slave_run_triggers_for_rbr = ENFORCE would run the triggers of \(table.name) again")
        }
        let events = change.events(serverID: serverID)
        guard events.readableBytes / 3 * 4 + 64 < packetBytesMax else {
            return Refusal(
                result: .unsupported, reason: "a row of \(table.name) is too large for max_allowed_packet")
        }
        do throws(SQLError) {
            if let (reason, condition) = try conflict(change, table, session) {
                return Refusal(
                    result: .conflict, reason: reason, change: try display(change, table, condition, session))
            }
            if isDryRun { simulate(change, table) } else { try session.query(Self.statement(events)) }
            return nil
        } catch {
            guard error.kind == .server, !Self.serverFailures.contains(error.errno) else { throw error }
            return Refusal(
                result: Self.constraintErrors.contains(error.errno) ? .conflict : .unsupported,
                reason: "error \(error.errno): \(error.message.shortened(to: 300))",
                change: DisplayedRowChange(change, table: table))
        }
    }

    /// Errors that say nothing about the change: a full disk, a shutdown, a deadlock, a missing privilege.
    private static let serverFailures: Set<UInt32> = [
        1021, 1047, 1053, 1114, 1142, 1205, 1213, 1020, 1227, 1290, 1317, 1927,
    ]
    private static let constraintErrors: Set<UInt32> = [1022, 1032, 1062, 1451, 1452, 1586, 4025]

    private static func statement(_ events: ByteBuffer) -> SQL {
        "BINLOG \(literal: events.withUnsafeReadableBytes { Data($0) }.base64EncodedString())"
    }

    // MARK: Checking

    /// Checks `change` against the current rows. On a conflict, returns the reason and a WHERE condition for the
    /// conflicting row.
    private mutating func conflict(
        _ change: RowChange, _ table: TableDefinition, _ session: SQLSession
    ) throws(SQLError) -> (String, SQL?)? {
        let (before, after) = (change.before, change.after)
        if comparesRows, let before, try !holds(before, table, session) {
            let key = table.keys(of: before).first.map { table.condition($0, before) }
            return ("the row was changed or deleted", key)
        }
        // Outside a dry run, the server checks an update's unique keys, because it knows whether 'a' and 'A' collate
        // equally.
        if comparesRows, let after, isDryRun || before == nil {
            for key in table.keys(of: after) where key.contains(where: { before?[$0] != after[$0] }) {
                let condition = table.condition(key, after)
                var others: SQL =
                    before.map { "\(condition) AND (\(table.condition(key, $0))) IS NOT TRUE" } ?? condition
                // A row that this run has removed may have another spelling of the key.
                if isComparison, isChanged(table.name) {
                    others = ([others] + key.map { table.columns[$0].isIdentical(to: after[$0]) })
                        .joined(separator: " AND ")
                }
                var isTaken = simulatedRow(table.hash(key, after)).map { $0 != nil }
                if isTaken == nil { isTaken = try count(table.name, others, locking: false, session) > 0 }
                if isTaken == true { return ("another row has the same key", condition) }
            }
        }
        guard !isComparison, let child = try cascadeTarget(of: change, session) else { return nil }
        return ("it would cascade to rows of \(child), which may be newer", nil)
    }

    /// A table with rows that the change would delete or update through a foreign key. The change must have no obstacle.
    mutating func cascadeTarget(of change: RowChange, _ session: SQLSession) throws(SQLError) -> TableName? {
        guard let before = change.before, change.checksForeignKeys,
            let table = try catalog.table(change.table.name, session)
        else { return nil }
        for (key, columns) in try catalog.cascades(in: table, from: before, to: change.after, session) {
            if isChanged(key.child) || columns.contains(where: { before[$0] == .null }) { continue }
            let condition = zip(key.childColumns, columns).map { name, index in
                var column = table.columns[index]
                column.name = name
                return column.equals(before[index])
            }
            if try count(key.child, condition.joined(separator: " AND "), locking: true, session) > 0 {
                return key.child
            }
        }
        return nil
    }

    /// Whether the row is as the change left it; nil for a deletion, or if no key can find the row.
    mutating func holdsResult(of change: RowChange, _ session: SQLSession) throws(SQLError) -> Bool? {
        guard let after = change.after, let table = try catalog.table(change.table.name, session),
            table.obstacle(to: change) == nil, !table.keys(of: after).isEmpty
        else { return nil }
        return try holds(after, table, session)
    }

    private func holds(_ row: [BinlogColumnValue], _ table: TableDefinition, _ session: SQLSession) throws(SQLError)
        -> Bool
    {
        var added = 0
        if isDryRun {
            let hash = table.hash(table.baseColumns, row)
            if let key = table.keys(of: row).first, let known = simulatedRow(table.hash(key, row)) {
                return known == hash
            }
            added = committed.copies[hash, default: 0] + pending.copies[hash, default: 0]
        }
        if added > 0 { return true }
        let condition = table.condition(identicalTo: row)
        return try count(table.name, condition, limit: 1 - added, locking: true, session) + added > 0
    }

    private func count(
        _ table: TableName, _ condition: SQL, limit: Int = 1, locking: Bool, _ session: SQLSession
    ) throws(SQLError) -> Int {
        let lock: SQL = locking && !isDryRun ? " FOR UPDATE" : ""
        return try session.query("SELECT 1 FROM \(table.quoted) WHERE \(condition) LIMIT \(limit)\(lock)").rows
            .count
    }

    private func display(
        _ change: RowChange, _ table: TableDefinition, _ condition: SQL?, _ session: SQLSession
    ) throws(SQLError) -> DisplayedRowChange {
        var displayed = DisplayedRowChange(change, table: table)
        guard let condition else { return displayed }
        let columns = table.columns.map(\.displaySelection).joined(separator: ", ")
        try session.stream("SELECT \(columns) FROM \(table.name.quoted) WHERE \(condition) LIMIT 1") { row in
            displayed.current = zip(table.columns, row.copiedValues).map { $0.display(selected: $1) }
        }
        return displayed
    }

    // MARK: Dry runs

    private func isChanged(_ table: TableName) -> Bool {
        committed.changedTables.contains(table) || pending.changedTables.contains(table)
    }

    private func simulatedRow(_ key: Int) -> Int?? { pending.rows[key] ?? committed.rows[key] }

    private mutating func simulate(_ change: RowChange, _ table: TableDefinition) {
        for (row, step) in [(change.before, -1), (change.after, 1)] {
            guard let row else { continue }
            let (keys, hash) = (table.keys(of: row), table.hash(table.baseColumns, row))
            for key in keys { pending.rows.updateValue(step > 0 ? hash : nil, forKey: table.hash(key, row)) }
            if keys.isEmpty { pending.copies[hash, default: 0] += step }
            if step < 0 { pending.changedTables.insert(table.name) }
        }
    }
}

extension TableDefinition {
    /// A hash of the row's values in `columns`, which is stable only within this process.
    func hash(_ columns: [Int], _ row: [BinlogColumnValue]) -> Int {
        var hasher = Hasher()
        hasher.combine(name)
        hasher.combine(columns)
        for column in columns { hasher.combine(row[column]) }
        return hasher.finalize()
    }
}
