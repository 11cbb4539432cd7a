import DataTransfer
import MariaDBClient
import Platform
import Replication
import Verification

/// Compares ranges of a table between the aligned snapshots of the primary site and a standby site.
@NodeLoop
struct CrossSiteRowComparison: RowRangeComparison {
    let table: TableChecksumQueries
    let snapshot: ConsistentReadSession
    let askStandby: @NodeLoop (SiteComparisonRequest) async throws -> [ChecksumResult]
    /// A request to the standby site holds one range.
    let partsPerRound = 1

    func prefix(_ rows: Int, of range: TableChecksumQueries.Range) async throws -> TableChecksumQueries.Range {
        try await snapshot.read { session throws(SQLError) in try table.prefix(rows, of: range, session) }
    }

    func differs(_ range: TableChecksumQueries.Range) async throws -> Bool {
        async let theirs = askStandby(.sum(table, range))
        let mine = try await snapshot.checksums(table.sum(of: range))
        return try await theirs != mine
    }

    /// Compares a table without a key, which cannot be split into ranges.
    func differsAsWhole(clock: any NodeClock) async throws -> Bool {
        async let mine: [ChecksumResult] = snapshot.wholeChecksum(of: table, clock: clock)
        let theirs: [ChecksumResult] = try await BackgroundChecksum.fetch { try await askStandby(.wholeSum(table)) }
        return try await theirs != mine
    }

    func firstPart(of range: TableChecksumQueries.Range) async throws -> TableChecksumQueries.Range {
        try await prefix(StandbyChecksumResponder.partRows, of: range)
    }

    func differing(among parts: [TableChecksumQueries.Range]) async throws -> [TableChecksumQueries.Range]? {
        try await differs(parts[0]) ? parts : []
    }

    func differingRows(in parts: [TableChecksumQueries.Range]) async throws -> [String]? {
        let limit = StandbyChecksumResponder.rowsListedMax
        let mine = try await snapshot.checksums(table.sums(of: parts[0], rowsMax: limit))
        return ChecksumResult.differing(mine, try await askStandby(.rows(table, parts[0])), max: limit)
    }
}
