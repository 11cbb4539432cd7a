import ClusterCore
import Cryptography
import FoundationEssentials

/// The cluster's own certificate authority: its certificate and the key that signs the nodes' certificates. ECDSA on P-256.
public struct CertificateAuthority: Sendable {
    /// How far new certificates are backdated, so that a node whose clock is slightly behind accepts them.
    public static let backdatedBySeconds: TimeInterval = 300
    public static let authorityDays = 3_650
    public static let nodeDays = 365

    let certificate: Certificate
    private let key: PrivateKey

    private init(certificate: Certificate, key: PrivateKey) {
        self.certificate = certificate
        self.key = key
    }

    /// Creates a CA, by default with a new key.
    ///
    /// - Parameter cluster: The cluster name shown in the certificate's subject; may be empty.
    public static func make(
        cluster: String, key: PrivateKey = PrivateKey(), days: Int = authorityDays, now: Date = Date()
    ) throws(TLSCredentialError) -> CertificateAuthority {
        // Two clusters may have the same name, so a key digest makes the CA's subject unique.
        let tag = CryptoHash.sha256(key.publicKey.der).prefix(4).map { $0 }.hex
        let draft = CertificateTemplate(
            organization: cluster.isEmpty ? "wolfscale" : String(cluster.prefix(64)), commonName: "WolfScale CA \(tag)",
            purpose: .authority, notBefore: now.addingTimeInterval(-backdatedBySeconds),
            notAfter: now.addingTimeInterval(Double(days) * 86_400))
        return CertificateAuthority(certificate: try sign(draft, key, for: key.publicKey), key: key)
    }

    /// Creates a self-signed certificate like the one that MariaDB generates. Clients that verify a server through the
    /// account's password accept no other kind.
    public static func selfSigned(
        name: String, days: Int = authorityDays, now: Date = Date()
    ) throws(TLSCredentialError) -> (certificatePEM: String, keyPEM: String) {
        let key = PrivateKey()
        let draft = CertificateTemplate(
            commonName: name, purpose: .none, notBefore: now.addingTimeInterval(-backdatedBySeconds),
            notAfter: now.addingTimeInterval(Double(days) * 86_400))
        return (try sign(draft, key, for: key.publicKey).pem, key.pem)
    }

    private static func sign(
        _ draft: CertificateTemplate, _ key: PrivateKey, for publicKey: PublicKey, by issuer: Certificate? = nil
    ) throws(TLSCredentialError) -> Certificate {
        do { return try draft.signed(with: key, for: publicKey, by: issuer) } catch {
            throw TLSCredentialError(.malformed, "\(error)")
        }
    }

    /// Loads a CA from its PEM certificate and key.
    ///
    /// - Parameter certificatePEM: May hold several certificates; the one that matches the key is used.
    public init(certificatePEM: String, keyPEM: String) throws(TLSCredentialError) {
        let certificates = try PEM.certificates(certificatePEM)
        let key = try PEM.privateKey(keyPEM)
        guard let own = certificates.first(where: { $0.publicKey == key.publicKey }) else {
            throw TLSCredentialError(
                .keyMismatch,
                "the authority's key belongs to none of its certificates; put the matching ca.key and ca.pem together")
        }
        guard own.isAuthority else {
            throw TLSCredentialError(
                .notAnAuthority,
                "the certificate \"\(own.subject)\" is not an authority's; use the CA that `wolfscale cert init` made")
        }
        self.init(certificate: own, key: key)
    }

    public var details: CertificateDetails { CertificateDetails(certificate) }
    public var certificatePEM: String { certificate.pem }
    public var keyPEM: String { key.pem }

    /// Makes a key and a certificate for a node.
    public func issue(
        node: String, hosts: [String], days: Int = nodeDays, now: Date = Date()
    ) throws(TLSCredentialError) -> (certificatePEM: String, keyPEM: String) {
        let key = PrivateKey()
        return (try sign(key.publicKey, node: node, hosts: hosts, days: days, now: now).pem, key.pem)
    }

    /// Issues a certificate for a node's signing request. Only the name, hosts and public key are copied from it.
    public func issue(
        _ request: NodeCSR, days: Int = nodeDays, now: Date = Date()
    ) throws(TLSCredentialError) -> String {
        try sign(request.publicKey, node: request.node, hosts: request.hosts, days: days, now: now).pem
    }

    func sign(
        _ publicKey: PublicKey, node: String, hosts: [String], days: Int, now: Date
    ) throws(TLSCredentialError) -> Certificate {
        guard node.isNodeID else {
            throw TLSCredentialError(.wrongName, "\"\(node.printable)\" is not a valid node id")
        }
        let draft = CertificateTemplate(
            commonName: node, purpose: .node(CertificateNodeID.alternatives(node: node, hosts: hosts)),
            notBefore: now.addingTimeInterval(-Self.backdatedBySeconds),
            notAfter: min(now.addingTimeInterval(Double(days) * 86_400), certificate.notAfter))
        return try Self.sign(draft, key, for: publicKey, by: certificate)
    }
}

/// A signing request (PKCS #10) of a node: the name, the hosts and the public key that its certificate shall have.
public struct NodeCSR: Sendable {
    /// Signing requests larger than this are rejected before parsing.
    public static let bytesMax = 8 << 10
    public static let hostsMax = 64

    public let node: String
    public let hosts: [String]
    let publicKey: PublicKey

    /// Creates a PEM signing request, signed with the node's key.
    public static func make(node: String, hosts: [String], keyPEM: String) throws(TLSCredentialError) -> String {
        let key = try PEM.privateKey(keyPEM)
        let names = CertificateNodeID.alternatives(node: node, hosts: hosts)
        do { return try CertificateSigningRequest.make(commonName: node, names: names, key: key) } catch {
            throw TLSCredentialError(.badRequest, "\(error)")
        }
    }

    /// Generates a private key for a node, as PEM.
    public static func makeKey() -> String { PrivateKey().pem }

    /// Parses an untrusted signing request and validates its size, key type, signature and names.
    public init(pem: String) throws(TLSCredentialError) {
        guard pem.utf8.count <= Self.bytesMax else {
            throw TLSCredentialError(.badRequest, "the signing request is longer than \(Self.bytesMax) bytes")
        }
        let request: CertificateSigningRequest
        do { request = try CertificateSigningRequest(pem: pem) } catch {
            throw TLSCredentialError(.badRequest, "the signing request cannot be read")
        }
        guard request.publicKey.isP256 else {
            throw TLSCredentialError(.badRequest, "the signing request's key is not an ECDSA key on P-256")
        }
        guard request.isSignedWithItsKey else {
            throw TLSCredentialError(.badRequest, "the signing request is not signed with its own key")
        }
        guard let node = request.commonName, node.isNodeID else {
            throw TLSCredentialError(.badRequest, "the signing request names no node")
        }
        hosts = request.names.compactMap { name in
            switch name {
            case .dns, .address: CertificateNodeID.text(name)
            case .uri: nil
            }
        }
        guard hosts.count <= Self.hostsMax else {
            throw TLSCredentialError(.badRequest, "the signing request has more than \(Self.hostsMax) addresses")
        }
        self.node = node
        publicKey = request.publicKey
    }

    public var keyDigest: [UInt8] { CryptoHash.sha256(publicKey.der) }
}
