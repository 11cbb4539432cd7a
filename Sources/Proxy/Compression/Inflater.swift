import CZlib
import NIOCore

/// A reusable, incremental zlib decompressor. It takes about 40 KB of memory.
final class Inflater {
    private let stream: UnsafeMutablePointer<z_stream>

    init() {
        stream = .allocate(capacity: 1)
        stream.initialize(to: z_stream())
        let result = inflateInit_(stream, ZLIB_VERSION, Int32(MemoryLayout<z_stream>.size))
        precondition(result == Z_OK, "zlib has no memory for a stream: \(result)")
    }

    deinit {
        inflateEnd(stream)
        stream.deallocate()
    }

    func reset() { inflateReset(stream) }

    struct Progress {
        var consumed: Int
        var produced: Int
        var isEnded: Bool
    }

    /// Decompresses until the input is exhausted or `outputBytesMax`, which must be positive, is reached. Throws on
    /// invalid data.
    func inflate(
        _ input: ByteBuffer, inputBytesMax: Int, to output: inout ByteBuffer, outputBytesMax: Int
    ) throws(CompressionError) -> Progress {
        var result = Z_OK
        let produced = output.writeWithUnsafeMutableBytes(minimumWritableBytes: outputBytesMax) { room in
            input.withUnsafeReadableBytes { bytes in
                stream.pointee.setInput(UnsafeRawBufferPointer(rebasing: bytes.prefix(inputBytesMax)))
                stream.pointee.setOutput(UnsafeMutableRawBufferPointer(rebasing: room.prefix(outputBytesMax)))
                result = CZlib.inflate(stream, Z_NO_FLUSH)
            }
            return outputBytesMax - Int(stream.pointee.avail_out)
        }
        // Z_BUF_ERROR only means that zlib needs more input to make progress.
        guard result == Z_OK || result == Z_STREAM_END || result == Z_BUF_ERROR else {
            throw .damaged("zlib says \(result)")
        }
        let consumed = min(input.readableBytes, inputBytesMax) - Int(stream.pointee.avail_in)
        return Progress(consumed: consumed, produced: produced, isEnded: result == Z_STREAM_END)
    }
}

extension z_stream {
    mutating func setInput(_ bytes: UnsafeRawBufferPointer) {
        next_in = UnsafeMutablePointer(mutating: bytes.baseAddress?.assumingMemoryBound(to: UInt8.self))
        avail_in = UInt32(bytes.count)
    }

    mutating func setOutput(_ bytes: UnsafeMutableRawBufferPointer) {
        next_out = bytes.baseAddress?.assumingMemoryBound(to: UInt8.self)
        avail_out = UInt32(bytes.count)
    }
}
