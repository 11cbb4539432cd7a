import Cryptography
import FoundationEssentials

/// A signing request (PKCS #10) of a node: the name, the hosts and the public key that its certificate shall have.
public struct CertificateRequest: Sendable {
    /// Signing requests larger than this are rejected before parsing.
    public static let bytesMax = 8 << 10
    public static let hostsMax = 64

    public let node: String
    public let hosts: [String]
    let publicKey: PublicKey

    /// Creates a PEM signing request, signed with the node's key.
    public static func make(node: String, hosts: [String], keyPEM: String) throws(SecurityError) -> String {
        let key = try PEM.privateKey(keyPEM)
        let names = CertificateName.alternatives(node: node, hosts: hosts)
        do { return try SigningRequest.make(commonName: node, names: names, key: key) } catch {
            throw SecurityError(.badRequest, "\(error)")
        }
    }

    /// Generates a private key for a node, as PEM.
    public static func makeKey() -> String { PrivateKey().pem }

    /// Parses an untrusted signing request and validates its size, key type, signature and names.
    public init(pem: String) throws(SecurityError) {
        guard pem.utf8.count <= Self.bytesMax else {
            throw SecurityError(.badRequest, "the signing request is longer than \(Self.bytesMax) bytes")
        }
        let request: SigningRequest
        do { request = try SigningRequest(pem: pem) } catch {
            throw SecurityError(.badRequest, "the signing request cannot be read")
        }
        guard request.publicKey.isP256 else {
            throw SecurityError(.badRequest, "the signing request's key is not an ECDSA key on P-256")
        }
        guard request.isSignedWithItsKey else {
            throw SecurityError(.badRequest, "the signing request is not signed with its own key")
        }
        guard let node = request.commonName, CertificateName.isNodeID(node) else {
            throw SecurityError(.badRequest, "the signing request names no node")
        }
        hosts = request.names.compactMap { name in
            switch name {
            case .dns, .address: CertificateName.text(name)
            case .uri: nil
            }
        }
        guard hosts.count <= Self.hostsMax else {
            throw SecurityError(.badRequest, "the signing request has more than \(Self.hostsMax) addresses")
        }
        self.node = node
        publicKey = request.publicKey
    }

    /// The SHA-256 of the request's public key.
    public var keyDigest: [UInt8] { Digest.sha256(publicKey.der) }
}
