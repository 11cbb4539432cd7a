import CLZ4
import ClusterCore
import NIOCore

extension Batch {
    /// Encodes entries that follow each other from `first` on. With ``CompressionCodec/lz4`` a payload that does not shrink is
    /// stored as it is.
    ///
    /// Throws ``WALError/invalidEntries(_:)`` when the entries cannot share a batch (only transactions can) or lack
    /// their GTID, ``WALError/tooLarge(what:actual:limit:)`` over ``entriesMax`` or ``rawBytesMax``.
    /// - Parameter appendedMs: When the leader adds it to its log, in milliseconds since 1970.
    public static func encode(
        _ entries: [Entry], first: LSN, term: Term, codec: CompressionCodec, appendedMs: UInt64? = nil
    ) throws(WALError) -> Batch {
        let kind = try commonKind(of: entries)
        guard first > .zero, first < .limit else { throw .invalidEntries("no entry can have LSN \(first)") }
        let ranges = try gtidRanges(of: entries, kind: kind)
        let rawBytes = try EntryCoding.size(of: entries)
        let header = BatchHeader(
            kind: kind, codec: .none, first: first, count: entries.count, term: term, gtidRanges: ranges,
            rawBytes: rawBytes, appendedMs: appendedMs)
        guard codec != .none else {
            return Batch(header, capacity: rawBytes) { _, bytes in EntryCoding.write(entries, to: &bytes) }
        }
        var raw = ByteBufferAllocator().buffer(capacity: rawBytes)
        EntryCoding.write(entries, to: &raw)
        return Batch(header, raw: raw, codec: codec)
    }

    /// Re-encodes the batch with another codec; a payload that does not shrink stays uncompressed. The result depends
    /// only on the entries and the liblz4 version, not on the previous codec.
    public func recoded(_ codec: CompressionCodec) throws(WALError) -> Batch {
        if header.codec == codec { return self }
        do throws(BatchDecodingError) { return Batch(header, raw: try rawPayload(), codec: codec) } catch {
            throw .invalidBatch(error)
        }
    }

    /// Builds a batch from its uncompressed payload, and compresses that with `codec` if it shrinks.
    private init(_ header: BatchHeader, raw: ByteBuffer, codec: CompressionCodec) {
        self.init(header, capacity: raw.readableBytes) { header, bytes in
            header.codec = codec == .lz4 && LZ4.compress(raw, to: &bytes) ? .lz4 : .none
            if header.codec == .none { bytes.writeImmutableBuffer(raw) }
        }
    }

    /// Builds a batch in one buffer. `writePayload` appends about `capacity` bytes and records their codec or encryption
    /// in the header, which is then written in front of them.
    init(_ header: BatchHeader, capacity: Int, writePayload: (inout BatchHeader, inout ByteBuffer) -> Void) {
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

    private static func commonKind(of entries: [Entry]) throws(WALError) -> BatchKind {
        guard let head = entries.first else { throw .invalidEntries("there are none") }
        guard entries.count <= entriesMax else {
            throw .tooLarge(what: "entries in a batch", actual: entries.count, limit: entriesMax)
        }
        guard let kind = BatchKind(holding: head) else {
            throw .invalidEntries("a \(head.kind) with part \(head.part as Any)")
        }
        guard entries.count == 1 || kind == .transactions else {
            throw .invalidEntries("a \(head.kind) must be alone in its batch")
        }
        for entry in entries where BatchKind(holding: entry) != kind {
            throw .invalidEntries("a \(entry.kind) in a batch of \(kind)")
        }
        return kind
    }

    private static func gtidRanges(of entries: [Entry], kind: BatchKind) throws(WALError) -> [GTIDRange] {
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
    static func decompress(_ stored: ByteBuffer, rawBytes: Int) throws(BatchDecodingError) -> ByteBuffer {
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
