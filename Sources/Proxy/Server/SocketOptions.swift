import NIOCore
import NIOPosix

/// Per-connection limits. Read buffers grow with throughput; a full write buffer pauses reads from the other side.
enum ProxyBufferLimits {
    static let waterMark = ChannelOptions.Types.WriteBufferWaterMark(low: 64 << 10, high: 256 << 10)
    static let reads = TransientReadBufferAllocator()
    /// One read per wakeup, because SwiftNIO would retain one buffer for each on every connection.
    static let messagesPerRead: UInt = 1
}

/// Allocates a new buffer for each read, so that idle connections hold none.
///
/// SwiftNIO's allocators leave each connection its recent buffers, at the largest size used. Here it only retains the
/// first, small buffer, which receives the greeting or login. Requires ``ProxyBufferLimits/messagesPerRead``.
struct TransientReadBufferAllocator: RecvByteBufferAllocator {
    static let firstBytes = 256
    /// The largest allocation that malloc serves from its fastest free lists.
    static let bytesMin = 1 << 10
    static let bytesMax = 128 << 10
    /// Response sizes vary, so the buffer is only halved after this many consecutive short reads.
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

/// Socket options that detect dead TCP connections, for example after a power cut or when a firewall drops their
/// packets. By default Linux waits 15 minutes with data in flight, and two hours otherwise.
enum TCPKeepalive {
    /// TCP socket option numbers from linux/tcp.h.
    private enum SocketOptionNumber {
        static let keepIdle: CInt = 4
        static let keepInterval: CInt = 5
        static let keepCount: CInt = 6
        static let userTimeout: CInt = 18
    }

    /// TCP_USER_TIMEOUT: how long the database's host may leave sent data unacknowledged. It does not limit query time.
    static let userTimeoutMilliseconds = 8_000

    /// Detects a dead database connection within seconds, with or without a command in flight.
    static func toDatabase(_ bootstrap: ClientBootstrap) -> ClientBootstrap {
        bootstrap
            .channelOption(.socketOption(.so_keepalive), value: 1)
            .channelOption(option(SocketOptionNumber.keepIdle), value: 5)
            .channelOption(option(SocketOptionNumber.keepInterval), value: 2)
            .channelOption(option(SocketOptionNumber.keepCount), value: 3)
            .channelOption(option(SocketOptionNumber.userTimeout), value: userTimeoutMilliseconds)
    }

    /// Detects a dead client within a minute, which releases its locks. There is no user timeout, because a client may
    /// read its rows arbitrarily slowly.
    static func fromClients(_ bootstrap: ServerBootstrap) -> ServerBootstrap {
        bootstrap
            .childChannelOption(.socketOption(.so_keepalive), value: 1)
            .childChannelOption(option(SocketOptionNumber.keepIdle), value: 30)
            .childChannelOption(option(SocketOptionNumber.keepInterval), value: 5)
            .childChannelOption(option(SocketOptionNumber.keepCount), value: 5)
    }

    /// Suspends or restores TCP_USER_TIMEOUT. A server may stop reading a large command or file, for example while it
    /// waits for a lock, and that would trigger the timeout.
    static func suspendUserTimeout(_ isAllowed: Bool, on channel: any Channel) {
        guard channel.remoteAddress?.ipAddress != nil else { return }
        _ = channel.setOption(option(SocketOptionNumber.userTimeout), value: isAllowed ? 0 : userTimeoutMilliseconds)
    }

    private static func option(_ number: CInt) -> ChannelOptions.Types.SocketOption {
        .tcpOption(NIOBSDSocket.Option(rawValue: number))
    }
}
