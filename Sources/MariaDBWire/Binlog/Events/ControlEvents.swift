import ClusterCore
import NIOCore

/// Starts a transaction (type 162). Its post-header is sequence u64, domain u32, flags u8; more may follow.
public struct GTIDEvent: Hashable, Sendable {
    public struct Flags: OptionSet, Hashable, Sendable {
        public let rawValue: UInt8
        public init(rawValue: UInt8) { self.rawValue = rawValue }
        /// One statement follows, without COMMIT or XID.
        public static let standalone = Flags(rawValue: 1)
        public static let groupCommit = Flags(rawValue: 2)
        public static let transactional = Flags(rawValue: 4)
        public static let allowParallel = Flags(rawValue: 8)
        public static let waited = Flags(rawValue: 16)
        public static let ddl = Flags(rawValue: 32)
        public static let preparedXA = Flags(rawValue: 64)
        public static let completedXA = Flags(rawValue: 128)
    }

    public var gtid: GTID
    public var flags: Flags

    /// Whether the transaction is one commit of a transactional engine: no DDL, account change, XA branch or change of
    /// a non-transactional table.
    public var isAtomic: Bool {
        flags.intersection([.transactional, .standalone, .ddl, .preparedXA, .completedXA]) == .transactional
    }

    /// Encodes the body of a GTID event without commit id or other optional fields.
    static func body(_ gtid: GTID, flags: Flags) -> ByteBuffer {
        var body = ByteBuffer()
        body.writeMultipleIntegers(gtid.sequence, gtid.domain, flags.rawValue, endianness: .little)
        body.writeRepeatingByte(0, count: 6)
        return body
    }

    /// Reads the GTID event with which `events` begin.
    public init?(_ events: ByteBuffer) {
        guard let header = BinlogEventHeader(events, at: events.readerIndex) else { return nil }
        var body = events
        body.moveReaderIndex(forwardBy: BinlogEventHeader.bytes)
        self.init(header: header, body: body)
    }

    /// - Parameter body: The event's bytes after the common header.
    public init?(header: BinlogEventHeader, body: ByteBuffer) {
        guard header.type == .gtid,
            let (sequence, domain, flags) = body.getMultipleIntegers(
                at: body.readerIndex, endianness: .little, as: (UInt64, UInt32, UInt8).self)
        else { return nil }
        gtid = GTID(domain: domain, server: header.serverID, sequence: sequence)
        self.flags = Flags(rawValue: flags)
    }
}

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
struct FormatDescriptionEvent: Equatable {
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
