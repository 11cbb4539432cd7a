import ClusterCore
import Foundation
import ReplicatedLog

/// Searches the log by the time at which transactions were committed. All calls block.
///
/// That time is when the leader appended the batch. A bridge records none for what it captured late, so the timestamps
/// of the binlog events stand in.
extension Log {
    private static let headersPerRead: Int = 1_024

    /// The last entry in `start...end` before the first transaction that was committed at `time` or later. The result
    /// may be in the middle of a batch, or of a fragmented transaction.
    ///
    /// - Returns: `start` if the next entry is that transaction, and `end` if there is none.
    func lastEntry(before time: Date, after start: LSN, through end: LSN) throws -> LSN {
        var passed: LSN = max(start, first.previous)
        while passed < end {
            let headers: [LogBatchHeader] = try headers(from: passed.next, limit: Self.headersPerRead)
            if headers.isEmpty { break }
            for header in headers where passed < end {
                if let found = try firstTransaction(in: header, after: passed, notBefore: time) {
                    return min(found.previous, end)
                }
                passed = header.last
            }
        }
        return max(start, min(passed, end))
    }

    private func firstTransaction(in header: LogBatchHeader, after start: LSN, notBefore time: Date) throws -> LSN? {
        if header.kind == .noOp || header.kind == .membership { return nil }
        if let appendedMs = header.appendedMs { return Date(milliseconds: appendedMs) >= time ? start.next : nil }
        // Only the first fragment of a transaction has a timestamp.
        guard header.kind == .transactions || header.kind == .fragmentFirst else { return nil }
        let entries: [RaftLogEntry] = try read(from: header.first, bytesMax: 1).first?.entries() ?? []
        return entries.indices.first { index in
            header.first + index > start && entries[index].eventTimeMs.map { Date(milliseconds: $0) >= time } == true
        }.map { header.first + $0 }
    }

    /// When the entry at `lsn` was committed; nil if the log does not say.
    func commitTime(at lsn: LSN) throws -> Date? {
        guard lsn >= first, let header = try headers(from: lsn, limit: 1).first else { return nil }
        if let appendedMs = header.appendedMs { return Date(milliseconds: appendedMs) }
        let entries: [RaftLogEntry] = try read(from: lsn, bytesMax: 1).first?.entries() ?? []
        return entries.dropFirst(Int(lsn - header.first)).first?.eventTimeMs.map(Date.init(milliseconds:))
    }

    /// The first transaction that is not complete at `start`, if the log has one through `end`.
    func transaction(after start: LSN, through end: LSN) throws -> (gtid: GTID, time: Date?)? {
        let lsn: LSN = try lastEntry(before: .distantPast, after: self.start(ofCopyAt: start), through: end).next
        guard lsn <= end, let batch = try read(from: lsn, bytesMax: 1).first,
            let gtid = try batch.entries().dropFirst(Int(lsn - batch.first)).first?.gtid
        else { return nil }
        return (gtid, try commitTime(at: lsn))
    }
}

extension Date {
    fileprivate init(milliseconds: UInt64) { self.init(timeIntervalSince1970: Double(milliseconds) / 1_000) }
}
