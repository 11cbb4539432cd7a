import ClusterCore
import NIOCore

/// Joins consecutive row transactions into batches, which a standby site commits with one round trip between its nodes.
/// A batch has the GTID of its last transaction, so the replica's position is always exact. (I10, decision 42)
///
/// Parallel appliers get small batches while they wait for the disk, and large ones otherwise. (decision 65)
public struct RowTransactionMerger {
    public struct Limits: Sendable, Equatable {
        public static let transactionsMax: Int = 256
        public let rowsMax: Int
        public let bytesMax: Int
        /// A rollback does not undo a sequence. Only the position row keeps the replica's position exact then.
        public let includesSequences: Bool

        /// The limits for a server without Galera.
        public static let ordinaryServer = Limits(writeSetRowsMax: 0, writeSetBytesMax: .max, includesSequences: false)

        /// Batches stay small, so that the other nodes apply each within milliseconds.
        ///
        /// - Parameters:
        ///   - writeSetRowsMax: `wsrep_max_ws_rows`; 0 for no limit.
        ///   - writeSetBytesMax: `wsrep_max_ws_size`, which also counts the keys of all rows.
        public init(writeSetRowsMax: Int, writeSetBytesMax: Int, includesSequences: Bool = true) {
            rowsMax = min(2_048, writeSetRowsMax > 0 ? writeSetRowsMax / 2 : .max, writeSetBytesMax / 512)
            bytesMax = min(512 << 10, writeSetBytesMax / 8)
            self.includesSequences = includesSequences
        }
    }

    private let limits: Limits
    private var planner: BatchPlanner
    /// How many more transactions are sent individually, each after all earlier ones, before batching resumes.
    private var unbatchedCount: Int
    private var pending: [(transaction: RowOnlyTransaction, events: ByteBuffer)] = []
    private var pendingRows: Int = 0
    private var pendingBytes: Int = 0

    /// - Parameter isRetry: The applier has failed at this position. One batch's worth of transactions is sent
    ///   individually, so that it applies all those before the failing one.
    public init(limits: Limits, load: ApplierLoad = ApplierLoad(), isRetry: Bool) {
        self.limits = limits
        planner = BatchPlanner(load)
        unbatchedCount = isRetry ? Limits.transactionsMax : 0
    }

    /// The latest measurement of the replica. It shapes the batches from now on.
    public var load: ApplierLoad {
        get { planner.load }
        set { planner.load = newValue }
    }

    /// Whether the next batches are sized for parallel appliers that wait for the disk.
    public var overlapsReads: Bool { planner.overlapsReads }

    /// Takes the events of the next whole transaction. Call ``flush(to:)`` when no more are waiting.
    public mutating func append(_ events: ByteBuffer, to send: (ByteBuffer) -> Void) {
        let isAlone: Bool = unbatchedCount > 0
        if isAlone { unbatchedCount -= 1 }
        guard events.readableBytes <= limits.bytesMax / 2,
            let transaction = RowOnlyTransaction(events, findingKeys: load.threads > 0),
            limits.includesSequences || !transaction.usesSequence
        else {
            flush(to: send)
            return send(events)
        }
        if !fits(transaction, bytes: events.readableBytes) { flush(to: send) }
        pending.append((transaction, events))
        pendingRows += transaction.rowCount
        pendingBytes += events.readableBytes
        planner.add(keys: transaction.keys, mustWait: isAlone || transaction.mustWaitForEarlier)
        if isAlone || planner.isBatchComplete { flush(to: send) }
    }

    /// Sends the pending batch.
    public mutating func flush(to send: (ByteBuffer) -> Void) {
        guard let first = pending.first, let last = pending.last else { return }
        let isParallel: Bool = planner.endBatch()
        if pending.count == 1, isParallel || load.threads == 0 || first.transaction.usesSequence {
            send(first.events)
        } else {
            var batch: ByteBuffer = ByteBufferAllocator().buffer(capacity: pendingBytes)
            // Without a commit id, the flag alone decides whether the batch may start before earlier ones have committed.
            let flags: GTIDEvent.Flags = isParallel ? [.transactional, .allowParallel] : .transactional
            batch.writeEvent(first.transaction.gtidHeader, body: GTIDEvent.body(last.transaction.gtid, flags: flags))
            for (transaction, _) in pending { batch.writeImmutableBuffer(transaction.changes) }
            batch.writeImmutableBuffer(last.transaction.xidEvent)
            send(batch)
        }
        pending.removeAll(keepingCapacity: true)
        pendingRows = 0
        pendingBytes = 0
    }

    /// A batch has one domain and one server id, because `gtid_binlog_state` needs the last GTID of each such pair.
    private func fits(_ next: RowOnlyTransaction, bytes: Int) -> Bool {
        guard let last = pending.last?.transaction.gtid else { return true }
        return last.domain == next.gtid.domain && last.server == next.gtid.server
            && pendingRows + next.rowCount <= limits.rowsMax && pendingBytes + bytes <= limits.bytesMax
    }
}
