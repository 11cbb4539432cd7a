import ClusterCore
import Foundation
import NIOPosix
import ReplicatedLog

/// The last answer to the question when the first transaction after an entry was appended.
struct AppendTimeLookup {
    var found: (after: LSN, appendedMs: UInt64?, at: ContinuousClock.Instant)?
    var isInFlight = false
}

extension Consensus {
    /// Seconds since the leader appended the first committed transaction after `lsn`; nil if there is none, or its time is unknown.
    ///
    /// This compares the clocks of two hosts, and the log is read in the background, so it suits a lag of many seconds only.
    package func ageOfTransaction(after lsn: LSN) -> Double? {
        guard lsn < raft.committed else { return nil }
        if appendTime.found?.after != lsn || appendTime.found?.appendedMs == nil { lookUpAppendTime(after: lsn) }
        guard let found = appendTime.found, found.after == lsn || ContinuousClock.now - found.at < .seconds(2),
            let appendedMs = found.appendedMs
        else { return nil }
        return max(0, Date().timeIntervalSince1970 - Double(appendedMs) / 1_000)
    }

    private func lookUpAppendTime(after lsn: LSN) {
        guard !appendTime.isInFlight else { return }
        appendTime.isInFlight = true
        let (log, committed) = (log, raft.committed)
        Task {
            let headers = try? await threads.runIfActive { try log.headers(from: max(lsn.next, log.first), limit: 16) }
            let first = headers?.first { $0.kind != .noOp && $0.kind != .membership && $0.first <= committed }
            appendTime = AppendTimeLookup(found: (lsn, first?.appendedMs, .now))
        }
    }
}
