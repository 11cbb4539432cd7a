import Cryptography
import Foundation

/// Encrypts objects on their way into a store. Without a key, objects have a checksum, so that damage is found.
///
/// An object begins with `WSBACKUP`, a byte for the format, and a byte that is 1 if it is encrypted. Its name is authenticated.
///
///     format 1, not encrypted   SHA-256, content
///     format 1, encrypted       AES-GCM's nonce, ciphertext and tag, made with the master key
///     format 2, encrypted       the master key's id, a salt, and the same, made with the derived key
struct EncryptingBackupStore: BackupStore {
    let store: any BackupStore
    /// The keys that decrypt.
    var keys: [MasterKey] = []
    /// The key that encrypts; nil writes unencrypted objects.
    var writeKey: MasterKey?
    /// Set while a member runs a release that cannot read format 2.
    var writesFormat1 = false
    /// An encrypted destination refuses unencrypted objects, because anybody with write access could have made them.
    var acceptsPlain = true
    var onPlainObject: @Sendable () -> Void = {}

    private static let magic = Array("WSBACKUP".utf8)
    private static let headerBytes = 10
    private static let saltOffset = headerBytes + 4

    func list(_ prefix: String) throws -> [String] { try store.list(prefix) }
    func has(_ name: String) throws -> Bool { try store.has(name) }
    func delete(_ name: String) throws { try store.delete(name) }
    func removeUnfinished() throws { try store.removeUnfinished() }

    func put(_ name: String, _ bytes: [UInt8]) throws {
        var object = Self.magic
        if writesFormat1, let key = writeKey?.directBackupKey {
            object += [1, 1]
            object += key.seal(bytes, at: Array(name.utf8))
        } else if let writeKey {
            let salt = MasterKey.randomSalt()
            object += [2, 1] + writeKey.id.bigEndianBytes + salt
            object += writeKey.derive(for: .backup, salt: salt).seal(bytes, at: Array(name.utf8))
        } else {
            object += [1, 0] + Self.digest(name, bytes[...])
            object += bytes
        }
        try store.put(name, object)
    }

    func get(_ name: String) throws -> [UInt8] { try open(name).bytes }

    /// The key that an object needs; nil if it is not encrypted. Format 1 does not name it, so such an object is read whole.
    func keyID(of name: String) throws -> MasterKeyID? {
        let header = try store.get(name, firstBytes: Self.saltOffset)
        if header.starts(with: Self.magic + [2, 1]) { return MasterKeyID(bigEndian: header[Self.headerBytes...]) }
        return header.starts(with: Self.magic + [1, 0]) ? nil : try open(name).key?.id
    }

    /// An object's content, and the key that decrypted it.
    func open(_ name: String) throws -> (bytes: [UInt8], key: MasterKey?, format: UInt8) {
        let object = try store.get(name)
        func unreadable(_ reason: String) -> BackupError {
            BackupError("the backup object \(name) \(reason)", isUnreadable: true)
        }
        guard object.count >= Self.headerBytes, object.starts(with: Self.magic) else {
            throw unreadable("is damaged, or not written by wolfscale. \(Self.damageAdvice)")
        }
        let content = object[Self.headerBytes...]
        switch (format: object[8], isEncrypted: object[9]) {
        case (1, 0):
            guard acceptsPlain else {
                throw unreadable(
                    """
                    is not encrypted, although this destination always was. Somebody may have replaced it: find out \
                    who can write to backup.destination before you trust its backups
                    """)
            }
            let bytes = content.dropFirst(CryptoHash.sha256Bytes)
            guard content.starts(with: Self.digest(name, bytes)) else {
                throw unreadable("is damaged. \(Self.damageAdvice)")
            }
            onPlainObject()
            return (Array(bytes), nil, 1)
        case (1, 1):
            for key in keys {
                if let bytes = try? key.directBackupKey?.open(content, at: Array(name.utf8)) { return (bytes, key, 1) }
            }
            throw unreadable("is damaged, or encrypted with a key that is missing. \(Self.missingKeyAdvice)")
        case (2, 1):
            let id = MasterKeyID(bigEndian: content)
            guard let key = keys.first(where: { $0.id == id }) else {
                var error = unreadable("is encrypted with the key \(id), which is missing. \(Self.missingKeyAdvice)")
                error.missingKey = id
                throw error
            }
            let salted = object.dropFirst(Self.saltOffset)
            let derived = key.derive(for: .backup, salt: salted.prefix(MasterKey.saltBytes))
            guard let bytes = try? derived.open(salted.dropFirst(MasterKey.saltBytes), at: Array(name.utf8)) else {
                throw unreadable("is damaged. \(Self.damageAdvice)")
            }
            return (bytes, key, 2)
        default:
            throw unreadable(
                """
                is damaged, or was written by a later release. Use the release that wrote it, or another backup from \
                `wolfscale backup list`
                """)
        }
    }

    private static let damageAdvice: String =
        """
        Check the destination's storage; `wolfscale backup list` shows the other backups, and `wolfscale backup now` \
        makes a new one
        """
    private static let missingKeyAdvice =
        "Add the key as a line of backup.encryption_key_file or node.encryption_key_file; `wolfscale restore` also takes --key-file"

    private static func digest(_ name: String, _ bytes: ArraySlice<UInt8>) -> [UInt8] {
        CryptoHash.sha256(Array(name.utf8)[...], bytes)
    }
}
