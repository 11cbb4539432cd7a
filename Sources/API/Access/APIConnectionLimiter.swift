import Glibc
import NIOCore
import Synchronization

/// Bounds the connections of a listener and their buffers, without ever refusing a new one.
///
/// A connection is *idle* unless it has an authorized request in flight. When the listener is full, the one that has been
/// idle for longest is closed, so health checks and administrators always get in.
final class APIConnectionLimiter: Sendable {
    /// The connection whose request the current task handles; nil on a listener without a limit.
    @TaskLocal static var current: Connection?

    private struct Entry {
        let channel: any Channel
        /// When the connection became idle, in the order of ``State/ticks``; nil while it has a request in flight.
        var idleSince: UInt64?
        /// The bytes that have arrived while it was idle: an incomplete head, or the body of a refused request.
        var idleBytes: Int = 0
    }

    private struct State {
        var entries: [ObjectIdentifier: Entry] = [:]
        var ticks: UInt64 = 0
        var busyCount: Int = 0
        var idleBytes: Int = 0

        mutating func remove(_ id: ObjectIdentifier?) -> (any Channel)? {
            guard let id, let entry = entries.removeValue(forKey: id) else { return nil }
            idleBytes -= entry.idleBytes
            if entry.idleSince == nil { busyCount -= 1 }
            return entry.channel
        }
    }

    private let state: Mutex<State> = Mutex(State())
    private let connectionsMax: Int

    /// The most that the pipeline buffers for one connection, given ``readBytesMax``.
    private static let bufferedBytesMax: Int = 192 << 10
    private static let idleBytesMax: Int = 12 << 20
    static let readBytesMax: Int = 16 << 10

    /// - Parameter connectionsMax: It is lowered if it would leave too few file descriptors for the log and the links.
    init(connectionsMax: Int) { self.connectionsMax = min(connectionsMax, sysconf(CInt(_SC_OPEN_MAX)) / 2) }

    /// Registers a new connection. The result must be the first handler of its pipeline.
    func admit(_ channel: any Channel) -> Connection {
        let id: ObjectIdentifier = ObjectIdentifier(channel)
        let evicted: (any Channel)? = state.withLock { state in
            let isFull: Bool = state.entries.count >= connectionsMax
            let oldest = isFull ? state.entries.min { $0.value.idleSince ?? .max < $1.value.idleSince ?? .max } : nil
            state.ticks += 1
            state.entries[id] = Entry(channel: channel, idleSince: state.ticks)
            return state.remove(oldest?.value.idleSince == nil ? nil : oldest?.key)
        }
        evicted?.close(promise: nil)
        channel.closeFuture.whenComplete { [self] _ in state.withLock { _ = $0.remove(id) } }
        return Connection(id: id, limiter: self)
    }

    /// Tracks whether one connection is idle, and what it receives meanwhile.
    final class Connection: ChannelInboundHandler, Sendable {
        typealias InboundIn = ByteBuffer

        private let id: ObjectIdentifier
        private let limiter: APIConnectionLimiter

        fileprivate init(id: ObjectIdentifier, limiter: APIConnectionLimiter) {
            (self.id, self.limiter) = (id, limiter)
        }

        /// Protects the connection until ``endRequest()``. Returns false if the request must be refused.
        ///
        /// - Parameter isPrivileged: Other requests may use only three quarters of the connections.
        func beginRequest(isPrivileged: Bool) -> Bool {
            limiter.state.withLock { state in
                guard let entry = state.entries[id], entry.idleSince != nil,
                    isPrivileged || state.busyCount < limiter.connectionsMax * 3 / 4
                else { return false }
                state.entries[id] = Entry(channel: entry.channel, idleSince: nil)
                state.idleBytes -= entry.idleBytes
                state.busyCount += 1
                return true
            }
        }

        /// Called after each response, also one that needed no authorization.
        func endRequest() {
            limiter.state.withLock { state in
                guard let channel = state.remove(id) else { return }
                state.ticks += 1
                state.entries[id] = Entry(channel: channel, idleSince: state.ticks)
            }
        }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            let count: Int = unwrapInboundIn(data).readableBytes
            let evicted: (any Channel)? = limiter.state.withLock { state in
                guard let entry = state.entries[id], entry.idleSince != nil else { return nil }
                let added: Int = min(count, APIConnectionLimiter.bufferedBytesMax - entry.idleBytes)
                state.entries[id]?.idleBytes += added
                state.idleBytes += added
                guard state.idleBytes > APIConnectionLimiter.idleBytesMax else { return nil }
                return state.remove(state.entries.max { $0.value.idleBytes < $1.value.idleBytes }?.key)
            }
            context.fireChannelRead(data)
            evicted?.close(promise: nil)
        }
    }
}
