import ClusterCore
import NIOCore

/// A `CREATE TABLE … SELECT` as the row format logs it: one transaction with a `CREATE TABLE` statement and the rows.
///
/// A Galera cluster cannot safely take that from a replica channel, so it gets the two parts separately. (decision 70)
public struct CreateTableSelect {
    private let gtid: GTID
    private let header: BinlogEventHeader
    /// The QUERY event's body before the statement's text.
    private let context: ByteBufferView
    private let text: ByteBufferView
    /// The events after the statement. In a first fragment, the last one may be incomplete.
    let rest: ByteBuffer

    private static let create: [UInt8] = Array("CREATE TABLE ".utf8)
    private static let replace: [UInt8] = Array("CREATE OR REPLACE TABLE ".utf8)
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
            text.starts(with: Self.create) || text.starts(with: Self.replace)
        else { return nil }
        gtid = head.gtid
        header = event.header
        context = event.body.readableBytesView.dropLast(query.textBytes.count)
        self.text = text
        self.rest = rest
    }

    /// Whether more than the commit follows the statement.
    public var hasRows: Bool {
        var rest: ByteBuffer = rest
        guard let next = rest.readEvent(), rest.readableBytes == 0 else { return true }
        return next.header.type != .xid && next.header.type != .query
    }

    /// The statement alone, as ordinary DDL under its own GTID.
    var standalone: ByteBuffer { ddl(Array(text), as: gtid) }

    /// The statement alone, under another GTID. It is repeated if the channel stops before the rows, so it replaces the
    /// table. Only the channel's node would do that unasked, and the others would fail and outvote it.
    func repeatable(as gtid: GTID) -> ByteBuffer {
        let mayFail: Bool = text.starts(with: Self.create) && !text.starts(with: Self.create + "IF NOT EXISTS ".utf8)
        return ddl(mayFail ? Self.replace + text.dropFirst(Self.create.count) : Array(text), as: gtid)
    }

    private func ddl(_ text: [UInt8], as gtid: GTID) -> ByteBuffer {
        var header: BinlogEventHeader = header
        header.serverID = gtid.server
        var events: ByteBuffer = ByteBuffer()
        header.type = .gtid
        events.writeEvent(header, body: GTIDEvent.body(gtid, flags: [.standalone, .ddl]))
        header.type = .query
        events.writeEvent(header, body: ByteBuffer(bytes: context + text))
        return events
    }
}
