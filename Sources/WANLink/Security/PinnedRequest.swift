import ClusterCore
import Cryptography
import FoundationEssentials
import NIOCore
import TLS

/// A request from a node that has no certificate yet. The server is verified against the CA pinned in a join token.
public enum PinnedRequest {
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
            let request = OutgoingRequest(payload, to: peer, promise: promise)
            let hello = PeerHello(purpose: .request, clusterID: "", number: nil, id: "", to: nil)
            let timeout = TimeAmount(timeout)
            let limits = PeerConnection.Limits(
                timeout: timeout, controlFrameBytesMax: 1 << 20, bulkFrameBytesMax: 0, controlQueueBytesMax: 1 << 20,
                bulkLineBytesMax: 0)
            request.start(hello, limits: limits, timeout: timeout, on: eventLoop) { channel, connection in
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
