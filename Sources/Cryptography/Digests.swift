import COpenSSL

/// Cryptographic hash functions. Several input parts are hashed as their concatenation.
public enum CryptoHash {
    public static let sha256Bytes = 32

    public static func sha256(_ parts: [UInt8]...) -> [UInt8] { make(sha256Algorithm, parts.map { $0[...] }) }
    public static func sha256(_ parts: ArraySlice<UInt8>...) -> [UInt8] { make(sha256Algorithm, parts) }
    /// SHA-1, which MariaDB's native password authentication requires.
    public static func sha1(_ parts: [UInt8]...) -> [UInt8] { make(sha1Algorithm, parts.map { $0[...] }) }
    /// MD5, which some object stores require as a checksum. Nil if the system's crypto policy forbids it.
    public static func md5(_ bytes: [UInt8]) -> [UInt8]? {
        md5Algorithm.pointer == nil ? nil : make(md5Algorithm, [bytes[...]])
    }

    /// HMAC-SHA256 of `bytes` with `key`.
    public static func sha256(_ bytes: [UInt8], key: [UInt8]) -> [UInt8] {
        var length: UInt32 = 0
        return [UInt8](unsafeUninitializedCapacity: sha256Bytes) { space, count in
            let done = HMAC(
                sha256Algorithm.pointer, key, Int32(key.count), bytes, bytes.count, space.baseAddress, &length)
            precondition(done != nil, "OpenSSL has no HMAC")
            count = Int(length)
        }
    }

    /// Compares secrets or their digests in constant time. Only a difference in length may be observable.
    public static func areEqual(_ known: [UInt8], _ candidate: [UInt8]) -> Bool {
        known.count == candidate.count && CRYPTO_memcmp(known, candidate, known.count) == 0
    }

    /// An algorithm fetched from OpenSSL once and never freed.
    struct OpenSSLAlgorithm: @unchecked Sendable { let pointer: OpaquePointer? }

    static let sha256Algorithm = OpenSSLAlgorithm(pointer: EVP_MD_fetch(nil, "SHA256", nil))
    private static let sha1Algorithm = OpenSSLAlgorithm(pointer: EVP_MD_fetch(nil, "SHA1", nil))
    private static let md5Algorithm = OpenSSLAlgorithm(pointer: EVP_MD_fetch(nil, "MD5", nil))

    private static func make(_ kind: OpenSSLAlgorithm, _ parts: [ArraySlice<UInt8>]) -> [UInt8] {
        let context = EVP_MD_CTX_new()
        defer { EVP_MD_CTX_free(context) }
        var succeeded = EVP_DigestInit_ex(context, kind.pointer, nil) == 1
        for part in parts {
            succeeded = part.withUnsafeBytes { EVP_DigestUpdate(context, $0.baseAddress, $0.count) == 1 } && succeeded
        }
        let digest = [UInt8](unsafeUninitializedCapacity: Int(EVP_MAX_MD_SIZE)) { space, count in
            var length: UInt32 = 0
            succeeded = EVP_DigestFinal_ex(context, space.baseAddress, &length) == 1 && succeeded
            count = Int(length)
        }
        precondition(succeeded, "OpenSSL cannot make a digest")
        return digest
    }
}
