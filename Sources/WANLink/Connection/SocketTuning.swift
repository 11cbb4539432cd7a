import Glibc
import NIOCore

/// The TCP congestion control algorithm in effect on a connection.
public struct TCPCongestionAlgorithm: Sendable, Equatable {
    /// The kernel's name for the algorithm, such as `bbr`.
    public var name: String
    /// Why the configured algorithm could not be set; nil if it was set, or none is configured.
    public var refusal: String?
}

enum SocketTuning {
    /// Large reads, so that a batch mostly comes in one and can be passed on as a slice of it.
    static let readBuffers = AdaptiveRecvByteBufferAllocator(minimum: 4_096, initial: 65_536, maximum: 512 << 10)

    /// `TCP_NOTSENT_LOWAT` for bulk sockets. Further data stays in user space, where it is counted and can be discarded
    /// if the connection breaks.
    private static let unsentBytesMax = 256 << 10

    /// Sets the TCP options of a connected channel and returns its congestion control. Call it on the event loop.
    static func tune(_ channel: any Channel, _ limits: PeerConnection.Limits, sendsBulk: Bool)
        -> TCPCongestionAlgorithm?
    {
        guard let provider = channel as? any SocketOptionProvider else { return nil }
        if sendsBulk { set(provider, SocketOption.unsentLow, CInt(unsentBytesMax)) }
        var refusal: String?
        if let wanted = limits.congestion,
            let code = set(provider, SocketOption.congestion, CongestionAlgorithmName(wanted))
        {
            refusal = "\(wanted): \(explain(code))"
        }
        guard let name: CongestionAlgorithmName = get(provider, SocketOption.congestion) else { return nil }
        return TCPCongestionAlgorithm(name: name.text, refusal: refusal)
    }

    /// `TCP_CONGESTION` and `TCP_NOTSENT_LOWAT` as numbers, because glibc's headers lag behind the kernel's.
    private enum SocketOption {
        static let congestion: CInt = 13
        static let unsentLow: CInt = 25
    }

    /// Sets a TCP socket option. Returns the errno on failure, otherwise nil.
    @discardableResult
    private static func set<Value: Sendable>(
        _ provider: any SocketOptionProvider, _ option: CInt, _ value: Value
    ) -> CInt? {
        var failure: CInt?
        provider.unsafeSetSocketOption(
            level: NIOBSDSocket.OptionLevel(rawValue: CInt(IPPROTO_TCP)),
            name: NIOBSDSocket.Option(rawValue: option), value: value
        ).assumeIsolated().whenFailure { failure = ($0 as? IOError)?.errnoCode ?? EINVAL }
        return failure
    }

    private static func get<Value: Sendable>(_ provider: any SocketOptionProvider, _ option: CInt) -> Value? {
        var value: Value?
        let future: EventLoopFuture<Value> = provider.unsafeGetSocketOption(
            level: NIOBSDSocket.OptionLevel(rawValue: CInt(IPPROTO_TCP)),
            name: NIOBSDSocket.Option(rawValue: option))
        future.assumeIsolated().whenSuccess { value = $0 }
        return value
    }

    private static func explain(_ code: CInt) -> String {
        switch code {
        case EPERM: "not allowed to this process; see net.ipv4.tcp_allowed_congestion_control"
        case ENOENT: "this kernel does not have it; see net.ipv4.tcp_available_congestion_control"
        default: "system error \(code)"
        }
    }
}

/// The value of the `TCP_CONGESTION` socket option: a name, zero-padded to `TCP_CA_NAME_MAX` bytes.
private struct CongestionAlgorithmName: Sendable {
    private var bytes: (UInt64, UInt64) = (0, 0)

    init(_ text: String) {
        withUnsafeMutableBytes(of: &bytes) { $0.copyBytes(from: text.utf8.prefix(15)) }
    }

    var text: String {
        withUnsafeBytes(of: bytes) { String(decoding: $0.prefix { $0 != 0 }, as: UTF8.self) }
    }
}

extension Channel {
    /// Bytes written to the channel that the socket has not taken yet; 0 for a channel that cannot say.
    var unsentBytes: Int {
        do { return try syncOptions?.getOption(.bufferedWritableBytes) ?? 0 } catch { return 0 }
    }

    func setReading(_ reads: Bool) {
        do { try syncOptions?.setOption(.autoRead, value: reads) } catch {
            // Setting an option fails only on a closed channel, which channelInactive reports.
        }
    }

    /// Limits how much a tunnel's channel reads per event loop iteration.
    func limitReadsForTunnel() {
        do {
            try syncOptions?.setOption(
                .recvAllocator,
                value: AdaptiveRecvByteBufferAllocator(
                    minimum: 2_048, initial: 4_096, maximum: DatabaseTunnelLimits.readBytesMax))
            try syncOptions?.setOption(.maxMessagesPerRead, value: 1)
        } catch {
            // Setting an option fails only on a closed channel, which channelInactive reports.
        }
    }

    /// Sets both the low and the high write buffer watermark to `mark`.
    func setWatermark(at mark: Int) {
        do { try syncOptions?.setOption(.writeBufferWaterMark, value: .init(low: mark, high: mark)) } catch {
            // Setting an option fails only on a closed channel, which channelInactive reports.
        }
    }
}

extension SocketAddress {
    /// `1.2.3.4:5678`, `[::1]:5678`, or the path of a Unix socket.
    var hostAndPort: String {
        guard let host = ipAddress, let port else { return pathname ?? description }
        return PeerAddress(host: host, port: port).description
    }
}

extension String {
    /// The text without control characters, so that a peer cannot forge log lines, and cut to 1,024 characters.
    var printable: String {
        String(
            String.UnicodeScalarView(unicodeScalars.prefix(1_024).filter { $0.properties.generalCategory != .control }))
    }
}
