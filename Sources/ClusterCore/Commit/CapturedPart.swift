/// The kind of item that the binlog capture has read: a whole transaction, a fragment or a marker.
public enum CapturedPart: Sendable, Hashable {
    /// A complete transaction.
    case whole
    /// A large transaction comes as `first`, any number of `middle`, `last`, with the same GTID and with nothing between.
    case first, middle, last
    /// The server died while writing the transaction and never committed it, so its fragments are void. Carries no
    /// events.
    case abandoned
    /// A binlog incident: the server could not log all changes of the previous transaction, which has the same GTID.
    /// This happens with non-transactional tables. Carries no events.
    case incident

    public var endsTransaction: Bool { self == .whole || self == .last }
}

/// Binlog coordinates at the primary that wrote a transaction: where the transaction ends.
public struct SourcePosition: Hashable, Sendable {
    /// The binlog's base name, at most 255 bytes of UTF-8.
    public var file: String
    public var offset: UInt64

    public init(file: String, offset: UInt64) {
        self.file = file
        self.offset = offset
    }
}
