import ClusterCore
import NIOCore

/// The trailer of a sealed segment. It holds the index, so that recovery need not read the batches. The byte layout is
/// in this module's README.
enum SegmentTrailer {
    static let magic: UInt64 = 0x3152_4C49_4154_5757  // "WWTAILR1", little-endian
    static let fixedBytes = 64
    /// The size of the trailer's last fields: checksum, trailer length and magic number.
    static let footBytes = 16
    static let trailerBytesMax = 64 << 20

    static func encode(_ segment: WALSegment, sealedAt: UInt64) -> ByteBuffer {
        let index = segment.index
        let counts = [
            index.pairs.count, index.points.count, index.sequences.count, index.runs.count, segment.termRuns.count,
            segment.memberships.count,
        ]
        var buffer = ByteBuffer()
        buffer.writeMultipleIntegers(
            magic, segment.first.rawValue, segment.last.rawValue, segment.end, sealedAt, endianness: .little)
        for count in counts { buffer.writeInteger(UInt32(count), endianness: .little) }
        for pair in index.pairs { buffer.writeMultipleIntegers(pair.domain, pair.server, endianness: .little) }
        for point in index.points {
            buffer.writeMultipleIntegers(
                point.lsn.rawValue, point.offset, point.sequencesStart, point.sequencesCount, point.run,
                endianness: .little)
        }
        for sequence in index.sequences { buffer.writeInteger(sequence, endianness: .little) }
        for run in index.runs { buffer.write(run) }
        for run in segment.termRuns {
            buffer.writeMultipleIntegers(run.first.rawValue, run.term.rawValue, endianness: .little)
        }
        for lsn in segment.memberships { buffer.writeInteger(lsn.rawValue, endianness: .little) }
        buffer.writeInteger(buffer.checksum(at: 0, length: buffer.writerIndex), endianness: .little)
        buffer.writeInteger(UInt32(buffer.writerIndex + 12), endianness: .little)
        buffer.writeInteger(magic, endianness: .little)
        return buffer
    }

    /// Decodes the trailer at the end of a segment file. Returns nil if it is corrupt, belongs to another segment, or
    /// indexes anything outside the batches.
    static func decode(_ buffer: ByteBuffer, header: SegmentHeader, fileBytes: UInt64) -> WALSegment? {
        var fields = buffer
        let covered = buffer.readableBytes - footBytes
        guard covered >= fixedBytes, buffer.hasChecksum(at: buffer.readerIndex, length: covered),
            let (mark, first, last, end, sealedAt) = fields.readMultipleIntegers(
                endianness: .little, as: (UInt64, UInt64, UInt64, UInt64, UInt64).self),
            mark == magic, LSN(first) == header.first, LSN(last) >= header.first.previous, LSN(last) < .limit,
            end == fileBytes - UInt64(buffer.readableBytes)
        else { return nil }
        var counts: [Int] = []
        for _ in 0..<6 { counts.append(Int(fields.readInteger(endianness: .little, as: UInt32.self) ?? 0)) }
        guard let pairs = fields.readMany(counts[0], bytesEach: 8, { $0.readPair() }),
            let points = fields.readMany(counts[1], bytesEach: 28, { $0.readPoint() }),
            let sequences = fields.readMany(
                counts[2], bytesEach: 8, { $0.readInteger(endianness: .little, as: UInt64.self) }),
            let runs = fields.readMany(counts[3], bytesEach: 32, { $0.readOpenRun() }),
            let termRuns = fields.readMany(counts[4], bytesEach: 16, { $0.readTermRun() }),
            let memberships = fields.readMany(counts[5], bytesEach: 8, { $0.readLSN() }),
            fields.readableBytes == Self.footBytes,
            let index = SegmentIndex(points: points, pairs: pairs, sequences: sequences, runs: runs)
        else { return nil }
        // Index points ascend, so checking the first and the last covers all of them.
        guard let final = points.last, final.lsn == LSN(last).next, final.offset == end,
            points[0].lsn >= header.first, points[0].offset >= UInt64(header.headerBytes)
        else { return nil }
        return WALSegment(
            header: header, index: index, end: end, last: LSN(last), termRuns: termRuns, memberships: memberships,
            sealedAt: sealedAt, fileBytes: fileBytes, appendedMs: sealedAt * 1_000)
    }

    /// The trailer length declared in a file's last bytes; nil if they are not the end of a trailer.
    static func length(foot: ByteBuffer) -> Int? {
        let start = foot.readerIndex
        guard foot.readableBytes == footBytes, foot.little(UInt64.self, at: start + 8) == magic,
            let length = foot.little(UInt32.self, at: start + 4), length >= fixedBytes + footBytes,
            length <= trailerBytesMax
        else { return nil }
        return Int(length)
    }

}

extension ByteBuffer {
    /// Reads `count` elements. Returns nil before allocating if the buffer is too short for them.
    fileprivate mutating func readMany<T>(_ count: Int, bytesEach: Int, _ read: (inout ByteBuffer) -> T?) -> [T]? {
        guard count * bytesEach <= readableBytes else { return nil }
        var elements: [T] = []
        elements.reserveCapacity(count)
        for _ in 0..<count {
            guard let element = read(&self) else { return nil }
            elements.append(element)
        }
        return elements
    }

    fileprivate mutating func readPair() -> SegmentIndex.DomainAndServer? {
        guard let domain = readInteger(endianness: .little, as: UInt32.self),
            let server = readInteger(endianness: .little, as: UInt32.self)
        else { return nil }
        return SegmentIndex.DomainAndServer(domain: domain, server: server)
    }

    fileprivate mutating func readPoint() -> SegmentIndex.Point? {
        guard let lsn = readLSN(), let offset = readInteger(endianness: .little, as: UInt64.self),
            let start = readInteger(endianness: .little, as: UInt32.self),
            let count = readInteger(endianness: .little, as: UInt32.self),
            let run = readInteger(endianness: .little, as: Int32.self)
        else { return nil }
        return SegmentIndex.Point(lsn: lsn, offset: offset, sequencesStart: start, sequencesCount: count, run: run)
    }

    fileprivate mutating func readTermRun() -> RaftTermStart? {
        guard let first = readLSN(), let term = readInteger(endianness: .little, as: UInt64.self) else { return nil }
        return RaftTermStart(first: first, term: Term(term))
    }

    fileprivate mutating func readLSN() -> LSN? {
        readInteger(endianness: .little, as: UInt64.self).map { LSN($0) }
    }
}
