import ClusterCore
import NIOCore

/// Splits the entry bodies of a ``BatchGroup`` into streams of similar data, such as columns, which compress better.
public protocol BodySplitting {
    /// Moves data from `body` into the streams and appends the remainder to `output`. Returns false and appends nothing
    /// if the body cannot be split.
    mutating func split(_ body: ByteBuffer, to output: inout ByteBuffer) -> Bool
    /// Returns the data extracted from all bodies, one buffer per kind of data. Called once, after the last body.
    mutating func streams() -> [ByteBuffer]
}

/// Rebuilds the entry bodies that a ``BodySplitting`` split into streams.
public protocol BodyJoining {
    /// Takes the concatenated streams of a batch group. Fails if they are malformed.
    init?(_ streams: ByteBuffer)
    /// Reads the remainder of a split body from `input` and appends the rebuilt body of `length` bytes to `output`.
    /// Returns false if the input is malformed.
    mutating func join(_ length: Int, from input: inout ByteBuffer, to output: inout ByteBuffer) -> Bool
}

/// The wire format for several batches on a compressed link: uncompressed, with similar data grouped into streams.
///
/// Layout: magic, batch count and the length of the batches without the streams (each u32, little-endian); each batch
/// as in ``TrimmedBatch``, with the remainders of split bodies in place of trimmed bodies; the streams.
///
/// Each decoded batch is verified against the payload checksum in its header.
public enum BatchGroup {
    static let magic: UInt32 = 0x3147_5357  // "WSG1"
    private static let prefixBytes = 12
    /// The limit on the total decoded size of a group's batches.
    public static let bytesMax = 16 << 20

    /// Whether `bytes` starts with the magic number of a batch group.
    public static func isOne(_ bytes: ByteBuffer) -> Bool {
        bytes.little(UInt32.self, at: bytes.readerIndex) == magic
    }

    /// Encodes a batch group as several buffers. Each large buffer holds one kind of data.
    public static func write(_ batches: [Batch], _ splitting: some BodySplitting) throws(WALError) -> [ByteBuffer] {
        var splitting = splitting
        var skeleton = ByteBuffer()
        skeleton.writeMultipleIntegers(magic, UInt32(batches.count), UInt32(0), endianness: .little)
        do throws(BatchFault) {
            for batch in batches { try EntryForms.write(batch, to: &skeleton) { splitting.split($0, to: &$1) } }
        } catch { throw .invalidBatch(error) }
        skeleton.setInteger(UInt32(skeleton.writerIndex - prefixBytes), at: 8, endianness: .little)
        return [skeleton] + splitting.streams()
    }

    /// Decodes a batch group into uncompressed batches.
    public static func read<Joining: BodyJoining>(
        _ bytes: ByteBuffer, bytesMax: Int = bytesMax, _: Joining.Type
    ) throws(WALError) -> [Batch] {
        do throws(BatchFault) {
            var input = bytes
            guard
                let (mark, count, length) = input.readMultipleIntegers(
                    endianness: .little, as: (UInt32, UInt32, UInt32).self), mark == magic
            else { throw .badMagic(0) }
            guard var skeleton = input.readSlice(length: Int(length)), var joining = Joining(input) else {
                throw .payload("the streams of a group make no sense")
            }
            var batches: [Batch] = []
            var left = bytesMax
            for _ in 0..<count {
                let batch = try EntryForms.read(&skeleton, bytesMax: left) { joining.join($0, from: &$1, to: &$2) }
                left -= batch.header.batchBytes
                batches.append(batch)
            }
            guard skeleton.readableBytes == 0 else { throw .payload("bytes after a group's last batch") }
            return batches
        } catch { throw .invalidBatch(error) }
    }

}
