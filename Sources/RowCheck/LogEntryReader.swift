import ClusterCore
import DequeModule
import ReplicatedLog

/// Reads the entries of the log in order, with few of them in memory. Blocks.
struct LogEntryReader {
    private let log: Log
    /// The entry that ``next()`` returns.
    private(set) var position: LSN
    private var entries: Deque<RaftLogEntry> = []
    /// The batches that follow ``entries``, still compressed.
    private var batches: Deque<LogBatch> = []

    private static let readBytesMax: Int = 64 << 10

    init(_ log: Log, from first: LSN) {
        self.log = log
        position = first
    }

    /// Returns nil at the end of the log.
    mutating func next() throws -> (lsn: LSN, entry: RaftLogEntry)? {
        if entries.isEmpty {
            if batches.isEmpty { batches = Deque(try log.read(from: position, bytesMax: Self.readBytesMax)) }
            guard let batch = batches.popFirst() else { return nil }
            entries = Deque(try batch.entries().dropFirst(Int(position - batch.first)))
        }
        guard let entry = entries.popFirst() else { return nil }
        return (exchange(&position, with: position.next), entry)
    }
}

extension Log {
    /// The last entry that a server at `position` is sure to have applied. Entries without a transaction count too.
    func lastEntry(appliedAt position: GTIDPosition) throws -> LSN {
        let logged: GTIDState = try state(through: last)
        var applied: LSN = first.previous
        for newest in logged.position.gtids {
            guard let held = position[newest.domain] else { continue }
            // Galera nodes may log one transaction under different server ids.
            for server in logged.gtids.filter({ $0.domain == newest.domain }).map(\.server) {
                let gtid: GTID = GTID(
                    domain: held.domain, server: server, sequence: min(held.sequence, newest.sequence))
                applied = max(applied, try locate(gtid) ?? applied)
            }
        }
        while let header = try headers(from: applied.next, limit: 1).first, [.noOp, .membership].contains(header.kind) {
            applied = header.last
        }
        return applied
    }

    /// The first entry of the last transactions in `range` that have about `bytesMax`, or of the very last one.
    func startOfTail(of range: ClosedRange<LSN>, bytesMax: Int) throws -> LSN {
        var tail: Deque<(first: LSN, bytes: Int)> = []
        var bytes: Int = 0
        var next: LSN = range.lowerBound
        while next <= range.upperBound, case let batches = try headers(from: next, limit: 256), let end = batches.last {
            for header in batches where header.first <= range.upperBound {
                tail.append((max(header.first, range.lowerBound), header.rawBytes))
                bytes += header.rawBytes
                while tail.count > 1, bytes > bytesMax { bytes -= tail.removeFirst().bytes }
            }
            next = end.last.next
        }
        return try start(ofCopyAt: (tail.first?.first ?? range.lowerBound).previous).next
    }
}
