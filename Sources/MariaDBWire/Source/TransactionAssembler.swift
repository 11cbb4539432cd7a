import ClusterCore
import NIOCore

/// A transaction as the server wrote it to its binlog, or a piece of one.
public struct CapturedTransaction: Sendable, Equatable {
    public typealias Part = CapturedPartKind

    public let gtid: GTID
    public let part: Part
    /// The binlog file's name, without its folder.
    public let file: String
    /// The end in `file` of the last event that this fragment completes. Unlike `log_pos`, it is not cut to 32 bits.
    public let endOffset: UInt64
    /// The server holds this commit until ``BinlogClient/acknowledge(file:offset:)``. Only on `whole`, `last` and
    /// `incident`.
    public let ackWanted: Bool
    /// The events as the server sent them, headers and checksums included, verified. Pieces may be cut inside an event;
    /// all pieces together are the exact bytes. The first event is the GTID event; events that are not the
    /// transaction's (ROTATE, FORMAT_DESCRIPTION, GTID_LIST, checkpoints, heartbeats) are not among them.
    public let events: ByteBuffer
    /// When the read that completed this part happened.
    public let receivedAt: NIODeadline

    package init(
        gtid: GTID, part: Part, file: String, endOffset: UInt64, ackWanted: Bool, events: ByteBuffer,
        receivedAt: NIODeadline
    ) {
        self.gtid = gtid
        self.part = part
        self.file = file
        self.endOffset = endOffset
        self.ackWanted = ackWanted
        self.events = events
        self.receivedAt = receivedAt
    }

    /// Whether this is a DDL statement, or the first part of one.
    public var isDDL: Bool { (part == .whole || part == .first) && GTIDEvent(events)?.flags.contains(.ddl) == true }
}

/// Assembles the event bytes from ``BinlogDumpDecoder`` into transactions. The transactions of one read burst are
/// slices of a shared buffer, created when the burst ends.
final class TransactionAssembler {
    private struct OpenTransaction {
        let gtid: GTID
        let isStandalone: Bool
        /// How many fragments of the transaction were already emitted.
        var pieces = 0
    }
    private struct Fragment {
        let gtid: GTID
        let part: CapturedTransaction.Part
        let file: String
        let endOffset: UInt64
        let ackWanted: Bool
        let range: Range<Int>
    }

    /// The bounds for the initial capacity of a read burst's buffer.
    private static let burstBytes = 4096...65536

    let fragmentBytesMax: Int
    private(set) var file = ""
    private(set) var offset: UInt64 = 0

    private var group: OpenTransaction?
    /// The GTID of the last completed transaction.
    private var lastGTID: GTID?
    private var fragments: [Fragment] = []
    private var bytes: ByteBuffer
    /// The offset in `bytes` at which the unfinished fragment starts.
    private var start: Int
    /// The offset in `bytes` of the current event; invalid once a fragment has ended inside it.
    private var eventStart: Int
    private let allocator: ByteBufferAllocator

    init(fragmentBytesMax: Int, allocator: ByteBufferAllocator) {
        self.fragmentBytesMax = max(fragmentBytesMax, 1024)
        self.allocator = allocator
        bytes = allocator.buffer(capacity: Self.burstBytes.lowerBound)
        start = bytes.writerIndex
        eventStart = bytes.writerIndex
    }

    var isInsideTransaction: Bool { group != nil }
    var fragmentBytes: Int { bytes.writerIndex - start }

    // MARK: Events of transactions

    /// A new transaction begins with this GTID event, which is complete.
    func begin(_ event: GTIDEvent) throws(MySQLProtocolError) {
        if let group {
            throw MySQLProtocolError.unexpected("GTID \(event.gtid) before the end of \(group.gtid)")
        }
        group = OpenTransaction(gtid: event.gtid, isStandalone: event.flags.contains(.standalone))
    }

    /// Starts an event of the open transaction. Ends the current fragment first if the event would not fit.
    func beginEvent(length: Int) {
        if fragmentBytes > 0, fragmentBytes + length > fragmentBytesMax { endFragment() }
        eventStart = bytes.writerIndex
    }

    /// Appends bytes of the current event, and starts a new fragment whenever one is full.
    func append(_ part: UnsafeRawBufferPointer) {
        var rest = part[...]
        while !rest.isEmpty {
            if fragmentBytes >= fragmentBytesMax { endFragment() }
            let count = min(rest.count, fragmentBytesMax - fragmentBytes)
            bytes.writeBytes(UnsafeRawBufferPointer(rebasing: rest.prefix(count)))
            rest = rest.dropFirst(count)
        }
    }

    /// The open event's bytes; only for events that are shorter than a fragment.
    var openEvent: ByteBufferView { bytes.viewBytes(at: eventStart, length: bytes.writerIndex - eventStart)! }

    /// Finishes the current event, and the transaction if this was its last.
    func endEvent(_ header: BinlogEventHeader, ackWanted: Bool) {
        // Since MariaDB 11.4, only a transaction's first and last events have a position; they may be 4 GiB apart.
        if header.logPosition == 0 { offset += UInt64(header.length) } else { advance(to: header.logPosition) }
        guard let group, ends(group, header) else { return }
        cut(group.pieces == 0 ? .whole : .last, of: group, ackWanted: ackWanted)
        lastGTID = group.gtid
        self.group = nil
    }

    /// Reports an INCIDENT event after a transaction. Those before the start position are known, and ignored.
    func noteIncident(ackWanted: Bool) {
        guard group == nil, let lastGTID else { return }
        cut(.incident, of: OpenTransaction(gtid: lastGTID, isStandalone: false), ackWanted: ackWanted)
    }

    private func ends(_ group: OpenTransaction, _ header: BinlogEventHeader) -> Bool {
        if group.isStandalone { return header.type.endsStandaloneGroup }
        switch header.type {
        case .xid, .xaPrepare: return true
        // COMMIT and ROLLBACK events are short. A longer event may span fragments, and needs no check.
        case .query: return header.length < 512 && QueryEvent.isCommitOrRollback(openEvent)
        default: return false
        }
    }

    private func endFragment() {
        guard var group else { return }
        cut(group.pieces == 0 ? .first : .middle, of: group, ackWanted: false)
        group.pieces += 1
        self.group = group
    }

    private func cut(_ part: CapturedTransaction.Part, of group: OpenTransaction, ackWanted: Bool) {
        fragments.append(
            Fragment(
                gtid: group.gtid, part: part, file: file, endOffset: offset, ackWanted: ackWanted,
                range: start..<bytes.writerIndex))
        start = bytes.writerIndex
    }

    // MARK: Positions

    /// Continues in another binlog file. An open transaction was truncated by a server crash, and is discarded.
    func rotate(to file: String, position: UInt64) {
        abandon()
        self.file = file
        offset = position
    }

    /// Events carry the low 32 bits of their end position. No event is 4 GiB long, so the next higher number with these
    /// bits is the position.
    func advance(to logPosition: UInt32) {
        guard logPosition != 0 else { return }
        var next = offset & ~0xFFFF_FFFF | UInt64(logPosition)
        if next < offset { next += 1 << 32 }
        offset = next
    }

    func abandon() {
        guard let group else { return }
        bytes.moveWriterIndex(to: start)
        if group.pieces > 0 { cut(.abandoned, of: group, ackWanted: false) }
        self.group = nil
    }

    // MARK: Delivering a read burst

    /// Returns the transactions and fragments completed since the last call. They keep the buffer; unfinished bytes
    /// move to a new one.
    func take(now: NIODeadline) -> [CapturedTransaction] {
        guard !fragments.isEmpty else { return [] }
        let shared = bytes
        let captured = fragments.map { cut in
            CapturedTransaction(
                gtid: cut.gtid, part: cut.part, file: cut.file, endOffset: cut.endOffset, ackWanted: cut.ackWanted,
                events: shared.getSlice(at: cut.range.lowerBound, length: cut.range.count) ?? ByteBuffer(),
                receivedAt: now)
        }
        fragments.removeAll(keepingCapacity: true)
        let rest = fragmentBytes
        // Size the new buffer like the last burst, so that retaining one small transaction does not pin a large buffer.
        let capacity = min(max(start, Self.burstBytes.lowerBound), Self.burstBytes.upperBound)
        bytes = allocator.buffer(capacity: max(capacity, rest))
        if rest > 0, let slice = shared.getSlice(at: start, length: rest) { bytes.writeImmutableBuffer(slice) }
        eventStart = max(0, eventStart - start)
        start = 0
        return captured
    }
}
