import ClusterCore
import NIOCore

/// Shortens entry bodies for transfer by removing what the receiver can recompute. One instance handles the bodies of
/// one batch, in order.
public protocol BodyTrimming {
    init()
    /// Appends the trimmed form of `body` to `output`. Returns false and appends nothing if it cannot be trimmed.
    mutating func trim(_ body: ByteBuffer, to output: inout ByteBuffer) -> Bool
    /// Reads a trimmed body from `input` and appends the original `length` bytes to `output`. Returns false if the
    /// input is malformed.
    mutating func restore(_ length: Int, from input: inout ByteBuffer, to output: inout ByteBuffer) -> Bool
}

/// The wire format for one batch on a compressed link: uncompressed, and without what the receiver can recompute.
///
/// Layout: a magic number (u32, little-endian), then the batch in ``EntryForms``. The decoded batch is verified against
/// the payload checksum in its header.
public enum TrimmedBatch {
    static let magic: UInt32 = 0x3154_5357  // "WST1"

    /// Whether `bytes` starts with the magic number of a trimmed batch.
    public static func isOne(_ bytes: ByteBuffer) -> Bool {
        bytes.little(UInt32.self, at: bytes.readerIndex) == magic
    }

    public static func write<Trimming: BodyTrimming>(_ batch: Batch, _: Trimming.Type) throws(WALError) -> ByteBuffer {
        do throws(BatchFault) {
            let raw = try batch.rawPayload()
            let header = batch.header.uncompressed(
                checksum: raw.checksum(at: raw.readerIndex, length: raw.readableBytes))
            var bytes = ByteBuffer()
            bytes.reserveCapacity(4 + header.headerBytes + header.rawBytes + header.count)
            bytes.writeInteger(magic, endianness: .little)
            header.write(to: &bytes)
            var trimming = Trimming()
            try EntryForms.write(raw, count: header.count, to: &bytes) { trimming.trim($0, to: &$1) }
            return bytes
        } catch { throw .invalidBatch(error) }
    }

    /// Decodes a trimmed batch into an uncompressed batch of at most `bytesMax` bytes.
    public static func read<Trimming: BodyTrimming>(
        _ bytes: ByteBuffer, bytesMax: Int, _: Trimming.Type
    ) throws(WALError) -> Batch {
        do throws(BatchFault) {
            var input = bytes
            guard input.readInteger(endianness: .little, as: UInt32.self) == magic else { throw .badMagic(0) }
            let header = try BatchHeader(peeking: input, at: input.readerIndex)
            guard header.codec == .none else { throw .nonsense("a trimmed batch that is compressed") }
            guard header.batchBytes <= bytesMax else { throw .tooLarge(bytes: header.batchBytes, limit: bytesMax) }
            var output = ByteBuffer()
            // Restoring makes a body a quarter longer or so; what claims more grows as it comes out.
            output.reserveCapacity(min(header.batchBytes, 2 * input.readableBytes))
            header.write(to: &output)
            input.moveReaderIndex(forwardBy: header.headerBytes)
            var trimming = Trimming()
            try EntryForms.read(&input, header, to: &output) { trimming.restore($0, from: &$1, to: &$2) }
            guard input.readableBytes == 0 else { throw .payload("bytes after a batch's last entry") }
            return try Batch(restored: output, header)
        } catch { throw .invalidBatch(error) }
    }
}
