import ClusterCore
import Foundation

/// How far the log is stored. It reveals missing pieces at the end, and extends the restorable time while nobody writes.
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
    /// The log after the first copy. Each piece ends later than the one before it.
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
                var pieces: [LogPiece] = []
                // Two members may have stored the same entries, in pieces of different lengths.
                for piece in own.sorted() where piece.first <= end && piece.last > pieces.last?.last ?? .zero {
                    pieces.append(piece)
                }
                chains.append(BackupChain(copies: [copy], pieces: pieces, end: end))
            }
        }
        return chains
    }
}
