import Cryptography
import FoundationEssentials
import NIOCore
import TLS

/// One request to one address on a connection of its own: hello, request, response, closed.
///
/// All state is confined to the loop.
final class OutgoingPeerRequest: PeerConnectionDelegate {
    private let payload: ByteBuffer
    let address: String
    private let promise: EventLoopPromise<ByteBuffer>
    private var connection: PeerConnection?
    private var timer: Scheduled<Void>?
    private var isDone = false
    private var connect: ((PeerRoute) -> Void)?

    init(_ payload: ByteBuffer, to address: String, promise: EventLoopPromise<ByteBuffer>) {
        self.payload = payload
        self.address = address
        self.promise = promise
    }

    func start(
        _ hello: PeerHello, by route: PeerRoute, limits: PeerConnection.Limits, timeout: TimeAmount,
        on eventLoop: any EventLoop, protect: TCPConnector.TLSInstaller?
    ) {
        timer = eventLoop.assumeIsolated().scheduleTask(in: timeout) { [weak self] in
            guard let self else { return }
            let text = "no answer from \(self.address) within \(timeout.nanoseconds / 1_000_000) ms"
            self.finish(.failure(PeerNetworkError(.timeout, text)))
        }
        connect = { [unowned self] route in
            let connection: PeerConnection = PeerConnection(dialling: hello, limits: limits, owner: self)
            self.connection = connection
            TCPConnector.connect(connection, by: route, on: eventLoop, timeout: timeout, protect: protect) {
                [weak self] failure in
                guard self?.connection === connection else { return }
                let remedy = "check that a node is running there and that its peer port is reachable"
                self?.finish(.failure(PeerNetworkError(.cannotConnect, failure.reason, remedy: remedy)))
            }
        }
        connect?(route)
    }

    /// Starts over by another route, unless the connection is open already. A firewall drops a dial without an answer.
    func reroute(by route: PeerRoute) {
        guard !isDone, let connection, !connection.hasConnected else { return }
        connection.abandon()
        connect?(route)
    }

    func cancel() { finish(.failure(PeerNetworkError(.closed, "this node is shutting down"))) }

    private func finish(_ result: Result<ByteBuffer, PeerNetworkError>) {
        guard !isDone else { return }
        isDone = true
        timer?.cancel()
        connection?.abandon()
        promise.completeWith(result.mapError { $0 })
    }

    // MARK: PeerConnectionOwner

    func connection(_ connection: PeerConnection, validate welcome: PeerHelloReply) -> String? {
        guard let secured = connection.secured else { return nil }
        return PeerCertificateValidator.objection(to: welcome, certificate: secured.peer, wanted: nil)
    }

    func connectionEstablished(_ connection: PeerConnection) { connection.send(.request, [payload]) }

    func connection(_ connection: PeerConnection, received frame: PeerFrame) { finish(.success(frame.payload)) }

    func connectionClosed(_ connection: PeerConnection, reason: String) {
        if let refusal = connection.refusal { return finish(.failure(PeerNetworkError(.refused, refusal))) }
        finish(.failure(PeerNetworkError(.connectionLost, "the connection to \(address) was lost: \(reason)")))
    }
}

/// A request from a node that has no certificate yet. The server is verified against the CA pinned in a join token.
public enum CertificatePinnedRequest {
    /// - Parameters:
    ///   - address: `host:port`.
    ///   - authority: what the other side's certificate must be signed with: ``JoinToken/authority``.
    /// - Returns: the answer, or a ``PeerNetworkError``; code `refused` carries the other side's reason.
    public static func send(
        _ payload: ByteBuffer, to address: String, authority: [UInt8], timeout: Duration, on eventLoop: any EventLoop
    ) -> EventLoopFuture<ByteBuffer> {
        eventLoop.flatSubmit {
            let promise = eventLoop.makePromise(of: ByteBuffer.self)
            guard let peer = PeerAddress(address), peer.port != 0 else {
                promise.fail(
                    PeerNetworkError(
                        .badAddress, "\(address.printable) is not host:port", remedy: "for example db1:7654"))
                return promise.futureResult
            }
            let request = OutgoingPeerRequest(payload, to: address, promise: promise)
            let hello = PeerHello(purpose: .request, clusterID: "", number: nil, id: "", to: nil)
            let timeout = TimeAmount(timeout)
            let limits = PeerConnection.Limits(
                timeout: timeout, controlFrameBytesMax: 1 << 20, bulkFrameBytesMax: 0, controlQueueBytesMax: 1 << 20,
                bulkConnectionBytesMax: 0)
            request.start(hello, by: .direct(peer), limits: limits, timeout: timeout, on: eventLoop) {
                channel, connection in
                try protect(channel, connection, authority)
            }
            // Retain the request object until it completes.
            promise.futureResult.assumeIsolated().whenComplete { _ in _ = request }
            return promise.futureResult
        }
    }

    private static func protect(_ channel: any Channel, _ connection: PeerConnection, _ authority: [UInt8]) throws {
        let trust = TLSContext.Trust.judged { objection(to: $0, authority: authority, now: Date()) }
        try connection.protect(
            channel, by: TLSHandler(dialling: nil, with: TLSContext(nil, trusting: trust, from: .v13)))
    }

    /// The reason to reject the server's certificate chain; nil if it is valid and signed by the pinned CA.
    static func objection(to chain: [Certificate], authority: [UInt8], now: Date) -> String? {
        let pinned = chain.dropFirst().first { $0.fingerprint == authority }
        guard let leaf = chain.first, let pinned else {
            return
                "the CA there is not the one that the token names: the token is of another cluster, or of another node "
                + "of it, or somebody else answers at that address"
        }
        guard leaf.isSigned(by: pinned) else { return "the other side's certificate is not signed by the token's CA" }
        let problem =
            CertificateDetails(leaf).validityProblem(at: now) ?? CertificateDetails(pinned).validityProblem(at: now)
        return problem?.description
    }
}
