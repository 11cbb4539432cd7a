import NIOCore

/// Per-connection buffer limits. Read buffers grow with throughput; a full write buffer pauses reading from the other
/// side.
enum ProxyBuffers {
    static let waterMark = ChannelOptions.Types.WriteBufferWaterMark(low: 64 << 10, high: 256 << 10)
    static let reads = PassingReads()
    /// One read per wakeup, because SwiftNIO would retain one buffer for each on every connection.
    static let messagesPerRead: UInt = 1
}

/// Allocates a new buffer for each read, so that idle connections hold none.
///
/// SwiftNIO's allocators leave each connection its recent buffers, at the largest size used. Here it only retains the
/// first, small buffer, which receives the greeting or login. Requires ``ProxyBuffers/messagesPerRead``.
struct PassingReads: RecvByteBufferAllocator {
    static let firstBytes = 256
    /// The largest allocation that malloc serves from its fastest free lists.
    static let bytesMin = 1 << 10
    static let bytesMax = 128 << 10
    /// After this many consecutive short reads the buffer size is halved. It is not done sooner, as response sizes
    /// vary.
    static let shortReadsMax = 32

    private(set) var bytes = Self.firstBytes
    private var shortReads = 0

    func buffer(allocator: ByteBufferAllocator) -> ByteBuffer { allocator.buffer(capacity: bytes) }

    /// Returns nil, so that SwiftNIO never reuses a buffer.
    func nextBufferSize() -> Int? { nil }

    /// - Returns: Always true, so that SwiftNIO does not reuse the first buffer.
    mutating func record(actualReadBytes: Int) -> Bool {
        if bytes < Self.bytesMin {
            bytes = Self.bytesMin
        } else if actualReadBytes >= bytes {
            bytes = min(bytes * 2, Self.bytesMax)
            shortReads = 0
        } else if actualReadBytes > bytes / 2 {
            shortReads = 0
        } else {
            shortReads += 1
            guard shortReads >= Self.shortReadsMax else { return true }
            bytes = max(bytes / 2, Self.bytesMin)
            shortReads = 0
        }
        return true
    }
}
