import Cryptography
import FoundationEssentials
import NIOCore
import TLS

/// Mutual TLS 1.3 between members, verified against the cluster's CAs. Members are identified by node id rather than
/// host name, so names are checked later, in the peer handshake (``CertificateCheck``).
public struct LinkSecurity: Sendable {
    public let material: TLSMaterial
    private let mutual: TLSContext
    /// The TLS context for enrolment: it accepts callers without a certificate, and sends the CA that their join token
    /// pins.
    private let enrolling: TLSContext

    public init(_ material: TLSMaterial) throws(SecurityError) {
        self.material = material
        let authorities = material.authorities.map(\.certificate)
        do {
            var identity = try TLSIdentity(chain: material.chain, keyPEM: material.keyPEM)
            mutual = try TLSContext(identity, trusting: .signed(by: .only(authorities)), from: .v13)
            identity.issuers += authorities
            enrolling = try TLSContext(identity, trusting: .signedOrNone(by: .only(authorities)), from: .v13)
        } catch { throw SecurityError(.malformed, "TLS cannot use the certificates: \(error)") }
    }

    /// Adds client-side TLS to a channel on which `connection` will be the next handler. Call it on the event loop.
    func protect(dialled channel: any Channel, for connection: PeerConnection) throws {
        try connection.protect(channel, by: TLSHandler(dialling: nil, with: mutual))
    }

    /// - Parameter allowsEnrolment: whether callers without a certificate may ask to be given one.
    func protect(accepted channel: any Channel, for connection: PeerConnection, allowsEnrolment: Bool) throws {
        try connection.protect(channel, by: TLSHandler(accepting: allowsEnrolment ? enrolling : mutual))
    }

    /// Whether every authority of `other` is still trusted.
    func trustsAll(of other: LinkSecurity) -> Bool {
        other.material.authorities.allSatisfy(material.authorities.contains)
    }

    /// Whether the issuer of a previously verified certificate is still trusted.
    func stillTrusts(_ certificate: CertificateDetails) -> Bool {
        let issuers = material.authorities.map(\.certificate) + material.chain.dropFirst()
        return issuers.contains { certificate.certificate.isSigned(by: $0) }
    }
}
