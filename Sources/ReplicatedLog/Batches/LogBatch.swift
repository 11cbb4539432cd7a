import CLZ4
import ClusterCore
import Foundation
import NIOCore

/// Consecutive entries of one term, encoded: the unit on disk and on the wire.
public struct LogBatch: Hashable, Sendable {
    public let header: LogBatchHeader
    /// The encoded header and payload, as stored on disk and sent to peers.
    public let bytes: ByteBuffer

    public var first: LSN { header.first }
    public var last: LSN { header.last }
    public var count: Int { header.count }
    public var term: Term { header.term }
    public var kind: LogBatchEntryKind { header.kind }
    public var gtidRanges: [GTIDRange] { header.gtidRanges }

    public static let entriesMax = 16_384
    /// How large a payload may be before compression, in bytes. A larger transaction is cut into fragments.
    public static let rawBytesMax = 64 << 20

    init(header: LogBatchHeader, bytes: ByteBuffer) {
        self.header = header
        self.bytes = bytes
    }

    /// Parses one batch from the front of `buffer` without copying. On failure the buffer is unchanged.
    ///
    /// Nothing is allocated for the payload until magic, version, lengths and both checksums are verified. An encrypted
    /// batch is rejected, because members exchange only unencrypted batches.
    /// - Parameter bytesMax: The size limit for header and payload together.
    public init(parsing buffer: inout ByteBuffer, bytesMax: Int) throws(WALError) {
        do throws(LogBatchDecodingError) {
            try self.init(peeking: buffer, at: buffer.readerIndex, bytesMax: bytesMax)
            if let keyID { throw .unknownKey(keyID) }
        } catch {
            throw .invalidBatch(error)
        }
        buffer.moveReaderIndex(forwardBy: bytes.readableBytes)
    }

    init(peeking buffer: ByteBuffer, at start: Int, bytesMax: Int = .max) throws(LogBatchDecodingError) {
        let header = try LogBatchHeader(peeking: buffer, at: start)
        let size = header.batchBytes
        guard size <= bytesMax else { throw .tooLarge(bytes: size, limit: bytesMax) }
        guard let bytes = buffer.getSlice(at: start, length: size) else {
            throw .incomplete(needed: size, available: buffer.writerIndex - start)
        }
        let payload = start + header.headerBytes
        guard buffer.checksum(at: payload, length: header.storedBytes) == header.payloadChecksum else {
            throw .payloadChecksum
        }
        self.init(header: header, bytes: bytes)
    }
}

extension LogBatch {
    /// Decodes the batch's entries, decompressing if necessary. Their bodies are slices of one buffer.
    public func entries() throws(WALError) -> [RaftLogEntry] {
        do throws(LogBatchDecodingError) {
            var payload = try rawPayload()
            return try LogEntryCoding.read(from: &payload, header: header)
        } catch {
            throw .invalidBatch(error)
        }
    }

    func rawPayload() throws(LogBatchDecodingError) -> ByteBuffer {
        var payload = bytes
        payload.moveReaderIndex(forwardBy: header.headerBytes)
        switch header.codec {
        case .none: return payload
        case .lz4: return try LZ4.decompress(payload, rawBytes: header.rawBytes)
        }
    }

    /// The GTID of the transaction or fragment at `lsn`; nil for other entry kinds and LSNs outside the batch.
    public func gtid(at lsn: LSN) -> GTID? { header.gtid(at: lsn) }

    /// When the batch was appended, or else the timestamp of its first binlog event, in milliseconds since 1970.
    public var approximateTimeMs: UInt64? { header.appendedMs ?? (try? entries().first)?.eventTimeMs }
}

extension LogBatchHeader {
    func gtid(at lsn: LSN) -> GTID? {
        guard lsn >= first, lsn <= last else { return nil }
        var index = lsn.rawValue - first.rawValue
        for range in gtidRanges {
            if index < UInt64(range.count) {
                return GTID(domain: range.domain, server: range.server, sequence: range.first + index)
            }
            index -= UInt64(range.count)
        }
        return nil
    }

    /// The LSN of the entry with `gtid`; nil if it is not in this batch.
    func lsn(of gtid: GTID) -> LSN? {
        var lsn = first
        for range in gtidRanges {
            if range.contains(gtid) { return lsn + Int(gtid.sequence - range.first) }
            lsn = lsn + range.count
        }
        return nil
    }

    /// The LSN of the batch's first transaction after `position`; nil if `position` covers the whole batch.
    func firstLSN(notCoveredBy position: GTIDPosition) -> LSN? {
        var lsn = first
        for range in gtidRanges {
            let covered = position[range.domain]?.sequence
            guard let covered, covered >= range.first else { return lsn }
            if covered < range.last { return lsn + Int(covered - range.first + 1) }
            lsn = lsn + range.count
        }
        return nil
    }
}

extension RaftLogEntry {
    public init(membership: Membership) throws(WALError) {
        do { self = .membership(ByteBuffer(bytes: try JSONEncoder().encode(membership))) } catch {
            throw .invalidEntries("a membership that cannot be written: \(error)")
        }
    }
}

extension LogBatch {
    /// Decodes the membership in this batch; nil for other kinds of batch.
    public func membership() throws(WALError) -> Membership? {
        guard kind == .membership, let entry = try entries().first else { return nil }
        do { return try JSONDecoder().decode(Membership.self, from: Data(entry.body.readableBytesView)) } catch {
            throw .invalidBatch(.payload("a membership that is not in the format of this release"))
        }
    }

    /// The summary of this batch that Raft works with, without the payload.
    func descriptor() throws(WALError) -> LogBatchDescriptor {
        LogBatchDescriptor(
            first: first, count: count, term: term, bytes: bytes.readableBytes, membership: try membership())
    }
}

extension LogBatch {
    /// Encodes entries that follow each other from `first` on. With ``CompressionCodec/lz4`` a payload that does not shrink is
    /// stored as it is.
    ///
    /// Throws ``WALError/invalidEntries(_:)`` when the entries cannot share a batch (only transactions can) or lack
    /// their GTID, ``WALError/tooLarge(what:actual:limit:)`` over ``entriesMax`` or ``rawBytesMax``.
    /// - Parameter appendedMs: When the leader adds it to its log, in milliseconds since 1970.
    public static func encode(
        _ entries: [RaftLogEntry], first: LSN, term: Term, codec: CompressionCodec, appendedMs: UInt64? = nil
    ) throws(WALError) -> LogBatch {
        let kind = try commonKind(of: entries)
        guard first > .zero, first < .limit else { throw .invalidEntries("no entry can have LSN \(first)") }
        let ranges = try gtidRanges(of: entries, kind: kind)
        let rawBytes = try LogEntryCoding.size(of: entries)
        let header = LogBatchHeader(
            kind: kind, codec: .none, first: first, count: entries.count, term: term, gtidRanges: ranges,
            rawBytes: rawBytes, appendedMs: appendedMs)
        guard codec != .none else {
            return LogBatch(header, capacity: rawBytes) { _, bytes in LogEntryCoding.write(entries, to: &bytes) }
        }
        var raw = ByteBufferAllocator().buffer(capacity: rawBytes)
        LogEntryCoding.write(entries, to: &raw)
        return LogBatch(header, raw: raw, codec: codec)
    }

    /// Re-encodes the batch with another codec; a payload that does not shrink stays uncompressed. The result depends
    /// only on the entries and the liblz4 version, not on the previous codec.
    public func recoded(_ codec: CompressionCodec) throws(WALError) -> LogBatch {
        if header.codec == codec { return self }
        do throws(LogBatchDecodingError) { return LogBatch(header, raw: try rawPayload(), codec: codec) } catch {
            throw .invalidBatch(error)
        }
    }

    /// Builds a batch from its uncompressed payload, and compresses that with `codec` if it shrinks.
    private init(_ header: LogBatchHeader, raw: ByteBuffer, codec: CompressionCodec) {
        self.init(header, capacity: raw.readableBytes) { header, bytes in
            header.codec = codec == .lz4 && LZ4.compress(raw, to: &bytes) ? .lz4 : .none
            if header.codec == .none { bytes.writeImmutableBuffer(raw) }
        }
    }

    /// Builds a batch in one buffer. `writePayload` appends about `capacity` bytes and records their codec or encryption
    /// in the header, which is then written in front of them.
    init(_ header: LogBatchHeader, capacity: Int, writePayload: (inout LogBatchHeader, inout ByteBuffer) -> Void) {
        var header = header
        var bytes = ByteBufferAllocator().buffer(capacity: header.headerBytes + capacity)
        bytes.writeRepeatingByte(0, count: header.headerBytes)
        writePayload(&header, &bytes)
        bytes.moveReaderIndex(to: header.headerBytes)
        header.setPayload(bytes)
        bytes.moveReaderIndex(to: 0)
        bytes.moveWriterIndex(to: 0)
        header.write(to: &bytes)
        bytes.moveWriterIndex(to: header.batchBytes)
        self.init(header: header, bytes: bytes)
    }

    private static func commonKind(of entries: [RaftLogEntry]) throws(WALError) -> LogBatchEntryKind {
        guard let head = entries.first else { throw .invalidEntries("there are none") }
        guard entries.count <= entriesMax else {
            throw .tooLarge(what: "entries in a batch", actual: entries.count, limit: entriesMax)
        }
        guard let kind = LogBatchEntryKind(holding: head) else {
            throw .invalidEntries("a \(head.kind) with part \(head.part as Any)")
        }
        guard entries.count == 1 || kind == .transactions else {
            throw .invalidEntries("a \(head.kind) must be alone in its batch")
        }
        for entry in entries where LogBatchEntryKind(holding: entry) != kind {
            throw .invalidEntries("a \(entry.kind) in a batch of \(kind)")
        }
        return kind
    }

    private static func gtidRanges(of entries: [RaftLogEntry], kind: LogBatchEntryKind) throws(WALError) -> [GTIDRange]
    {
        switch kind {
        case .noOp, .membership:
            guard entries[0].gtid == nil else { throw .invalidEntries("a \(kind) has no GTID") }
            return []
        case .transactions, .fragmentFirst, .fragmentMiddle, .fragmentLast:
            var ranges: [GTIDRange] = []
            for entry in entries {
                guard let gtid = entry.gtid else { throw .invalidEntries("a \(entry.kind) without its GTID") }
                if ranges.isEmpty || !ranges[ranges.count - 1].extend(by: gtid) { ranges.append(GTIDRange(gtid)) }
            }
            return ranges
        }
    }
}

/// LZ4 block compression, using liblz4.
enum LZ4 {
    /// Appends the compressed bytes of `raw` to `output`; false, and nothing appended, when that would not be shorter.
    static func compress(_ raw: ByteBuffer, to output: inout ByteBuffer) -> Bool {
        let size = raw.readableBytes
        guard size > 1 else { return false }
        let written = output.writeWithUnsafeMutableBytes(minimumWritableBytes: size) { space in
            raw.withUnsafeReadableBytes { bytes in
                Int(
                    LZ4_compress_default(
                        bytes.baseAddress?.assumingMemoryBound(to: CChar.self),
                        space.baseAddress?.assumingMemoryBound(to: CChar.self), Int32(size), Int32(size - 1)))
            }
        }
        return written > 0
    }

    /// - Parameter rawBytes: The exact decompressed size. The caller must have checked it against a limit.
    static func decompress(_ stored: ByteBuffer, rawBytes: Int) throws(LogBatchDecodingError) -> ByteBuffer {
        var raw = ByteBufferAllocator().buffer(capacity: rawBytes)
        var result = 0
        raw.writeWithUnsafeMutableBytes(minimumWritableBytes: rawBytes) { space in
            result = stored.withUnsafeReadableBytes { bytes in
                Int(
                    LZ4_decompress_safe(
                        bytes.baseAddress?.assumingMemoryBound(to: CChar.self),
                        space.baseAddress?.assumingMemoryBound(to: CChar.self), Int32(bytes.count), Int32(rawBytes)))
            }
            return max(result, 0)
        }
        guard result == rawBytes else { throw .payload("LZ4 gave \(result) bytes instead of \(rawBytes)") }
        return raw
    }
}
