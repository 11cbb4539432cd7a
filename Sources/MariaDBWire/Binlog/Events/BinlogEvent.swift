import CZlib
import NIOCore

/// One complete binlog event: common header, body and CRC32 trailer.
struct BinlogEvent {
    /// The length of an event with an empty body.
    static let bytesMin = BinlogEventHeader.bytes + BinlogEventHeader.checksumBytes

    let header: BinlogEventHeader
    /// The whole event; at least ``bytesMin`` long.
    var bytes: ByteBuffer

    /// The event without header and checksum.
    var body: ByteBuffer {
        let start = bytes.readerIndex + BinlogEventHeader.bytes
        return bytes.getSlice(at: start, length: bytes.readableBytes - Self.bytesMin) ?? ByteBuffer()
    }

    var hasValidChecksum: Bool { bytes.withUnsafeReadableBytes { BinlogEventChecksum.isValid(in: $0) } }
}

extension ByteBuffer {
    /// Consumes the next binlog event. Returns nil, and consumes nothing, if it is truncated or its length is invalid.
    mutating func readEvent() -> BinlogEvent? {
        guard let header = BinlogEventHeader(self, at: readerIndex), header.length >= BinlogEvent.bytesMin,
            let bytes = readSlice(length: Int(header.length))
        else { return nil }
        return BinlogEvent(header: header, bytes: bytes)
    }

    /// Appends a binlog event, computing its length and checksum.
    mutating func writeEvent(_ header: BinlogEventHeader, body: ByteBuffer) {
        let start = readableBytes
        var header = header
        header.length = UInt32(BinlogEvent.bytesMin + body.readableBytes)
        header.write(to: &self)
        writeImmutableBuffer(body)
        writeInteger(withUnsafeReadableBytes { BinlogEventChecksum.of($0[start...]) }, endianness: .little)
    }
}

/// The common header of every binlog event, 19 bytes, little-endian:
///
///     0  timestamp   u32   0 in artificial events
///     4  type        u8
///     5  server id   u32
///     9  length      u32   of the whole event, this header and the CRC32 trailer included
///     13 log_pos     u32   the event's end in its binlog file, modulo 2^32; 0 in some artificial events
///     17 flags       u16
public struct BinlogEventHeader: Hashable, Sendable {
    public static let bytes = 19
    public static let checksumBytes = 4
    /// Marks an event that the server generated for the stream, and that is in no binlog file.
    public static let artificialFlag: UInt16 = 0x20
    /// Set in the FORMAT_DESCRIPTION event of a file that is being written, or was when its server died.
    public static let inUseFlag: UInt16 = 0x01
    /// Marks an event that a reader may skip if it does not know the type.
    public static let ignorableFlag: UInt16 = 0x80

    /// Whether this is an ignorable event without a body or a checksum. A Galera node with streaming replication can log
    /// one between two transactions.
    var isBareFiller: Bool { length == Self.bytes && flags & Self.ignorableFlag != 0 }

    public var timestamp: UInt32
    public var type: BinlogEventType
    public var serverID: UInt32
    public var length: UInt32
    public var logPosition: UInt32
    public var flags: UInt16

    public init(
        timestamp: UInt32 = 0, type: BinlogEventType, serverID: UInt32, length: UInt32 = 0, logPosition: UInt32,
        flags: UInt16
    ) {
        self.timestamp = timestamp
        self.type = type
        self.serverID = serverID
        self.length = length
        self.logPosition = logPosition
        self.flags = flags
    }

    /// Reads the header at `index` without moving the reader index; nil when fewer than 19 bytes are there.
    public init?(_ buffer: ByteBuffer, at index: Int) {
        guard let header = buffer.withUnsafeReadableBytes({ Self($0, at: index - buffer.readerIndex) }) else {
            return nil
        }
        self = header
    }

    /// Parses the event header at `offset`; nil if fewer than 19 bytes remain.
    init?(_ bytes: UnsafeRawBufferPointer, at offset: Int) {
        guard offset >= 0, bytes.count - offset >= Self.bytes else { return nil }
        func read<Value: FixedWidthInteger>(_ place: Int, _: Value.Type) -> Value {
            Value(littleEndian: bytes.loadUnaligned(fromByteOffset: offset + place, as: Value.self))
        }
        self.init(
            timestamp: read(0, UInt32.self), type: BinlogEventType(rawValue: bytes[offset + 4]),
            serverID: read(5, UInt32.self), length: read(9, UInt32.self), logPosition: read(13, UInt32.self),
            flags: read(17, UInt16.self))
    }

    public var isArtificial: Bool { flags & Self.artificialFlag != 0 }

    func write(to buffer: inout ByteBuffer) {
        buffer.writeMultipleIntegers(
            timestamp, type.rawValue, serverID, length, logPosition, flags, endianness: .little)
    }
}

/// The type byte of a binlog event. Types that are not named here are carried like any other.
public struct BinlogEventType: RawRepresentable, Hashable, Sendable, CustomStringConvertible {
    public let rawValue: UInt8
    public init(rawValue: UInt8) { self.rawValue = rawValue }

    public static let query = BinlogEventType(rawValue: 2)
    public static let stop = BinlogEventType(rawValue: 3)
    public static let rotate = BinlogEventType(rawValue: 4)
    public static let intvar = BinlogEventType(rawValue: 5)
    public static let appendBlock = BinlogEventType(rawValue: 9)
    public static let deleteFile = BinlogEventType(rawValue: 11)
    public static let rand = BinlogEventType(rawValue: 13)
    public static let userVariable = BinlogEventType(rawValue: 14)
    public static let formatDescription = BinlogEventType(rawValue: 15)
    public static let xid = BinlogEventType(rawValue: 16)
    public static let beginLoadQuery = BinlogEventType(rawValue: 17)
    public static let executeLoadQuery = BinlogEventType(rawValue: 18)
    public static let tableMap = BinlogEventType(rawValue: 19)
    public static let writeRowsV1 = BinlogEventType(rawValue: 23)
    public static let updateRowsV1 = BinlogEventType(rawValue: 24)
    public static let deleteRowsV1 = BinlogEventType(rawValue: 25)
    public static let incident = BinlogEventType(rawValue: 26)
    public static let heartbeat = BinlogEventType(rawValue: 27)
    public static let writeRows = BinlogEventType(rawValue: 30)
    public static let updateRows = BinlogEventType(rawValue: 31)
    public static let deleteRows = BinlogEventType(rawValue: 32)
    public static let xaPrepare = BinlogEventType(rawValue: 38)
    public static let annotateRows = BinlogEventType(rawValue: 160)
    public static let binlogCheckpoint = BinlogEventType(rawValue: 161)
    public static let gtid = BinlogEventType(rawValue: 162)
    public static let gtidList = BinlogEventType(rawValue: 163)
    public static let startEncryption = BinlogEventType(rawValue: 164)
    public static let queryCompressed = BinlogEventType(rawValue: 165)
    /// Since MariaDB 12.3: a fragment of a rows event that exceeds `binlog_row_event_fragment_threshold`.
    public static let partialRows = BinlogEventType(rawValue: 172)

    public var description: String { "binlog event type \(rawValue)" }

    /// Whether this is a QUERY event, which `log_bin_compress` may have compressed.
    public var isQuery: Bool { self == .query || self == .queryCompressed }

    /// Ends a standalone group (GTID plus one statement), as a replica's I/O thread decides it (sql/slave.cc,
    /// queue_event).
    var endsStandaloneGroup: Bool {
        switch self {
        case .query, .queryCompressed, .executeLoadQuery, .incident: true
        default: false
        }
    }

    /// Whether events of this type belong to a transaction. The others describe files and connections (sql/log_event.h,
    /// is_group_event). Types 33 to 35 are MySQL's, and MariaDB never writes them.
    public var isGroupEvent: Bool {
        switch self {
        case .stop, .rotate, .formatDescription, .heartbeat, .binlogCheckpoint, .gtidList, .startEncryption: false
        default: true
        }
    }
}

/// The CRC32 trailer of an event: zlib's polynomial over everything before it.
struct BinlogEventChecksum {
    private(set) var value: UInt32 = 0

    mutating func update(_ bytes: UnsafeRawBufferPointer) {
        guard let base = bytes.bindMemory(to: UInt8.self).baseAddress, bytes.count > 0 else { return }
        value = UInt32(truncatingIfNeeded: crc32_z(UInt(value), base, bytes.count))
    }

    static func of(_ bytes: Slice<UnsafeRawBufferPointer>) -> UInt32 {
        var checksum = BinlogEventChecksum()
        checksum.update(UnsafeRawBufferPointer(rebasing: bytes))
        return checksum.value
    }

    /// Whether a complete event ends with the checksum of its other bytes.
    static func isValid(in event: UnsafeRawBufferPointer) -> Bool {
        let end = event.count - BinlogEventHeader.checksumBytes
        return of(event[..<end]) == UInt32(littleEndian: event.loadUnaligned(fromByteOffset: end, as: UInt32.self))
    }
}
