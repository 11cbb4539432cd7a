import ClusterCore
import Foundation
import Logging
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
    private let chain: BackupChain

    package var pieces: [ArchivedLogRange] { chain.pieces.filter { $0.last > copy.position.lsn } }
    var era: UInt64 { chain.era }

    private init(_ copy: BaseBackupMetadata, _ chain: BackupChain, end: LSN, time: Date?, gtid: GTID?) {
        (self.copy, self.chain, self.end, self.time, self.gtid) = (copy, chain, end, time, gtid)
    }

    /// The backups do not cover the requested time or transaction.
    struct NotRestorable: Error, CustomStringConvertible {
        /// Whether the target may be newer than the archived log, so that waiting can help.
        var isNewer = false
        var description: String
    }

    /// Finds the newest base backup that holds nothing beyond the target, and the target's position in the log.
    ///
    /// - Parameter skipped: The transactions that will not be replayed. The base backup must not have them either.
    package static func find(_ target: RestoreTargetPoint, without skipped: Set<GTID> = [], in catalog: BackupCatalog)
        throws -> BackupRestorePlan
    {
        let newest: BackupRestorePlan = try fromNewestCopy(target, in: catalog)
        if skipped.isEmpty { return newest }
        let chain: BackupChain = newest.chain
        let candidates: [BaseBackupMetadata] = chain.copies.filter { $0.end <= newest.copy.end }
        guard let copy = candidates.last(where: { !skipped.contains(where: $0.endState.position.covers) }) else {
            throw CLIError(
                "--skip-gtid needs a backup from before that transaction, and all usable backups are later. Restore "
                    + "without --skip-gtid; `wolfscale backup list` shows the backups"
            )
        }
        for gtid in skipped {
            let found: LSN? = try firstTransaction(after: copy, chain, catalog) { $0 == gtid }?.lsn
            guard let found, found <= newest.end else {
                throw CLIError(
                    "cannot skip \(gtid): it is not in the log between the backup and the moment to restore. Correct "
                        + "--skip-gtid, or leave it out")
            }
        }
        return BackupRestorePlan(copy, chain, end: newest.end, time: newest.time, gtid: newest.gtid)
    }

    private static func fromNewestCopy(_ target: RestoreTargetPoint, in catalog: BackupCatalog) throws
        -> BackupRestorePlan
    {
        let inventory = try catalog.inventory()
        let intervals = try RestorableInterval.all(inventory, in: catalog)
        let chains = inventory.chains
        guard let newest = chains.last, let copy = newest.copies.last else {
            let reason = inventory.unusable.max { $0.key < $1.key }.map { " (\($0.key): \($0.value))" } ?? ""
            throw CLIError(
                """
                there is no complete backup at this destination\(reason). Check backup.destination, or make a backup \
                with `wolfscale backup now`\(catalog.recoveryHint)
                """
            )
        }
        switch target {
        case .latestAvailable: return try point(after: copy, newest, catalog) { _ in true }
        case .latest:
            let point = try point(after: copy, newest, catalog) { _ in true }
            // Reading the end marker again throws if the inventory skipped it as unreadable.
            if inventory.storedEnd == nil { _ = try catalog.storedEnd() }
            guard let stored = inventory.newestEntry, stored > (newest.era, point.end) else { return point }
            let moment = intervals.last.map { ", of \(RestoreTimeFormat.show($0.until))" } ?? ""
            throw NotRestorable(
                description:
                    "a part of the stored log is missing: it reached entry \(stored.lsn), but can be restored only to entry "
                    + "\(point.end)\(moment). To restore without the later transactions, add "
                    + "--allow-incomplete\(catalog.recoveryHint)")
        case .time(let time):
            guard let interval = intervals.last(where: { $0.contains(time) }),
                let copy = interval.chain.copies.last(where: { $0.sinceTime <= time })
            else { throw missing(time, intervals) }
            let entries = interval.entries
            return try point(after: copy, interval.chain, catalog) { batch in
                batch.last <= entries.lowerBound || batch.last <= entries.upperBound && batch.time ?? time <= time
            }
        case .gtid(let gtid):
            for chain in chains.reversed() {
                for copy in chain.copies.reversed() {
                    if let point = try point(at: gtid, after: copy, chain, catalog) { return point }
                }
            }
            throw missing(gtid, intervals)
        case .snapshot(let position, let time):
            guard position.covers(copy.endState.position) else {
                throw NotRestorable(description: "the newest backup is ahead of this database")
            }
            let next = try firstTransaction(after: copy, newest, catalog) { !position.covers($0) }
            guard next != nil || intervals.last?.until ?? time > time else { throw missing(time, intervals) }
            return BackupRestorePlan(copy, newest, end: next?.lsn.previous ?? newest.end, time: nil, gtid: nil)
        }
    }

    private static func missing(_ time: Date, _ intervals: [RestorableInterval]) -> NotRestorable {
        let before = intervals.last { $0.until < time }.map { RestoreTimeFormat.show($0.until) }
        let after = intervals.first { $0.since > time }.map { RestoreTimeFormat.show($0.since) }
        let near = [before, after].compactMap { $0 }.joined(separator: " and ")
        var advice = near.isEmpty ? "" : ". The nearest moments that can be restored are \(near)"
        if RecoveryWindow.all(intervals).contains(where: { $0.since < time && time < $0.until }) {
            advice +=
                ". In between, the agent did not see the commits as they happened. To restore to one of them, find it "
                + "with `wolfscale wal inspect --find`, and use --to-gtid"
        }
        return NotRestorable(
            isNewer: after == nil,
            description:
                "the backups do not have \(RestoreTimeFormat.show(time))\(advice)"
        )
    }

    private static func missing(_ gtid: GTID, _ intervals: [RestorableInterval]) -> NotRestorable {
        let texts = RecoveryWindow.all(intervals).map {
            "\(RestoreTimeFormat.show($0.since)) to \(RestoreTimeFormat.show($0.until))"
        }
        return NotRestorable(
            isNewer: true,
            description:
                """
                the backups do not have the transaction \(gtid). They reach from \
                \(texts.joined(separator: ", and from ")). Choose a GTID in that range
                """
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
            copy, chain, end: max(last?.last ?? copy.position.lsn, copy.end), time: last?.time ?? copy.endTime,
            gtid: last.flatMap { $0.gtid(at: $0.last) })
    }

    /// Nil when the transaction is not in the log after the copy.
    private static func point(
        at gtid: GTID, after copy: BaseBackupMetadata, _ chain: BackupChain, _ catalog: BackupCatalog
    ) throws -> BackupRestorePlan? {
        if copy.ends(with: gtid) {
            return BackupRestorePlan(copy, chain, end: copy.end, time: copy.endTime, gtid: gtid)
        }
        // Transactions that the base backup may already contain cannot be undone.
        if copy.endState.position.covers(gtid) { return nil }
        return try firstTransaction(after: copy, chain, catalog) { $0 == gtid }.map {
            BackupRestorePlan(copy, chain, end: $0.lsn, time: $0.time, gtid: gtid)
        }
    }

    private static func firstTransaction(
        after copy: BaseBackupMetadata, _ chain: BackupChain, _ catalog: BackupCatalog, where matches: (GTID) -> Bool
    ) throws -> (lsn: LSN, time: Date?)? {
        for piece in chain.pieces where piece.last > copy.end {
            // A fragmented transaction commits with its last fragment.
            for batch in try catalog.batches(piece) where batch.kind == .transactions || batch.kind == .fragmentLast {
                let entries = (0..<batch.count).lazy.map { batch.first + $0 }
                if let lsn = entries.first(where: { $0 > copy.end && batch.gtid(at: $0).map(matches) == true }) {
                    return (lsn, batch.time)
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
    package func batches(_ piece: ArchivedLogRange) throws -> [LogBatch] {
        var bytes = ByteBuffer(bytes: try get(piece))
        var batches: [LogBatch] = []
        while bytes.readableBytes > 0 {
            batches.append(try LogBatch(parsing: &bytes, bytesMax: ReplicatedLog.batchBytesMax))
        }
        guard batches.last?.last == piece.storedLast ?? piece.last else {
            throw BackupError(
                """
                \(piece.name) is damaged: it lacks its last entries. Restore an earlier moment; \
                `wolfscale backup list` shows which are possible
                """, isUnreadable: true)
        }
        return batches.filter { $0.last <= piece.last }
    }
}

extension BackupCatalog {
    /// The scheduled events that were disabled at `point`. If that is unknown, warns and returns nil, because it must
    /// not prevent restoring the data.
    package func disabledEvents(at point: BackupRestorePlan, _ logger: Logger) -> [String]? {
        var reason = "this backup does not say which ones ran"
        do {
            if let names = try disabledEvents().names(at: point.end, era: point.era) { return names }
        } catch { reason = "their list cannot be read: \(error)" }
        let advice =
            "After the start, list them with SHOW EVENTS, and switch on each that should run: ALTER EVENT … ENABLE"
        logger.warning("scheduled events may stay off, because \(reason). \(advice)")
        return nil
    }
}
