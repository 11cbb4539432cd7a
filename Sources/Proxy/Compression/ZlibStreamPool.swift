import CZlib
import NIOCore

/// The zlib streams that the sessions of one event loop share, created on first use. Confined to that loop.
final class ZlibStreamPool {
    private lazy var deflater = Deflater()
    private var scratch = ByteBuffer()
    private var spareDeflater: Deflater?
    /// Idle inflaters, kept for reuse.
    private var inflaters: [Inflater] = []
    private static let sparesMax = 4

    /// Lends an inflater for one frame, so that clients hold none between frames.
    func takeInflater() -> Inflater {
        guard let one = inflaters.popLast() else { return Inflater() }
        one.reset()
        return one
    }

    /// The compressed form of `plain`; nil unless it is shorter. The result shares a buffer that the next call reuses.
    func compress(_ plain: ByteBuffer) -> ByteBuffer? {
        scratch.clear()
        let count = scratch.writeWithUnsafeMutableBytes(minimumWritableBytes: plain.readableBytes) { output in
            let room = UnsafeMutableRawBufferPointer(rebasing: output.prefix(plain.readableBytes - 1))
            return plain.withUnsafeReadableBytes { deflater.deflate($0, into: room) } ?? 0
        }
        return count > 0 ? scratch : nil
    }

    /// Lends a deflater for one frame that is compressed incrementally.
    func takeDeflater() -> Deflater {
        guard let one = spareDeflater.take() else { return Deflater() }
        one.reset()
        return one
    }

    func release(_ deflater: Deflater) { spareDeflater = deflater }

    func release(_ inflater: Inflater) {
        if inflaters.count < Self.sparesMax { inflaters.append(inflater) }
    }
}

/// A reusable zlib compressor. It takes about 256 KB of memory.
final class Deflater {
    /// On 64 KB chunks of text rows, level 4 compresses to 36 % at 82 MB/s; MariaDB's level 6 to 34 % at 38 MB/s.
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
                precondition(result >= 0 || result == Z_BUF_ERROR, "deflate failed with \(result)")
                isFull = stream.pointee.avail_out == 0
                return room.count - Int(stream.pointee.avail_out)
            }
        }
    }

    /// Compresses `input` into a self-contained zlib stream. Returns its length; nil if `output` is too small.
    func deflate(_ input: UnsafeRawBufferPointer, into output: UnsafeMutableRawBufferPointer) -> Int? {
        deflateReset(stream)
        stream.pointee.setInput(input)
        stream.pointee.setOutput(output)
        guard CZlib.deflate(stream, Z_FINISH) == Z_STREAM_END else { return nil }
        return output.count - Int(stream.pointee.avail_out)
    }
}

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

    /// Decompresses until the input ends or `outputBytesMax` (positive) is reached. Throws on invalid data.
    func inflate(
        _ input: ByteBuffer, inputBytesMax: Int, to output: inout ByteBuffer, outputBytesMax: Int
    ) throws(CompressedPacketError) -> Progress {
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
            throw .damaged("inflate failed with \(result)")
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
