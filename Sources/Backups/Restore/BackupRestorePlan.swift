import ClusterCore
import Foundation
import NIOCore
import Platform
import ReplicatedLog

/// The base backup that a restore starts from, and the archived log from there to the target.
package struct BackupRestorePlan {
    package let copy: BaseBackupMetadata
    /// The last entry that is restored.
    package let end: LSN
    /// When the last transaction was written.
    package let time: Date?
    /// The last transaction, if the log after the copy has one.
    package let gtid: GTID?
    let pieces: [ArchivedLogRange]

    /// The backups do not cover the requested time or transaction.
    struct NotRestorable: Error, CustomStringConvertible {
        /// Whether the target may be newer than the archived log, so that waiting can help.
        var isNewer = false
        var description: String
    }

    /// Finds the newest base backup that holds nothing beyond the target, and the target's position in the log.
    package static func find(_ target: RestoreTargetPoint, in catalog: BackupCatalog) throws -> BackupRestorePlan {
        let inventory = try catalog.inventory()
        let intervals = try RestorableInterval.all(inventory, in: catalog)
        guard let newest = intervals.last, let copy = newest.chain.copies.last else {
            let reason = inventory.unusable.max { $0.key < $1.key }.map { " (\($0.key): \($0.value))" } ?? ""
            throw CLIError("there is no complete backup at this destination\(reason)\(catalog.recoveryHint)")
        }
        switch target {
        case .latestAvailable: return try point(after: copy, newest.chain, catalog) { _ in true }
        case .latest:
            let point = try point(after: copy, newest.chain, catalog) { _ in true }
            // Reading the end marker again throws if the inventory skipped it as unreadable.
            if inventory.storedEnd == nil { _ = try catalog.storedEnd() }
            guard let stored = inventory.newestEntry, stored > (copy.era, point.end) else { return point }
            throw NotRestorable(
                description:
                    "a part of the stored log is missing: it reached entry \(stored.lsn), but can be restored only to entry "
                    + "\(point.end), of \(RestoreTimeFormat.show(newest.until)). To restore without the later transactions, add "
                    + "--allow-incomplete\(catalog.recoveryHint)")
        case .time(let time):
            guard let interval = intervals.last(where: { $0.contains(time) }),
                let copy = interval.chain.copies.last(where: { $0.sinceTime <= time })
            else { throw missing(time, intervals) }
            return try point(after: copy, interval.chain, catalog) { $0.time.map { $0 <= time } ?? true }
        case .gtid(let gtid):
            for interval in intervals.reversed() {
                for copy in interval.chain.copies.reversed() {
                    if let point = try point(at: gtid, after: copy, interval.chain, catalog) { return point }
                }
            }
            throw missing(gtid, intervals)
        }
    }

    private static func missing(_ time: Date, _ intervals: [RestorableInterval]) -> NotRestorable {
        let before = intervals.last { $0.until < time }.map { RestoreTimeFormat.show($0.until) }
        let after = intervals.first { $0.since > time }.map { RestoreTimeFormat.show($0.since) }
        let near = [before, after].compactMap { $0 }.joined(separator: " and ")
        return NotRestorable(
            isNewer: after == nil,
            description:
                "the backups do not have \(RestoreTimeFormat.show(time)). The nearest moments that can be restored are \(near)"
        )
    }

    private static func missing(_ gtid: GTID, _ intervals: [RestorableInterval]) -> NotRestorable {
        let texts = intervals.map { "\(RestoreTimeFormat.show($0.since)) to \(RestoreTimeFormat.show($0.until))" }
        return NotRestorable(
            isNewer: true,
            description:
                "the backups do not have the transaction \(gtid). They reach from \(texts.joined(separator: ", and from "))"
        )
    }

    // MARK: Finding the target in the archived log

    /// The restore point after the last batch that satisfies `belongs`, which must also hold for all earlier batches.
    private static func point(
        after copy: BaseBackupMetadata, _ chain: BackupChain, _ catalog: BackupCatalog, _ belongs: (LogBatch) -> Bool
    ) throws -> BackupRestorePlan {
        let pieces = chain.pieces.filter { $0.last > copy.position.lsn }
        var known: [Int: [LogBatch]] = [:]
        func batches(_ index: Int) throws -> [LogBatch] {
            if let batches = known[index] { return batches }
            let batches = try catalog.batches(pieces[index]).filter {
                $0.last > copy.position.lsn && $0.last <= chain.end
            }
            known = [index: batches]
            return batches
        }
        // The log may have gigabytes, so only the pieces around the target are read.
        var (low, high) = (0, pieces.count)
        while low < high {
            let middle = (low + high) / 2
            if let first = try batches(middle).first, !belongs(first) { high = middle } else { low = middle + 1 }
        }
        let last = low > 0 ? try batches(low - 1).last(where: belongs) : nil
        return BackupRestorePlan(
            copy: copy, end: max(last?.last ?? copy.position.lsn, copy.end), time: last?.time ?? copy.endTime,
            gtid: last.flatMap { $0.gtid(at: $0.last) }, pieces: pieces)
    }

    /// Nil when the transaction is not in the log after the copy.
    private static func point(
        at gtid: GTID, after copy: BaseBackupMetadata, _ chain: BackupChain, _ catalog: BackupCatalog
    ) throws -> BackupRestorePlan? {
        let pieces = chain.pieces.filter { $0.last > copy.position.lsn }
        if copy.endState.position[gtid.domain] == gtid {
            return BackupRestorePlan(copy: copy, end: copy.end, time: copy.endTime, gtid: gtid, pieces: pieces)
        }
        // Transactions that the base backup may already contain cannot be undone.
        if copy.endState.position.covers(gtid) { return nil }
        for piece in pieces where piece.last > copy.end {
            for batch in try catalog.batches(piece) where batch.last > copy.end {
                // A fragmented transaction commits with its last fragment.
                guard batch.kind == .transactions || batch.kind == .fragmentLast else { continue }
                let entries = (0..<batch.count).map { batch.first + $0 }
                if let lsn = entries.first(where: { batch.gtid(at: $0) == gtid }) {
                    return BackupRestorePlan(copy: copy, end: lsn, time: batch.time, gtid: gtid, pieces: pieces)
                }
            }
        }
        return nil
    }
}

extension BackupCatalog {
    /// Advice to append to an error about missing backup objects.
    package var recoveryHint: String {
        store.store is S3BackupStore
            ? ". In a versioned bucket, --include-deleted also finds objects that were deleted" : ""
    }

    /// The batches of a piece of the log, verified.
    func batches(_ piece: ArchivedLogRange) throws -> [LogBatch] {
        var bytes = ByteBuffer(bytes: try get(piece))
        var batches: [LogBatch] = []
        while bytes.readableBytes > 0 {
            batches.append(try LogBatch(parsing: &bytes, bytesMax: ReplicatedLog.batchBytesMax))
        }
        guard batches.last?.last == piece.last else {
            throw BackupError("\(piece.name) is damaged: it lacks its last entries", isUnreadable: true)
        }
        return batches
    }
}

/// A time range in which every moment can be restored. `backup list`, the status, the metrics and `restore` all use it.
package struct RestorableInterval: Sendable {
    package let chain: BackupChain
    /// The start of the interval. Both bounds are whole seconds.
    package let since: Date
    package let until: Date

    var sinceText: String { since.formatted(.iso8601) }
    var untilText: String { until.formatted(.iso8601) }

    func contains(_ time: Date) -> Bool { since <= time && time <= until }

    /// The restorable intervals of a backup destination, the oldest first.
    package static func all(_ inventory: BackupInventory, in catalog: BackupCatalog) throws -> [RestorableInterval] {
        try inventory.chains.map { chain in
            var until = chain.copies[0].sinceTime
            if let piece = chain.pieces.last(where: { $0.last == chain.end }),
                let last = try ifReadable({ try catalog.batches(piece).last?.time })
            {
                until = max(until, last)
            }
            if let stored = inventory.storedEnd, stored.era == chain.copies[0].era, stored.lsn <= chain.end {
                until = max(until, stored.time)
            }
            return RestorableInterval(
                chain: chain, since: chain.copies[0].sinceTime,
                until: Date(timeIntervalSince1970: until.timeIntervalSince1970.rounded(.down)))
        }
    }
}

extension LogBatch {
    /// When the leader appended this batch.
    var time: Date? { header.appendedMs.map { Date(timeIntervalSince1970: Double($0) / 1_000) } }
}
