import NIOCore

/// Splits the entry bodies of a ``ColumnarBatchCodec`` into streams of similar data, such as columns, which compress better.
public protocol ColumnarEntrySplitter {
    /// Moves data from `body` into the streams and appends the remainder to `output`. Returns false and appends nothing
    /// if the body cannot be split.
    mutating func split(_ body: ByteBuffer, to output: inout ByteBuffer) -> Bool
    /// Returns the data extracted from all bodies, one buffer per kind of data. Called once, after the last body.
    mutating func streams() -> [ByteBuffer]
}

/// Rebuilds the entry bodies that a ``ColumnarEntrySplitter`` split into streams.
public protocol ColumnarEntryJoiner {
    /// Takes the concatenated streams of a batch group. Fails if they are malformed.
    init?(_ streams: ByteBuffer)
    /// Reads the remainder of a split body from `input` and appends the rebuilt body of `length` bytes to `output`.
    /// Returns false if the input is malformed.
    mutating func join(_ length: Int, from input: inout ByteBuffer, to output: inout ByteBuffer) -> Bool
}

/// The wire format for several batches on a compressed link: uncompressed, with similar data grouped into streams.
///
/// Layout: magic, batch count and the length of the batches without the streams (each u32, little-endian); each batch
/// as in ``SingleBatchWireCodec``, with the remainders of split bodies in place of trimmed bodies; the streams.
///
/// Each decoded batch is verified against the payload checksum in its header.
public enum ColumnarBatchCodec {
    static let magic: UInt32 = 0x3147_5357  // "WSG1"
    private static let prefixBytes = 12
    /// The limit on the total decoded size of a group's batches.
    public static let bytesMax = 16 << 20

    public static func hasMagic(_ bytes: ByteBuffer) -> Bool {
        bytes.little(UInt32.self, at: bytes.readerIndex) == magic
    }

    /// Encodes a batch group as several buffers. Each large buffer holds one kind of data.
    public static func write(_ batches: [LogBatch], _ splitting: some ColumnarEntrySplitter) throws(WALError)
        -> [ByteBuffer]
    {
        var splitting = splitting
        var skeleton = ByteBuffer()
        skeleton.writeMultipleIntegers(magic, UInt32(batches.count), UInt32(0), endianness: .little)
        do throws(LogBatchDecodingError) {
            for batch in batches { try LogBatchWireCoding.write(batch, to: &skeleton) { splitting.split($0, to: &$1) } }
        } catch { throw .invalidBatch(error) }
        skeleton.setInteger(UInt32(skeleton.writerIndex - prefixBytes), at: 8, endianness: .little)
        return [skeleton] + splitting.streams()
    }

    /// Decodes a batch group into uncompressed batches.
    public static func read<Joining: ColumnarEntryJoiner>(
        _ bytes: ByteBuffer, bytesMax: Int = bytesMax, _: Joining.Type
    ) throws(WALError) -> [LogBatch] {
        do throws(LogBatchDecodingError) {
            var input = bytes
            guard
                let (mark, count, length) = input.readMultipleIntegers(
                    endianness: .little, as: (UInt32, UInt32, UInt32).self), mark == magic
            else { throw .badMagic(0) }
            guard var skeleton = input.readSlice(length: Int(length)), var joining = Joining(input) else {
                throw .payload("the streams of a batch group are malformed")
            }
            var batches: [LogBatch] = []
            var left = bytesMax
            for _ in 0..<count {
                let batch = try LogBatchWireCoding.read(&skeleton, bytesMax: left) {
                    joining.join($0, from: &$1, to: &$2)
                }
                left -= batch.header.batchBytes
                batches.append(batch)
            }
            guard skeleton.readableBytes == 0 else { throw .payload("bytes after a group's last batch") }
            return batches
        } catch { throw .invalidBatch(error) }
    }

}

/// Shortens entry bodies for transfer by removing what the receiver can recompute. One instance handles the bodies of
/// one batch, in order.
public protocol RecomputableFieldStripper {
    init()
    /// Appends the trimmed form of `body` to `output`. Returns false and appends nothing if it cannot be trimmed.
    mutating func trim(_ body: ByteBuffer, to output: inout ByteBuffer) -> Bool
    /// Reads a trimmed body from `input` and appends the original `length` bytes to `output`. Returns false if the
    /// input is malformed.
    mutating func restore(_ length: Int, from input: inout ByteBuffer, to output: inout ByteBuffer) -> Bool
}

/// The wire format for one batch on a compressed link: uncompressed, and without what the receiver can recompute.
///
/// Layout: a magic number (u32, little-endian), then the batch in ``LogBatchWireCoding``. The decoded batch is verified against
/// the payload checksum in its header.
public enum SingleBatchWireCodec {
    static let magic: UInt32 = 0x3154_5357  // "WST1"

    public static func hasMagic(_ bytes: ByteBuffer) -> Bool {
        bytes.little(UInt32.self, at: bytes.readerIndex) == magic
    }

    public static func write<Trimming: RecomputableFieldStripper>(_ batch: LogBatch, _: Trimming.Type) throws(WALError)
        -> ByteBuffer
    {
        do throws(LogBatchDecodingError) {
            let header = batch.header
            var bytes = ByteBuffer()
            bytes.reserveCapacity(4 + header.headerBytes + header.rawBytes + header.count)
            bytes.writeInteger(magic, endianness: .little)
            var trimming = Trimming()
            try LogBatchWireCoding.write(batch, to: &bytes) { trimming.trim($0, to: &$1) }
            return bytes
        } catch { throw .invalidBatch(error) }
    }

    /// Decodes a trimmed batch into an uncompressed batch of at most `bytesMax` bytes.
    public static func read<Trimming: RecomputableFieldStripper>(
        _ bytes: ByteBuffer, bytesMax: Int, _: Trimming.Type
    ) throws(WALError) -> LogBatch {
        do throws(LogBatchDecodingError) {
            var input = bytes
            guard input.readInteger(endianness: .little, as: UInt32.self) == magic else { throw .badMagic(0) }
            var trimming = Trimming()
            // Restoring adds about a quarter, so a header that claims far more is not trusted with an allocation.
            let reserved = 2 * input.readableBytes
            let batch = try LogBatchWireCoding.read(&input, bytesMax: bytesMax, reserveBytesMax: reserved) {
                trimming.restore($0, from: &$1, to: &$2)
            }
            guard input.readableBytes == 0 else { throw .payload("bytes after a batch's last entry") }
            return batch
        } catch { throw .invalidBatch(error) }
    }
}
