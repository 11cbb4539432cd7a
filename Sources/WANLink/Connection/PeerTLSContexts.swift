import Cryptography
import FoundationEssentials
import NIOCore
import TLS

/// Mutual TLS 1.3 between members, verified against the cluster's CAs. Members are identified by node id rather than
/// host name, so names are checked later, in the peer handshake (``PeerCertificateValidator``).
public struct PeerTLSContexts: Sendable {
    public let material: TLSMaterial
    private let mutual: TLSContext
    /// The enrolment context: accepts callers without a certificate, and sends the CA that their join token pins.
    private let enrolling: TLSContext

    public init(_ material: TLSMaterial) throws(TLSCredentialError) {
        self.material = material
        let authorities = material.authorities.map(\.certificate)
        do {
            var identity = try TLSIdentity(chain: material.chain, keyPEM: material.keyPEM)
            mutual = try TLSContext(identity, trusting: .signed(by: .only(authorities)), from: .v13)
            identity.issuers += authorities
            enrolling = try TLSContext(identity, trusting: .signedOrNone(by: .only(authorities)), from: .v13)
        } catch {
            throw TLSCredentialError(
                .malformed, "TLS cannot use the certificates: \(error); check them with `wolfscale cert show`")
        }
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
    func trustsAll(of other: PeerTLSContexts) -> Bool {
        other.material.authorities.allSatisfy(material.authorities.contains)
    }

    /// Whether the issuer of a previously verified certificate is still trusted.
    func stillTrusts(_ certificate: CertificateDetails) -> Bool {
        let issuers = material.authorities.map(\.certificate) + material.chain.dropFirst()
        return issuers.contains { certificate.certificate.isSigned(by: $0) }
    }
}

/// Provides a TLS connection's peer certificate, and explains TLS errors to operators.
///
/// Confined to the channel's event loop.
final class PeerTLSInspector {
    private let handler: TLSHandler
    private var known: CertificateDetails?

    init(_ handler: TLSHandler) { self.handler = handler }

    /// The peer's certificate; nil before the TLS handshake completes, or if it sent none.
    var peer: CertificateDetails? {
        if known == nil { known = handler.peerCertificate.map(CertificateDetails.init) }
        return known
    }

    static func explain(_ error: TLSError) -> String {
        switch error {
        case .closedInHandshake: return "the other side closed it during the TLS handshake"
        case .rejected(let objection): return objection
        case .untrusted(let certificate, let reason):
            return "TLS: " + distrust(of: certificate.map(CertificateDetails.init), reason: reason)
        case .failed(let text):
            let known = meanings.first { text.contains($0.key) }
            return "TLS: " + (known?.meaning ?? "the handshake or a record failed (\(text))")
        }
    }

    static func cause(of error: TLSError) -> LinkFailureCause {
        switch error {
        case .closedInHandshake: .other
        case .untrusted(let certificate?, _) where comesFromSecret(CertificateDetails(certificate)): .peerSecret
        case .rejected, .untrusted: .peerCertificate
        case .failed(let text): meanings.first { text.contains($0.key) }?.cause ?? .other
        }
    }

    private static func distrust(of certificate: CertificateDetails?, reason: String) -> String {
        guard let certificate else { return "the other side's certificate is not one of this cluster's" }
        if let problem = certificate.validityProblem(at: Date()) { return problem.message }
        return "the certificate \(certificate.label) was signed by \"\(certificate.issuer)\", which is not this "
            + "cluster's CA (\(comesFromSecret(certificate) ? "the hosts differ in cluster.secret_file" : reason))"
    }

    /// Whether an untrusted certificate has no other fault than that it was issued from another secret.
    private static func comesFromSecret(_ certificate: CertificateDetails) -> Bool {
        certificate.validityProblem(at: Date()) == nil && SharedSecretAuthority.hasIssued(certificate)
    }

    /// Explanations keyed by fragments of OpenSSL's error text. The first match wins.
    private static let meanings: [(key: String, cause: LinkFailureCause, meaning: String)] = [
        ("peer did not return a certificate", .peerCertificate, "the other side has no certificate"),
        (
            "alert certificate required",
            .ownCertificate,
            "the other side refuses connections without a certificate; a node gets one by `wolfscale cert issue`, or with "
                + "a token of `wolfscale cert token` that is neither used nor expired"
        ),
        ("alert certificate expired", .ownCertificate, "the other side says that this node's certificate has expired"),
        ("alert unknown ca", .ownCertificate, "the other side does not know the CA of this node's certificate"),
        ("alert certificate unknown", .ownCertificate, "the other side rejects this node's certificate"),
        ("alert bad certificate", .ownCertificate, "the other side rejects this node's certificate"),
        ("alert decrypt error", .ownCertificate, "the other side rejects this node's certificate"),
        ("alert protocol version", .other, "the other side does not speak TLS 1.3"),
        ("unsupported protocol", .other, "the other side does not speak TLS 1.3"),
        ("http request", .other, "the other side speaks HTTP without TLS; this is the port for the other members"),
        ("wrong version number", .peerCertificate, "the other side does not speak TLS; has it no certificates?"),
        ("packet length too long", .peerCertificate, "the other side does not speak TLS; has it no certificates?"),
    ]
}
