import COpenSSL

/// An AES-256-GCM key for authenticated encryption. Sealed data consists of the nonce, the ciphertext and the tag.
public struct AESGCMKey: Sendable {
    public struct DecryptionError: Error, CustomStringConvertible {
        public let description = "the key is wrong, or the data was modified"
    }

    private let bytes: [UInt8]

    private static let nonceBytes = 12
    private static let tagBytes = 16
    /// The bytes that encryption adds to the plaintext: the nonce and the tag.
    public static let addedBytes = nonceBytes + tagBytes
    private static let cipher = CryptoHash.OpenSSLAlgorithm(pointer: EVP_CIPHER_fetch(nil, "AES-256-GCM", nil))

    /// - Parameter bytes: The 32 bytes of the AES key.
    public init(_ bytes: [UInt8]) {
        precondition(bytes.count == 32)
        self.bytes = bytes
    }

    /// - Parameter associatedData: Associated data that binds the ciphertext to its location. Decryption needs the same value.
    public func seal(_ plain: [UInt8], at associatedData: [UInt8] = []) -> [UInt8] {
        [UInt8](unsafeUninitializedCapacity: plain.count + Self.addedBytes) { space, count in
            plain.withUnsafeBytes { seal($0, at: associatedData, into: UnsafeMutableRawBufferPointer(space)) }
            count = plain.count + Self.addedBytes
        }
    }

    /// - Parameter space: The output buffer, at least ``addedBytes`` longer than `plain`.
    public func seal(
        _ plain: UnsafeRawBufferPointer, at associatedData: [UInt8], into space: UnsafeMutableRawBufferPointer
    ) {
        precondition(space.count >= plain.count + Self.addedBytes)
        var random = SystemRandomNumberGenerator()
        for index in 0..<Self.nonceBytes { space[index] = UInt8.random(in: 0 ... .max, using: &random) }
        let context = EVP_CIPHER_CTX_new()
        defer { EVP_CIPHER_CTX_free(context) }
        let output = space.baseAddress!.assumingMemoryBound(to: UInt8.self)
        var written: Int32 = 0
        var succeeded = EVP_EncryptInit_ex2(context, Self.cipher.pointer, bytes, output, nil) == 1
        if !associatedData.isEmpty {
            succeeded =
                EVP_EncryptUpdate(context, nil, &written, associatedData, Int32(associatedData.count)) == 1 && succeeded
        }
        let text = output + Self.nonceBytes
        if !plain.isEmpty {
            succeeded =
                EVP_EncryptUpdate(
                    context, text, &written, plain.baseAddress!.assumingMemoryBound(to: UInt8.self), Int32(plain.count))
                == 1 && succeeded
        }
        let tag = text + plain.count
        succeeded = EVP_EncryptFinal_ex(context, tag, &written) == 1 && succeeded
        succeeded = EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_GET_TAG, Int32(Self.tagBytes), tag) == 1 && succeeded
        precondition(succeeded, "OpenSSL cannot encrypt")
    }

    public func open(_ sealed: [UInt8], at associatedData: [UInt8] = []) throws(DecryptionError) -> [UInt8] {
        try open(sealed[...], at: associatedData)
    }

    public func open(_ sealed: ArraySlice<UInt8>, at associatedData: [UInt8] = []) throws(DecryptionError) -> [UInt8] {
        let plain = sealed.withUnsafeBytes { open($0, at: associatedData) }
        guard let plain else { throw DecryptionError() }
        return plain
    }

    /// Decrypts `sealed`. Returns nil if the key is wrong or the data was modified.
    public func open(_ sealed: UnsafeRawBufferPointer, at associatedData: [UInt8]) -> [UInt8]? {
        guard sealed.count >= Self.addedBytes, let input = sealed.baseAddress?.assumingMemoryBound(to: UInt8.self)
        else { return nil }
        let context = EVP_CIPHER_CTX_new()
        defer { EVP_CIPHER_CTX_free(context) }
        let length = sealed.count - Self.addedBytes
        var written: Int32 = 0
        guard EVP_DecryptInit_ex2(context, Self.cipher.pointer, bytes, input, nil) == 1,
            associatedData.isEmpty
                || EVP_DecryptUpdate(context, nil, &written, associatedData, Int32(associatedData.count)) == 1
        else { return nil }
        var succeeded = false
        let plain = [UInt8](unsafeUninitializedCapacity: length) { space, count in
            var tag = Array(UnsafeBufferPointer(start: input + Self.nonceBytes + length, count: Self.tagBytes))
            succeeded =
                (length == 0
                    || EVP_DecryptUpdate(
                        context, space.baseAddress, &written, input + Self.nonceBytes, Int32(length)) == 1)
                && EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_SET_TAG, Int32(tag.count), &tag) == 1
            // In GCM, finalising writes no output and only verifies the tag.
            var rest: UInt8 = 0
            succeeded = succeeded && EVP_DecryptFinal_ex(context, &rest, &written) == 1
            count = succeeded ? length : 0
        }
        return succeeded ? plain : nil
    }
}

/// Identifies a master key in stored data and in messages. It reveals nothing about the key.
public struct MasterKeyID: Sendable, Hashable, CustomStringConvertible {
    public let rawValue: UInt32

    public init(_ rawValue: UInt32) { self.rawValue = rawValue }
    public init(bigEndian bytes: some Sequence<UInt8>) { rawValue = bytes.prefix(4).reduce(0) { $0 << 8 | UInt32($1) } }

    public var bigEndianBytes: [UInt8] { withUnsafeBytes(of: rawValue.bigEndian) { Array($0) } }

    /// The key ID as eight hexadecimal digits.
    public var description: String { String(String(UInt64(rawValue) | 1 << 32, radix: 16).dropFirst()) }
}

/// A key from a key file. Each log segment and each backup object is encrypted with its own key, which is derived from this one
/// and a random salt. So no key comes near the limit of 2³² random nonces that AES-GCM allows.
public struct MasterKey: Sendable {
    public enum Purpose: String, Sendable { case log, backup, wrapping }

    public static let saltBytes = 16

    public let id: MasterKeyID
    private let digest: [UInt8]
    /// The key of backup objects in format 1, which has no derived keys. Nil for an unwrapped key.
    public let directBackupKey: AESGCMKey?

    public init(secret: String) {
        let bytes = Array(secret.utf8)
        self.init(
            digest: CryptoHash.sha256(Array("wolfscale log ".utf8), bytes),
            directBackupKey: AESGCMKey(CryptoHash.sha256(bytes)))
    }

    private init(digest: [UInt8], directBackupKey: AESGCMKey?) {
        id = MasterKeyID(bigEndian: CryptoHash.sha256(digest))
        self.digest = digest
        self.directBackupKey = directBackupKey
    }

    /// The key of log batches in format 3, which has no derived keys.
    public var directLogKey: AESGCMKey { AESGCMKey(digest) }

    public static func randomSalt() -> [UInt8] { (0..<saltBytes).map { _ in UInt8.random(in: 0 ... .max) } }

    /// HKDF-Expand (RFC 5869) with SHA-256, for one block.
    public func derive(for purpose: Purpose, salt: some Sequence<UInt8>) -> AESGCMKey {
        AESGCMKey(CryptoHash.sha256(Array("wolfscale \(purpose.rawValue) ".utf8) + salt + [1], key: digest))
    }

    /// Encrypts another key, so that it can be stored.
    public func wrap(_ other: MasterKey) -> [UInt8] { derive(for: .wrapping, salt: []).seal(other.digest) }

    /// Decrypts a stored key. Returns nil unless `wrapped` came from ``wrap(_:)`` with this key.
    public func unwrap(_ wrapped: [UInt8]) -> MasterKey? {
        (try? derive(for: .wrapping, salt: []).open(wrapped)).map { MasterKey(digest: $0, directBackupKey: nil) }
    }
}
