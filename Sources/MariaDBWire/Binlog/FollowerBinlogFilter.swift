import ClusterCore
import MariaDBClient
import NIOCore
import ServerSettings

/// Removes from a transaction the events that a follower must not apply:
///
/// - Changes to server-local tables, such as optimizer statistics or `wsrep_allowlist`. Followers have different
///   rows there, so the first `DELETE` would stop replication (error 1032).
/// - Table maps without rows. If a statement is rolled back after using a sequence, the server logs such maps with a
///   later transaction, when the tables may be gone.
/// - `FLUSH GLOBAL STATUS`, which older releases do not support.
/// - A rolled-back transaction, which the server logs if it created a temporary table. A follower would not wait for
///   earlier transactions, and would report them in `gtid_slave_pos` too soon.
public enum FollowerBinlogFilter {
    private static let schema = "mysql"
    private static let names: Set<String> = SettingCatalog.localSystemTables
    /// The local tables for which not even `TRUNCATE` or `ALTER TABLE` is applied.
    private static let stateTables: Set<String> = names.filter { $0 == "gtid_slave_pos" || $0.hasPrefix("wsrep_") }
    /// A no-op statement that a follower still writes to its binary log, so that the log has every GTID.
    public static let placeholder: SQL = "CREATE DATABASE IF NOT EXISTS `mysql`"

    /// Returns the filtered transaction, or a no-op with its GTID if nothing remains. Nil if a follower needs all of
    /// it, as is usual, or if it cannot be parsed.
    ///
    /// - Parameter tables: Further tables whose rows the follower must not apply.
    public static func filter(_ events: ByteBuffer, without tables: Set<TableName> = []) -> ByteBuffer? {
        var privateIDs: Set<UInt64> = []
        var tableIDs = TableIDTracker()
        var kept = ByteBuffer()
        var (changes, statements) = (0, 0)
        var isRolledBack = false
        /// The offset in `kept` at which the current statement starts; nil once it has rows.
        var statement: Int?
        var (hasMaps, isCut) = (false, false)
        func endStatement() {
            if let statement, hasMaps {
                kept.moveWriterIndex(to: statement)
                isCut = true
            }
            (statement, hasMaps) = (nil, false)
        }
        var last: BinlogEventHeader?
        var rest = events
        while rest.readableBytes > 0 {
            guard let next = rest.readEvent() else { return nil }
            let (header, event) = (next.header, next.bytes)
            last = header
            if header.type.isQuery,
                QueryEvent.concerns(schema: schema, tables: stateTables, event)
                    || MaintenanceStatement.resetsStatus(in: event)
            {
                return empty(like: events, endingAt: header)
            }
            if let id = tableIDs.next(header.type, event) {
                if header.type == .tableMap, let map = TableMapEvent(event), isPrivate(map.table, or: tables) {
                    privateIDs.insert(id)
                }
                if privateIDs.contains(id) { continue }
                if header.type == .tableMap {
                    statement = statement ?? kept.writerIndex
                    hasMaps = true
                } else {
                    (statement, hasMaps) = (nil, false)
                    changes += 1
                }
            } else {
                endStatement()
                if header.type == .annotateRows { statement = kept.writerIndex }
                if header.type.isQuery {
                    let text = QueryEvent(event)?.text
                    isRolledBack = text == "ROLLBACK"
                    if !isRolledBack, text != "COMMIT", !isSavepoint(text) { statements += 1 }
                }
            }
            kept.writeImmutableBuffer(event)
        }
        guard let last else { return nil }
        // A rollback undoes all logged rows, but logged statements may have changed non-transactional tables.
        if isRolledBack, statements == 0 { return empty(like: events, endingAt: last) }
        guard !privateIDs.isEmpty || isCut else { return nil }
        return changes + statements > 0 ? kept : empty(like: events, endingAt: last)
    }

    /// A transaction with the same GTID that changes nothing, in the place of a DDL statement.
    public static func noOp(replacing events: ByteBuffer) -> ByteBuffer? {
        BinlogDDLStatement.event(in: events).flatMap { empty(like: events, endingAt: $0.header) }
    }

    /// Matches SAVEPOINT and ROLLBACK TO in the exact form in which the server logs them.
    private static func isSavepoint(_ text: String?) -> Bool {
        text?.hasPrefix("SAVEPOINT `") ?? false || text?.hasPrefix("ROLLBACK TO `") ?? false
    }

    private static func isPrivate(_ table: TableName, or others: Set<TableName>) -> Bool {
        table.schema == schema ? names.contains(table.name) : others.contains(table)
    }

    /// A transaction with the same GTID that changes nothing.
    private static func empty(like events: ByteBuffer, endingAt last: BinlogEventHeader) -> ByteBuffer? {
        guard var first = BinlogEventHeader(events, at: events.readerIndex), let gtid = GTIDEvent(events)?.gtid
        else { return nil }
        var last = last
        (first.flags, last.flags, last.type) = (0, 0, .query)
        var output = ByteBuffer()
        // Build a new GTID event, because the original's trailing fields depend on its flags and on the release.
        output.writeEvent(first, body: GTIDEvent.body(gtid, flags: [.standalone, .ddl]))
        output.writeEvent(last, body: QueryEvent.body(placeholder.text, in: ""))
        return output
    }
}
