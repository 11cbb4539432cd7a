import CZlib
import NIOCore

/// The format in which `log_bin_compress` stores the text of a statement, or the rows of an event.
enum BinlogCompression {
    private static let plainBytesMax: Int = 256 << 20

    /// Reads a byte with the size of the length, the length, and a zlib stream. Nil if they are damaged or too long.
    static func inflate(_ compressed: ByteBuffer, bytesMax: Int = .max) -> ByteBuffer? {
        var rest = compressed
        guard let head = rest.readInteger(as: UInt8.self), (0x81...0x84).contains(head),
            let length = rest.readBytes(length: Int(head & 7))?.reduce(0, { $0 << 8 | Int($1) }),
            let source = rest.readBytes(length: rest.readableBytes),
            // Deflate expands by a factor of 1,032 at most.
            length <= min(bytesMax, plainBytesMax, source.count * 1_032)
        else { return nil }
        var (plain, count) = ([UInt8](repeating: 0, count: length), UInt(length))
        guard uncompress(&plain, &count, source, UInt(source.count)) == Z_OK, count == length else { return nil }
        return ByteBuffer(bytes: plain)
    }
}
