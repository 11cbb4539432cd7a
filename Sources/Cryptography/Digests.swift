import COpenSSL

/// Cryptographic hash functions. Several input parts are hashed as their concatenation.
public enum Digest {
    public static let sha256Bytes = 32

    public static func sha256(_ parts: [UInt8]...) -> [UInt8] { make(sha256Kind, parts.map { $0[...] }) }
    public static func sha256(_ parts: ArraySlice<UInt8>...) -> [UInt8] { make(sha256Kind, parts) }
    /// SHA-1, which MariaDB's native password authentication requires.
    public static func sha1(_ parts: [UInt8]...) -> [UInt8] { make(sha1Kind, parts.map { $0[...] }) }
    /// MD5, which some object stores require as a checksum. Nil if the system's crypto policy forbids it.
    public static func md5(_ bytes: [UInt8]) -> [UInt8]? { md5Kind.pointer == nil ? nil : make(md5Kind, [bytes[...]]) }

    /// HMAC-SHA256 of `bytes` with `key`.
    public static func sha256(_ bytes: [UInt8], key: [UInt8]) -> [UInt8] {
        var length: UInt32 = 0
        return [UInt8](unsafeUninitializedCapacity: sha256Bytes) { space, count in
            let done = HMAC(
                sha256Kind.pointer, key, Int32(key.count), bytes, bytes.count, space.baseAddress, &length)
            precondition(done != nil, "OpenSSL has no HMAC")
            count = Int(length)
        }
    }

    /// An algorithm fetched from OpenSSL once and never freed.
    struct Kind: @unchecked Sendable { let pointer: OpaquePointer? }

    static let sha256Kind = Kind(pointer: EVP_MD_fetch(nil, "SHA256", nil))
    private static let sha1Kind = Kind(pointer: EVP_MD_fetch(nil, "SHA1", nil))
    private static let md5Kind = Kind(pointer: EVP_MD_fetch(nil, "MD5", nil))

    private static func make(_ kind: Kind, _ parts: [ArraySlice<UInt8>]) -> [UInt8] {
        let context = EVP_MD_CTX_new()
        defer { EVP_MD_CTX_free(context) }
        var isGood = EVP_DigestInit_ex(context, kind.pointer, nil) == 1
        for part in parts {
            isGood = part.withUnsafeBytes { EVP_DigestUpdate(context, $0.baseAddress, $0.count) == 1 } && isGood
        }
        let digest = [UInt8](unsafeUninitializedCapacity: Int(EVP_MAX_MD_SIZE)) { space, count in
            var length: UInt32 = 0
            isGood = EVP_DigestFinal_ex(context, space.baseAddress, &length) == 1 && isGood
            count = Int(length)
        }
        precondition(isGood, "OpenSSL cannot make a digest")
        return digest
    }
}
