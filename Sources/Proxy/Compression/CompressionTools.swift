import NIOCore

/// The zlib streams that the sessions of one event loop share, created on first use. Confined to that loop.
final class CompressionTools {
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

    func giveBack(_ deflater: Deflater) { spareDeflater = deflater }

    func giveBack(_ inflater: Inflater) {
        if inflaters.count < Self.sparesMax { inflaters.append(inflater) }
    }
}
