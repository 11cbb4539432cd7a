import ClusterCore
import Foundation
import ReplicatedLog

/// Moments that can be restored, without a gap. `backup list`, the status, the metrics and `restore` all mean this one.
package struct RestorableInterval: Sendable {
    package let chain: BackupChain
    /// Both in whole seconds.
    package let since: Date
    package let until: Date

    var sinceText: String { since.formatted(.iso8601) }
    var untilText: String { until.formatted(.iso8601) }

    func contains(_ time: Date) -> Bool { since <= time && time <= until }

    /// As what is in the destination shows it; the oldest first.
    package static func all(in catalog: BackupCatalog) throws -> [RestorableInterval] {
        let chains = BackupChain.find(try catalog.copies(), try catalog.log())
        guard !chains.isEmpty else { return [] }
        let stored = try catalog.storedEnd()
        return try chains.map { chain in
            var until = chain.copies[0].sinceTime
            if let piece = chain.pieces.last(where: { $0.last == chain.end }),
                let last = try catalog.batches(piece).last?.time
            {
                until = max(until, last)
            }
            if let stored, stored.era == chain.copies[0].era, stored.lsn <= chain.end {
                until = max(until, stored.time)
            }
            return RestorableInterval(
                chain: chain, since: chain.copies[0].sinceTime,
                until: Date(timeIntervalSince1970: until.timeIntervalSince1970.rounded(.down)))
        }
    }
}

extension Batch {
    /// When the leader wrote it.
    var time: Date? { header.appendedMs.map { Date(timeIntervalSince1970: Double($0) / 1_000) } }
}
