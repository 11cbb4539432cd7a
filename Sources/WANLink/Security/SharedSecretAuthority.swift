import Cryptography
import FoundationEssentials

/// The CA that members derive from `cluster.secret_file`.
///
/// A secret determines the CA's key and name, so each node can issue its own certificate, and all nodes trust it.
/// Their copies of the CA's certificate differ only in dates, serial number and signature.
public struct SharedSecretAuthority: Sendable {
    /// A node's TLS files; nil for one that is missing.
    public struct Files: Sendable, Equatable {
        public var ca: String?
        public var caKey: String?
        public var certificate: String?
        public var privateKey: String?

        public init(ca: String? = nil, caKey: String? = nil, certificate: String? = nil, privateKey: String? = nil) {
            self.ca = ca
            self.caKey = caKey
            self.certificate = certificate
            self.privateKey = privateKey
        }
    }

    /// Part of every derived CA's subject, so it must not change.
    private static let organization = "wolfscale shared secret"
    private let keys: [PrivateKey]

    /// - Parameter secrets: The first one signs. All are trusted, so that the secret can be rotated host by host.
    public init(secrets: [String]) {
        precondition(!secrets.isEmpty)
        keys = secrets.map { PrivateKey(derivedFrom: $0, salt: "wolfscale cluster CA") }
    }

    /// Whether a CA was derived from a secret, rather than made by `wolfscale cert init` or another tool.
    public static func isDerived(_ authority: CertificateDetails) -> Bool {
        authority.subject.hasSuffix("O=\(organization)")
    }

    /// Whether a certificate names a derived CA as its issuer. The signature is not checked.
    static func hasIssued(_ certificate: CertificateDetails) -> Bool {
        certificate.issuer.hasSuffix("O=\(organization)")
    }

    /// Returns the files that a node needs, keeping what is still good in `present`.
    ///
    /// CAs that were not derived stay trusted, and a certificate from one of them stays in use. So a running cluster
    /// can change to a secret host by host.
    ///
    /// - Parameter reissues: Whether to replace a good certificate too.
    public func update(
        _ present: Files, node: String, hosts: [String], reissues: Bool, now: Date
    ) throws(TLSCredentialError) -> Files {
        let trusted = present.ca.flatMap { try? CertificateDetails.all(inPEM: $0) } ?? []
        let foreign = trusted.filter { !Self.isDerived($0) }.map(\.certificate)
        let derived = try keys.map { key throws(TLSCredentialError) in try authority(key, among: trusted, now: now) }
        let own = present.certificate.flatMap { try? CertificateDetails.all(inPEM: $0).first }
        var files = present
        if let own, foreign.contains(where: own.certificate.isSigned(by:)) {
            files.ca = (foreign + derived.map(\.certificate)).map(\.pem).joined()
            return files
        }
        files.ca = (derived.map(\.certificate) + foreign).map(\.pem).joined()
        let caKey = present.caKey.flatMap { try? PrivateKey(pem: $0) }
        if !foreign.contains(where: { $0.publicKey == caKey?.publicKey }) { files.caKey = derived[0].keyPEM }

        let key = present.privateKey.flatMap { try? PrivateKey(pem: $0) } ?? PrivateKey()
        if !reissues, let own, own.certificate.publicKey == key.publicKey, own.name == node, Self.isFresh(own, now),
            own.certificate.isSigned(by: derived[0].certificate), Set(own.hosts).isSuperset(of: hosts)
        {
            return files
        }
        files.privateKey = key.pem
        files.certificate = try derived[0].sign(
            key.publicKey, node: node, hosts: hosts, days: CertificateAuthority.nodeDays, now: now
        ).pem
        return files
    }

    /// Keeps the CA's existing certificate if possible, because join tokens pin it.
    private func authority(_ key: PrivateKey, among trusted: [CertificateDetails], now: Date)
        throws(TLSCredentialError) -> CertificateAuthority
    {
        if let known = trusted.first(where: { $0.certificate.publicKey == key.publicKey && Self.isFresh($0, now) }) {
            return try CertificateAuthority(certificatePEM: known.certificate.pem, keyPEM: key.pem)
        }
        return try CertificateAuthority.make(cluster: Self.organization, key: key, now: now)
    }

    /// Whether a certificate is valid, and in the first two thirds of its lifetime.
    private static func isFresh(_ certificate: CertificateDetails, _ now: Date) -> Bool {
        let lifetime = certificate.notAfter.timeIntervalSince(certificate.notBefore)
        return certificate.notBefore <= now && certificate.notAfter.timeIntervalSince(now) > lifetime / 3
    }
}
