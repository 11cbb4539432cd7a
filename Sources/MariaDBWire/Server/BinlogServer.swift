import Channels
import ClusterCore
import Logging
import NIOCore
import NIOPosix
import TLS

/// Receives the events of a ``BinlogServer``, always on the server's event loop.
public protocol BinlogServerDelegate: AnyObject, Sendable {
    /// A replica requests everything after `position`. Send it whole transactions in order; sending may start within
    /// this call.
    func binlogServer(
        _ server: BinlogServer, opened session: BinlogReplicaSession, at position: GTIDPosition, replicaServerID: UInt32
    )
    /// The replica can accept more events, after ``BinlogReplicaSession/isWritable`` was false.
    func binlogServer(_ server: BinlogServer, writable session: BinlogReplicaSession)
    /// Either side closed the replica's connection. No callback follows for this session.
    func binlogServer(_ server: BinlogServer, closed session: BinlogReplicaSession)
}

/// A primary for MariaDB replicas: answers what a replica asks and streams what its owner sends.
///
/// To a replica with `rpl_semi_sync_slave_enabled=ON` it is a semi-sync primary that never asks for an acknowledgement,
/// which makes the replica accept transactions that bear its own server id. Events are sent as they are:
/// they must carry CRC32 checksums, as those of ``BinlogClient`` do.
///
/// Bound to its event loop; all methods are for that loop. The delegate is held weakly.
public final class BinlogServer: @unchecked Sendable {  // all state is confined to `eventLoop`
    public struct Configuration: Sendable {
        public var host: String
        /// The listening port; 0 picks a free one (see ``BinlogServer/localPort``).
        public var port: Int
        /// What replicas log in with: CHANGE MASTER TO MASTER_USER, MASTER_PASSWORD.
        public var credentials: MariaDBCredentials
        /// If set, replicas must use TLS: CHANGE MASTER TO MASTER_SSL=1.
        public var tls: ServerCertificate?
        /// The agent's server id, which must differ from every replica's.
        public var serverID: UInt32
        /// The version announced to replicas. They only use GTIDs if its major version is 10 or higher.
        public var serverVersion: String
        /// How much ``BinlogReplicaSession/send(events:)`` collects, and how much may wait in the channel, before
        /// ``BinlogReplicaSession/isWritable`` turns false. One send may go beyond it by its own size.
        public var pendingBytesMax: Int
        public var connectionsMax: Int
        /// The time limit from accepting a connection to its COM_BINLOG_DUMP.
        public var loginTimeout: Duration
        public var logger: Logger

        public init(
            host: String, port: Int = 0, credentials: MariaDBCredentials, serverID: UInt32,
            serverVersion: String = "10.11.19-MariaDB-wolfscale", pendingBytesMax: Int = 1 << 20,
            connectionsMax: Int = 64, loginTimeout: Duration = .seconds(10), logger: Logger
        ) {
            self.host = host
            self.port = port
            self.credentials = credentials
            self.serverID = serverID
            self.serverVersion = serverVersion
            self.pendingBytesMax = pendingBytesMax
            self.connectionsMax = connectionsMax
            self.loginTimeout = loginTimeout
            self.logger = logger
        }
    }

    public let configuration: Configuration
    public let eventLoop: any EventLoop
    /// The credentials for new logins. A change does not affect connected replicas; see ``disconnectAll()``.
    public var credentials: MariaDBCredentials { didSet { expectsOldLoginUntil = .now() + .minutes(1) } }
    /// Failed logins are expected until then: a replica retries replaced credentials until it has stopped, which
    /// waits for its applier.
    private(set) var expectsOldLoginUntil = NIODeadline.distantPast
    weak var delegate: (any BinlogServerDelegate)?
    private var listener: (any Channel)?
    private var connections: [UInt32: BinlogServerConnection] = [:]
    private var lastConnectionID: UInt32 = 0

    /// Creates a server without a listener, for tests. Use ``start(_:on:delegate:)`` otherwise.
    init(_ configuration: Configuration, eventLoop: any EventLoop, delegate: any BinlogServerDelegate) {
        self.configuration = configuration
        self.eventLoop = eventLoop
        self.delegate = delegate
        credentials = configuration.credentials
    }

    /// Listens. Fails with the system's error when the address cannot be bound.
    public static func start(
        _ configuration: Configuration, on eventLoop: any EventLoop, delegate: any BinlogServerDelegate
    ) -> EventLoopFuture<BinlogServer> {
        let server = BinlogServer(configuration, eventLoop: eventLoop, delegate: delegate)
        let waterMark = ChannelOptions.Types.WriteBufferWaterMark(
            low: configuration.pendingBytesMax / 2, high: configuration.pendingBytesMax)
        return ServerBootstrap(group: eventLoop, childGroup: eventLoop)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
            .childChannelOption(.socketOption(.so_keepalive), value: 1)
            .childChannelOption(.writeBufferWaterMark, value: waterMark)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture { try server.accept(channel) }
            }
            .bind(host: configuration.host, port: configuration.port)
            .map { listener in
                server.listener = listener
                return server
            }
    }

    public var localPort: Int { listener?.localAddress?.port ?? configuration.port }

    /// Ends all sessions and stops listening.
    public func close() -> EventLoopFuture<Void> {
        disconnectAll()
        guard let listener else { return eventLoop.makeSucceededVoidFuture() }
        self.listener = nil
        return listener.close()
    }

    /// Closes every connection. Replicas with valid credentials may reconnect.
    public func disconnectAll() {
        eventLoop.assertInEventLoop()
        for connection in connections.values { connection.close() }
    }

    func accept(_ channel: any Channel) throws {
        // Strangers must not keep a database out, so the oldest connection that has not logged in makes room.
        if connections.count >= configuration.connectionsMax,
            let oldest = connections.filter(\.value.isLoggingIn).keys.min()
        {
            connections.removeValue(forKey: oldest)?.close()
        }
        guard connections.count < configuration.connectionsMax else {
            configuration.logger.warning(
                """
                the relay refuses a connection: \(connections.count) are open. Only this site's databases need the \
                relay; block other hosts from relay.bind_address
                """)
            throw MySQLProtocolError.unexpected("connection beyond the limit")
        }
        repeat { lastConnectionID &+= 1 } while lastConnectionID == 0 || connections[lastConnectionID] != nil
        let connection = BinlogServerConnection(server: self, channel: channel, connectionID: lastConnectionID)
        connections[lastConnectionID] = connection
        try channel.pipeline.syncOperations.addHandlers(DirectSocketWriter(), FlushReentrancyGuard(), connection)
    }

    func kill(_ connectionID: UInt32) -> Bool {
        guard let connection = connections[connectionID] else { return false }
        connection.close()
        return true
    }

    func remove(_ connectionID: UInt32) { connections[connectionID] = nil }
}
