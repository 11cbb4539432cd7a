import CChecksum
import ClusterCore
import NIOCore

/// The metadata that precedes a batch's payload. The byte layout is in this module's README.
public struct LogBatchHeader: Hashable, Sendable {
    public let kind: LogBatchEntryKind
    public internal(set) var codec: CompressionCodec
    public let first: LSN
    /// The number of entries in the batch.
    public let count: Int
    public let term: Term
    /// The GTIDs of the batch's transactions, in order. A fragment has the GTID of its transaction.
    public let gtidRanges: [GTIDRange]
    /// The payload's size before compression, in bytes.
    public let rawBytes: Int
    public private(set) var storedBytes = 0
    private(set) var payloadChecksum: UInt32 = 0
    /// When the leader appended the batch, in milliseconds since 1970. Never decreases while the log is open. Nil in
    /// batch format 1, which lacks the field. A bridge uses that format for transactions that it captured late.
    public let appendedMs: UInt64?
    /// How the payload is encrypted. Set only in the segment files of an encrypted log (``LogCipher``).
    var encryption: WALEncryptionFormat?

    public var last: LSN { first + (count - 1) }
    public var headerBytes: Int { Self.headerBytes(ranges: gtidRanges.count, isTimed: appendedMs != nil) }
    /// The size of the whole batch, on disk and on the wire.
    public var batchBytes: Int { headerBytes + storedBytes }

    static let magic: UInt32 = 0x3142_5357  // "WSB1", little-endian
    static let untimedVersion: UInt8 = 1
    static let version: UInt8 = 2
    private static let untimedBytes = 48
    private static let timeBytes = 8
    static let rangeBytes = 24
    static let checksumBytes = 4
    static let headerBytesMin = headerBytes(ranges: 0, isTimed: false)
    static let headerBytesMax = headerBytes(ranges: LogBatch.entriesMax, isTimed: true)
    /// The number of leading bytes needed to learn the header's length.
    static let prefixBytes = 12

    static func headerBytes(ranges: Int, isTimed: Bool) -> Int {
        untimedBytes + (isTimed ? timeBytes : 0) + ranges * rangeBytes + checksumBytes
    }
}

extension LogBatchHeader {
    /// Records the size and checksum of the payload as stored.
    mutating func setPayload(_ payload: ByteBuffer) {
        storedBytes = payload.readableBytes
        payloadChecksum = payload.checksum(at: payload.readerIndex, length: storedBytes)
    }

    func write(to buffer: inout ByteBuffer) {
        let start = buffer.writerIndex
        buffer.writeInteger(Self.magic, endianness: .little)
        buffer.writeInteger(
            encryption?.rawValue ?? (appendedMs == nil ? Self.untimedVersion : Self.version))
        buffer.writeInteger(kind.rawValue)
        buffer.writeInteger(codec.rawValue)
        buffer.writeInteger(UInt8(0))
        buffer.writeInteger(UInt32(headerBytes), endianness: .little)
        buffer.writeInteger(UInt32(count), endianness: .little)
        buffer.writeInteger(first.rawValue, endianness: .little)
        buffer.writeInteger(term.rawValue, endianness: .little)
        buffer.writeInteger(UInt32(rawBytes), endianness: .little)
        buffer.writeInteger(UInt32(storedBytes), endianness: .little)
        buffer.writeInteger(payloadChecksum, endianness: .little)
        buffer.writeInteger(UInt32(gtidRanges.count), endianness: .little)
        if let appendedMs { buffer.writeInteger(appendedMs, endianness: .little) }
        for range in gtidRanges {
            buffer.writeInteger(range.domain, endianness: .little)
            buffer.writeInteger(range.server, endianness: .little)
            buffer.writeInteger(range.first, endianness: .little)
            buffer.writeInteger(range.last, endianness: .little)
        }
        let checksum = buffer.checksum(at: start, length: buffer.writerIndex - start)
        buffer.writeInteger(checksum, endianness: .little)
    }

    /// Reads the header at `start` without moving the buffer's indices.
    ///
    /// The first twelve bytes (magic, version, header length) and the checksum in the header's last four are the
    /// same in every version, so that a newer format is told apart from damage.
    init(peeking buffer: ByteBuffer, at start: Int) throws(LogBatchDecodingError) {
        let available = buffer.writerIndex - start
        guard let magic = buffer.little(UInt32.self, at: start), available >= Self.prefixBytes,
            let headerBytes = buffer.little(UInt32.self, at: start + 8).map(Int.init)
        else { throw .incomplete(needed: Self.prefixBytes, available: available) }
        guard magic == Self.magic else { throw magic == 0 ? .unwritten : .badMagic(magic) }
        guard (Self.headerBytesMin...Self.headerBytesMax).contains(headerBytes) else {
            throw .invalidHeader("a header of \(headerBytes) bytes")
        }
        guard available >= headerBytes else { throw .incomplete(needed: headerBytes, available: available) }
        let covered = headerBytes - Self.checksumBytes
        guard buffer.hasChecksum(at: start, length: covered) else {
            throw .headerChecksum
        }
        let version = buffer.getInteger(at: start + 4, as: UInt8.self) ?? 0
        switch version {
        case Self.untimedVersion: try self.init(fieldsOf: buffer, at: start, headerBytes: headerBytes, isTimed: false)
        case Self.version: try self.init(fieldsOf: buffer, at: start, headerBytes: headerBytes, isTimed: true)
        default:
            guard let encryption = WALEncryptionFormat(rawValue: version) else { throw .newerVersion(version) }
            // A GTID range is longer than the timestamp, so the header length reveals whether a timestamp is present.
            let ranges = Int(buffer.little(UInt32.self, at: start + 44) ?? 0)
            let isTimed = headerBytes == Self.headerBytes(ranges: ranges, isTimed: true)
            try self.init(fieldsOf: buffer, at: start, headerBytes: headerBytes, isTimed: isTimed)
            self.encryption = encryption
        }
        try validate()
    }

    private init(
        fieldsOf buffer: ByteBuffer, at start: Int, headerBytes: Int, isTimed: Bool
    ) throws(LogBatchDecodingError) {
        guard let kind = buffer.getInteger(at: start + 5, as: UInt8.self).flatMap(LogBatchEntryKind.init),
            let codec = buffer.getInteger(at: start + 6, as: UInt8.self).flatMap(CompressionCodec.init),
            let count = buffer.little(UInt32.self, at: start + 12),
            let first = buffer.little(UInt64.self, at: start + 16),
            let term = buffer.little(UInt64.self, at: start + 24),
            let rawBytes = buffer.little(UInt32.self, at: start + 32),
            let storedBytes = buffer.little(UInt32.self, at: start + 36),
            let payloadChecksum = buffer.little(UInt32.self, at: start + 40),
            let rangeCount = buffer.little(UInt32.self, at: start + 44).map(Int.init)
        else { throw .invalidHeader("an unknown kind or codec") }
        guard headerBytes == Self.headerBytes(ranges: rangeCount, isTimed: isTimed) else {
            throw .invalidHeader("\(rangeCount) GTID ranges in a header of \(headerBytes) bytes")
        }
        var ranges: [GTIDRange] = []
        ranges.reserveCapacity(rangeCount)
        let rangesStart = start + Self.untimedBytes + (isTimed ? Self.timeBytes : 0)
        for index in 0..<rangeCount {
            ranges.append(try Self.range(in: buffer, at: rangesStart + index * Self.rangeBytes))
        }
        self.kind = kind
        self.codec = codec
        self.first = LSN(first)
        self.count = Int(count)
        self.term = Term(term)
        self.gtidRanges = ranges
        self.rawBytes = Int(rawBytes)
        self.storedBytes = Int(storedBytes)
        self.payloadChecksum = payloadChecksum
        appendedMs = isTimed ? buffer.little(UInt64.self, at: start + Self.untimedBytes) : nil
    }

    private static func range(in buffer: ByteBuffer, at index: Int) throws(LogBatchDecodingError) -> GTIDRange {
        guard let domain = buffer.little(UInt32.self, at: index),
            let server = buffer.little(UInt32.self, at: index + 4),
            let first = buffer.little(UInt64.self, at: index + 8),
            let last = buffer.little(UInt64.self, at: index + 16),
            first <= last
        else { throw .invalidHeader("a GTID range that ends before it begins") }
        return GTIDRange(domain: domain, server: server, first: first, last: last)
    }

    /// Throws if the header's fields are out of range or inconsistent.
    private func validate() throws(LogBatchDecodingError) {
        guard count >= 1, count <= LogBatch.entriesMax else { throw .invalidHeader("\(count) entries") }
        guard first > .zero, first <= .limit else { throw .invalidHeader("LSN \(first)") }
        guard term <= .limit else { throw .invalidHeader("term \(term)") }
        guard rawBytes <= LogBatch.rawBytesMax else { throw .tooLarge(bytes: rawBytes, limit: LogBatch.rawBytesMax) }
        let codedBytes = storedBytes - (encryption?.addedBytes ?? 0)
        switch codec {
        case .none:
            guard codedBytes == rawBytes else {
                throw .invalidHeader("an uncompressed payload whose raw and stored sizes differ")
            }
        case .lz4:
            guard codedBytes >= 0, codedBytes < rawBytes else {
                throw .invalidHeader("a compressed payload that is not smaller than the original")
            }
        }
        switch kind {
        case .noOp, .membership:
            guard count == 1, gtidRanges.isEmpty else {
                throw .invalidHeader("a \(kind) batch with GTIDs or several entries")
            }
        case .fragmentFirst, .fragmentMiddle, .fragmentLast:
            guard count == 1, gtidRanges.count == 1, gtidRanges[0].count == 1 else {
                throw .invalidHeader("a fragment without its one GTID")
            }
        case .transactions:
            var transactions = 0
            for range in gtidRanges {
                guard range.count <= LogBatch.entriesMax else { throw .invalidHeader("a GTID range of \(range.count)") }
                transactions += range.count
            }
            guard transactions == count else { throw .invalidHeader("\(count) entries with \(transactions) GTIDs") }
        }
    }
}

extension ByteBuffer {
    @inline(__always)
    func little<T: FixedWidthInteger>(_ type: T.Type, at index: Int) -> T? {
        getInteger(at: index, endianness: .little, as: type)
    }

    /// Whether the `length` bytes at `index` are followed by their CRC-32C.
    func hasChecksum(at index: Int, length: Int) -> Bool {
        little(UInt32.self, at: index + length) == checksum(at: index, length: length)
    }

    /// The CRC-32C of `length` readable or already read bytes at `index`, which must lie inside the written part.
    func checksum(at index: Int, length: Int) -> UInt32 {
        precondition(index >= 0 && length >= 0 && index + length <= writerIndex, "a checksum over unwritten bytes")
        return withVeryUnsafeBytes { bytes in
            wolfscale_crc32c(0, bytes.baseAddress.map { $0 + index }, length)
        }
    }
}

/// Consecutive transactions of one domain and server, as they follow each other in a batch.
public struct GTIDRange: Hashable, Sendable {
    public let domain: UInt32
    public let server: UInt32
    public private(set) var first: UInt64
    public private(set) var last: UInt64

    /// - Precondition: `first <= last`.
    public init(domain: UInt32, server: UInt32, first: UInt64, last: UInt64) {
        precondition(first <= last, "a GTID range from \(first) to \(last)")
        self.domain = domain
        self.server = server
        self.first = first
        self.last = last
    }

    public init(_ gtid: GTID) {
        self.init(domain: gtid.domain, server: gtid.server, first: gtid.sequence, last: gtid.sequence)
    }

    /// The number of transactions in the range; saturates at `Int.max`.
    public var count: Int {
        let distance = last - first
        return distance < UInt64(Int.max) ? Int(distance) + 1 : Int.max
    }
    public var firstGTID: GTID { GTID(domain: domain, server: server, sequence: first) }
    public var lastGTID: GTID { GTID(domain: domain, server: server, sequence: last) }

    public func contains(_ gtid: GTID) -> Bool {
        gtid.domain == domain && gtid.server == server && (first...last).contains(gtid.sequence)
    }

    /// Extends the range if `gtid` directly follows its last GTID, and returns whether it did.
    mutating func extend(by gtid: GTID) -> Bool {
        guard gtid.domain == domain, gtid.server == server, last != .max, gtid.sequence == last + 1 else {
            return false
        }
        last = gtid.sequence
        return true
    }
}
