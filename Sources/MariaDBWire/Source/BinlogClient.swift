import Channels
import ClusterCore
import Logging
import NIOCore
import NIOPosix
import TLS

/// Receives the events of a ``BinlogClient``, always on the source's event loop.
public protocol BinlogClientDelegate: AnyObject, Sendable {
    /// Delivers the transactions and fragments that one burst of reads completed, in binlog order. Never empty.
    func binlogSource(_ source: BinlogClient, captured transactions: [CapturedTransaction])
    /// The server sent something. Called at most once per read burst, before its transactions.
    func binlogSourceAlive(_ source: BinlogClient)
    /// Called once when the stream ends; `error` is nil after ``BinlogClient/close()``. Discard any transaction whose
    /// last fragment is missing.
    func binlogSourceClosed(_ source: BinlogClient, error: BinlogClientError?)
}

/// A replica's connection to a MariaDB server: streams its transactions and holds their commits until acknowledged.
///
/// With `semiSync` and the server's `rpl_semi_sync_master_wait_point=AFTER_SYNC`, a transaction whose
/// ``CapturedTransaction/ackWanted`` is set is not committed before ``acknowledge(file:offset:)``. The start position
/// itself counts as acknowledged for the server: start only at what a quorum has.
///
/// Bound to its event loop; all methods are for that loop. The connection keeps the source alive until it is closed;
/// the delegate is held weakly.
public final class BinlogClient: @unchecked Sendable {  // all state is confined to `eventLoop`
    public struct Configuration: Sendable {
        public var address: MariaDBAddress
        public var credentials: MariaDBCredentials
        /// Encrypts the connection, without a fallback to plain text; nil for no TLS.
        public var tls: TLSContext?
        /// The server id to register with. It must differ from the server's and from its other replicas', which would
        /// be disconnected.
        public var serverID: UInt32
        /// The stream begins after these transactions; empty means at the first that the server still has.
        public var start: GTIDPosition
        public var semiSync: Bool
        /// The most bytes that one ``CapturedTransaction`` carries, at least 1 KiB.
        public var fragmentBytesMax: Int
        /// Sets `@slave_gtid_strict_mode`. When off (Galera), the server only requires that the start position exists.
        public var gtidStrictMode: Bool
        /// The interval at which an idle server sends heartbeat events.
        public var heartbeat: Duration
        /// Closes the source if nothing arrives for this long while it is reading; nil disables the check. Must exceed
        /// the heartbeat interval and the time that the server needs to find `start` in its binlog, during which it is
        /// silent.
        public var silenceMax: Duration?
        /// The time limit for connecting, and again for the handshake until the dump starts.
        public var connectTimeout: Duration
        public var logger: Logger

        public init(
            address: MariaDBAddress, credentials: MariaDBCredentials, serverID: UInt32, start: GTIDPosition,
            semiSync: Bool,
            fragmentBytesMax: Int = 1 << 20, gtidStrictMode: Bool = true, heartbeat: Duration = .seconds(1),
            silenceMax: Duration? = nil, connectTimeout: Duration = .seconds(10), logger: Logger
        ) {
            self.address = address
            self.credentials = credentials
            self.serverID = serverID
            self.start = start
            self.semiSync = semiSync
            self.fragmentBytesMax = fragmentBytesMax
            self.gtidStrictMode = gtidStrictMode
            self.heartbeat = heartbeat
            self.silenceMax = silenceMax
            self.connectTimeout = connectTimeout
            self.logger = logger
        }
    }

    public let configuration: Configuration
    public let eventLoop: any EventLoop
    weak var delegate: (any BinlogClientDelegate)?
    let channel: any Channel
    let established: EventLoopPromise<BinlogClient>
    /// The handshake state; nil once the binlog dump was requested.
    var handshake: Handshake?
    var stream: BinlogDumpDecoder
    var packets = MySQLPacketDecoder(payloadBytesMax: 1 << 20)
    var inbound = ByteBuffer()
    var isEstablished = false
    /// The stream has ended, or never began.
    public internal(set) var isClosed = false
    var isReading = true
    var lastRead: NIODeadline
    var watchdog: Scheduled<Void>?
    public internal(set) var connectionID: UInt32 = 0

    enum Handshake {
        case login(MySQLClientHandshake)
        case replication(BinlogDumpHandshake)
    }

    init(_ configuration: Configuration, channel: any Channel, delegate: any BinlogClientDelegate) {
        self.configuration = configuration
        self.channel = channel
        self.delegate = delegate
        eventLoop = channel.eventLoop
        lastRead = channel.eventLoop.now
        established = channel.eventLoop.makePromise()
        handshake = .login(MySQLClientHandshake(configuration.credentials, usesTLS: configuration.tls != nil))
        stream = BinlogDumpDecoder(
            semiSync: configuration.semiSync, fragmentBytesMax: configuration.fragmentBytesMax,
            allocator: channel.allocator)
    }

    /// The number of heartbeats received. Each shows that the server had sent its whole binlog.
    public var heartbeats: UInt64 { stream.heartbeats }
    /// The place in the server's binlog through which the stream has arrived.
    public var position: SourceBinlogPosition { SourceBinlogPosition(file: stream.file, offset: stream.serverOffset) }

    /// Sends the semi-sync ACK that lets everything up to `offset` in `file` commit. Both come from a
    /// ``CapturedTransaction`` with `ackWanted`, possibly of an earlier connection.
    public func acknowledge(file: String, offset: UInt64) {
        eventLoop.assertInEventLoop()
        guard isEstablished, !isClosed, configuration.semiSync else { return }
        let name = file.utf8.prefix(511)
        var packet = channel.allocator.buffer(capacity: 13 + name.count)
        packet.writePacketHeader(payloadBytes: 9 + name.count, sequence: 0)
        packet.writeInteger(UInt8(0xEF))
        packet.writeInteger(offset, endianness: .little)
        packet.writeBytes(name)
        channel.writeAndFlush(packet, promise: nil)
    }

    /// While reading is paused, TCP backpressure holds the server back; data already read is still delivered.
    public func setReading(_ on: Bool) {
        eventLoop.assertInEventLoop()
        guard on != isReading, !isClosed else { return }
        isReading = on
        lastRead = eventLoop.now
        channel.setOption(.autoRead, value: on).assumeIsolated().whenFailure { [self] error in
            end(BinlogClientError(.disconnected, "cannot switch reading: \(error)"))
        }
    }

    /// Closes the stream. Commits that await an acknowledgement keep waiting on the server.
    public func close() {
        eventLoop.assertInEventLoop()
        end(nil)
    }
}

extension BinlogClient {
    /// Connects, logs in and starts the binlog dump. Succeeds when the first FORMAT_DESCRIPTION event arrives;
    /// transactions reach the delegate only after that. Fails with a ``BinlogClientError``, without calling the
    /// delegate.
    ///
    /// - Parameter delegate: Held weakly.
    public static func connect(
        _ configuration: Configuration, on eventLoop: any EventLoop, delegate: any BinlogClientDelegate
    ) -> EventLoopFuture<BinlogClient> {
        let timeout = TimeAmount(configuration.connectTimeout)
        // A host with several addresses gets one channel for each. The winner's source is looked up in this map,
        // because a fast refusal by the server can tear down the pipeline before the connect future completes.
        let sources = NIOLoopBoundBox.makeBoxSendingValue([ObjectIdentifier: BinlogClient](), eventLoop: eventLoop)
        let bootstrap = ClientBootstrap.resolving(on: eventLoop)
            .connectTimeout(timeout)
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
            .channelOption(.socketOption(.so_keepalive), value: 1)
            .channelOption(.maxMessagesPerRead, value: 4)
            .channelOption(
                .recvAllocator,
                value: AdaptiveRecvByteBufferAllocator(minimum: 4096, initial: 16 * 1024, maximum: 256 * 1024)
            )
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    let source = BinlogClient(configuration, channel: channel, delegate: delegate)
                    sources.value[ObjectIdentifier(channel)] = source
                    try channel.pipeline.syncOperations.addHandlers(
                        DirectSocketWriter(), FlushReentrancyGuard(), BinlogClientHandler(source))
                }
            }
        let connecting: EventLoopFuture<any Channel> =
            switch configuration.address {
            case .unix(let path): bootstrap.connect(unixDomainSocketPath: path)
            case .tcp(let host, let port): bootstrap.connect(host: host, port: port)
            }
        return connecting.flatMapErrorThrowing { error in
            throw BinlogClientError(.cannotConnect, "cannot connect to \(configuration.address): \(error)")
        }.flatMap { channel in
            guard let source = sources.value[ObjectIdentifier(channel)] else {
                preconditionFailure("a channel connected without its initializer")
            }
            let limit = eventLoop.assumeIsolated().scheduleTask(in: timeout) {
                source.end(BinlogClientError(.timedOut, "no stream from \(configuration.address) in time"))
            }
            source.established.futureResult.assumeIsolated().whenComplete { _ in limit.cancel() }
            return source.established.futureResult
        }
    }
}

public enum MariaDBAddress: Sendable, Hashable, CustomStringConvertible {
    case unix(path: String)
    case tcp(host: String, port: Int)

    public var description: String {
        switch self {
        case .unix(let path): path
        case .tcp(let host, let port): "\(host):\(port)"
        }
    }
}
