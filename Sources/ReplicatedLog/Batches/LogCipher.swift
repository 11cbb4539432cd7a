import ClusterCore
import Cryptography
import NIOCore
import Synchronization

/// The keys of a log's files. Transactions are encrypted by AES-256-GCM on their way to the disk.
///
/// Members exchange unencrypted batches inside TLS, so each host may have its own keys, or none.
public final class LogCipher: Sendable {
    private let state = Mutex<(active: MasterKey?, known: [MasterKeyID: MasterKey])>((nil, [:]))

    /// - Parameter active: The key that encrypts new entries; nil leaves them unencrypted.
    /// - Parameter others: Keys used only for decryption.
    public init(active: MasterKey?, others: [MasterKey] = []) { update(active: active, others: others) }

    /// Changes the active key of an open log. Earlier keys continue to decrypt.
    public func update(active: MasterKey?, others: [MasterKey]) {
        state.withLock { state in
            state.active = active
            for case let key? in [active] + others { state.known[key.id] = key }
        }
    }

    var active: MasterKey? { state.withLock { $0.active } }

    func knows(_ id: MasterKeyID) -> Bool { state.withLock { $0.known[id] != nil } }

    /// Decrypts a stored batch.
    func open(_ batch: LogBatch) throws(LogBatchDecodingError) -> LogBatch {
        guard let id = batch.keyID, let encryption = batch.header.encryption else { return batch }
        guard let master = state.withLock({ $0.known[id] }) else { throw .unknownKey(id) }
        let plain = batch.withPayload { payload in
            let key =
                switch encryption {
                case .masterKey: master.directLogKey
                case .segmentKey:
                    master.derive(for: .log, salt: payload[WALEncryptionFormat.idBytes..<encryption.prefixBytes])
                }
            return key.open(
                UnsafeRawBufferPointer(rebasing: payload[encryption.prefixBytes...]), at: batch.header.associatedData)
        }
        guard let plain else { throw .payload("it cannot be decrypted, although its key is known") }
        return batch.replacing(payload: ByteBuffer(bytes: plain), encryption: nil)
    }
}

/// How a stored payload is encrypted. The raw value is the batch's format version.
enum WALEncryptionFormat: UInt8, Sendable {
    /// Encrypted directly with the master key. Only earlier releases write this format.
    case masterKey = 3
    case segmentKey = 4

    static let idBytes = 4

    /// The bytes before the nonce: the master key's id, and the salt of a derived key.
    var prefixBytes: Int { Self.idBytes + (self == .segmentKey ? MasterKey.saltBytes : 0) }
    var addedBytes: Int { prefixBytes + AESGCMKey.addedBytes }
}

/// A derived key that encrypts batches of one segment.
struct SegmentEncryptionKey {
    let masterID: MasterKeyID
    private let salt = MasterKey.randomSalt()
    private let key: AESGCMKey

    init(_ master: MasterKey) {
        masterID = master.id
        key = master.derive(for: .log, salt: salt)
    }

    func seal(_ batch: LogBatch) -> LogBatch {
        guard batch.kind.holdsRows else { return batch }
        var sealed = ByteBuffer()
        sealed.reserveCapacity(batch.header.storedBytes + WALEncryptionFormat.segmentKey.addedBytes)
        sealed.writeInteger(masterID.rawValue, endianness: .little)
        sealed.writeBytes(salt)
        batch.withPayload { payload in
            let length = payload.count + AESGCMKey.addedBytes
            _ = sealed.writeWithUnsafeMutableBytes(minimumWritableBytes: length) { space in
                key.seal(payload, at: batch.header.associatedData, into: space)
                return length
            }
        }
        return batch.replacing(payload: sealed, encryption: .segmentKey)
    }
}

extension LogBatchEntryKind {
    /// Whether batches of this kind contain user data. No-ops and memberships do not, and are never encrypted.
    var holdsRows: Bool {
        switch self {
        case .noOp, .membership: false
        case .transactions, .fragmentFirst, .fragmentMiddle, .fragmentLast: true
        }
    }
}

extension LogBatch {
    /// The master key that decrypts this batch; nil if it is not encrypted.
    var keyID: MasterKeyID? {
        guard header.encryption != nil else { return nil }
        return bytes.little(UInt32.self, at: bytes.readerIndex + header.headerBytes).map(MasterKeyID.init)
    }

    fileprivate func withPayload<Result>(_ body: (UnsafeRawBufferPointer) throws -> Result) rethrows -> Result {
        try bytes.withUnsafeReadableBytes {
            try body(UnsafeRawBufferPointer(rebasing: $0.dropFirst(header.headerBytes)))
        }
    }

    func replacing(payload: ByteBuffer, encryption: WALEncryptionFormat?) -> LogBatch {
        LogBatch(header, capacity: payload.readableBytes) { header, bytes in
            header.encryption = encryption
            bytes.writeImmutableBuffer(payload)
        }
    }
}

extension LogBatchHeader {
    /// The batch's LSN and term, authenticated with its ciphertext so that swapped payloads are detected.
    fileprivate var associatedData: [UInt8] {
        withUnsafeBytes(of: (first.rawValue.littleEndian, term.rawValue.littleEndian)) { Array($0) }
    }
}
