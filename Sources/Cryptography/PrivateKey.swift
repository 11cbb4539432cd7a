import COpenSSL

public struct PublicKey: Sendable, Hashable {
    /// The key as a DER-encoded SubjectPublicKeyInfo.
    public let der: [UInt8]
    /// Whether this is an ECDSA key on the P-256 curve.
    public let isP256: Bool

    /// - Parameter key: An OpenSSL `EVP_PKEY`, or nil for an unparsable key, which then verifies no signature.
    init(_ key: OpaquePointer?) {
        guard let key else {
            (der, isP256) = ([], false)
            return
        }
        der = encodeDER { i2d_PUBKEY(key, $0) }
        var name = [CChar](repeating: 0, count: 32)
        isP256 =
            EVP_PKEY_get_base_id(key) == EVP_PKEY_EC && EVP_PKEY_get_group_name(key, &name, name.count, nil) == 1
            && strcmp(name, "prime256v1") == 0
    }

    /// Calls `body` with a temporary OpenSSL `EVP_PKEY` for this key.
    func use<Result>(_ body: (OpaquePointer?) -> Result) -> Result {
        let key = der.withUnsafeBufferPointer { bytes in
            var place = bytes.baseAddress
            return d2i_PUBKEY(nil, &place, bytes.count)
        }
        defer { EVP_PKEY_free(key) }
        return body(key)
    }
}

/// A private key for signing certificates and TLS handshakes.
public struct PrivateKey: Sendable {
    public let pem: String
    public let publicKey: PublicKey

    /// Generates an ECDSA key on the P-256 curve.
    public init() {
        guard let key = wolfscale_make_p256() else { preconditionFailure("OpenSSL cannot make a key") }
        defer { EVP_PKEY_free(key) }
        self.init(key)
    }

    /// Parses the first private key in a PEM text. Keys with a passphrase are not supported.
    public init(pem: String) throws(CertificateError) {
        guard let key = Self.parse(pem) else {
            let hasPassphrase = pem.firstRange(of: "ENCRYPTED") != nil
            throw CertificateError(
                hasPassphrase
                    ? "the private key has a passphrase; remove it with `openssl pkey`"
                    : "the private key cannot be read")
        }
        defer { EVP_PKEY_free(key) }
        self.init(key)
    }

    private init(_ key: OpaquePointer) {
        pem = MemoryBIO.text { PEM_write_bio_PKCS8PrivateKey($0, key, nil, nil, 0, nil, nil) }
        publicKey = PublicKey(key)
    }

    private static func parse(_ pem: String) -> OpaquePointer? { MemoryBIO.read(pem) { wolfscale_read_key($0) } }

    /// Calls `body` with a temporary OpenSSL `EVP_PKEY` for this key.
    package func use<Result>(_ body: (OpaquePointer?) -> Result) -> Result {
        let key = Self.parse(pem)
        defer { EVP_PKEY_free(key) }
        return body(key)
    }
}
