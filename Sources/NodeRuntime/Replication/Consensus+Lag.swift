import ClusterCore
import Foundation
import ReplicatedLog

extension Consensus {
    /// Seconds since the leader appended the first committed transaction after `lsn`; nil if there is none, or its time is unknown.
    ///
    /// This compares the clocks of two hosts, so it suits a lag of many seconds only.
    package func ageOfTransaction(after lsn: LSN) -> Double? {
        guard lsn < raft.committed, let headers = try? log.headers(from: max(lsn.next, log.first), limit: 16),
            let first = headers.first(where: { $0.kind != .noOp && $0.kind != .membership }),
            first.first <= raft.committed, let appendedMs = first.appendedMs
        else { return nil }
        return max(0, Date().timeIntervalSince1970 - Double(appendedMs) / 1_000)
    }
}
