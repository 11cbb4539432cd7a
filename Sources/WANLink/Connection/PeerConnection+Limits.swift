import NIOCore

extension PeerConnection {
    /// The timeout and size limits of a peer connection.
    struct Limits {
        var timeout: TimeAmount
        /// The maximum frame payload on control and on bulk connections.
        var controlFrameBytesMax: Int
        var bulkFrameBytesMax: Int
        /// The limits on unsent bytes, at which control frames are dropped and a bulk stream is paused.
        var controlQueueBytesMax: Int
        var bulkLineBytesMax: Int
        /// The TCP congestion control algorithm; nil keeps the system default.
        var congestion: String?

        func frameBytesMax(_ purpose: ConnectionPurpose) -> Int {
            switch purpose {
            case .control, .request: controlFrameBytesMax
            case .bulk: bulkFrameBytesMax
            case .tunnel, .copy, .api: TunnelLimits.frameBytesMax
            }
        }
        func queueBytesMax(_ purpose: ConnectionPurpose) -> Int {
            switch purpose {
            case .control, .request: controlQueueBytesMax
            case .bulk: bulkLineBytesMax
            case .tunnel, .copy, .api: TunnelLimits.unsentBytesMax
            }
        }
    }
}
