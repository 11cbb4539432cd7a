import Cryptography
import FoundationEssentials
import NIOCore
import TLS

/// TLS on the lines to other members: version 1.3, both sides show a certificate, and each verifies the other's against
/// the cluster's own authorities. Names are not checked here but with the hello and the welcome (``CertificateCheck``),
/// since members are known by their names, not by their hosts'.
public struct LinkSecurity: Sendable {
    public let material: TLSMaterial
    private let mutual: TLSContext
    /// Lets callers in that have no certificate yet, and shows them the authority that their token pins.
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

    /// Puts TLS on a channel on which `connection` will be the next handler. On the loop.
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

    /// Whether the authority of a certificate that was verified some time ago is trusted still.
    func stillTrusts(_ certificate: CertificateDetails) -> Bool {
        let issuers = material.authorities.map(\.certificate) + material.chain.dropFirst()
        return issuers.contains { certificate.certificate.isSigned(by: $0) }
    }
}
