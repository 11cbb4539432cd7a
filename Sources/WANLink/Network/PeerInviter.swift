import Logging
import NIOCore

/// Keeps a connection open to a host that cannot dial this node, and need not be a member yet. That host asks for
/// callbacks on it, to join or to be seeded. (`link.invite`)
///
/// All state is confined to the event loop.
final class PeerInviter: PeerConnectionDelegate {
    private let hello: PeerHello
    private let address: PeerAddress
    private weak var network: PeerNetwork?
    private var connection: PeerConnection?
    private var timer: Scheduled<Void>?

    private static let redialPause: TimeAmount = .seconds(1)

    init(_ address: PeerAddress, hello: PeerHello, network: PeerNetwork) {
        (self.address, self.hello, self.network) = (address, hello, network)
    }

    func dial() {
        guard let network else { return }
        let limits: PeerConnection.Limits = network.configuration.limits
        let connection: PeerConnection = PeerConnection(dialling: hello, limits: limits, owner: self)
        self.connection = connection
        TCPConnector.connect(
            connection, by: .direct(address), on: network.eventLoop, timeout: limits.timeout,
            protect: network.security?.protect(dialled:for:)
        ) { [weak self] in self?.connectionClosed(connection, reason: $0.reason) }
    }

    func stop() {
        network = nil
        timer?.cancel()
        connection?.abandon()
    }

    func connection(_ connection: PeerConnection, validate welcome: PeerHelloReply) -> String? {
        guard let secured = connection.secured else { return nil }
        return PeerCertificateValidator.objection(to: welcome, certificate: secured.peer, wanted: nil)
    }

    func connectionEstablished(_ connection: PeerConnection) {
        network?.configuration.logger.info("\(address) has accepted the invitation of this node")
    }

    func connection(_ connection: PeerConnection, received frame: PeerFrame) {
        network?.callBack(frame, at: connection.directAddress ?? address)
    }

    func connectionClosed(_ connection: PeerConnection, reason: String) {
        network?.configuration.logger.debug("cannot invite \(address): \(reason)")
        timer = network?.eventLoop.assumeIsolated().scheduleTask(in: Self.redialPause) { [weak self] in
            self?.dial() ?? ()
        }
    }
}
