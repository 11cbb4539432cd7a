import NIOCore

/// The zlib streams that the sessions of one event loop share, created on first use. Confined to that loop.
final class CompressionTools {
    private lazy var deflater = Deflater()
    private lazy var scratch = UnsafeMutableRawBufferPointer.allocate(
        byteCount: CompressedFraming.plainBytesPerFrame, alignment: 1)
    private var hasScratch = false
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

    deinit { if hasScratch { scratch.deallocate() } }

    /// Runs `body` with the compressed form of `plain`, when that is shorter.
    func compress(_ plain: ByteBuffer, _ body: (UnsafeRawBufferPointer) -> Void) -> Bool {
        hasScratch = true
        let room = UnsafeMutableRawBufferPointer(rebasing: scratch.prefix(plain.readableBytes - 1))
        guard let count = plain.withUnsafeReadableBytes({ deflater.deflate($0, into: room) }) else { return false }
        body(UnsafeRawBufferPointer(rebasing: room.prefix(count)))
        return true
    }

    /// Lends a deflater for one frame that is compressed incrementally.
    func takeDeflater() -> Deflater {
        guard let one = spareDeflater else { return Deflater() }
        spareDeflater = nil
        one.reset()
        return one
    }

    func giveBack(_ deflater: Deflater) { spareDeflater = deflater }

    func giveBack(_ inflater: Inflater) {
        if inflaters.count < Self.sparesMax { inflaters.append(inflater) }
    }
}
