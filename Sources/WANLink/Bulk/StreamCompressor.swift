import CZstd
import NIOCore

/// One zstd stream over the frames of a session: each frame is flushed, so that the receiver can use it at once, and
/// what came before serves as history for what follows.
///
/// `@unchecked Sendable`: used by one job at a time.
final class StreamCompressor: @unchecked Sendable {
    /// The base-2 logarithm of the zstd window size. The receiver rejects larger windows.
    static let windowLog: Int32 = 22
    static let levels = 1...9
    /// A column stream of at least this size ends its zstd block, so that each column gets its own entropy tables.
    /// Otherwise levels 1 to 9 share them across a 128 KB block.
    static let ownBlockBytesMin = 2_048
    /// The minimum zstd match length. Shorter matches in digits are accidental and cost more than literals. This is the
    /// default only at the lowest levels; levels 7 and 9 cap it at 6.
    private static let matchBytesMin: Int32 = 7

    private let context: OpaquePointer
    private var level = 0
    private var isInsideZstdFrame = false

    init() throws(BulkLinkError) {
        guard let context = ZSTD_createCCtx() else { throw .compression("out of memory") }
        self.context = context
    }

    deinit { ZSTD_freeCCtx(context) }

    /// Compresses `parts` into one chunk. A change of level resets the history, because zstd needs a new frame for it.
    ///
    /// - Parameter areSorted: Whether each large part holds one kind of data.
    func compress(_ parts: [ByteBuffer], level wanted: Int, areSorted: Bool = false) throws(BulkLinkError) -> ByteBuffer
    {
        var output = ByteBuffer()
        output.reserveCapacity(4_096 + parts.reduce(0) { $0 + $1.readableBytes } / 2)
        if wanted != level {
            if isInsideZstdFrame { try push(ByteBuffer(), ZSTD_e_end, to: &output) }
            isInsideZstdFrame = false
            try set(ZSTD_c_compressionLevel, Int32(wanted))
            try set(ZSTD_c_windowLog, StreamCompressor.windowLog)
            try set(ZSTD_c_minMatch, StreamCompressor.matchBytesMin)
            level = wanted
        }
        isInsideZstdFrame = true
        for part in parts {
            let endsBlock = areSorted && part.readableBytes >= StreamCompressor.ownBlockBytesMin
            try push(part, endsBlock ? ZSTD_e_flush : ZSTD_e_continue, to: &output)
        }
        try push(ByteBuffer(), ZSTD_e_flush, to: &output)
        return output
    }

    private func set(_ parameter: ZSTD_cParameter, _ value: Int32) throws(BulkLinkError) {
        _ = try check(ZSTD_CCtx_setParameter(context, parameter, value))
    }

    /// Passes all of `input` to zstd. For a flush or end directive, also drains all pending output.
    private func push(_ input: ByteBuffer, _ directive: ZSTD_EndDirective, to output: inout ByteBuffer)
        throws(BulkLinkError)
    {
        var consumed = 0
        var left = 0
        repeat {
            var result = 0
            output.writeWithUnsafeMutableBytes(minimumWritableBytes: 16_384) { space in
                input.withUnsafeReadableBytes { bytes in
                    var source = ZSTD_inBuffer(src: bytes.baseAddress, size: bytes.count, pos: consumed)
                    var target = ZSTD_outBuffer(dst: space.baseAddress, size: space.count, pos: 0)
                    result = ZSTD_compressStream2(context, &target, &source, directive)
                    consumed = source.pos
                    return target.pos
                }
            }
            left = try check(result)
        } while directive == ZSTD_e_continue ? consumed < input.readableBytes : left > 0
    }

    private func check(_ result: Int) throws(BulkLinkError) -> Int {
        guard ZSTD_isError(result) == 0 else { throw .compression(String(cString: ZSTD_getErrorName(result))) }
        return result
    }
}

/// Decompresses the zstd stream of a ``StreamCompressor``.
///
/// `@unchecked Sendable`: used by one job at a time.
final class StreamDecompressor: @unchecked Sendable {
    private let context: OpaquePointer
    /// The most output memory allocated in advance. Beyond it the buffer grows with the decompressed data.
    private static let reserveBytesMax = 1 << 20

    init() throws(BulkLinkError) {
        guard let context = ZSTD_createDCtx() else { throw .decompression("out of memory") }
        self.context = context
        _ = ZSTD_DCtx_setParameter(context, ZSTD_d_windowLogMax, StreamCompressor.windowLog)
    }

    deinit { ZSTD_freeDCtx(context) }

    /// Decompresses one chunk to exactly `rawBytes`, or fails. The caller bounds that size; output never exceeds it.
    func decompress(_ piece: ByteBuffer, rawBytes: Int) throws(BulkLinkError) -> ByteBuffer {
        var output = ByteBuffer()
        output.reserveCapacity(min(rawBytes, StreamDecompressor.reserveBytesMax))
        var consumed = 0
        var isStalled = false
        while !isStalled {
            let room = min(rawBytes - output.readableBytes, StreamDecompressor.reserveBytesMax)
            let (taken, given) = (consumed, output.readableBytes)
            var result = 0
            output.writeWithUnsafeMutableBytes(minimumWritableBytes: room) { space in
                piece.withUnsafeReadableBytes { bytes in
                    var source = ZSTD_inBuffer(src: bytes.baseAddress, size: bytes.count, pos: consumed)
                    var target = ZSTD_outBuffer(dst: space.baseAddress, size: room, pos: 0)
                    result = ZSTD_decompressStream(context, &target, &source)
                    consumed = source.pos
                    return target.pos
                }
            }
            guard ZSTD_isError(result) == 0 else {
                throw .decompression(String(cString: ZSTD_getErrorName(result)))
            }
            isStalled = consumed == taken && output.readableBytes == given
        }
        guard consumed == piece.readableBytes, output.readableBytes == rawBytes else {
            throw .decompression("\(piece.readableBytes) bytes do not hold the \(rawBytes) that were announced")
        }
        return output
    }
}
