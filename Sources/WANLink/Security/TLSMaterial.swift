import Cryptography
import FoundationEssentials

/// A node's trusted CAs, certificate and private key.
public struct TLSMaterial: Sendable {
    /// The PEM contents of the three files configured in `[tls]`.
    public struct PEMContents: Sendable, Equatable {
        public var ca: String
        public var certificate: String
        public var privateKey: String

        public init(ca: String, certificate: String, privateKey: String) {
            self.ca = ca
            self.certificate = certificate
            self.privateKey = privateKey
        }
    }

    /// Identifies the TLS file that caused an error.
    public enum FileKind: Sendable, Hashable { case ca, certificate, privateKey }

    /// The trusted CAs. There are several during a CA rotation.
    public let authorities: [CertificateDetails]
    public let certificate: CertificateDetails
    /// The CAs between the certificate and its root.
    public let intermediates: [Certificate]
    let chain: [Certificate]
    let keyPEM: String

    /// Parses the CA, certificate and key, and checks that they match. `blame` is called with the file about to be
    /// checked. ``problem(node:now:)`` checks expiry and name.
    public init(_ texts: PEMContents, blame: (FileKind) -> Void = { _ in }) throws(TLSCredentialError) {
        blame(.ca)
        let authorities = try CertificateDetails.all(inPEM: texts.ca)
        if let stranger = authorities.first(where: { !$0.isAuthority }) {
            throw TLSCredentialError(
                .notAnAuthority, "the certificate \(stranger.label) is not an authority's",
                remedy: "the cluster's CA belongs here; `wolfscale cert init` makes one")
        }
        blame(.certificate)
        let given = try PEM.certificates(texts.certificate)
        blame(.privateKey)
        let key = try PEM.privateKey(texts.privateKey).publicKey
        let chain = given.ordered(for: key)
        let certificate = CertificateDetails(chain[0])
        guard key == chain[0].publicKey else {
            throw TLSCredentialError(
                .keyMismatch, "the key does not belong to the certificate \(certificate.label)",
                remedy: "`wolfscale cert issue` writes both together")
        }
        blame(.certificate)
        let path = [chain[0]] + chain[0].issuers(among: chain + authorities.map(\.certificate))
        guard path.contains(where: { link in authorities.contains { link.isSigned(by: $0.certificate) } }) else {
            throw TLSCredentialError(
                .foreignAuthority,
                "the certificate \(certificate.label) is signed by \"\(certificate.issuer)\", which is not among the "
                    + "trusted authorities",
                remedy:
                    "append its intermediate CAs to the file, or issue one where the cluster's CA key is: wolfscale cert issue \(certificate.name ?? "NODE")"
            )
        }
        self.authorities = authorities
        self.certificate = certificate
        self.chain = chain
        intermediates = path.dropFirst().filter { $0.subject != $0.issuer }
        keyPEM = texts.privateKey
    }

    /// Why the node `node` cannot use these certificates at `now`; nil if it can.
    public func problem(node: String, now: Date) -> TLSCredentialError? {
        guard certificate.name == node else {
            return TLSCredentialError(
                .wrongName, "the certificate names the node \(certificate.name ?? "none"), but node.id is \(node)",
                remedy: "wolfscale cert issue \(node), where the cluster's CA key is")
        }
        if var problem = certificate.validityProblem(at: now) {
            if problem.remedy.isEmpty {
                problem.remedy = "wolfscale cert issue \(node), where the cluster's CA key is"
            }
            return problem
        }
        guard chain[0].isForClientAndServer else {
            return TLSCredentialError(
                .malformed, "the certificate \(certificate.label) is not valid for both sides of a connection",
                remedy: "ask your CA for the extended key usages serverAuth and clientAuth")
        }
        guard authorities.contains(where: { $0.validityProblem(at: now) == nil }) else {
            return authorities[0].validityProblem(at: now)
        }
        return nil
    }

    /// The authority that signed this node's own certificate, which join tokens pin.
    public var ownAuthority: CertificateDetails? {
        authorities.first { authority in chain.contains { $0.isSigned(by: authority.certificate) } }
    }

    /// When the last trusted CA expires.
    public var authoritiesExpiry: Date { authorities.map(\.notAfter).max() ?? .distantPast }
}

/// Parses PEM certificates and keys, with errors that an operator can act on.
enum PEM {
    /// The size limit for PEM input, far above any real certificate file.
    static let bytesMax = 1 << 20

    static func certificates(_ text: String) throws(TLSCredentialError) -> [Certificate] {
        guard text.utf8.count <= bytesMax else {
            throw TLSCredentialError(.malformed, "it is longer than \(bytesMax) bytes")
        }
        let certificates: [Certificate]
        do { certificates = try Certificate.all(inPEM: text) } catch {
            throw TLSCredentialError(.malformed, "it has no certificate that can be read (\(error))")
        }
        guard !certificates.isEmpty else {
            throw TLSCredentialError(
                .malformed, "it holds no certificate (BEGIN CERTIFICATE)", remedy: Certificate.conversionAdvice)
        }
        return certificates
    }

    static func privateKey(_ text: String) throws(TLSCredentialError) -> PrivateKey {
        guard text.utf8.count <= bytesMax else {
            throw TLSCredentialError(.malformed, "it is longer than \(bytesMax) bytes")
        }
        guard text.contains("PRIVATE KEY-----") else {
            throw TLSCredentialError(.malformed, "it holds no private key (BEGIN PRIVATE KEY)")
        }
        do { return try PrivateKey(pem: text) } catch {
            throw TLSCredentialError(.malformed, "it holds no private key that can be read (\(error))")
        }
    }
}

/// Why a certificate, a key or a token cannot be used: what is wrong, and what to do about it.
public struct TLSCredentialError: Error, Sendable, Equatable, CustomStringConvertible {
    public enum Code: Sendable, Hashable {
        /// The certificate or key cannot be parsed or used.
        case malformed
        case keyMismatch
        case foreignAuthority
        case notAnAuthority
        case expired
        case notYetValid
        case wrongName
        case badRequest
        case badToken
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
