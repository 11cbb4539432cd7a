import ClusterCore
import NIOCore

/// A `CREATE TABLE … SELECT` as the row format logs it: one transaction with a `CREATE TABLE` statement and the rows.
/// (decision 70)
public struct CreateTableSelect {
    private let gtid: GTID
    private let statement: BinlogEvent
    private let query: QueryEvent
    /// The statement's text from the table's name on.
    private let definition: ByteBufferView
    /// The events after the statement.
    private let rows: ByteBuffer
    /// Whether more than the commit follows the statement.
    public let hasRows: Bool

    private static let replacing: String = "CREATE OR REPLACE TABLE "
    private static let prefixes: [String] = ["CREATE TABLE IF NOT EXISTS ", "CREATE TABLE ", replacing]

    /// Parses a transaction, or its first fragment. Only the statement tells, because a Galera node logs another node's
    /// `CREATE TABLE … SELECT` without the DDL flag.
    public init?(_ events: ByteBuffer) {
        var rest: ByteBuffer = events
        guard let first = rest.readEvent(), let event = rest.readEvent(), event.header.type.isQuery,
            let head = GTIDEvent(first.bytes), !head.flags.contains(.standalone), let query = QueryEvent(event.bytes),
            let prefix = Self.prefixes.first(where: { query.textBytes.starts(with: $0.utf8) })
        else { return nil }
        gtid = head.gtid
        statement = event
        self.query = query
        definition = query.textBytes.dropFirst(prefix.utf8.count)
        rows = rest
        let next: BinlogEventType? = rest.readEvent()?.header.type
        hasRows = rest.readableBytes > 0 || next != .xid && next != .query
    }

    /// The statement alone, as ordinary DDL.
    var standalone: ByteBuffer {
        var header: BinlogEventHeader = statement.header
        header.type = .gtid
        var events: ByteBuffer = ByteBuffer()
        events.writeEvent(header, body: GTIDEvent.body(gtid, flags: [.standalone, .ddl]))
        events.writeImmutableBuffer(statement.bytes)
        return events
    }

    /// Appends the statement as `CREATE OR REPLACE TABLE`, and then the rest of the transaction.
    ///
    /// If the channel's node rolls the transaction back, as at a shutdown, it keeps the empty table. It would be evicted when
    /// it gets a plain `CREATE TABLE` from the node that has taken over.
    func writeRepeatable(to events: inout ByteBuffer) {
        query.write(withText: Array(Self.replacing.utf8) + definition, to: &events)
        events.writeImmutableBuffer(rows)
    }

    /// Appends a statement that gives the replica's I/O thread a head start, and that the replica does not log.
    ///
    /// A Galera node peeks into its relay log to see whether rows follow `CREATE TABLE`. If they are not there yet, it
    /// replicates the statement twice, and is evicted. The applier has no way to wait for that condition.
    func writePause(to events: inout ByteBuffer) {
        var header: BinlogEventHeader = statement.header
        header.type = .query
        events.writeEvent(header, body: QueryEvent.body("DO SLEEP(0.05)", in: PositionRowEvents.positions.schema))
    }
}

extension BinlogDDLStatement {
    /// Whether a transaction, or its first fragment, is DDL of any kind.
    public static func isDDL(_ events: ByteBuffer) -> Bool {
        GTIDEvent(events)?.flags.contains(.ddl) == true || CreateTableSelect(events) != nil
    }
}
