import ClusterCore
import DataTransfer
import Foundation
import MariaDBClient
import Platform
import Replication

/// Gives a standby site the primary site's rows of one table, while clients write. (docs/decisions/0050)
///
/// It alternates between two steps: it locates differing ranges while the standby applies the log, and repairs them in
/// one transaction while the applier is paused.
@NodeLoop
struct CrossSiteTableRepair {
    typealias KeyRange = TableChecksumQueries.Range

    let table: TableChecksumQueries
    /// The nodes between which the differing ranges are located. All nodes of the standby site are repaired.
    let nodes: ComparedNodes
    let snapshots: SiteSnapshotAligner
    /// Whether no administrator has asked for the repair.
    let isAutomatic: Bool

    /// In base64, a row of this size fits into the default `max_allowed_packet`.
    nonisolated static let rowBytesMax: Int = 8 << 20
    /// Each request costs several round trips, so even the smallest range is large. Its digests fit into one frame.
    private static let rangeRows: ClosedRange<Int> = 2_000...200_000
    nonisolated static let keylessRowsMax: Int = 10_000
    private static let rangesPerRound: Int = 10
    private static let batchBytesMax: Int = 1 << 20
    private static let fragmentBytesMax: Int = 256 << 10
    private static let requestTimeout: Duration = .seconds(120)

    func run() async throws {
        guard table.hasKey else { return try await repairWithoutKey() }
        var remainder: KeyRange? = KeyRange()
        var differing: [KeyRange] = []
        while let start = remainder {
            try await snapshots.withSnapshots(nodes) { remainder = try await locate(in: start, $0, into: &differing) }
            guard differing.count == Self.rangesPerRound || remainder == nil && !differing.isEmpty else { continue }
            try await snapshots.withSnapshots(nodes, repairing: table) { try await repair(differing, from: $0) }
            differing = []
        }
    }

    /// Each statement scans such a table while the applier is paused, so only a small one is repaired, and in one round.
    private func repairWithoutKey() async throws {
        try await snapshots.withSnapshots(nodes, repairing: table) { snapshot in
            let head: KeyRange = try await snapshot.read { [table] session throws(SQLError) in
                try table.prefix(Self.keylessRowsMax + 1, of: KeyRange(), session)
            }
            guard head.through == nil else {
                throw AgentError(
                    "it has more than \(Self.keylessRowsMax) rows, and no primary key by which they can be read in ranges"
                )
            }
            try await repair([KeyRange()], from: snapshot)
        }
    }

    /// Collects small ranges that differ, until a round is full or the snapshots must be renewed.
    ///
    /// - Returns: The keys that remain to be compared; nil at the end of the table.
    private func locate(in keys: KeyRange, _ snapshot: ConsistentReadSession, into differing: inout [KeyRange])
        async throws -> KeyRange?
    {
        let comparison = CrossSiteRowComparison(table: table, snapshot: snapshot) {
            try await snapshots.ask($0, nodes.standby)
        }
        let renewAt = snapshots.clock.now + SiteComparison.roundMax
        var (rest, rows) = (keys, Self.rangeRows.lowerBound)
        while differing.count < Self.rangesPerRound, snapshots.clock.now < renewAt {
            try Task.checkCancellation()
            let begun = snapshots.clock.now
            let range = try await comparison.prefix(rows, of: rest)
            if try await !comparison.differs(range) {
                if snapshots.clock.now - begun < .seconds(1) { rows = min(rows * 2, Self.rangeRows.upperBound) }
            } else if rows > Self.rangeRows.lowerBound {
                rows = max(rows / 4, Self.rangeRows.lowerBound)
                continue
            } else {
                differing.append(range)
            }
            if range.through == nil { return nil }
            rest.after = range.through
        }
        return rest
    }

    /// All deletes precede all inserts, because a wrong row may hold the unique key of a row in another range.
    private func repair(_ ranges: [KeyRange], from snapshot: ConsistentReadSession) async throws {
        let source = try await snapshot.read { [table] session throws(SQLError) in try RepairableTable(table, session) }
        var missing: [Batch] = []
        for range in ranges { missing += try await prune(range, snapshot) }
        for batch in missing {
            var events = try await snapshot.read { session throws(SQLError) in
                try source.insertEvents(for: batch.rows.map(\.digest), in: batch.range, session)
            }
            while !events.isEmpty {
                let fragment = events.prefix(Self.fragmentBytesMax)
                events = events.dropFirst(fragment.count)
                try await ask(.insert(fragment, isLast: events.isEmpty))
            }
        }
        try await ask(isAutomatic ? .commitIfExplained : .commit)
    }

    /// Lets the standby site delete its wrong rows in `range`, and returns the rows that it then lacks.
    private func prune(_ range: KeyRange, _ snapshot: ConsistentReadSession) async throws -> [Batch] {
        var (rest, missing) = (range, [Batch]())
        // Clients may have inserted any number of rows since the range was located.
        repeat {
            let part = try await snapshot.read {
                [table, rest, limit = Self.rangeRows.lowerBound] session throws(SQLError) in
                let range = try table.prefix(limit, of: rest, session)
                return Batch(range: range, rows: try table.summaries(of: range, session))
            }
            let checksum = try await snapshot.checksums(table.sum(of: part.range))
            let answer = try await ask(.prune(part.range, digests: part.rows.map(\.digest), checksum: checksum))
            let digests = Set(answer.map(\.item))
            missing += try Self.batches(of: part.rows.filter { digests.contains($0.digest) }, in: part.range)
            rest.after = part.range.through
        } while rest.after != range.through
        return missing
    }

    /// Some of the rows in a range of keys.
    private struct Batch: Sendable {
        var range: KeyRange
        var rows: [TableChecksumQueries.RowSummary] = []
    }

    /// Splits the rows of a range by size, to bound the memory of both agents.
    private static func batches(of rows: [TableChecksumQueries.RowSummary], in range: KeyRange) throws -> [Batch] {
        var (batches, open, bytes) = ([Batch](), Batch(range: range), 0)
        for row in rows {
            guard row.bytes <= rowBytesMax else {
                throw AgentError("a differing row exceeds \(rowBytesMax >> 20) MB, which is the limit for a repair")
            }
            if bytes + row.bytes > batchBytesMax, let last = open.rows.last {
                open.range.through = last.key
                batches.append(open)
                (open, bytes) = (Batch(range: KeyRange(after: last.key, through: range.through)), 0)
            }
            open.rows.append(row)
            bytes += row.bytes
        }
        return rows.isEmpty ? [] : batches + [open]
    }

    @discardableResult
    private func ask(_ step: TableRepairStep) async throws -> [ChecksumResult] {
        try Task.checkCancellation()
        return try await snapshots.ask(.repair(step), nodes.standby, within: Self.requestTimeout)
    }
}
