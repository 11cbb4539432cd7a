import ClusterCore
import Foundation
import NIOCore

/// Consecutive entries of one term, encoded: the unit on disk and on the wire.
public struct Batch: Hashable, Sendable {
    public let header: BatchHeader
    /// The encoded header and payload, as stored on disk and sent to peers.
    public let bytes: ByteBuffer

    public var first: LSN { header.first }
    public var last: LSN { header.last }
    public var count: Int { header.count }
    public var term: Term { header.term }
    public var kind: BatchKind { header.kind }
    public var gtidRanges: [GTIDRange] { header.gtidRanges }

    /// The maximum number of entries in a batch.
    public static let entriesMax = 16_384
    /// How large a payload may be before compression, in bytes. A larger transaction is cut into fragments.
    public static let rawBytesMax = 64 << 20

    init(header: BatchHeader, bytes: ByteBuffer) {
        self.header = header
        self.bytes = bytes
    }

    /// Parses one batch from the front of `buffer` without copying. On failure the buffer is unchanged.
    ///
    /// Nothing is allocated for the payload until magic, version, lengths and both checksums are verified. An encrypted
    /// batch is rejected, because members exchange only unencrypted batches.
    /// - Parameter bytesMax: The size limit for header and payload together.
    public init(parsing buffer: inout ByteBuffer, bytesMax: Int) throws(WALError) {
        do throws(BatchDecodingError) {
            try self.init(peeking: buffer, at: buffer.readerIndex, bytesMax: bytesMax)
            if let keyID { throw .unknownKey(keyID) }
        } catch {
            throw .invalidBatch(error)
        }
        buffer.moveReaderIndex(forwardBy: bytes.readableBytes)
    }

    init(peeking buffer: ByteBuffer, at start: Int, bytesMax: Int = .max) throws(BatchDecodingError) {
        let header = try BatchHeader(peeking: buffer, at: start)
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

extension Batch {
    /// Decodes the batch's entries, decompressing if necessary. Their bodies are slices of one buffer.
    public func entries() throws(WALError) -> [Entry] {
        do throws(BatchDecodingError) {
            var payload = try rawPayload()
            return try EntryCoding.read(from: &payload, header: header)
        } catch {
            throw .invalidBatch(error)
        }
    }

    func rawPayload() throws(BatchDecodingError) -> ByteBuffer {
        var payload = bytes
        payload.moveReaderIndex(forwardBy: header.headerBytes)
        switch header.codec {
        case .none: return payload
        case .lz4: return try LZ4.decompress(payload, rawBytes: header.rawBytes)
        }
    }

    /// The GTID of the transaction or fragment at `lsn`; nil for other entry kinds and LSNs outside the batch.
    public func gtid(at lsn: LSN) -> GTID? { header.gtid(at: lsn) }
}

extension BatchHeader {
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

extension Entry {
    public init(membership: Membership) throws(WALError) {
        do { self = .membership(ByteBuffer(bytes: try JSONEncoder().encode(membership))) } catch {
            throw .invalidEntries("a membership that cannot be written: \(error)")
        }
    }
}

extension Batch {
    /// Decodes the membership in this batch; nil for other kinds of batch.
    func membership() throws(WALError) -> Membership? {
        guard kind == .membership, let entry = try entries().first else { return nil }
        do { return try JSONDecoder().decode(Membership.self, from: Data(entry.body.readableBytesView)) } catch {
            throw .invalidBatch(.payload("a membership that cannot be read: \(error)"))
        }
    }

    /// The summary of this batch that Raft works with, without the payload.
    func descriptor() throws(WALError) -> BatchDescriptor {
        BatchDescriptor(
            first: first, count: count, term: term, bytes: bytes.readableBytes, membership: try membership())
    }
}
