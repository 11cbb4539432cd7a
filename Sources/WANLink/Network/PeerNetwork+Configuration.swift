import Logging
import NIOCore

extension PeerNetwork {
    public struct Configuration: Sendable {
        public var bindHost: String
        /// The port to listen on; 0 picks a free one.
        public var bindPort: Int
        /// A connection that receives nothing for this long is closed. Also limits connecting and the handshake.
        public var timeout: Duration
        public var controlFrameBytesMax = 1 << 20
        public var bulkFrameBytesMax = 65 << 20
        /// The limit on unsent control bytes per peer. Further control payloads are dropped.
        public var controlQueueBytesMax = 4 << 20
        /// The limit on queued bulk bytes per peer. Further payloads are refused.
        public var bulkQueueBytesMax = 4 << 20
        /// The limit on unsent bytes per bulk connection.
        public var bulkConnectionBytesMax = 256 << 10
        /// The flow control window: how many bulk bytes from one peer may be in flight or unprocessed.
        public var windowBytes = 16 << 20
        /// The number of parallel bulk connections per peer.
        public var streams = 1
        /// Whether bulk for distant peers is compressed with zstd, if they can decompress it.
        public var compresses = true
        /// The round-trip time from which bulk data is compressed. Nearer peers get batches as stored in the log. Zero
        /// always compresses, even before the first measurement.
        public var compressFromRoundTrip: Duration = .milliseconds(1)
        /// The TCP congestion control algorithm for all connections; nil keeps the system default.
        public var congestion: String?
        public var payloads: any LinkPayloadTranscoder = PassthroughTranscoder()
        /// The limit on incoming connections, including those still in the handshake.
        public var acceptedConnectionsMax = 512
        /// The limit on tunnels to this node's database. They do not count towards `acceptedConnectionsMax`.
        public var tunnelsMax = 2_000
        /// Each kind of warning about unknown callers is logged once per interval, with a count of those suppressed.
        public var warningInterval: TimeAmount = .seconds(10)
        /// The TLS settings for peer connections; nil disables TLS.
        public var security: PeerTLSContexts?
        public var logger: Logger

        public init(bindHost: String, bindPort: Int, timeout: Duration = .seconds(5), logger: Logger) {
            self.bindHost = bindHost
            self.bindPort = bindPort
            self.timeout = timeout
            self.logger = logger
        }

        var bulkSettings: BulkLinkSender.Settings {
            BulkLinkSender.Settings(
                compresses: compresses, compressFromRoundTrip: TimeAmount(compressFromRoundTrip), payloads: payloads,
                queueBytesMax: bulkQueueBytesMax,
                connectionBytesMax: bulkConnectionBytesMax)
        }

        var limits: PeerConnection.Limits {
            PeerConnection.Limits(
                timeout: TimeAmount(timeout), controlFrameBytesMax: controlFrameBytesMax,
                // The extra MiB allows for the frame header and for incompressible data.
                bulkFrameBytesMax: bulkFrameBytesMax + (1 << 20), controlQueueBytesMax: controlQueueBytesMax,
                bulkConnectionBytesMax: bulkConnectionBytesMax, congestion: congestion)
        }
    }
}

extension PeerNetworkError {
    static func cannotBind(_ address: PeerAddress, _ error: any Error) -> PeerNetworkError {
        let reason = (error as? IOError).map { TCPConnector.systemText($0.errnoCode) } ?? "\(error)"
        return PeerNetworkError(
            .cannotBind, "cannot listen for peers on \(address): \(reason)",
            remedy: "stop what uses that port, or set node.bind_address to an address and a free port of this machine")
    }
}

extension PeerNetwork.Configuration {
    /// Opens a ``PeerConnectionPurpose/seed`` tunnel. The caller needs no listener and no membership.
    ///
    /// - Parameter id: The name in the caller's certificate.
    public func openSeedTunnel(
        to address: PeerAddress, as id: String, handler: any ChannelHandler & Sendable, on eventLoop: any EventLoop
    ) -> EventLoopFuture<any Channel> {
        openSeedTunnel(by: .direct(address), as: id, handler: handler, on: eventLoop)
    }

    func openSeedTunnel(
        by route: PeerRoute, as id: String, handler: any ChannelHandler & Sendable, on eventLoop: any EventLoop
    ) -> EventLoopFuture<any Channel> {
        let hello: PeerHello = PeerHello(purpose: .seed, clusterID: "", number: nil, id: id, to: nil)
        let parameters: TunnelDialParameters = TunnelDialParameters(
            route: route, hello: hello, limits: limits, security: security)
        return eventLoop.flatSubmit {
            let promise: EventLoopPromise<any Channel> = eventLoop.makePromise()
            OutboundPeerTunnel(parameters, promise: promise) { _, _ in }
                .start(on: eventLoop) { $0.pipeline.addHandler(handler) }
            return promise.futureResult
        }
    }
}
