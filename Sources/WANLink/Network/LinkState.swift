import NIOCore

/// The status and counters of the connections to and from one peer.
public struct LinkState: Sendable, Equatable {
    /// Where the peer is dialled, `host:port`.
    public var address: String
    /// Whether the outgoing connections, on which this node sends, are up.
    public var controlConnected: Bool
    public var bulkConnected: Bool
    /// Whether the incoming connections, on which this node receives, are up.
    public var incomingControlConnected: Bool
    public var incomingBulkConnected: Bool
    /// Since when both outgoing connections, control and bulk, have been up.
    public var connectedSince: NIODeadline?
    /// The control connection's smoothed round-trip time; nil before the first pong.
    public var roundTrip: Duration?
    /// Total traffic on all connections with the peer, including keepalives and headers.
    public var bytesIn: UInt64
    public var bytesOut: UInt64
    /// Bulk bytes accepted for sending but not yet written to a socket.
    public var bulkQueuedBytes: Int
    /// The remaining flow control credit for sending to the peer.
    public var bulkCreditBytes: Int
    /// Why the peer currently accepts no bulk data; empty if it does.
    public var peerObstacle: String
    /// Bulk sent, before and after the link's compression.
    public var bulk: BulkCounters
    /// The zstd level in use; nil if the link does not compress.
    public var compressionLevel: Int?
    /// The TCP congestion control of the first bulk stream.
    public var congestion: Congestion?
    /// How many bulk connections there are.
    public var streams: Int
    /// How many times the link has been established.
    public var connections: Int
    public var droppedControlFrames: UInt64
    /// The last error of a connection that is down; nil if all are up.
    public var lastFailure: String?

    init(_ link: PeerLink, incomingControl: PeerConnection?, incomingBulk: BulkReceiver?) {
        let incoming = (incomingControl.map { [$0] } ?? []) + (incomingBulk?.lines ?? [])
        address = link.address
        controlConnected = link.controlLine != nil
        bulkConnected = link.isBulkUp
        incomingControlConnected = incomingControl != nil
        incomingBulkConnected = incomingBulk?.isConnected ?? false
        connectedSince = link.connectedSince
        roundTrip = link.controlLine?.roundTrip?.duration
        bytesIn = incoming.reduce(link.bytesIn) { $0 + $1.bytesIn }
        bytesOut = incoming.reduce(link.bytesOut) { $0 + $1.bytesOut }
        bulkQueuedBytes = link.bulk?.pendingBytes ?? 0
        bulkCreditBytes = link.bulk?.credit.bytesLeft ?? 0
        peerObstacle = link.bulk?.credit.obstacle ?? ""
        bulk = link.bulk?.counters ?? BulkCounters()
        compressionLevel = link.bulk?.compressionLevel
        congestion = link.bulkLines.first?.congestion
        streams = link.bulkLines.count
        connections = link.connections
        droppedControlFrames = link.droppedControlFrames
        lastFailure = link.lastFailure
    }
}
