/// Identifies a master key in stored data and in messages. It reveals nothing about the key.
public struct KeyID: Sendable, Hashable, CustomStringConvertible {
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

    public let id: KeyID
    private let digest: [UInt8]
    /// The key of backup objects in format 1, which has no derived keys. Nil for an unwrapped key.
    public let directBackupKey: SealingKey?

    public init(secret: String) {
        let bytes = Array(secret.utf8)
        self.init(
            digest: Digest.sha256(Array("wolfscale log ".utf8), bytes),
            directBackupKey: SealingKey(Digest.sha256(bytes)))
    }

    private init(digest: [UInt8], directBackupKey: SealingKey?) {
        id = KeyID(bigEndian: Digest.sha256(digest))
        self.digest = digest
        self.directBackupKey = directBackupKey
    }

    /// The key of log batches in format 3, which has no derived keys.
    public var directLogKey: SealingKey { SealingKey(digest) }

    public static func randomSalt() -> [UInt8] { (0..<saltBytes).map { _ in UInt8.random(in: 0 ... .max) } }

    /// HKDF-Expand (RFC 5869) with SHA-256, for one block.
    public func derive(for purpose: Purpose, salt: some Sequence<UInt8>) -> SealingKey {
        SealingKey(Digest.sha256(Array("wolfscale \(purpose.rawValue) ".utf8) + salt + [1], key: digest))
    }

    /// Encrypts another key, so that it can be stored.
    public func wrap(_ other: MasterKey) -> [UInt8] { derive(for: .wrapping, salt: []).seal(other.digest) }

    /// Decrypts a stored key. Returns nil unless `wrapped` came from ``wrap(_:)`` with this key.
    public func unwrap(_ wrapped: [UInt8]) -> MasterKey? {
        (try? derive(for: .wrapping, salt: []).open(wrapped)).map { MasterKey(digest: $0, directBackupKey: nil) }
    }
}
