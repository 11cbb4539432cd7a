/// A protocol violation by a peer. Public errors, such as ``BinlogSourceError``, carry only its text.
package enum WireError: Error, Equatable, CustomStringConvertible {
    /// A packet announces more bytes than this phase allows.
    case packetTooLarge(bytes: Int, max: Int)
    /// A packet ends before the field, or the field has no valid value.
    case malformed(String)
    /// A packet that is not valid in this protocol phase.
    case unexpected(String)

    package var description: String {
        switch self {
        case .packetTooLarge(let bytes, let max): "a packet announces \(bytes) bytes, \(max) are allowed here"
        case .malformed(let what): "malformed \(what)"
        case .unexpected(let what): "unexpected \(what)"
        }
    }
}
