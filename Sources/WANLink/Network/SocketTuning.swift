import Glibc
import NIOCore

/// The TCP congestion control algorithm in effect on a connection.
public struct Congestion: Sendable, Equatable {
    /// The kernel's name for the algorithm, such as `bbr`.
    public var name: String
    /// Why the configured algorithm could not be set; nil if it was set, or none is configured.
    public var refusal: String?
}

/// Socket options for peer connections.
enum SocketTuning {
    /// Large reads, so that a batch mostly comes in one and can be passed on as a slice of it.
    static let readBuffers = AdaptiveRecvByteBufferAllocator(minimum: 4_096, initial: 65_536, maximum: 512 << 10)

    /// `TCP_NOTSENT_LOWAT` for bulk sockets. Further data stays in user space, where it is counted and can be discarded
    /// if the connection breaks.
    private static let unsentBytesMax = 256 << 10

    /// Sets the TCP options of a connected channel and returns its congestion control. Call it on the event loop.
    static func tune(_ channel: any Channel, _ limits: PeerConnection.Limits, sendsBulk: Bool) -> Congestion? {
        guard let provider = channel as? any SocketOptionProvider else { return nil }
        if sendsBulk { set(provider, SocketOption.unsentLow, CInt(unsentBytesMax)) }
        var refusal: String?
        if let wanted = limits.congestion, let code = set(provider, SocketOption.congestion, CongestionName(wanted)) {
            refusal = "\(wanted): \(explain(code))"
        }
        guard let name: CongestionName = get(provider, SocketOption.congestion) else { return nil }
        return Congestion(name: name.text, refusal: refusal)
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
private struct CongestionName: Sendable {
    private var bytes: (UInt64, UInt64) = (0, 0)

    init(_ text: String) {
        withUnsafeMutableBytes(of: &bytes) { $0.copyBytes(from: text.utf8.prefix(15)) }
    }

    var text: String {
        withUnsafeBytes(of: bytes) { String(decoding: $0.prefix { $0 != 0 }, as: UTF8.self) }
    }
}
