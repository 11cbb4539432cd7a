import ClusterCore
import NIOCore

/// Joins consecutive row transactions into one, so that a Galera cluster commits them with one round trip between its
/// nodes. A batch has the GTID of its last transaction, so the replica's position is always exact. (I10, decision 42)
public struct ApplyBatcher {
    /// The size limits of one batch of transactions.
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
    private var pending: [(transaction: RowTransaction, events: ByteBuffer)] = []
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
        guard unbatchedCount == 0, events.readableBytes <= limits.bytesMax / 2, let transaction = RowTransaction(events)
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
            // The GTID event has no commit id and forbids parallel apply: consecutive batches often change the same rows.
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
    private func fits(_ next: RowTransaction, bytes: Int) -> Bool {
        guard let last = pending.last?.transaction.gtid else { return true }
        return last.domain == next.gtid.domain && last.server == next.gtid.server
            && pending.count < limits.transactionsMax && pendingRows + next.rowCount <= limits.rowsMax
            && pendingBytes + bytes <= limits.bytesMax
    }
}
