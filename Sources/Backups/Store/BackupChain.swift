import ClusterCore
import Foundation

/// Up to when the log was complete when it was last looked at: while nobody writes, the log itself does not say.
struct StoredLogEnd: Codable, Sendable, Equatable {
    var era: UInt64
    var lsn: LSN
    var time: Date

    init(era: UInt64, lsn: LSN, time: Date) {
        self.era = era
        self.lsn = lsn
        self.time = time
    }
}

/// Copies that the same log follows without a gap. Every moment from the end of the first copy to the end of the log can be restored.
package struct BackupChain: Sendable, Equatable {
    /// The oldest first; never empty.
    package var copies: [BackupRecord]
    /// The log after the first copy, in order.
    var pieces: [LogPiece]
    var end: LSN

    /// - Parameter copies: The oldest first. One without the log that was written while it was made belongs to no chain.
    static func find(_ copies: [BackupRecord], _ log: [LogPiece]) -> [BackupChain] {
        var chains: [BackupChain] = []
        for copy in copies {
            let own = log.filter { $0.era == copy.era && $0.last > copy.position.lsn }
            let end = LogPiece.end(of: own, from: copy.position.lsn)
            guard end >= copy.end else { continue }
            if let last = chains.last, last.end == end, last.copies[0].era == copy.era {
                chains[chains.count - 1].copies.append(copy)
            } else {
                chains.append(BackupChain(copies: [copy], pieces: own.filter { $0.first <= end }.sorted(), end: end))
            }
        }
        return chains
    }
}
