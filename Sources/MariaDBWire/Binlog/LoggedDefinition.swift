import NIOCore

/// A DDL statement as the server logs it: a transaction with a single QUERY event.
public struct LoggedDefinition: Sendable {
    /// The default schema in which the statement ran.
    public let schema: String
    /// The statement's `sql_mode`, as MariaDB's bit mask.
    public let sqlMode: UInt64
    public let text: String

    /// Parses a whole transaction. Nil unless it is a DDL statement that succeeded.
    public init?(_ events: ByteBuffer) {
        guard let event = Self.event(in: events), let query = QueryEvent(event), query.error == 0 else { return nil }
        (schema, sqlMode, text) = (query.schema, query.sqlMode, query.text)
    }

    /// The QUERY event of a standalone DDL transaction; nil for any other transaction.
    static func event(in events: ByteBuffer) -> ByteBuffer? {
        guard let header = BinlogEventHeader(events, at: events.readerIndex), header.type == .gtid,
            header.length >= BinlogEventHeader.bytes,
            let body = events.getSlice(
                at: events.readerIndex + BinlogEventHeader.bytes, length: Int(header.length) - BinlogEventHeader.bytes),
            let gtid = GTIDEvent(header: header, body: body), gtid.flags.contains([.standalone, .ddl]),
            let query = BinlogEventHeader(events, at: events.readerIndex + Int(header.length)), query.type == .query,
            let event = events.getSlice(
                at: events.readerIndex + Int(header.length),
                length: events.readableBytes - Int(header.length)),
            event.readableBytes == query.length
        else { return nil }
        return event
    }
}
