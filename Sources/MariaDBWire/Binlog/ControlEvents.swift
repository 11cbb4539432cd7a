import NIOCore

/// ROTATE: the next file's name and the position in it.
struct RotateEvent: Equatable {
    var position: UInt64
    var file: String

    /// - Parameter body: The event without common header and checksum.
    init?(body: ByteBuffer) {
        var bytes = body
        guard let position = bytes.readInteger(endianness: .little, as: UInt64.self), bytes.readableBytes > 0 else {
            return nil
        }
        self.position = position
        file = String(buffer: bytes)
    }
}

/// FORMAT_DESCRIPTION: what wrote the file, how long each type's post-header is, and which checksum events carry.
///
///     0  binlog version u16 (4)
///     2  server version, 50 bytes
///     52 created        u32
///     56 header length  u8 (19)
///     57 post-header lengths, one byte a type from 1 on
///     n-1 checksum algorithm u8; its own CRC32 trailer follows, whatever the algorithm
struct FormatDescription: Equatable {
    static let bodyBytesMin = 57 + 1

    var serverVersion: String
    var created: UInt32
    var checksum: ChecksumAlgorithm

    enum ChecksumAlgorithm: UInt8 {
        case off = 0
        case crc32 = 1
    }

    /// - Parameter body: The event without common header and checksum.
    init?(body: ByteBuffer) {
        let start = body.readerIndex
        guard body.readableBytes >= Self.bodyBytesMin,
            body.getInteger(at: start, endianness: .little, as: UInt16.self) == 4,
            let version = body.getSlice(at: start + 2, length: 50),
            let created = body.getInteger(at: start + 52, endianness: .little, as: UInt32.self),
            body.getInteger(at: start + 56, as: UInt8.self) == UInt8(BinlogEventHeader.bytes),
            let algorithm = body.getInteger(at: body.writerIndex - 1, as: UInt8.self),
            let checksum = ChecksumAlgorithm(rawValue: algorithm)
        else { return nil }
        serverVersion = String(decoding: version.readableBytesView.prefix { $0 != 0 }, as: UTF8.self)
        self.created = created
        self.checksum = checksum
    }
}

/// A QUERY event: a statement that is logged as SQL text.
struct QueryEvent {
    /// The default schema in which the statement ran.
    var schema: String
    /// The error code that the statement had on the originating server; usually 0.
    var error: UInt16
    /// The statement's `sql_mode`, as MariaDB's bit mask.
    var sqlMode: UInt64
    /// The SQL text in its original character set, indexed like the event's buffer.
    var textBytes: ByteBufferView

    var text: String { String(decoding: textBytes, as: UTF8.self) }
    var words: SQLWords { SQLWords(textBytes, sqlMode: sqlMode) }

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
        guard body.readSlice(length: BinlogEventHeader.bytes) != nil,
            let (_, _, schemaLength, error, variables) = body.readMultipleIntegers(
                endianness: .little, as: (UInt32, UInt32, UInt8, UInt16, UInt16).self),
            let status = body.readSlice(length: Int(variables)),
            let schema = body.readString(length: Int(schemaLength)),
            body.readInteger(as: UInt8.self) != nil, body.readableBytes > BinlogEventHeader.checksumBytes
        else { return nil }
        self.schema = schema
        self.error = error
        sqlMode = Self.sqlMode(in: status)
        textBytes = body.readableBytesView.dropLast(BinlogEventHeader.checksumBytes)
    }

    /// Extracts `sql_mode` from the status variables, which start with Q_FLAGS2 (code 0, four bytes) and Q_SQL_MODE
    /// (code 1, eight).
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

    /// Whether the statement defines, alters or drops this table and no other.
    static func concerns(schema: String, table: String, _ event: ByteBuffer) -> Bool {
        guard event.readableBytes < shortStatementBytesMax, let query = QueryEvent(event) else { return false }
        let words = query.text.lowercased().filter { $0 != "`" }.split(whereSeparator: \.isWhitespace)
        guard let verb = words.first, definitions.contains(verb),
            let name = words.dropFirst().first(where: { !fillers.contains($0) })
        else { return false }
        return name == "\(schema).\(table)" || (query.schema == schema && name == table)
    }
}
