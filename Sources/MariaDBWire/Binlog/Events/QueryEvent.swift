import ClusterCore
import NIOCore
import Statements

/// A statement that is logged as SQL text: a QUERY event, its compressed form, or the event that runs `LOAD DATA`.
struct QueryEvent {
    /// The default schema in which the statement ran.
    var schema: String
    /// The error code that the statement had on the originating server; usually 0.
    var error: UInt16
    /// The statement's `sql_mode`, as MariaDB's bit mask.
    var sqlMode: UInt64
    /// The SQL text in its original character set. It is never compressed.
    var textBytes: ByteBufferView
    private let header: BinlogEventHeader
    /// The event's body up to its text.
    private let context: ByteBufferView

    /// EXECUTE_LOAD_QUERY also has a file id, the place of the file's name, and how duplicates are handled.
    private static let loadFieldsBytes: Int = 13

    var text: String { String(decoding: textBytes, as: UTF8.self) }
    var words: SQLWordReader { SQLWordReader(textBytes, sqlMode: sqlMode) }

    /// Whether a QUERY event is the COMMIT or ROLLBACK that ends a transaction on non-transactional tables. Such an
    /// event is short, and its text follows a NUL (sql/log_event.cc, Query_log_event::peek_is_commit_rollback).
    ///
    /// - Parameter event: The whole event, including header and checksum.
    static func isCommitOrRollback(_ event: ByteBufferView) -> Bool {
        let text = event.dropLast(BinlogEventHeader.checksumBytes)
        return text.suffix(7).elementsEqual("\0COMMIT".utf8) || text.suffix(9).elementsEqual("\0ROLLBACK".utf8)
    }

    /// Parses a QUERY event. After the common header come thread id, duration, schema name length, error code and
    /// status variables length; then the variables, the schema, a NUL, and the SQL text up to the checksum.
    init?(_ event: ByteBuffer) {
        var body = event
        guard let header = BinlogEventHeader(event, at: event.readerIndex),
            body.readSlice(length: BinlogEventHeader.bytes) != nil,
            let (_, _, schemaLength, error, variables) = body.readMultipleIntegers(
                endianness: .little, as: (UInt32, UInt32, UInt8, UInt16, UInt16).self),
            body.readSlice(length: header.type == .executeLoadQuery ? Self.loadFieldsBytes : 0) != nil,
            let status = body.readSlice(length: Int(variables)),
            let schema = body.readString(length: Int(schemaLength)),
            body.readInteger(as: UInt8.self) != nil, body.readableBytes > BinlogEventHeader.checksumBytes
        else { return nil }
        self.schema = schema
        self.error = error
        self.header = header
        sqlMode = Self.sqlMode(in: status)
        context = event.readableBytesView.dropFirst(BinlogEventHeader.bytes).dropLast(body.readableBytes)
        textBytes = body.readableBytesView.dropLast(BinlogEventHeader.checksumBytes)
        guard header.type == .queryCompressed else { return }
        guard let plain = BinlogCompression.inflate(ByteBuffer(textBytes)) else { return nil }
        textBytes = plain.readableBytesView
    }

    /// Appends this event as an uncompressed QUERY event with another text.
    func write(withText text: some Sequence<UInt8>, to events: inout ByteBuffer) {
        var header: BinlogEventHeader = header
        header.type = .query
        var body: ByteBuffer = ByteBuffer(context)
        body.writeBytes(text)
        events.writeEvent(header, body: body)
    }

    /// Encodes the body of a QUERY event without thread id, duration and error code.
    ///
    /// - Parameter hasNames: Whether the text has names that may need UTF-8. Otherwise it must be ASCII.
    static func body(_ text: String, in schema: String, hasNames: Bool = false) -> ByteBuffer {
        // Q_CHARSET (code 4), with utf8mb4_general_ci (45) for the client, the connection and the server.
        let status: [UInt8] = hasNames ? [4, 45, 0, 45, 0, 45, 0] : []
        var body: ByteBuffer = ByteBuffer()
        body.writeMultipleIntegers(
            UInt32(0), UInt32(0), UInt8(schema.utf8.count), UInt16(0), UInt16(status.count), endianness: .little)
        body.writeBytes(status)
        body.writeNullTerminatedString(schema)
        body.writeString(text)
        return body
    }

    /// The status variables start with Q_FLAGS2 (code 0, four bytes) and Q_SQL_MODE (code 1, eight).
    private static func sqlMode(in status: ByteBuffer) -> UInt64 {
        var status = status
        var code = status.readInteger(as: UInt8.self)
        if code == 0 {
            status.moveReaderIndex(forwardBy: min(4, status.readableBytes))
            code = status.readInteger(as: UInt8.self)
        }
        return code == 1 ? status.readInteger(endianness: .little) ?? 0 : 0
    }

    private static let definitions: Set<Substring> = ["alter", "create", "drop", "rename", "truncate"]
    private static let fillers: Set<Substring> = ["table", "if", "exists", "not", "or", "replace", "online", "ignore"]
    private static let shortStatementBytesMax = 512

    /// Whether the statement defines, alters, empties or drops one of these tables of `schema`, and no other.
    static func concerns(schema: String, tables: Set<String>, _ event: ByteBuffer) -> Bool {
        guard event.readableBytes < shortStatementBytesMax, let query = QueryEvent(event) else { return false }
        let words = query.text.lowercased().filter { $0 != "`" }.split(whereSeparator: \.isWhitespace)
        guard let verb = words.first, definitions.contains(verb),
            let name = words.dropFirst().first(where: { !fillers.contains($0) })
        else { return false }
        return tables.contains { name == "\(schema).\($0)" || (query.schema == schema && name == $0) }
    }
}

/// A DDL statement as the server logs it: a transaction with a single QUERY event.
public struct BinlogDDLStatement: Sendable {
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
            let query = rest.readEvent(), query.header.type.isQuery, rest.readableBytes == 0
        else { return nil }
        return query
    }
}

/// Statements that a server logs as transactions although they change no rows: `ANALYZE TABLE`, `OPTIMIZE TABLE`,
/// `REPAIR TABLE` and `FLUSH`, and the `TRUNCATE TABLE` for a MEMORY table that a restart has emptied. The server
/// itself logs the latter when somebody first reads the table.
public enum MaintenanceStatement {
    private static let restartComment = "/* generated by server for memory table after a restart */"

    /// - Parameter event: a whole QUERY event.
    public static func isLogged(in event: ByteBuffer) -> Bool {
        guard let text = QueryEvent(event)?.text else { return false }
        let words = text.lowercased().split(whereSeparator: \.isWhitespace)
        switch words.first {
        // `ANALYZE UPDATE …` is an update.
        case "analyze", "optimize", "repair": return words.count > 1 && (words[1] == "table" || words[1] == "tables")
        case "flush": return true
        case "truncate": return text.hasSuffix(restartComment)
        default: return false
        }
    }

    /// `FLUSH GLOBAL STATUS`, which servers log from 11.5 on, and earlier ones do not understand.
    static func resetsStatus(in event: ByteBuffer) -> Bool {
        guard event.readableBytes < 512, let text = QueryEvent(event)?.text else { return false }
        return text.lowercased().split(whereSeparator: \.isWhitespace) == ["flush", "global", "status"]
    }
}

/// The words of a logged statement, in lower case.
struct SQLWordReader {
    private var scanner: SQLScanner
    private let start: ByteBufferView.Index

    init(_ text: ByteBufferView, sqlMode: UInt64) {
        scanner = SQLScanner(Array(text), dialect: SQLDialect(sqlMode: sqlMode))
        start = text.startIndex
        wordStart = start
    }

    /// Where the last word begins.
    private(set) var wordStart: ByteBufferView.Index
    /// The index just after the last token read.
    var index: ByteBufferView.Index { start + scanner.position }

    /// - Parameter skippingOthers: Whether to skip symbols, literals and quoted names to reach the next word.
    mutating func next(skippingOthers: Bool = false) -> String? {
        while skippingOthers, take({ $0 != .word }) != nil {}
        guard let token = take({ $0 == .word }) else { return nil }
        wordStart = start + token.range.lowerBound
        return scanner.text(of: token).lowercased()
    }

    /// Skips `word` if it comes next, and returns whether it did.
    @discardableResult
    mutating func skip(_ word: String) -> Bool {
        var ahead = self
        guard ahead.next() == word else { return false }
        self = ahead
        return true
    }

    /// Skips this symbol if it comes next, and returns whether it did.
    mutating func skip(symbol sign: Unicode.Scalar) -> Bool { take { $0 == .symbol(UInt8(ascii: sign)) } != nil }

    /// Skips an option's string value: `= '…'`.
    mutating func skipString() -> Bool {
        _ = skip(symbol: "=")
        return take { $0 == .string } != nil
    }

    /// The next name, in quotes or without; nil if something else comes.
    mutating func name() -> String? { take { [.word, .number, .quotedName, .string].contains($0) }.map(scanner.text) }

    /// Reads `table` or `schema.table`.
    mutating func tableName(in schema: String) -> TableName? {
        guard let first = name() else { return nil }
        guard skip(symbol: "."), let second = name() else { return TableName(schema: schema, name: first) }
        return TableName(schema: first, name: second)
    }

    private mutating func take(_ isWanted: (SQLToken.Kind) -> Bool) -> SQLToken? {
        var ahead = scanner
        guard let token = ahead.next(), isWanted(token.kind) else { return nil }
        scanner = ahead
        return token
    }
}
