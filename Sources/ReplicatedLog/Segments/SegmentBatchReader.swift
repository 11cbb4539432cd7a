import NIOCore

/// Reads batches sequentially from a range of a segment file, through a bounded buffer.
struct SegmentBatchReader {
    private let file: any WALFileHandle
    /// The file offset of the next batch.
    private(set) var offset: UInt64
    /// The file offset at which the scan stops.
    private let end: UInt64
    private let windowBytes: Int
    /// Decrypts the batches that ``next()`` returns. If nil, an encrypted batch is an error.
    private let cipher: LogCipher?
    private var window = ByteBuffer()
    private var windowStart: UInt64
    /// Whether the last skipped batch exceeded the read buffer. If so, only a small read is made for the next header.
    private var isSparse = false
    private static let sparseBytes = 4096

    init(_ file: any WALFileHandle, from offset: UInt64, to end: UInt64, windowBytes: Int, cipher: LogCipher?) {
        self.file = file
        self.offset = offset
        self.end = end
        self.windowBytes = windowBytes
        self.cipher = cipher
        windowStart = offset
    }

    /// Returns the next batch's header without advancing; nil at the end.
    mutating func peekHeader() throws(WALError) -> LogBatchHeader? {
        guard offset < end else { return nil }
        var needed = LogBatchHeader.prefixBytes
        while true {
            try fill(needed)
            do throws(LogBatchDecodingError) {
                return try LogBatchHeader(peeking: window, at: Int(offset - windowStart))
            } catch {
                guard case .incomplete(let more, let available) = error, more > needed, available >= needed else {
                    throw .invalidBatch(error)
                }
                needed = more
            }
        }
    }

    /// Steps over the batch that ``peekHeader()`` returned.
    mutating func skip(_ header: LogBatchHeader) {
        offset += UInt64(header.batchBytes)
        isSparse = header.batchBytes > windowBytes
    }

    /// The next batch, verified and decrypted; nil at the end.
    mutating func next() throws(WALError) -> LogBatch? {
        let start = offset
        guard let batch = try nextStored() else { return nil }
        guard let keyID = batch.keyID else { return batch }
        do throws(LogBatchDecodingError) {
            guard let cipher else { throw .unknownKey(keyID) }
            return try cipher.open(batch)
        } catch {
            offset = start
            throw .invalidBatch(error)
        }
    }

    /// The next batch, verified but not decrypted, as a slice of the read buffer; nil at the end.
    mutating func nextStored() throws(WALError) -> LogBatch? {
        guard let header = try peekHeader() else { return nil }
        try fill(header.batchBytes)
        do throws(LogBatchDecodingError) {
            let batch = try LogBatch(peeking: window, at: Int(offset - windowStart))
            offset += UInt64(header.batchBytes)
            return batch
        } catch {
            throw .invalidBatch(error)
        }
    }

    /// The next batch that contains user data, not decrypted; nil after the last valid batch.
    mutating func nextWithRows() throws(WALError) -> LogBatch? {
        do throws(WALError) {
            while let batch = try nextStored() {
                if batch.kind.holdsRows { return batch }
            }
        } catch {
            guard case .invalidBatch = error else { throw error }
        }
        return nil
    }

    /// Ensures that the read buffer holds `needed` bytes from `offset`, or all that remain.
    private mutating func fill(_ needed: Int) throws(WALError) {
        let windowEnd = windowStart + UInt64(window.readableBytes)
        if offset >= windowStart, offset + UInt64(needed) <= windowEnd { return }
        let length = min(UInt64(max(needed, isSparse ? Self.sparseBytes : windowBytes)), end - offset)
        window = try file.read(at: offset, length: Int(length))
        windowStart = offset
    }
}
