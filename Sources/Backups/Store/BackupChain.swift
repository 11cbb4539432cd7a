import ClusterCore
import Foundation

/// Base backups that share one gapless archived log. Every moment from the end of the first backup to the end of that
/// log can be restored.
package struct BackupChain: Sendable, Equatable {
    /// The base backups, the oldest first; never empty.
    package var copies: [BaseBackupMetadata]
    /// The log after the first copy. Each piece ends later than the one before it.
    var pieces: [ArchivedLogRange]
    var end: LSN

    /// Groups base backups, given oldest first, into chains. A backup that lacks the log written while it was taken
    /// belongs to none.
    static func find(_ copies: [BaseBackupMetadata], _ log: [ArchivedLogRange]) -> [BackupChain] {
        var chains: [BackupChain] = []
        for copy in copies {
            let own = log.filter { $0.era == copy.era && $0.last > copy.position.lsn }
            let end = ArchivedLogRange.end(of: own, from: copy.position.lsn)
            guard end >= copy.end else { continue }
            if let last = chains.last, last.end == end, last.copies[0].era == copy.era {
                chains[chains.count - 1].copies.append(copy)
            } else {
                var pieces: [ArchivedLogRange] = []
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

/// A range of log entries that is archived as one object.
struct ArchivedLogRange: Sendable, Equatable, Comparable {
    var era: UInt64
    var first: LSN
    var last: LSN
}

extension ArchivedLogRange {
    static let folder = "log/"

    var name: String { Self.folder + String(format: "%llu-%020llu-%020llu", era, first.rawValue, last.rawValue) }

    init?(name: String) {
        let parts = name.dropFirst(Self.folder.count).split(separator: "-")
        guard name.hasPrefix(Self.folder), parts.count == 3, let era = UInt64(parts[0]), let first = UInt64(parts[1]),
            let last = UInt64(parts[2]), first <= last
        else { return nil }
        (self.era, self.first, self.last) = (era, LSN(first), LSN(last))
    }

    static func < (a: ArchivedLogRange, b: ArchivedLogRange) -> Bool {
        (a.era, a.first, a.last) < (b.era, b.first, b.last)
    }

    /// How far the pieces reach from `start` on without a gap. Pieces may overlap, when two members wrote them.
    static func end(of pieces: [ArchivedLogRange], from start: LSN) -> LSN {
        var end = start
        for piece in pieces.sorted() where piece.first <= end.next { end = max(end, piece.last) }
        return end
    }

    /// The entry after which archiving resumes, so that the log has no gap from the oldest base backup on. If the
    /// missing entries are purged, the next backup is used instead.
    ///
    /// - Parameter copies: The entries at which the base backups start, ascending.
    /// - Parameter first: The first entry that the local log still has.
    static func continuation(of pieces: [ArchivedLogRange], from copies: [LSN], log first: LSN) -> LSN? {
        let ends = copies.map { end(of: pieces, from: $0) }
        return ends.first { $0.next >= first } ?? ends.last
    }
}
