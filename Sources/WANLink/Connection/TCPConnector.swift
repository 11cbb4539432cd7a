import Channels
import Glibc
import NIOCore
import NIOPosix

/// How a connection to a peer is opened.
enum PeerRoute: Sendable {
    case direct(PeerAddress)
    /// The peer is asked to connect to this node. The function may be called on any thread, and yields the socket.
    case callback(@Sendable (_ timeout: TimeAmount) -> EventLoopFuture<CInt>)
}

/// Opens TCP connections and explains, in an operator's words, why one could not be opened.
enum TCPConnector {
    struct ConnectFailure {
        let reason: String
        /// Whether the attempt failed with ECONNREFUSED.
        var isRefused = false
    }

    /// Adds TLS to an outgoing channel's pipeline, before the ``PeerConnection`` handler.
    typealias TLSInstaller = (any Channel, PeerConnection) throws -> Void

    /// Connects and adds `connection` to the new channel. The call and its callbacks run on the event loop.
    ///
    /// - Parameter extend: Adds handlers after `connection`.
    /// - Parameter failed: Called if connecting fails. Success is reported to the connection's owner.
    static func connect(
        _ connection: PeerConnection, by route: PeerRoute, on eventLoop: any EventLoop, timeout: TimeAmount,
        protect: TLSInstaller?, extend: @escaping (any Channel) throws -> Void = { _ in },
        failed: @escaping (ConnectFailure) -> Void
    ) {
        // Add handlers only after connecting: for a host with several addresses, NIO initialises several channels.
        open(route, on: eventLoop, timeout: timeout).assumeIsolated().whenComplete { result in
            switch result {
            case .failure(let error):
                guard case .direct(let address) = route else { return failed(ConnectFailure(reason: "\(error)")) }
                failed(ConnectFailure(reason: explain(error, address: address), isRefused: isRefusal(error)))
            case .success(let channel):
                do {
                    try channel.pipeline.syncOperations.addHandlers(connection.socketWriter, FlushReentrancyGuard())
                    try protect?(channel, connection)
                    try channel.pipeline.syncOperations.addHandler(connection)
                    try extend(channel)
                } catch {
                    channel.close(promise: nil)
                    failed(ConnectFailure(reason: "the other side closed the connection at once"))
                }
            }
        }
    }

    /// Opens a channel without handlers.
    static func open(_ route: PeerRoute, on eventLoop: any EventLoop, timeout: TimeAmount) -> EventLoopFuture<
        any Channel
    > {
        switch route {
        case .direct(let address): opened(bootstrap(on: eventLoop).connectTimeout(timeout), address)
        case .callback(let request):
            request(timeout).hop(to: eventLoop).flatMap { bootstrap(on: eventLoop).withConnectedSocket($0) }
        }
    }

    private static func bootstrap(on eventLoop: any EventLoop) -> ClientBootstrap {
        ClientBootstrap.resolving(on: eventLoop)
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
            .channelOption(.recvAllocator, value: SocketTuning.readBuffers)
    }

    private static func opened(_ bootstrap: ClientBootstrap, _ address: PeerAddress) -> EventLoopFuture<any Channel> {
        do { return bootstrap.connect(to: try SocketAddress(ipAddress: address.host, port: address.port)) } catch {
            return bootstrap.connect(host: address.host, port: address.port)
        }
    }

    private static func isRefusal(_ error: any Error) -> Bool {
        switch error {
        case let failure as NIOConnectionError:
            !failure.connectionErrors.isEmpty && failure.connectionErrors.allSatisfy { isRefusal($0.error) }
        case let failure as IOError: failure.errnoCode == ECONNREFUSED
        default: false
        }
    }

    private static func explain(_ error: any Error, address: PeerAddress) -> String {
        switch error {
        case let failure as NIOConnectionError:
            if let last = failure.connectionErrors.last { return explain(last.error, address: address) }
            if failure.dnsAError != nil || failure.dnsAAAAError != nil { return "\(address.host) cannot be resolved" }
            return "\(address.host) has no address"
        case ChannelError.connectTimeout(let time):
            return "\(address) did not answer in \(time.nanoseconds / 1_000_000) ms"
        case let failure as IOError: return "\(address): \(systemText(failure.errnoCode))"
        default: return "\(address): \(error)"
        }
    }

    static func systemText(_ code: CInt) -> String {
        switch code {
        case ECONNREFUSED: "connection refused"
        case EHOSTUNREACH: "no route to the host"
        case ENETUNREACH: "network unreachable"
        case ETIMEDOUT: "timed out"
        case EADDRINUSE: "the address is in use"
        case EADDRNOTAVAIL: "no interface of this machine has the address"
        case EACCES: "permission denied"
        case EMFILE, ENFILE: "no file descriptors are left"
        default: String(cString: strerror(code)).lowercased()
        }
    }
}

/// `host:port`, with an IPv6 address in brackets.
public struct PeerAddress: Hashable, Sendable, CustomStringConvertible {
    public var host: String
    /// The TCP port. When listening, 0 picks a free one.
    public var port: Int

    public init(host: String, port: Int) {
        self.host = host
        self.port = port
    }

    /// nil unless `text` is a host name or an address, a colon and a port of 0 to 65535.
    public init?(_ text: String) {
        guard let colon = text.lastIndex(of: ":"), let port = UInt16(text[text.index(after: colon)...]) else {
            return nil
        }
        var host = text[..<colon]
        if host.hasPrefix("["), host.hasSuffix("]") {
            host = host.dropFirst().dropLast()
        } else if host.contains(":") {
            return nil
        }
        guard !host.isEmpty, !host.contains(where: { $0.isWhitespace || $0 == "/" || $0 == "[" || $0 == "]" }) else {
            return nil
        }
        guard !host.allSatisfy({ $0.isNumber || $0 == "." }) || Self.isIPv4(host) else { return nil }
        self.init(host: String(host), port: Int(port))
    }

    private static func isIPv4(_ host: Substring) -> Bool {
        let parts = host.split(separator: ".", omittingEmptySubsequences: false)
        return parts.count == 4 && parts.allSatisfy { UInt8($0) != nil }
    }

    public var description: String { host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)" }

    /// Whether only this machine can reach a listener here.
    public var isLoopback: Bool { host == "localhost" || host == "::1" || host.hasPrefix("127.") }
}

/// What can go wrong for a caller of ``PeerNetwork``: what happened, and what to do about it.
public struct PeerNetworkError: Error, Sendable, Equatable, CustomStringConvertible {
    public enum Code: Sendable, Hashable {
        case cannotBind
        case badAddress
        case cannotConnect
        /// The other side answered with a reason, which is ``PeerNetworkError/message``.
        case refused
        case timeout
        case connectionLost
        case tooLarge
        case closed
    }

    public var code: Code
    public var message: String
    /// Advice for the operator; empty if there is none.
    public var remedy: String

    public init(_ code: Code, _ message: String, remedy: String = "") {
        self.code = code
        self.message = message
        self.remedy = remedy
    }

    public var description: String { remedy.isEmpty ? message : "\(message); \(remedy)" }
}
