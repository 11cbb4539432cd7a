import ClusterCore
import NIOCore

public enum EntryKind: UInt8, Sendable, CaseIterable {
    case noOp, membership, transaction, fragment
}

/// A fragmented transaction has one first fragment, any number of middle ones, and one last.
public enum FragmentPart: UInt8, Sendable, CaseIterable {
    case first, middle, last
}

public struct Entry: Hashable, Sendable {
    public var kind: EntryKind
    /// Which part of its transaction a fragment is; nil for other entry kinds.
    public var part: FragmentPart?
    /// The GTID of a transaction or fragment; nil for other entry kinds.
    public var gtid: GTID?
    public var source: SourcePosition?
    /// Raw binlog events (transaction, fragment), JSON (membership), nothing (no-op).
    public var body: ByteBuffer

    public init(
        kind: EntryKind, part: FragmentPart? = nil, gtid: GTID? = nil, source: SourcePosition? = nil, body: ByteBuffer
    ) {
        self.kind = kind
        self.part = part
        self.gtid = gtid
        self.source = source
        self.body = body
    }

    public static var noOp: Entry { Entry(kind: .noOp, body: ByteBuffer()) }
    public static func membership(_ json: ByteBuffer) -> Entry { Entry(kind: .membership, body: json) }
    public static func transaction(_ gtid: GTID, source: SourcePosition? = nil, events: ByteBuffer) -> Entry {
        Entry(kind: .transaction, gtid: gtid, source: source, body: events)
    }
    public static func fragment(
        _ part: FragmentPart, of gtid: GTID, source: SourcePosition? = nil, events: ByteBuffer
    ) -> Entry {
        Entry(kind: .fragment, part: part, gtid: gtid, source: source, body: events)
    }
}

/// The kind of entries in a batch. Only whole transactions share a batch; any other entry has its own.
public enum BatchKind: UInt8, Sendable, CaseIterable {
    case noOp, membership, transactions, fragmentFirst, fragmentMiddle, fragmentLast

    var entryKind: EntryKind {
        switch self {
        case .noOp: .noOp
        case .membership: .membership
        case .transactions: .transaction
        case .fragmentFirst, .fragmentMiddle, .fragmentLast: .fragment
        }
    }

    var part: FragmentPart? {
        switch self {
        case .noOp, .membership, .transactions: nil
        case .fragmentFirst: .first
        case .fragmentMiddle: .middle
        case .fragmentLast: .last
        }
    }

    /// The kind of a batch that holds `entry`; nil when the entry's kind and part do not go together.
    init?(holding entry: Entry) {
        switch (entry.kind, entry.part) {
        case (.noOp, nil): self = .noOp
        case (.membership, nil): self = .membership
        case (.transaction, nil): self = .transactions
        case (.fragment, .first?): self = .fragmentFirst
        case (.fragment, .middle?): self = .fragmentMiddle
        case (.fragment, .last?): self = .fragmentLast
        case (.noOp, _?), (.membership, _?), (.transaction, _?), (.fragment, nil): return nil
        }
    }
}

public enum CompressionCodec: UInt8, Sendable, CaseIterable {
    case none
    case lz4
}
