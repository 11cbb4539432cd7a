import ClusterCore
import NIOCore

/// The in-memory tail of the log: all unwritten batches, and as many earlier ones as fit the cache.
struct WALTailCache: Sendable {
    private var batches = CircularBuffer<LogBatch>(initialCapacity: 256)
    /// The memory that the cached batches occupy.
    private(set) var bytes = 0

    /// The estimated memory overhead per cached batch.
    private static let overheadBytes = 160

    var first: LSN? { batches.first?.first }

    mutating func append(_ batch: LogBatch) {
        let kept = Self.compacted(batch)
        batches.append(kept)
        bytes += Self.cost(kept)
    }

    /// Evicts the oldest durable batches until the cache fits `bytesMax`.
    mutating func evict(through durable: LSN, bytesMax: Int) {
        while bytes > bytesMax, let oldest = batches.first, oldest.last <= durable {
            batches.removeFirst()
            bytes -= Self.cost(oldest)
        }
    }

    /// Drops the batches after `lsn`, which must be a batch boundary.
    mutating func truncate(after lsn: LSN) {
        while let newest = batches.last, newest.last > lsn {
            batches.removeLast()
            bytes -= Self.cost(newest)
        }
    }

    func batch(holding lsn: LSN) -> LogBatch? { index(of: lsn).map { batches[offset: $0] } }

    /// Returns the batch that contains `lsn` and following ones, up to `bytesMax` in total; nil on a cache miss.
    func from(_ lsn: LSN, bytesMax: Int) -> [LogBatch]? {
        guard var position = index(of: lsn) else { return nil }
        var result: [LogBatch] = []
        var size = 0
        while position < batches.count {
            let batch = batches[offset: position]
            size += batch.bytes.readableBytes
            if !result.isEmpty, size > bytesMax { break }
            result.append(batch)
            position += 1
        }
        return result
    }

    /// The total encoded size of the batches after `lsn`.
    func bytes(after lsn: LSN) -> Int {
        guard let start = index(of: lsn.next) else { return 0 }
        return (start..<batches.count).reduce(0) { $0 + batches[offset: $1].bytes.readableBytes }
    }

    func headers(after lsn: LSN) -> [LogBatchHeader] {
        guard let start = index(of: lsn.next) else { return [] }
        return (start..<batches.count).map { batches[offset: $0].header }
    }

    private func index(of lsn: LSN) -> Int? {
        guard let first = batches.first, let last = batches.last, lsn >= first.first, lsn <= last.last else {
            return nil
        }
        // Most readers want one of the newest batches, and a binary search would touch cold memory on its way there.
        for index in (max(0, batches.count - 4)..<batches.count).reversed() where batches[offset: index].first <= lsn {
            return index
        }
        return partitionPoint(batches.count) { batches[offset: $0].last < lsn }
    }

    private static func cost(_ batch: LogBatch) -> Int { batch.bytes.storageCapacity + overheadBytes }

    /// Copies a batch that is a slice of a much larger buffer, which it would otherwise keep alive.
    private static func compacted(_ batch: LogBatch) -> LogBatch {
        let size = batch.bytes.readableBytes
        guard batch.bytes.storageCapacity > 2 * size + 1024 else { return batch }
        var copy = ByteBufferAllocator().buffer(capacity: size)
        copy.writeImmutableBuffer(batch.bytes)
        return LogBatch(header: batch.header, bytes: copy)
    }
}
