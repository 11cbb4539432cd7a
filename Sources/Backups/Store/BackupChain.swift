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
    /// The era in which the chain ends.
    var era: UInt64
}

/// The base backups and the archived log of one era, including those that it inherits from earlier eras.
struct BackupLineage {
    let era: UInt64
    /// The oldest first.
    private(set) var copies: [BaseBackupMetadata]
    private(set) var log: [ArchivedLogRange]
    private var gaps: [LSN]

    init(era: UInt64, _ copies: [BaseBackupMetadata], _ log: [ArchivedLogRange], _ timelines: [BackupTimeline] = []) {
        let timeline = timelines.first { $0.era == era }
        self.era = era
        (self.copies, self.log) = (copies.filter { $0.era == era }, log.filter { $0.era == era })
        gaps = timeline?.gaps ?? []
        guard let fork = timeline?.parent, fork.era < era else { return }
        let parent = BackupLineage(era: fork.era, copies, log, timelines)
        self.copies = parent.copies.filter { $0.end <= fork.lsn } + self.copies
        self.log += parent.log.compactMap { $0.truncated(after: fork.lsn) }
        gaps += parent.gaps.filter { $0 <= fork.lsn }
    }

    /// Groups the base backups into chains. A backup that lacks the log written while it was taken belongs to none.
    var chains: [BackupChain] {
        var chains: [BackupChain] = []
        for copy in copies {
            var own = log.filter { $0.last > copy.position.lsn }
            if let gap = gaps.filter({ $0 > copy.position.lsn }).min() {
                own = own.compactMap { $0.truncated(after: gap.previous) }
            }
            let end = ArchivedLogRange.end(of: own, from: copy.position.lsn)
            guard end >= copy.end else { continue }
            if chains.last?.end == end {
                chains[chains.count - 1].copies.append(copy)
            } else {
                var pieces: [ArchivedLogRange] = []
                // Two members may have stored the same entries, in pieces of different lengths.
                for piece in own.sorted() where piece.first <= end && piece.last > pieces.last?.last ?? .zero {
                    pieces.append(piece)
                }
                chains.append(BackupChain(copies: [copy], pieces: pieces, end: end, era: era))
            }
        }
        return chains
    }
}

/// A range of log entries that is archived as one object.
package struct ArchivedLogRange: Sendable, Equatable, Comparable {
    var era: UInt64
    var first: LSN
    package var last: LSN
    /// The last entry of the object, if only a part of it is used.
    var storedLast: LSN?
}

extension ArchivedLogRange {
    static let folder = "log/"

    var name: String {
        Self.folder + String(format: "%llu-%020llu-%020llu", era, first.rawValue, (storedLast ?? last).rawValue)
    }

    /// This piece without the entries after `lsn`; nil if none remain.
    func truncated(after lsn: LSN) -> ArchivedLogRange? {
        if last <= lsn { return self }
        return first > lsn ? nil : ArchivedLogRange(era: era, first: first, last: lsn, storedLast: storedLast ?? last)
    }

    init?(name: String) {
        let parts = name.dropFirst(Self.folder.count).split(separator: "-")
        guard name.hasPrefix(Self.folder), parts.count == 3, let era = UInt64(parts[0]), let first = UInt64(parts[1]),
            let last = UInt64(parts[2]), first <= last
        else { return nil }
        (self.era, self.first, self.last) = (era, LSN(first), LSN(last))
    }

    package static func < (a: ArchivedLogRange, b: ArchivedLogRange) -> Bool {
        (a.first, a.last, a.era) < (b.first, b.last, b.era)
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
