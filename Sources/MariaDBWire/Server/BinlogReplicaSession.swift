import ClusterCore
import Logging
import NIOCore

/// The binlog stream to one replica. Call all methods on its event loop.
public final class BinlogReplicaSession: @unchecked Sendable {  // all state is confined to `eventLoop`
    /// The replica's start position: the last GTID that it has in each domain.
    public let position: GTIDPosition
    public let replicaServerID: UInt32
    /// Without semi-sync, the replica silently skips transactions that carry its own server id.
    public let isSemiSync: Bool
    /// The thread id that the replica knows this connection by.
    public let connectionID: UInt32
    public let eventLoop: any EventLoop

    /// The nominal binlog file name. It never changes, because a replica that sees an unexpected name assumes that its
    /// primary crashed (sql/slave.cc, queue_event).
    static let file = "wolfscale.000001"

    private let channel: any Channel
    private let artificial: ArtificialBinlogEvents
    private let logger: Logger
    private let heartbeat: TimeAmount?
    private let pendingBytesMax: Int
    private var packetizer: BinlogEventPacketizer
    private var pending: ByteBuffer
    private var lastWrite: NIODeadline
    private var heartbeatTask: Scheduled<Void>?
    private(set) var isClosed = false
    /// Suppresses writability callbacks during a flush. The caller checks ``isWritable`` afterwards anyway.
    private(set) var isFlushing = false
    /// Bytes of events that were sent, without their packets' headers.
    public private(set) var sentBytes: UInt64 = 0

    init(
        _ request: ReplicaCommandResponder.DumpParameters, connectionID: UInt32, channel: any Channel,
        configuration: BinlogServer.Configuration
    ) {
        position = request.position ?? GTIDPosition()
        replicaServerID = request.serverID
        isSemiSync = request.semiSync
        self.connectionID = connectionID
        self.channel = channel
        eventLoop = channel.eventLoop
        lastWrite = channel.eventLoop.now
        logger = configuration.logger
        artificial = ArtificialBinlogEvents(
            serverID: configuration.serverID, serverVersion: configuration.serverVersion)
        heartbeat = request.heartbeat.map(TimeAmount.init)
        pendingBytesMax = configuration.pendingBytesMax
        packetizer = BinlogEventPacketizer(semiSync: request.semiSync, sequence: 1)
        pending = channel.allocator.buffer(capacity: 4096)
    }

    /// Sends the ROTATE, FORMAT_DESCRIPTION and GTID_LIST events that start every stream.
    func begin() {
        packetizer.writeArtificial(artificial.rotate(file: Self.file, position: 4), to: &pending)
        packetizer.writeArtificial(artificial.formatDescription(), to: &pending)
        packetizer.writeArtificial(artificial.gtidList(), to: &pending)
        flush()
        scheduleHeartbeat()
    }

    /// Buffers a transaction's events, or their next fragment, which may end inside an event. They are sent on
    /// ``flush()``, or when the buffer is full. Malformed events close the session, because they would stop the replica
    /// permanently.
    public func send(events: ByteBuffer) {
        eventLoop.assertInEventLoop()
        guard !isClosed else { return }
        do throws(MySQLProtocolError) {
            try packetizer.write(events, to: &pending)
            sentBytes += UInt64(events.readableBytes)
            if pending.readableBytes >= pendingBytesMax { flush() }
        } catch {
            logger.error(
                """
                the relay got bytes that are not binlog events: \(error). The replica is disconnected; check this \
                agent's log with `wolfscale wal inspect`
                """)
            close()
        }
    }

    /// Sends what ``send(events:)`` collected.
    public func flush() {
        eventLoop.assertInEventLoop()
        guard !isClosed, pending.readableBytes > 0 else { return }
        lastWrite = eventLoop.now
        let packets = pending
        pending = channel.allocator.buffer(capacity: 4096)
        isFlushing = true
        channel.writeAndFlush(packets, promise: nil)
        isFlushing = false
    }

    /// Whether the replica keeps up. When not, send no more until the delegate's `writable`, which comes only after
    /// this was false when a send or flush returned.
    public var isWritable: Bool {
        eventLoop.assertInEventLoop()
        return !isClosed && channel.isWritable
    }

    /// Ends the stream; the replica connects again after its MASTER_CONNECT_RETRY.
    public func close() {
        eventLoop.assertInEventLoop()
        markClosed()
        channel.close(promise: nil)
    }

    /// Ends the stream with an error. Errno 1236 stops the replica's I/O thread permanently. In the middle of an event
    /// no error can be sent, so the connection is just closed.
    public func close(error code: UInt16, sqlState: String, message: String) {
        eventLoop.assertInEventLoop()
        guard !isClosed else { return }
        if packetizer.isAtBoundary {
            let error = MySQLErrorPacket(code: code, sqlState: sqlState, message: message)
            pending.writePacket(error.payload, sequence: packetizer.sequence)
            flush()
        }
        close()
    }

    func markClosed() {
        isClosed = true
        heartbeatTask?.cancel()
    }

    private func scheduleHeartbeat() {
        guard let heartbeat, !isClosed else { return }
        let delay = max(.milliseconds(1), lastWrite + heartbeat - eventLoop.now)
        heartbeatTask = eventLoop.assumeIsolated().scheduleTask(in: delay) { [self] in
            // Skip a heartbeat that cannot be sent now. Between two fragments of an event it would corrupt the stream.
            if eventLoop.now - lastWrite >= heartbeat, packetizer.isAtBoundary, channel.isWritable {
                let event = artificial.heartbeat(file: Self.file, position: packetizer.position)
                packetizer.writeArtificial(event, to: &pending)
                flush()
            }
            if eventLoop.now - lastWrite >= heartbeat { lastWrite = eventLoop.now }
            scheduleHeartbeat()
        }
    }
}
