import ClusterCore
import Foundation
import ReplicatedLog

/// A time range in which every moment can be restored. `backup list`, the status, the metrics and `restore` all use it.
package struct RestorableInterval: Sendable {
    let chain: BackupChain
    /// The start of the interval. Both bounds are whole seconds.
    let since: Date
    let until: Date
    /// The entries at which a restore to one of these moments can end.
    let entries: ClosedRange<LSN>

    func contains(_ time: Date) -> Bool { since <= time && time <= until }

    /// The restorable intervals of a backup destination, the oldest first.
    package static func all(_ inventory: BackupInventory, in catalog: BackupCatalog) throws -> [RestorableInterval] {
        try inventory.chains.flatMap { chain -> [RestorableInterval] in
            let (first, end) = (chain.copies[0], try endTime(of: chain, inventory, catalog))
            guard first.site != nil else {
                let until = max(first.sinceTime, end).rounded(.down)
                return [Self(chain: chain, since: first.sinceTime, until: until, entries: .zero...chain.end)]
            }
            let periods = inventory.timelines.first { $0.era == chain.era }?.periods ?? []
            return periods.filter { $0.entries.overlaps(first.end...chain.end) }.compactMap { period in
                let since = max(period.since.rounded(.up), first.sinceTime)
                let until = (period.entries.upperBound <= chain.end ? period.until : min(period.until, end)).rounded(
                    .down)
                return since <= until ? Self(chain: chain, since: since, until: until, entries: period.entries) : nil
            }
        }
    }

    /// The time up to which a chain is known to have the whole log.
    private static func endTime(of chain: BackupChain, _ inventory: BackupInventory, _ catalog: BackupCatalog) throws
        -> Date
    {
        let piece = chain.pieces.last { $0.last == chain.end }
        let last = try piece.flatMap { piece in try ifReadable { try catalog.batches(piece).last?.time } }
        let stored = inventory.storedEnd.flatMap { $0.era == chain.era && $0.lsn <= chain.end ? $0.time : nil }
        return max(last ?? .distantPast, stored ?? .distantPast)
    }
}

/// The restorable intervals that one gapless log connects. In a cluster, that is a single interval.
package struct RecoveryWindow: Sendable {
    package private(set) var copies: Set<String>
    /// The restorable times, in order and without overlaps; never empty.
    private var times: [ClosedRange<Date>]

    package var since: Date { times[0].lowerBound }
    package var until: Date { times[times.count - 1].upperBound }
    /// The times inside the window that can be restored only by GTID, each between two restorable moments.
    package var excluded: [(after: Date, before: Date)] {
        zip(times, times.dropFirst()).map { ($0.upperBound, $1.lowerBound) }
    }

    /// The windows of ``RestorableInterval/all(_:in:)``, the oldest first.
    package static func all(_ intervals: [RestorableInterval]) -> [RecoveryWindow] {
        var windows: [RecoveryWindow] = []
        for interval in intervals {
            let ids = Set(interval.chain.copies.map(\.id))
            if windows.last?.copies.isDisjoint(with: ids) ?? true {
                windows.append(RecoveryWindow(copies: [], times: []))
            }
            windows[windows.count - 1].copies.formUnion(ids)
            windows[windows.count - 1].times.append(interval.since...interval.until)
        }
        return windows.map { RecoveryWindow(copies: $0.copies, times: merged($0.times)) }
    }

    private static func merged(_ times: [ClosedRange<Date>]) -> [ClosedRange<Date>] {
        times.sorted { $0.lowerBound < $1.lowerBound }.reduce(into: []) { merged, next in
            // Restore targets are whole seconds, so nothing lies between two consecutive ones.
            guard let last = merged.last, next.lowerBound <= last.upperBound + 1 else { return merged.append(next) }
            merged[merged.count - 1] = last.lowerBound...max(last.upperBound, next.upperBound)
        }
    }
}

extension Date {
    func rounded(_ rule: FloatingPointRoundingRule) -> Date {
        Date(timeIntervalSince1970: timeIntervalSince1970.rounded(rule))
    }
}

extension LogBatch {
    var time: Date? { header.time }
}
