import ClusterCore
import Foundation

/// The contents of a backup destination, on which listing, restoring and pruning are based.
package struct BackupInventory: Sendable {
    /// The copies with a readable record, the oldest first.
    package var copies: [BaseBackupMetadata] = []
    /// The ids of those copies that lack a part.
    var incomplete: Set<String> = []
    /// Why the record of a copy cannot be read, by its id.
    package var unreadable: [String: String] = [:]
    /// The ids of copies without a record.
    var unfinished: [String] = []
    var log: [ArchivedLogRange] = []
    var storedEnd: ArchivedLogEnd?
    var timelines: [BackupTimeline] = []

    /// The chains of all eras, the oldest first. A copy from before a bridge's forced failover is in several.
    var chains: [BackupChain] {
        Set(copies.map(\.era) + timelines.map(\.era)).sorted().flatMap { lineage(of: $0).chains }
    }

    /// The copies that have all their parts and their log.
    package var usable: [BaseBackupMetadata] {
        let ids = Set(chains.flatMap(\.copies).map(\.id))
        return copies.filter { ids.contains($0.id) }
    }

    func lineage(of era: UInt64) -> BackupLineage {
        BackupLineage(era: era, copies.filter { !incomplete.contains($0.id) }, log, timelines)
    }

    /// Why a copy cannot be restored, by its id.
    package var unusable: [String: String] {
        let usable = Set(usable.map(\.id))
        return copies.filter { !usable.contains($0.id) }.reduce(into: unreadable) { reasons, copy in
            reasons[copy.id] = "a part of \(incomplete.contains(copy.id) ? "its data" : "the log") is missing"
        }
    }

    /// The newest log entry that is known to have been archived, even if its piece is missing.
    var newestEntry: (era: UInt64, lsn: LSN)? {
        var known: [(era: UInt64, lsn: LSN)] = log.map { ($0.era, $0.last) } + copies.map { ($0.era, $0.end) }
        if let storedEnd { known.append((storedEnd.era, storedEnd.lsn)) }
        return known.max(by: <)
    }
}

extension BackupCatalog {
    /// Lists the destination in the reverse order of writing, so that every referenced object is found while backups
    /// continue.
    package func inventory() throws -> BackupInventory {
        var inventory = BackupInventory(storedEnd: try ifReadable(storedEnd))
        let names = Set(try store.list("copies/"))
        let ids = names.map { $0.split(separator: "/") }.filter { $0.count > 2 }.map { String($0[1]) }
        for id in Set(ids).sorted() {
            let name = Self.recordName(id)
            guard try names.contains(name) || store.has(name) else {
                inventory.unfinished.append(id)
                continue
            }
            do {
                let record = try JSONDecoder().decode(BaseBackupMetadata.self, from: Data(try store.get(name)))
                inventory.copies.append(record)
                let parts = stride(from: 1, through: record.parts, by: 1).map(copy(id).name)
                // The copy may have been finished since the listing.
                if !names.isSuperset(of: parts), try !Set(store.list("copies/\(id)/")).isSuperset(of: parts) {
                    inventory.incomplete.insert(id)
                }
            } catch let error as BackupError where error.isUnreadable {
                inventory.unreadable[id] = error.description
            }
        }
        // Backups are ordered by log position, because their ids come from the members' clocks, which may be wrong.
        inventory.copies.sort { ($0.era, $0.position.lsn, $0.id) < ($1.era, $1.position.lsn, $1.id) }
        inventory.log = try store.list(ArchivedLogRange.folder).compactMap { ArchivedLogRange(name: $0) }.sorted()
        if inventory.copies.contains(where: { $0.site != nil }) { inventory.timelines = try timelines() }
        return inventory
    }

    // MARK: Deleting

    /// Deletes unfinished copies, copies that `keep` newer restorable ones replace, and the log that only those needed.
    ///
    /// Nothing is deleted because something else is absent from a listing: each deletion rests on objects that were seen.
    ///
    /// - Parameter current: The id of the copy in progress. An unfinished one that was begun later is another member's.
    func prune(keep: Int, current: String) throws {
        try store.removeUnfinished()
        let inventory = try inventory()
        for id in inventory.unfinished where try id < current && !store.has(Self.recordName(id)) { try delete(id) }

        let kept = inventory.usable.suffix(keep)
        guard kept.count == keep, let oldest = kept.first else { return }
        for copy in inventory.copies.prefix(while: { $0.id != oldest.id }) { try delete(copy.id) }
        let replaced = inventory.unreadable.keys.filter { id in kept.allSatisfy { id < $0.id } }
        for id in replaced { try delete(id) }
        // The log is kept while unreadable backups remain: their key may turn up, and which log they need is unknown.
        guard replaced.count == inventory.unreadable.count else { return }
        for piece in inventory.log where (piece.era, piece.last) <= (oldest.era, oldest.position.lsn) {
            try store.delete(piece.name)
        }
    }

    /// Deletes a copy that an administrator names.
    ///
    /// - Parameter evenTheLast: Whether no restorable copy need remain.
    package func delete(_ id: String, evenTheLast: Bool) throws {
        let inventory = try inventory()
        // Only a listed id is accepted: other text could name the folder of all backups, or a path outside it.
        guard (inventory.copies.map(\.id) + inventory.unreadable.keys + inventory.unfinished).contains(id) else {
            throw BackupError("there is no backup `\(id)`; see `wolfscale backup list`")
        }
        let hasOther = inventory.usable.contains { $0.id != id }
        guard evenTheLast || hasOther || inventory.unfinished.contains(id) else {
            throw BackupError(
                "\(id) is the only backup, or no other can be restored. Run `wolfscale backup now` first, or add --yes")
        }
        try delete(id)
    }

    /// Deletes a backup's record first, so that no reader mistakes the remaining parts for a complete backup.
    private func delete(_ id: String) throws {
        try store.delete(Self.recordName(id))
        for name in try store.list("copies/\(id)/") { try store.delete(name) }
    }
}
