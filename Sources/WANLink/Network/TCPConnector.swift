import Channels
import Glibc
import NIOCore
import NIOPosix

/// Opens TCP connections and explains, in an operator's words, why one could not be opened.
enum TCPConnector {
    /// Why a connection attempt failed.
    struct Failure {
        let reason: String
        /// Whether the attempt failed with ECONNREFUSED.
        var isRefused = false
    }

    /// Adds TLS to an outgoing channel's pipeline, before the ``PeerConnection`` handler.
    typealias Protection = (any Channel, PeerConnection) throws -> Void

    /// Connects and adds `connection` to the new channel. The call and its callbacks run on the event loop.
    ///
    /// - Parameter extend: Adds handlers after `connection`.
    /// - Parameter failed: Called if connecting fails. Success is reported to the connection's owner.
    static func connect(
        _ connection: PeerConnection, to address: PeerAddress, on eventLoop: any EventLoop, timeout: TimeAmount,
        protect: Protection?, extend: @escaping (any Channel) throws -> Void = { _ in },
        failed: @escaping (Failure) -> Void
    ) {
        let bootstrap = ClientBootstrap(group: eventLoop)
            .connectTimeout(timeout)
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
            .channelOption(.recvAllocator, value: SocketTuning.readBuffers)
        // Add handlers only after connecting: for a host with several addresses, NIO initialises several channels.
        opened(bootstrap, address).assumeIsolated().whenComplete { result in
            switch result {
            case .failure(let error):
                failed(Failure(reason: explain(error, address: address), isRefused: isRefusal(error)))
            case .success(let channel):
                do {
                    try channel.pipeline.syncOperations.addHandler(ReadsBetweenFlushes())
                    try protect?(channel, connection)
                    try channel.pipeline.syncOperations.addHandler(connection)
                    try extend(channel)
                } catch {
                    channel.close(promise: nil)
                    failed(Failure(reason: "\(address) closed the connection at once"))
                }
            }
        }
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
        default: "system error \(code)"
        }
    }
}
