import ClusterCore
import NIOCore

/// A `CREATE TABLE … SELECT` as the row format logs it: one transaction with a `CREATE TABLE` statement and the rows.
/// (decision 70)
public struct CreateTableSelect {
    private let gtid: GTID
    private let statement: BinlogEvent
    /// Whether more than the commit follows the statement.
    public let hasRows: Bool

    private static let prefixes: [String] = ["CREATE TABLE ", "CREATE OR REPLACE TABLE "]
    private static let textBytesMax: Int = 16 << 20

    /// Parses a transaction, or its first fragment. Only the statement tells, because a Galera node logs another node's
    /// `CREATE TABLE … SELECT` without the DDL flag.
    public init?(_ events: ByteBuffer) {
        var rest: ByteBuffer = events
        guard let first = rest.readEvent(), let event = rest.readEvent(),
            event.header.type == .query || event.header.type == .queryCompressed,
            let head = GTIDEvent(first.bytes), !head.flags.contains(.standalone), let query = QueryEvent(event.bytes),
            let text = event.header.type == .query
                ? query.textBytes
                : RowChange.inflate(ByteBuffer(query.textBytes), bytesMax: Self.textBytesMax)?.readableBytesView,
            Self.prefixes.contains(where: { text.starts(with: $0.utf8) })
        else { return nil }
        gtid = head.gtid
        statement = event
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
