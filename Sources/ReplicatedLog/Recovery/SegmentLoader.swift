import ClusterCore
import Cryptography
import Glibc
import NIOCore

/// Loads and validates one segment file during recovery.
struct SegmentLoader {
    let store: SegmentStore

    struct LoadedSegment {
        var segment: WALSegment
        /// The GTID history after the segment's last entry.
        let history: LogGTIDTracker
        let file: any WALFileHandle
        /// Corrupt data after the segment's last valid batch, if any.
        let damage: Corruption?
    }

    struct Corruption: Error {
        let offset: UInt64
        /// The length of the corrupt region, up to its last non-zero byte.
        let bytes: UInt64
        let reason: String
    }

    private static let windowBytes = 1 << 20

    /// Loads the segment that starts at `first`. Returns a failure if even its header is corrupt.
    func load(_ first: LSN) throws(WALError) -> Result<LoadedSegment, Corruption> {
        let file = try store.open(first)
        let size = try file.size()
        let beginning = try SegmentHeader.bytes(in: file)
        let header: SegmentHeader
        do throws(SegmentHeader.DecodingFailure) {
            header = try SegmentHeader(reading: beginning)
        } catch {
            switch error {
            case .damaged(let reason): return .failure(Corruption(offset: 0, bytes: size, reason: reason))
            case .newerVersion(let version): throw .newerFormat(path: store.path(first), version: version)
            }
        }
        guard header.first == first, size >= UInt64(header.headerBytes) else {
            return .failure(Corruption(offset: 0, bytes: size, reason: "its header belongs to another segment"))
        }
        if let sealed = try loadSealed(header, file, size: size) { return .success(sealed) }
        return .success(try scan(header, file, size: size))
    }

    /// Loads a sealed segment from its trailer; nil if it has no valid trailer.
    private func loadSealed(
        _ header: SegmentHeader, _ file: any WALFileHandle, size: UInt64
    ) throws(WALError) -> LoadedSegment? {
        let footBytes = UInt64(SegmentTrailer.footBytes)
        guard size >= UInt64(header.headerBytes) + footBytes else { return nil }
        let foot = try file.read(at: size - footBytes, length: Int(footBytes))
        guard let length = SegmentTrailer.length(foot: foot), UInt64(length) <= size else { return nil }
        let trailer = try file.read(at: size - UInt64(length), length: length)
        guard let segment = SegmentTrailer.decode(trailer, header: header, fileBytes: size) else { return nil }
        return LoadedSegment(
            segment: segment, history: segment.start(for: segment.last.next).history, file: file, damage: nil)
    }

    /// Loads a segment by reading and verifying every batch.
    private func scan(_ header: SegmentHeader, _ file: any WALFileHandle, size: UInt64) throws(WALError)
        -> LoadedSegment
    {
        var segment = WALSegment(header: header, fileBytes: size)
        var history = header.history
        // Scan without decrypting: a missing key must never be mistaken for corruption, which is truncated.
        var scanner = SegmentBatchReader(file, from: segment.end, to: size, windowBytes: Self.windowBytes, cipher: nil)
        var keys: Set<MasterKeyID> = []
        var fault: LogBatchDecodingError?
        do throws(WALError) {
            while let batch = try scanner.nextStored() {
                guard batch.first == segment.last.next, batch.term >= segment.lastTerm else {
                    fault = .discontinuous(expected: segment.last.next, found: batch.first, term: batch.term)
                    break
                }
                if let key = batch.keyID { keys.insert(key) }
                segment.take(batch.header, history: &history, indexIntervalBytes: store.options.indexIntervalBytes)
            }
        } catch {
            guard case .invalidBatch(let found) = error else { throw error }
            if case .newerVersion(let version) = found {
                throw .newerFormat(path: store.path(header.first), version: UInt32(version))
            }
            fault = found
        }
        if let unknown = keys.first(where: { store.options.cipher?.knows($0) != true }) {
            throw .unknownKey(path: store.path(header.first), key: unknown)
        }
        var damage: Corruption?
        if let fault, let bytes = try bytesInUse(file, from: segment.end, to: size) {
            damage = Corruption(offset: segment.end, bytes: bytes, reason: fault.description)
        }
        return LoadedSegment(segment: segment, history: history, file: file, damage: damage)
    }

    /// The length of the file region from `start` to its last non-zero byte; nil if it is all zeros.
    private func bytesInUse(_ file: any WALFileHandle, from start: UInt64, to end: UInt64) throws(WALError) -> UInt64? {
        var offset = start
        var result: UInt64?
        while offset < end {
            let chunk = try file.read(at: offset, length: Int(min(UInt64(Self.windowBytes), end - offset)))
            if chunk.readableBytes == 0 { break }
            if let used = chunk.bytesInUse { result = offset - start + UInt64(used) }
            offset += UInt64(chunk.readableBytes)
        }
        return result
    }
}

extension ByteBuffer {
    /// How many readable bytes there are up to the last one that is not zero; nil when all are zero.
    fileprivate var bytesInUse: Int? {
        withUnsafeReadableBytes { bytes in
            guard let start = bytes.baseAddress else { return nil }
            // Fast test for all zeros: the first byte is zero, and the buffer equals itself shifted by one byte.
            if bytes[0] == 0, memcmp(start, start + 1, bytes.count - 1) == 0 { return nil }
            return bytes.lastIndex { $0 != 0 }.map { $0 + 1 }
        }
    }
}
