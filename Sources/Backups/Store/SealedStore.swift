import Cryptography
import Foundation

/// Encrypts objects on their way into a store. Without a key, objects have a checksum, so that damage is found.
///
/// An object is: `WSBACKUP`, a byte for the release of this form, a byte for encrypted or not, then AES-GCM's nonce, ciphertext and
/// tag, or the SHA-256 of the content and the content. The object's name belongs to what is verified.
struct SealedStore: BackupStore {
    private let store: any BackupStore
    private let key: SealingKey?
    /// What older objects may be encrypted with.
    private let earlier: [SealingKey]
    private let acceptsPlain: Bool

    private static let magic = Array("WSBACKUP".utf8)
    private static let version: UInt8 = 1
    private static let headerBytes = 10

    /// - Parameters:
    ///   - secret: The content of a key file; nil: not encrypted.
    ///   - earlier: Further keys, which only read.
    ///   - acceptsPlain: Whether objects may be without encryption although there is a key.
    init(
        _ store: any BackupStore, secret: String?, earlier: [String] = [], acceptsPlain: Bool = false
    ) throws(BackupError) {
        self.store = store
        let secret = secret?.trimmingCharacters(in: .whitespacesAndNewlines)
        if let secret, secret.utf8.count < 32 {
            throw BackupError("the key file has less than 32 characters; make one with: openssl rand -hex 32")
        }
        key = secret.map(Self.key)
        self.earlier = earlier.map(Self.key)
        self.acceptsPlain = acceptsPlain
    }

    func has(_ name: String) throws -> Bool { try store.has(name) }
    func removeUnfinished() throws { try store.removeUnfinished() }

    func put(_ name: String, _ bytes: [UInt8]) throws {
        var object = Self.magic + [Self.version, key == nil ? 0 : 1]
        if let key {
            object += key.seal(bytes, at: Array(name.utf8))
        } else {
            object += Self.digest(name, bytes[...])
            object += bytes
        }
        try store.put(name, object)
    }

    func get(_ name: String) throws -> [UInt8] {
        let object = try store.get(name)
        guard object.count >= Self.headerBytes, Array(object.prefix(Self.magic.count)) == Self.magic else {
            throw BackupError("\(name) is damaged, or not written by wolfscale")
        }
        guard object[8] == Self.version else {
            throw BackupError("\(name) was written by a later release; use that one")
        }
        let content = object[Self.headerBytes...]
        guard key == nil || acceptsPlain || object[9] == 1 else {
            throw BackupError("\(name) is not encrypted, although there is a key. To accept it, leave the key out")
        }
        guard object[9] == 1 else {
            let digest = content.prefix(Digest.sha256Bytes)
            let bytes = content.dropFirst(Digest.sha256Bytes)
            guard Array(digest) == Self.digest(name, bytes) else { throw BackupError("\(name) is damaged") }
            return Array(bytes)
        }
        guard let key else {
            throw BackupError(
                "\(name) is encrypted: set backup.encryption_key_file or node.encryption_key_file, or use --key-file")
        }
        for key in [key] + earlier {
            do { return try key.open(content, at: Array(name.utf8)) } catch { continue }
        }
        throw BackupError("\(name) cannot be decrypted: the key is another one, or the object is damaged")
    }

    private static func key(_ secret: String) -> SealingKey {
        SealingKey(Digest.sha256(Array(secret.utf8)))
    }

    func list(_ prefix: String) throws -> [String] { try store.list(prefix) }
    func delete(_ name: String) throws { try store.delete(name) }

    private static func digest(_ name: String, _ bytes: ArraySlice<UInt8>) -> [UInt8] {
        Digest.sha256(Array(name.utf8)[...], bytes)
    }
}
