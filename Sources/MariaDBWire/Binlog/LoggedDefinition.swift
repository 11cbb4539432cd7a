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
        guard let event = Self.event(in: events), let query = QueryEvent(event.bytes), query.error == 0 else {
            return nil
        }
        (schema, sqlMode, text) = (query.schema, query.sqlMode, query.text)
    }

    /// The QUERY event of a standalone DDL transaction; nil for any other transaction.
    static func event(in events: ByteBuffer) -> BinlogEvent? {
        var rest = events
        guard let first = rest.readEvent(), GTIDEvent(first.bytes)?.flags.contains([.standalone, .ddl]) == true,
            let query = rest.readEvent(), query.header.type == .query, rest.readableBytes == 0
        else { return nil }
        return query
    }
}
