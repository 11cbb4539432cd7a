import NIOCore

extension PeerConnection {
    struct Limits {
        var timeout: TimeAmount
        /// The maximum frame payload on control and on bulk connections.
        var controlFrameBytesMax: Int
        var bulkFrameBytesMax: Int
        /// The limits on unsent bytes, at which control frames are dropped and a bulk stream is paused.
        var controlQueueBytesMax: Int
        var bulkConnectionBytesMax: Int
        /// The TCP congestion control algorithm; nil keeps the system default.
        var congestion: String?

        func frameBytesMax(_ purpose: PeerConnectionPurpose) -> Int {
            switch purpose {
            case .control, .request, .invitation: controlFrameBytesMax
            case .bulk: bulkFrameBytesMax
            case .tunnel, .copy, .api, .seed: DatabaseTunnelLimits.frameBytesMax
            }
        }
        func queueBytesMax(_ purpose: PeerConnectionPurpose) -> Int {
            switch purpose {
            case .control, .request, .invitation: controlQueueBytesMax
            case .bulk: bulkConnectionBytesMax
            case .tunnel, .copy, .api, .seed: DatabaseTunnelLimits.unsentBytesMax
            }
        }
    }
}

enum DatabaseTunnelLimits {
    /// The maximum payload of a tunnel's data frame.
    static let frameBytesMax = 64 << 10
    /// The most bytes read from one side of a tunnel per event loop iteration.
    static let readBytesMax = 32 << 10
    /// The limit on bytes queued for the peer. Above half of it, reading from the database pauses.
    static let unsentBytesMax = 512 << 10
    /// The watermarks for bytes queued for the database. Above the high one, reading from the peer pauses.
    static let databaseMark = ChannelOptions.Types.WriteBufferWaterMark(low: 64 << 10, high: 256 << 10)

    /// The read budget that all tunnels share per time slice, because their event loop also handles votes and commits.
    /// It allows 200 MB/s, about a fifth of the loop's time.
    static let slice: TimeAmount = .milliseconds(5)
    static let sliceBytesMax = 1 << 20

    /// The rate and burst for opening tunnels to one member, below its listener's per-host limit.
    static let opensPerSecond: Int64 = 100
    static let opensAtOnce: Int64 = 50
    /// The longest that the rate limit may delay opening a tunnel.
    static let turnTimeout: TimeAmount = .seconds(5)
    static let connectTimeout: TimeAmount = .seconds(2)
}
