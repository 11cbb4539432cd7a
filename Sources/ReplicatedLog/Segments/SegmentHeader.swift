import ClusterCore
import NIOCore

/// The header of a segment file. The byte layout is in this module's README.
struct SegmentHeader: Hashable, Sendable {
    let first: LSN
    /// The term of the last entry before this segment.
    let previousTerm: Term
    /// When the segment was created, in seconds since 1970.
    let created: UInt64
    /// The GTID history before the segment's first entry.
    let history: LogGTIDTracker

    static let magic: UInt64 = 0x3147_4553_4C41_5757  // "WWALSEG1", little-endian
    static let version: UInt32 = 1
    static let blockBytes = 4096
    private static let fixedBytes = 80
    private static let markBytes = 16
    static let headerBytesMax = rounded(fixedBytes + GTIDHighWaterMarks.marksMax * markBytes + 4)

    /// The header's size, padded to whole blocks. The first batch starts at this offset.
    var headerBytes: Int { Self.rounded(Self.fixedBytes + history.frontier.marks.count * Self.markBytes + 4) }

    private static func rounded(_ bytes: Int) -> Int { (bytes + blockBytes - 1) / blockBytes * blockBytes }

    /// The header length declared in a segment's first block; one block if the magic number is wrong.
    static func headerBytes(firstBlock: ByteBuffer) -> Int {
        guard firstBlock.little(UInt64.self, at: firstBlock.readerIndex) == magic,
            let length = firstBlock.little(UInt32.self, at: firstBlock.readerIndex + 12)
        else { return blockBytes }
        return min(Int(length), headerBytesMax)
    }

    /// Reads the bytes of a segment file's header, or as many of them as exist.
    static func bytes(in file: any WALFileHandle) throws(WALError) -> ByteBuffer {
        let block = try file.read(at: 0, length: blockBytes)
        let length = headerBytes(firstBlock: block)
        return length > block.readableBytes ? try file.read(at: 0, length: length) : block
    }

    func encoded() -> ByteBuffer {
        let marks = history.frontier.marks
        var buffer = ByteBufferAllocator().buffer(capacity: headerBytes)
        buffer.writeInteger(Self.magic, endianness: .little)
        buffer.writeInteger(Self.version, endianness: .little)
        buffer.writeInteger(UInt32(headerBytes), endianness: .little)
        buffer.writeInteger(first.rawValue, endianness: .little)
        buffer.writeInteger(previousTerm.rawValue, endianness: .little)
        buffer.writeInteger(created, endianness: .little)
        buffer.writeInteger(UInt32(history.open == nil ? 0 : 1), endianness: .little)
        buffer.writeInteger(UInt32(marks.count), endianness: .little)
        buffer.write(history.open)
        for mark in marks { buffer.write(mark) }
        buffer.writeInteger(buffer.checksum(at: 0, length: buffer.writerIndex), endianness: .little)
        buffer.writeRepeatingByte(0, count: headerBytes - buffer.writerIndex)
        return buffer
    }

    enum DecodingFailure: Error, Hashable {
        case damaged(String)
        case newerVersion(UInt32)
    }

}

extension ByteBuffer {
    mutating func write(_ gtid: GTID) {
        writeInteger(gtid.domain, endianness: .little)
        writeInteger(gtid.server, endianness: .little)
        writeInteger(gtid.sequence, endianness: .little)
    }

    mutating func readGTID() -> GTID? {
        guard let domain = readInteger(endianness: .little, as: UInt32.self),
            let server = readInteger(endianness: .little, as: UInt32.self),
            let sequence = readInteger(endianness: .little, as: UInt64.self)
        else { return nil }
        return GTID(domain: domain, server: server, sequence: sequence)
    }

    /// Writes an unfinished transaction as 32 bytes (GTID, term, first LSN), or zeros for nil.
    mutating func write(_ run: PartlyLoggedTransaction?) {
        write(run?.gtid ?? GTID(domain: 0, server: 0, sequence: 0))
        writeInteger((run?.term ?? .zero).rawValue, endianness: .little)
        writeInteger((run?.first ?? .zero).rawValue, endianness: .little)
    }

    mutating func readOpenRun() -> PartlyLoggedTransaction? {
        guard let gtid = readGTID(), let term = readInteger(endianness: .little, as: UInt64.self),
            let first = readInteger(endianness: .little, as: UInt64.self)
        else { return nil }
        return PartlyLoggedTransaction(gtid: gtid, term: Term(term), first: LSN(first))
    }
}

extension SegmentHeader {
    /// - Parameter buffer: The file's first ``headerBytes(firstBlock:)`` bytes, or fewer if it is truncated.
    init(reading buffer: ByteBuffer) throws(DecodingFailure) {
        var fields = buffer
        guard let magic = fields.readInteger(endianness: .little, as: UInt64.self), magic == Self.magic else {
            throw .damaged("no segment header")
        }
        guard let version = fields.readInteger(endianness: .little, as: UInt32.self),
            let headerBytes = fields.readInteger(endianness: .little, as: UInt32.self),
            let first = fields.readInteger(endianness: .little, as: UInt64.self),
            let previousTerm = fields.readInteger(endianness: .little, as: UInt64.self),
            let created = fields.readInteger(endianness: .little, as: UInt64.self),
            let isOpen = fields.readInteger(endianness: .little, as: UInt32.self),
            let markCount = fields.readInteger(endianness: .little, as: UInt32.self),
            markCount <= GTIDHighWaterMarks.marksMax, let run = fields.readOpenRun()
        else { throw .damaged("the segment header is cut off") }
        let covered = Self.fixedBytes + Int(markCount) * Self.markBytes
        guard buffer.readableBytes >= covered + 4 else { throw .damaged("the segment header is cut off") }
        guard buffer.hasChecksum(at: buffer.readerIndex, length: covered) else {
            throw .damaged("the segment header's checksum is wrong")
        }
        guard version == Self.version else { throw .newerVersion(version) }
        var marks: [GTID] = []
        marks.reserveCapacity(Int(markCount))
        for _ in 0..<markCount { if let mark = fields.readGTID() { marks.append(mark) } }
        self.init(
            first: LSN(first), previousTerm: Term(previousTerm), created: created,
            history: LogGTIDTracker(frontier: GTIDHighWaterMarks(marks: marks), open: isOpen == 0 ? nil : run))
        guard self.first > .zero, self.first < .limit, Int(headerBytes) == self.headerBytes else {
            throw .damaged("the segment header has invalid fields")
        }
    }
}
