import CZlib
import NIOCore

/// A reusable zlib compressor. It takes about 256 KB of memory.
final class Deflater {
    /// On 64 KB chunks of text rows, zlib level 4 compresses to 36 % at 82 MB/s, and MariaDB's level 6 to 34 % at 38
    /// MB/s.
    static let level: Int32 = 4

    private let stream: UnsafeMutablePointer<z_stream>

    init() {
        stream = .allocate(capacity: 1)
        stream.initialize(to: z_stream())
        let result = deflateInit_(stream, Self.level, ZLIB_VERSION, Int32(MemoryLayout<z_stream>.size))
        precondition(result == Z_OK, "zlib has no memory for a stream: \(result)")
    }

    deinit {
        deflateEnd(stream)
        stream.deallocate()
    }

    func reset() { deflateReset(stream) }

    /// Compresses the next chunk of the current zlib stream.
    func append(_ input: UnsafeRawBufferPointer, isLast: Bool, to output: inout ByteBuffer) {
        stream.pointee.setInput(input)
        var isFull = true
        while isFull {
            output.writeWithUnsafeMutableBytes(minimumWritableBytes: 16 << 10) { room in
                stream.pointee.setOutput(room)
                let result = CZlib.deflate(stream, isLast ? Z_FINISH : Z_NO_FLUSH)
                precondition(result >= 0 || result == Z_BUF_ERROR, "zlib says \(result) to a stream of its own")
                isFull = stream.pointee.avail_out == 0
                return room.count - Int(stream.pointee.avail_out)
            }
        }
    }

    /// Compresses `input` into a self-contained zlib stream.
    ///
    /// - Returns: The compressed length; nil if `output` is too small.
    func deflate(_ input: UnsafeRawBufferPointer, into output: UnsafeMutableRawBufferPointer) -> Int? {
        deflateReset(stream)
        stream.pointee.setInput(input)
        stream.pointee.setOutput(output)
        guard CZlib.deflate(stream, Z_FINISH) == Z_STREAM_END else { return nil }
        return output.count - Int(stream.pointee.avail_out)
    }
}
