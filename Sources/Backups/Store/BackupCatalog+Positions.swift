import ClusterCore
import ReplicatedLog

/// Which physical backups of a Galera node have proved their position, and the log with which the others can.
/// (decision 60)
extension BackupCatalog {
    /// The restorable backups that may lack rows, because nothing has compared them with the log. The oldest is first.
    package func unprovenCopies(in inventory: BackupInventory) throws -> [BaseBackupMetadata] {
        let candidates: [BaseBackupMetadata] = inventory.usable.filter {
            $0.site?.isPhysical == true && $0.site?.hasProvenPosition != true
        }
        if candidates.isEmpty { return [] }
        let proven: [String] = try provenPositions()
        return candidates.filter { !proven.contains($0.id) }
    }

    /// Records a proof from after the backup was made. The backup's own record keeps its key, and is never rewritten.
    package func recordProvenPosition(of copy: BaseBackupMetadata, in inventory: BackupInventory) throws {
        let kept: [String] = try provenPositions().filter(inventory.copies.map(\.id).contains)
        try save(kept + [copy.id], as: Self.positionsName)
    }

    private func provenPositions() throws -> [String] { try ifReadable { try load(Self.positionsName) } ?? [] }

    /// The archived log around the end of a backup. Blocks.
    ///
    /// - Returns: The entry after the backup, and a function that returns those that were logged during the backup, from
    ///   the newest backwards.
    package func entries(around copy: BaseBackupMetadata, in inventory: BackupInventory) throws -> (
        next: RaftLogEntry?, previous: () throws -> RaftLogEntry?
    ) {
        let pieces: [ArchivedLogRange] = inventory.chains.first { $0.copies.contains(copy) }?.pieces ?? []
        func read(_ wanted: ClosedRange<LSN>) throws -> (first: LSN, entries: [RaftLogEntry])? {
            guard let piece = pieces.first(where: { $0.first <= wanted.upperBound && wanted.upperBound <= $0.last })
            else { return nil }
            var entries: [RaftLogEntry] = []
            for batch in try batches(piece) where wanted.overlaps(batch.first...batch.last) {
                entries += try batch.entries().enumerated().filter { wanted.contains(batch.first + $0.offset) }
                    .map(\.element)
            }
            return (piece.first, entries)
        }
        var end: LSN = copy.end
        var pending: [RaftLogEntry] = []
        func previous() throws -> RaftLogEntry? {
            while pending.isEmpty, end > copy.position.lsn, let part = try read(copy.position.lsn.next...end) {
                pending = part.entries
                end = part.first.previous
            }
            return pending.popLast()
        }
        return (try read(copy.end.next...copy.end.next)?.entries.first, previous)
    }
}

extension BaseBackupMetadata {
    /// The warning for backups that ``BackupCatalog/unprovenCopies(in:)`` returns; nil if there are none.
    package static func warning(forUnproven copies: [BaseBackupMetadata]) -> String? {
        if copies.isEmpty { return nil }
        return """
            these physical backups have not proved their position, and may lack rows: \
            \(copies.map(\.id).joined(separator: ", ")). To test them, run `wolfscale backup check`
            """
    }
}
