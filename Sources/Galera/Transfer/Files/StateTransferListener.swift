import ClusterCore
import Config
import Cryptography
import DataTransfer
import Foundation
import Glibc
import NIOCore
import NIOPosix
import Platform
import Synchronization
import TLS
import WANLink

/// Accepts the connections of a donor's state transfer, with TLS or without, as the donor's own options decide.
///
/// It has one user at a time, whose calls block. Only ``interrupt()`` may be called from any thread.
final class StateTransferListener: Sendable {
    struct Connection {
        /// The sender's IP address.
        let host: String
        let reader: any BlockingByteReader
    }

    let port: Int
    private let socket: BlockingFileDescriptor
    private let certificate: ServerCertificate
    private let state: Mutex<(connection: BlockingFileDescriptor?, isInterrupted: Bool)> = Mutex((nil, false))

    private static let tlsHandshakeRecord: UInt8 = 0x16
    private static let strangerSilenceSeconds: Int = 5
    private static let keepaliveSeconds: CInt = 30

    init(host: String, _ settings: Configuration.Galera) throws {
        if let path = settings.tlsCertificate, let key = settings.tlsPrivateKey {
            certificate = try ServerCertificate(certificate: path, privateKey: key)
        } else {
            let own: (certificatePEM: String, keyPEM: String) = try CertificateAuthority.selfSigned(name: "wolfscale")
            certificate = try ServerCertificate(certificatePEM: own.certificatePEM, keyPEM: own.keyPEM)
        }
        let address: SocketAddress = try SocketAddress.makeAddressResolvingHost(host, port: settings.transferPort)
        let type: CInt = CInt(SOCK_STREAM.rawValue) | CInt(SOCK_CLOEXEC.rawValue)
        let socket: BlockingFileDescriptor = BlockingFileDescriptor(Glibc.socket(address.protocol.rawValue, type, 0))
        Self.set(SOL_SOCKET, SO_REUSEADDR, to: 1, on: socket)
        guard address.withSockAddr({ bind(socket.number, $0, socklen_t($1)) }) == 0, listen(socket.number, 8) == 0
        else {
            let reason: BlockingFileDescriptor.Failure = BlockingFileDescriptor.Failure(code: errno)
            socket.close()
            throw DataTransferError(
                "cannot listen on port \(settings.transferPort) of \(host): \(reason). Wait for the other copy that is in "
                    + "progress, or change galera.transfer_port")
        }
        (self.socket, port) = (socket, Self.address { getsockname(socket.number, $0, $1) }?.port ?? 0)
    }

    deinit {
        socket.close()
        state.withLock { $0.connection?.close() }
    }

    var name: DonorCertificateName {
        let own: Certificate? = certificate.current.chain.first
        return DonorCertificateName(commonName: own?.commonName, alternativeNames: own?.alternativeNames ?? [])
    }

    /// Closes the previous connection, and waits for the next one; nil at the deadline.
    ///
    /// - Parameter donor: The only host whose connection is accepted; nil for any.
    func accept(from donor: String? = nil, until deadline: ClusterCore.Instant, on clock: any NodeClock) throws
        -> Connection?
    {
        while try replaceConnection(with: nil), clock.now < deadline {
            guard socket.isReadable(within: .milliseconds(200)) else { continue }
            var number: CInt = -1
            let peer: SocketAddress? = Self.address {
                number = Glibc.accept(socket.number, $0, $1)
                return min(number, 0)
            }
            let connection: BlockingFileDescriptor = BlockingFileDescriptor(number)
            var first: UInt8 = 0
            guard let host = peer?.ipAddress, try replaceConnection(with: connection), host == donor ?? host else {
                continue
            }
            // The donor may be silent for long, so only the kernel can notice that its host has vanished.
            Self.set(SOL_SOCKET, SO_KEEPALIVE, to: 1, on: connection)
            for option in [TCP_KEEPIDLE, TCP_KEEPINTVL] {
                Self.set(CInt(IPPROTO_TCP), option, to: Self.keepaliveSeconds, on: connection)
            }
            // A stranger must not keep the listener from the donor by saying nothing.
            var limit: timeval = timeval(tv_sec: donor == nil ? Self.strangerSilenceSeconds : 0, tv_usec: 0)
            setsockopt(number, SOL_SOCKET, SO_RCVTIMEO, &limit, socklen_t(MemoryLayout<timeval>.size))
            _ = recv(number, &first, 1, CInt(MSG_PEEK))
            return Connection(
                host: host, reader: first == Self.tlsHandshakeRecord ? try decrypt(connection) : connection)
        }
        return nil
    }

    /// Refuses all further connections, and ends the present one.
    func interrupt() {
        socket.shutDown()
        state.withLock { state in
            state.isInterrupted = true
            state.connection?.shutDown()
        }
    }

    /// Throws if the listener is interrupted, and returns true otherwise.
    private func replaceConnection(with new: BlockingFileDescriptor?) throws -> Bool {
        try state.withLock { state in
            state.connection?.shutDown()
            exchange(&state.connection, with: new)?.close()
            if state.isInterrupted { throw CancellationError() }
            return true
        }
    }

    private func decrypt(_ connection: BlockingFileDescriptor) throws -> any BlockingByteReader {
        let reader: BlockingChannelReader = BlockingChannelReader()
        _ = try ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .channelInitializer { [context = certificate.current.context] channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandlers(TLSHandler(accepting: context), reader)
                }
            }
            .withConnectedSocket(dup(connection.number)).wait()
        return reader
    }

    private static func set(_ level: CInt, _ option: CInt, to value: CInt, on socket: BlockingFileDescriptor) {
        var value: CInt = value
        setsockopt(socket.number, level, option, &value, socklen_t(MemoryLayout<CInt>.size))
    }

    /// The address that a system call stores; nil if it fails.
    private static func address(_ call: (UnsafeMutablePointer<sockaddr>, UnsafeMutablePointer<socklen_t>) -> CInt)
        -> SocketAddress?
    {
        var (storage, length): (sockaddr_in6, socklen_t) = (sockaddr_in6(), socklen_t(MemoryLayout<sockaddr_in6>.size))
        return withUnsafeMutableBytes(of: &storage) { bytes in
            guard let start = bytes.baseAddress, call(start.assumingMemoryBound(to: sockaddr.self), &length) == 0 else {
                return nil
            }
            let version4: sockaddr_in = bytes.load(as: sockaddr_in.self)
            return version4.sin_family == AF_INET
                ? SocketAddress(version4) : SocketAddress(bytes.load(as: sockaddr_in6.self))
        }
    }
}
