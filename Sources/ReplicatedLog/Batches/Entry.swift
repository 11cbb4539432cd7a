import ClusterCore
import NIOCore

public enum EntryKind: UInt8, Sendable, CaseIterable {
    case noOp, membership, transaction, fragment
}

/// Which part of its transaction a fragment is. A fragmented transaction has one first, any number of middles, one
/// last.
public enum FragmentPart: UInt8, Sendable, CaseIterable {
    case first, middle, last
}

/// One entry of the replicated log.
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
