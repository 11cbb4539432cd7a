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
            let header = batch.header
            var bytes = ByteBuffer()
            bytes.reserveCapacity(4 + header.headerBytes + header.rawBytes + header.count)
            bytes.writeInteger(magic, endianness: .little)
            var trimming = Trimming()
            try EntryForms.write(batch, to: &bytes) { trimming.trim($0, to: &$1) }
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
            var trimming = Trimming()
            // Restoring adds about a quarter, so a header that claims far more is not trusted with an allocation.
            let reserved = 2 * input.readableBytes
            let batch = try EntryForms.read(&input, bytesMax: bytesMax, reserveBytesMax: reserved) {
                trimming.restore($0, from: &$1, to: &$2)
            }
            guard input.readableBytes == 0 else { throw .payload("bytes after a batch's last entry") }
            return batch
        } catch { throw .invalidBatch(error) }
    }
}
