import ClusterCore
import NIOCore

/// Joins consecutive row transactions into one, so that a Galera cluster commits them with one round trip between its
/// nodes. A batch has the GTID of its last transaction, so the replica's position is always exact. (I10, decision 42)
public struct RowTransactionMerger {
    public struct Limits: Sendable, Equatable {
        public let transactionsMax: Int
        public let rowsMax: Int
        public let bytesMax: Int

        /// Batches stay small, so that the other nodes apply each within milliseconds.
        ///
        /// - Parameters:
        ///   - writeSetRowsMax: `wsrep_max_ws_rows`; 0 for no limit.
        ///   - writeSetBytesMax: `wsrep_max_ws_size`, which also counts the keys of all rows.
        public init(writeSetRowsMax: Int, writeSetBytesMax: Int) {
            transactionsMax = 256
            rowsMax = min(2_048, writeSetRowsMax > 0 ? writeSetRowsMax / 2 : .max, writeSetBytesMax / 512)
            bytesMax = min(512 << 10, writeSetBytesMax / 8)
        }
    }

    private let limits: Limits
    /// How many more transactions are sent individually before batching resumes.
    private var unbatchedCount: Int
    private var pending: [(transaction: RowOnlyTransaction, events: ByteBuffer)] = []
    private var pendingRows = 0
    private var pendingBytes = 0

    /// - Parameter isRetry: The applier has failed at this position. One batch's worth of transactions is sent
    ///   individually, so that it applies all those before the failing one.
    public init(limits: Limits, isRetry: Bool) {
        self.limits = limits
        unbatchedCount = isRetry ? limits.transactionsMax : 0
    }

    /// Takes the events of the next whole transaction. Call ``flush(to:)`` when no more are waiting.
    public mutating func append(_ events: ByteBuffer, to send: (ByteBuffer) -> Void) {
        guard unbatchedCount == 0, events.readableBytes <= limits.bytesMax / 2,
            let transaction = RowOnlyTransaction(events)
        else {
            unbatchedCount = max(0, unbatchedCount - 1)
            flush(to: send)
            return send(events)
        }
        if !fits(transaction, bytes: events.readableBytes) { flush(to: send) }
        pending.append((transaction, events))
        pendingRows += transaction.rowCount
        pendingBytes += events.readableBytes
    }

    /// Sends the pending batch. A single transaction is sent unchanged.
    public mutating func flush(to send: (ByteBuffer) -> Void) {
        guard let first = pending.first, let last = pending.last else { return }
        if pending.count == 1 {
            send(first.events)
        } else {
            var batch = ByteBufferAllocator().buffer(capacity: pendingBytes)
            // No commit id and no parallel apply: consecutive batches often change the same rows.
            let gtid = GTIDEvent.body(last.transaction.gtid, flags: .transactional)
            batch.writeEvent(first.transaction.gtidHeader, body: gtid)
            for (transaction, _) in pending { batch.writeImmutableBuffer(transaction.changes) }
            batch.writeImmutableBuffer(last.transaction.xidEvent)
            send(batch)
        }
        pending.removeAll(keepingCapacity: true)
        (pendingRows, pendingBytes) = (0, 0)
    }

    /// A batch has one domain and one server id, because `gtid_binlog_state` needs the last GTID of each such pair.
    private func fits(_ next: RowOnlyTransaction, bytes: Int) -> Bool {
        guard let last = pending.last?.transaction.gtid else { return true }
        return last.domain == next.gtid.domain && last.server == next.gtid.server
            && pending.count < limits.transactionsMax && pendingRows + next.rowCount <= limits.rowsMax
            && pendingBytes + bytes <= limits.bytesMax
    }
}

/// A transaction that only changes rows of transactional tables. It has the same effect as part of a larger
/// transaction, and a rollback leaves nothing of it.
struct RowOnlyTransaction {
    let gtid: GTID
    let gtidHeader: BinlogEventHeader
    /// The events between GTID and XID, without savepoints.
    private(set) var changes = ByteBuffer()
    private(set) var xidEvent = ByteBuffer()
    private(set) var rowCount = 0

    /// The tables of the statement that is being read, by table id.
    private var tables: [UInt64: RowImageLayout] = [:]

    private static let skipReplicationFlag: UInt16 = 0x8000
    private static let statementEndFlag: UInt16 = 0x01
    /// End of statement, `foreign_key_checks=0`, `unique_checks=0`, complete rows and `check_constraint_checks=0`: a
    /// replica sets these for each statement. A Galera node logs all writes of other nodes with `unique_checks=0`.
    private static let allowedRowFlags: UInt16 = 0x01 | 0x02 | 0x04 | 0x08 | 0x80
    /// An insert without foreign key checks and unique checks can put the whole transaction into InnoDB's bulk mode.
    private static let bulkInsertFlags: UInt16 = 0x02 | 0x04

    /// Nil unless the events decode as a transaction that only changes rows of transactional tables.
    init?(_ events: ByteBuffer) {
        var rest = events
        guard let first = rest.readEvent(), let head = GTIDEvent(header: first.header, body: first.body),
            head.flags.subtracting([.groupCommit, .allowParallel, .waited]) == .transactional
        else { return nil }
        (gtid, gtidHeader) = (head.gtid, first.header)
        changes.reserveCapacity(rest.readableBytes)
        while let event = rest.readEvent(), event.header.flags & Self.skipReplicationFlag == 0 {
            if event.header.type == .xid {
                guard rest.readableBytes == 0, tables.isEmpty, rowCount > 0 else { return nil }
                xidEvent = event.bytes
                return
            }
            guard append(event) else { return nil }
        }
        return nil
    }

    /// - Returns: false if the event rules out batching.
    private mutating func append(_ event: BinlogEvent) -> Bool {
        switch event.header.type {
        case .annotateRows: break
        case .query, .queryCompressed:
            // A savepoint has no effect unless ROLLBACK TO is logged too, and that is rejected here.
            return tables.isEmpty && QueryEvent(event.bytes)?.text.hasPrefix("SAVEPOINT ") == true
        case .tableMap:
            guard let id = TableMapEvent.id(in: event.bytes),
                let layout = event.body.withUnsafeReadableBytes({ RowImageLayout(tableMap: $0) }), !layout.mayBeSequence
            else { return false }
            tables[id] = layout
        case .writeRowsV1, .updateRowsV1, .deleteRowsV1: guard countRows(in: event) else { return false }
        default: return false
        }
        changes.writeImmutableBuffer(event.bytes)
        return true
    }

    private mutating func countRows(in event: BinlogEvent) -> Bool {
        guard let layout = TableMapEvent.id(in: event.bytes).flatMap({ tables[$0] }),
            let flags: UInt16 = event.body.getInteger(at: event.body.readerIndex + 6, endianness: .little),
            flags & ~Self.allowedRowFlags == 0,
            event.header.type != .writeRowsV1 || flags & Self.bulkInsertFlags != Self.bulkInsertFlags
        else { return false }
        let count: Int? = event.body.withUnsafeReadableBytes { body in
            RowsEventHeader(body, images: RowImageKind.of(event.header.type).count, columns: layout.columns.count)
                .flatMap {
                    $0.rowCount(in: UnsafeRawBufferPointer(rebasing: body[$0.headBytes...]), layout)
                }
        }
        guard let count else { return false }
        rowCount += count
        if flags & Self.statementEndFlag != 0 { tables.removeAll(keepingCapacity: true) }
        return true
    }
}
