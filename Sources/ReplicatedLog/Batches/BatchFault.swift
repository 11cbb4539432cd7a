import ClusterCore
import Cryptography

/// Why a batch could not be decoded.
public enum BatchFault: Error, Hashable, Sendable {
    /// The input is truncated. `needed` counts from the batch's first byte.
    case incomplete(needed: Int, available: Int)
    /// Zeros where a batch should begin: unwritten space.
    case unwritten
    case badMagic(UInt32)
    case headerChecksum
    case payloadChecksum
    /// A valid header of a format that this version does not know.
    case newerVersion(UInt8)
    /// The batch exceeds the reader's size limit.
    case tooLarge(bytes: Int, limit: Int)
    /// The header's checksum is correct, but a field has an invalid value.
    case nonsense(String)
    /// The payload does not decompress to the declared size, or its entries do not fill it exactly.
    case payload(String)
    /// The batch is encrypted with a key that the log lacks.
    case unknownKey(KeyID)
    /// The batch is valid, but its LSN or term does not continue the previous batch.
    case discontinuous(expected: LSN, found: LSN, term: Term)
}

extension BatchFault: CustomStringConvertible {
    public var description: String {
        switch self {
        case .incomplete(let needed, let available): "it needs \(needed) bytes, there are \(available)"
        case .unwritten: "unwritten space"
        case .badMagic(let magic): "it begins with 0x\(String(magic, radix: 16)), which is not a batch's mark"
        case .headerChecksum: "the header's checksum is wrong"
        case .payloadChecksum: "the payload's checksum is wrong"
        case .newerVersion(let version): "batch format version \(version)"
        case .tooLarge(let bytes, let limit): "\(bytes) bytes are more than the limit of \(limit)"
        case .nonsense(let what): "a nonsensical header: \(what)"
        case .payload(let what): "a nonsensical payload: \(what)"
        case .unknownKey(let id):
            "it is encrypted with the key \(id), which is missing. Put that key back into node.encryption_key_file, or into "
                + "MariaDB's key file if it came from there"
        case .discontinuous(let expected, let found, let term):
            "LSN \(expected) should follow, but LSN \(found) of term \(term) does"
        }
    }
}
