import ClusterCore
import NIOCore

public enum LogEntryKind: UInt8, Sendable, CaseIterable {
    case noOp, membership, transaction, fragment
}

/// A fragmented transaction has one first fragment, any number of middle ones, and one last.
public enum FragmentPosition: UInt8, Sendable, CaseIterable {
    case first, middle, last
}

public struct RaftLogEntry: Hashable, Sendable {
    public var kind: LogEntryKind
    /// Which part of its transaction a fragment is; nil for other entry kinds.
    public var part: FragmentPosition?
    /// The GTID of a transaction or fragment; nil for other entry kinds.
    public var gtid: GTID?
    public var source: SourceBinlogPosition?
    /// Raw binlog events (transaction, fragment), JSON (membership), nothing (no-op).
    public var body: ByteBuffer

    public init(
        kind: LogEntryKind, part: FragmentPosition? = nil, gtid: GTID? = nil, source: SourceBinlogPosition? = nil,
        body: ByteBuffer
    ) {
        self.kind = kind
        self.part = part
        self.gtid = gtid
        self.source = source
        self.body = body
    }

    /// The timestamp of a transaction's first binlog event, in milliseconds since 1970. It has whole seconds, and a
    /// client can set it.
    public var eventTimeMs: UInt64? {
        guard kind == .transaction || part == .first else { return nil }
        return body.little(UInt32.self, at: body.readerIndex).map { UInt64($0) * 1_000 }
    }

    public static var noOp: RaftLogEntry { RaftLogEntry(kind: .noOp, body: ByteBuffer()) }
    public static func membership(_ json: ByteBuffer) -> RaftLogEntry { RaftLogEntry(kind: .membership, body: json) }
    public static func transaction(_ gtid: GTID, source: SourceBinlogPosition? = nil, events: ByteBuffer)
        -> RaftLogEntry
    {
        RaftLogEntry(kind: .transaction, gtid: gtid, source: source, body: events)
    }
    public static func fragment(
        _ part: FragmentPosition, of gtid: GTID, source: SourceBinlogPosition? = nil, events: ByteBuffer
    ) -> RaftLogEntry {
        RaftLogEntry(kind: .fragment, part: part, gtid: gtid, source: source, body: events)
    }
}

/// The kind of entries in a batch. Only whole transactions share a batch; any other entry has its own.
public enum LogBatchEntryKind: UInt8, Sendable, CaseIterable {
    case noOp, membership, transactions, fragmentFirst, fragmentMiddle, fragmentLast

    var entryKind: LogEntryKind {
        switch self {
        case .noOp: .noOp
        case .membership: .membership
        case .transactions: .transaction
        case .fragmentFirst, .fragmentMiddle, .fragmentLast: .fragment
        }
    }

    var part: FragmentPosition? {
        switch self {
        case .noOp, .membership, .transactions: nil
        case .fragmentFirst: .first
        case .fragmentMiddle: .middle
        case .fragmentLast: .last
        }
    }

    /// The kind of a batch that holds `entry`; nil when the entry's kind and part do not go together.
    init?(holding entry: RaftLogEntry) {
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
