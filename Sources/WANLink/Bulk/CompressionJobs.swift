import Glibc
import NIOCore
import NIOPosix

/// Converts bulk payloads between their stored form, which is already compressed, and a form that the link can compress
/// well. Called on worker threads.
public protocol LinkPayloadTranscoder: Sendable {
    /// Decompresses a payload before the link compresses it.
    ///
    /// - Parameter bytesMax: The size limit of the result. Data beyond it stays in its stored form.
    /// - Parameter groups: Whether the peer supports batch groups.
    /// - Returns: The payload in parts. With `groups`, each part of at least ``StreamCompressor/ownBlockBytesMin`` ends
    ///   a zstd block.
    func expand(_ parts: [ByteBuffer], bytesMax: Int, groups: Bool) throws -> [ByteBuffer]

    /// Converts a payload that the sender expanded into this node's stored form.
    func pack(_ payload: ByteBuffer) throws -> ByteBuffer
}

public struct PassthroughTranscoder: LinkPayloadTranscoder {
    public init() {}
    public func expand(_ parts: [ByteBuffer], bytesMax: Int, groups: Bool) -> [ByteBuffer] { parts }
    public func pack(_ payload: ByteBuffer) -> ByteBuffer { payload }
}

/// Compresses payloads into one bulk frame on a worker thread.
struct CompressionJob: Sendable {
    let payloads: [[ByteBuffer]]
    let level: Int
    let compressor: StreamCompressor
    let content: any LinkPayloadTranscoder
    /// Whether the peer understands groups of batches.
    let groups: Bool

    struct CompressedChunk: Sendable {
        var content: ByteBuffer
        var rawBytes: Int
    }

    func run() throws(BulkLinkError) -> CompressedChunk {
        var parts: [ByteBuffer] = []
        var rawBytes = 0
        for payload in payloads {
            let expanded: [ByteBuffer]
            do {
                expanded = try content.expand(
                    payload, bytesMax: max(0, BulkLinkSender.expandedBytesMax - rawBytes), groups: groups)
            } catch { throw .content("\(error)") }
            let length = expanded.reduce(0) { $0 + $1.readableBytes }
            parts.append(ByteBuffer(integer: UInt32(length)))
            parts += expanded
            rawBytes += MemoryLayout<UInt32>.size + length
        }
        return CompressedChunk(
            content: try compressor.compress(parts, level: level, areSorted: groups), rawBytes: rawBytes)
    }
}

/// Decompresses one bulk frame into payloads on a worker thread.
struct DecompressionJob: Sendable {
    let frame: BulkLinkFrameHeader
    let decompressor: StreamDecompressor
    let content: any LinkPayloadTranscoder

    func run() throws(BulkLinkError) -> [ByteBuffer] {
        var raw = try decompressor.decompress(frame.content, rawBytes: frame.rawBytes)
        var payloads: [ByteBuffer] = []
        while raw.readableBytes > 0 {
            guard let length = raw.readInteger(as: UInt32.self), let payload = raw.readSlice(length: Int(length)) else {
                throw .malformed("a payload ends beyond its frame")
            }
            do { payloads.append(try content.pack(payload)) } catch { throw .content("\(error)") }
        }
        return payloads
    }
}

/// Thread pools that keep bulk compression and decompression off the event loop, which handles commits.
enum CompressionThreads {
    /// Low-priority threads for large jobs, so that a peer's catch-up uses only spare CPU.
    private static let catchUpPool = startPool(threads: 2)
    /// A normal-priority thread for small jobs, which carry recent writes that remote readers wait for.
    private static let livePool = startPool(threads: 1)
    private static let liveBytesMax = 64 << 10

    private static func startPool(threads: Int) -> NIOThreadPool {
        let pool = NIOThreadPool(numberOfThreads: threads)
        pool.start()
        return pool
    }

    /// Runs `work` on a worker and `then` on the loop with its result and the wall time that it took.
    static func run<Result: Sendable>(
        on eventLoop: any EventLoop, bytes: Int, _ work: @escaping @Sendable () throws(BulkLinkError) -> Result,
        then: @escaping @Sendable (Swift.Result<Result, BulkLinkError>, TimeAmount) -> Void
    ) {
        let isLive = bytes <= liveBytesMax
        (isLive ? livePool : catchUpPool).submit { state in
            let result: Swift.Result<Result, BulkLinkError>
            let begin = NIODeadline.now()
            if case .cancelled = state {
                result = .failure(.compression("the worker threads have stopped"))
            } else {
                if !isLive { lowerPriority() }
                do throws(BulkLinkError) { result = .success(try work()) } catch { result = .failure(error) }
            }
            let time = NIODeadline.now() - begin
            eventLoop.execute { then(result, time) }
        }
    }

    /// Lowers the calling thread's priority. On Linux, niceness is per thread.
    private static func lowerPriority() {
        _ = setpriority(__priority_which_t(PRIO_PROCESS.rawValue), 0, 5)
    }
}
