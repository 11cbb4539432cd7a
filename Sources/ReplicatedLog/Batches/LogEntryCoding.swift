import ClusterCore
import NIOCore

/// The payload of a batch: its entries one after the other. Kinds and GTIDs are in the header and not repeated.
///
/// An entry is a flag byte (1: has a source position; 2: in the same file as the entry before), the source offset
/// (u64), the length (u8) and bytes of the file name, each only when flagged so, then the body's length (u32) and
/// the body.
enum LogEntryCoding {
    static let hasSource: UInt8 = 1
    static let sameFile: UInt8 = 2
    private static let fileBytesMax = Int(UInt8.max)

    /// The exact size in bytes of the payload that encodes `entries`.
    static func size(of entries: [RaftLogEntry]) throws(WALError) -> Int {
        var bytes = 0
        var file: String?
        for entry in entries {
            bytes += 1 + 4 + entry.body.readableBytes
            if let source = entry.source {
                bytes += 8
                if source.file != file {
                    let length = source.file.utf8.count
                    guard length <= fileBytesMax else {
                        throw .tooLarge(what: "bytes in a binlog's file name", actual: length, limit: fileBytesMax)
                    }
                    bytes += 1 + length
                }
                file = source.file
            }
            guard bytes <= LogBatch.rawBytesMax else {
                throw .tooLarge(what: "bytes in a batch's payload", actual: bytes, limit: LogBatch.rawBytesMax)
            }
        }
        return bytes
    }

    static func write(_ entries: [RaftLogEntry], to buffer: inout ByteBuffer) {
        var file: String?
        for entry in entries {
            if let source = entry.source {
                let isSame = source.file == file
                buffer.writeInteger(isSame ? hasSource | sameFile : hasSource)
                buffer.writeInteger(source.offset, endianness: .little)
                if !isSame {
                    buffer.writeInteger(UInt8(source.file.utf8.count))
                    buffer.writeString(source.file)
                }
                file = source.file
            } else {
                buffer.writeInteger(UInt8(0))
            }
            buffer.writeInteger(UInt32(entry.body.readableBytes), endianness: .little)
            buffer.writeImmutableBuffer(entry.body)
        }
    }

    static func read(from buffer: inout ByteBuffer, header: LogBatchHeader) throws(LogBatchDecodingError)
        -> [RaftLogEntry]
    {
        var entries: [RaftLogEntry] = []
        entries.reserveCapacity(header.count)
        var file: String?
        var gtids = GTIDRangeIterator(header.gtidRanges)
        for _ in 0..<header.count {
            let prefix = try LogEntryHeader(from: &buffer)
            let source = try source(of: prefix, file: &file)
            guard let body = buffer.readSlice(length: prefix.bodyBytes) else {
                throw .payload("an entry reaches beyond the end")
            }
            entries.append(
                RaftLogEntry(
                    kind: header.kind.entryKind, part: header.kind.part, gtid: gtids.next(), source: source, body: body)
            )
        }
        guard buffer.readableBytes == 0 else { throw .payload("\(buffer.readableBytes) bytes after the last entry") }
        return entries
    }

    /// The binlog position in an entry's prefix. `file` carries the binlog file name from one entry to the next.
    private static func source(of prefix: LogEntryHeader, file: inout String?) throws(LogBatchDecodingError)
        -> SourceBinlogPosition?
    {
        let flags = prefix.flags
        guard flags & ~(hasSource | sameFile) == 0, flags != sameFile else { throw .payload("flags \(flags)") }
        guard let offset = prefix.offset else { return nil }
        if let name = prefix.file { file = name.getString(at: name.readerIndex + 1, length: name.readableBytes - 1) }
        guard let file else { throw .payload("the first binlog position lacks a file name") }
        return SourceBinlogPosition(file: file, offset: offset)
    }
}

/// The encoded fields that precede an entry's body in a batch payload.
struct LogEntryHeader {
    var flags: UInt8
    var offset: UInt64?
    /// The length-prefixed binlog file name; nil if it is absent or equals the previous entry's.
    var file: ByteBuffer?
    var bodyBytes: Int

    init(from buffer: inout ByteBuffer) throws(LogBatchDecodingError) {
        guard let flags = buffer.readInteger(as: UInt8.self) else { throw .payload("an entry is missing") }
        self.flags = flags
        if flags & LogEntryCoding.hasSource != 0 {
            guard let offset = buffer.readInteger(endianness: .little, as: UInt64.self) else {
                throw .payload("a source position is cut off")
            }
            self.offset = offset
            if flags & LogEntryCoding.sameFile == 0 {
                guard let length = buffer.getInteger(at: buffer.readerIndex, as: UInt8.self),
                    let file = buffer.readSlice(length: 1 + Int(length))
                else { throw .payload("a file name is cut off") }
                self.file = file
            }
        }
        guard let length = buffer.readInteger(endianness: .little, as: UInt32.self) else {
            throw .payload("an entry reaches beyond the end")
        }
        bodyBytes = Int(length)
    }

    /// Writes the entry prefix with `offset` in place of its binlog offset.
    func write(to buffer: inout ByteBuffer, offset: UInt64?) {
        buffer.writeInteger(flags)
        if let offset { buffer.writeInteger(offset, endianness: .little) }
        if let file { buffer.writeImmutableBuffer(file) }
        buffer.writeInteger(UInt32(bodyBytes), endianness: .little)
    }
}

/// Iterates over the individual GTIDs in a batch header's ranges.
private struct GTIDRangeIterator {
    private let ranges: [GTIDRange]
    private var range = 0
    private var taken: UInt64 = 0

    init(_ ranges: [GTIDRange]) { self.ranges = ranges }

    mutating func next() -> GTID? {
        guard range < ranges.count else { return nil }
        let current = ranges[range]
        let gtid = GTID(domain: current.domain, server: current.server, sequence: current.first + taken)
        if gtid.sequence == current.last {
            range += 1
            taken = 0
        } else {
            taken += 1
        }
        return gtid
    }
}
