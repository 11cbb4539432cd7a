import ClusterCore
import ReplicatedLog

/// A batch and the number under which ``BatchLedger`` knows it.
struct SimulatedBatch {
    var end: RaftLogPosition
    var first: LSN
    var id: Int
}

/// What a node's log holds, for checks: read from the log itself after every step.
struct MirroredLog {
    private(set) var base = RaftLogPosition.zero
    private(set) var batches: [SimulatedBatch] = []

    var last: LSN { batches.last?.end.lsn ?? base.lsn }
    var end: RaftLogPosition { batches.last?.end ?? base }

    mutating func append(_ batch: SimulatedBatch) { batches.append(batch) }

    /// Drops what the log no longer has, at either end.
    mutating func drop(unlike log: Log) {
        while let batch = batches.last, log.term(at: batch.end.lsn) != batch.end.term { batches.removeLast() }
        let first = log.first.previous
        guard first > base.lsn || (batches.isEmpty && first != base.lsn) else { return }
        let keep = index(after: first)
        batches.removeFirst(min(keep, batches.count))
        base = RaftLogPosition(lsn: first, term: log.term(at: first) ?? .zero)
    }

    /// The first batch that begins after `lsn`.
    func index(after lsn: LSN) -> Int {
        var low = 0
        var high = batches.count
        while low < high {
            let middle = (low + high) / 2
            if batches[middle].first <= lsn { low = middle + 1 } else { high = middle }
        }
        return low
    }

    func holds(_ position: RaftLogPosition) -> Bool {
        if position.lsn <= base.lsn { return true }
        let index = index(after: position.lsn)
        return index > 0 && batches[index - 1].end == position
    }
}
