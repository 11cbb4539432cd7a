import APIModel
import ClusterCore
import DataTransfer
import Logging
import MariaDBClient
import Platform
import ReplicatedLog
import Replication
import Verification

/// Compares the rows of some tables between two nodes, several key ranges at once.
///
/// It works in rounds, each with its own pair of snapshots. So a range is compared at one transaction, but different
/// ranges need not be at the same one.
@NodeLoop
final class ParallelRowComparison: GaleraSiteComponent {
    enum Outcome {
        case equal
        case differs
        case skipped(any Error)
    }

    /// What is left of a slice of a table.
    private struct Slice {
        let table: Int
        /// Nil if the table has yet to be divided into slices.
        var remainder: TableChecksumQueries.Range?
        var bytes: UInt64
        var failures: Int = 0
    }

    private let tables: [TableChecksumQueries]
    private let nodes: ComparedNodes
    private let options: SiteComparison.Options
    private let verifier: DataVerificationRunner
    private let snapshots: SiteSnapshotAligner
    /// The next slice is the last.
    private var pending: [Slice] = []
    /// The number of unfinished slices of each table that has no outcome yet.
    private var unfinished: [Int: Int] = [:]
    private var differing: Set<Int> = []
    private var rowsPerRange: Int = 1_000
    private var hasRoundFailed: Bool = false
    private var progress: (doneBytes: UInt64, totalBytes: UInt64, since: ClusterCore.Instant) = (0, 0, .zero)
    /// Called once for each table.
    var didFinish: @NodeLoop (TableChecksumQueries, Outcome) -> Void = { _, _ in }

    /// How long a pair of snapshots is used by a comparison that sleeps between its rounds.
    private static let pacedRound: Duration = .seconds(2)
    /// A range is read twice, to find its end and for its checksum. It must be small enough to stay in the buffer pool.
    private static let rangeTarget: Duration = .milliseconds(400)
    private static let rowsPerRangeLimits: ClosedRange<Int> = 500...200_000
    private static let failuresPerSliceMax: Int = 3
    /// How long a comparison that has begun waits for a standby site, for example while its agent restarts.
    private static let outageMax: Duration = .seconds(300)

    init(
        _ tables: [TableChecksumQueries], _ nodes: ComparedNodes, _ options: SiteComparison.Options,
        _ verifier: DataVerificationRunner, _ snapshots: SiteSnapshotAligner
    ) {
        self.tables = tables
        self.nodes = nodes
        self.options = options
        self.verifier = verifier
        self.snapshots = snapshots
    }

    var site: GaleraSite { snapshots.site }

    /// Closes the snapshots, and returns the tables whose rows differ.
    func run(startingWith first: ConsistentReadSession) async throws -> [TableChecksumQueries] {
        defer { verifier.status.secondsLeft = nil }
        ReadingSessions.note(first.sessionCount, of: options.sessions, to: logger)
        await plan()
        let round: Duration = options.share < 1 ? Self.pacedRound : SiteComparison.roundMax
        var snapshot: ConsistentReadSession = first
        while true {
            await compare(in: snapshot, until: clock.now + round)
            await snapshots.close(snapshot, nodes.standby)
            try Task.checkCancellation()
            if pending.isEmpty { break }
            if options.share < 1 { try await clock.sleep(for: round / options.share - round) }
            snapshot = try await realign()
        }
        let found: [TableChecksumQueries] = differing.sorted().map { tables[$0] }
        // The findings are listed in the order of the tables, whichever was finished first.
        let id: String = nodes.memberID(primary: identity.nodeID)
        for table in found {
            guard let listed = verifier.takeDifference(in: table, at: id, endpoint: nodes.endpoint) else { continue }
            verifier.recordDifference(in: table, at: id, endpoint: nodes.endpoint, keys: listed.keys)
        }
        return found
    }

    private func plan() async {
        let sizes: [TableName: UInt64] = await readSizes()
        let slices: [Slice] = tables.indices.map { Slice(table: $0, bytes: sizes[tables[$0].tableName] ?? 0) }
        pending = (slices.filter { tables[$0.table].hasKey } + slices.filter { !tables[$0.table].hasKey }).reversed()
        unfinished = Dictionary(uniqueKeysWithValues: tables.indices.map { ($0, 1) })
        progress = (0, slices.reduce(0) { $0 + $1.bytes }, clock.now)
    }

    /// The server's estimates. Without them, no table is divided, and the time left is unknown.
    private func readSizes() async -> [TableName: UInt64] {
        guard !tables.isEmpty, let node = nodes.primaryNode ?? site.inUse.map({ site[$0] }) else { return [:] }
        var login: SQLConfiguration = node.login
        login.initStatements.append(DataCopySessionSettings.statement)
        let runner: SQLRunner = SQLRunner(login, deadline: .seconds(60), name: "table-sizes")
        defer { runner.close() }
        let only: TableName? = tables.count == 1 ? tables[0].tableName : nil
        let entries: [TableCatalogEntry]? = try? await runner.run { session throws(SQLError) in
            try TableCatalogEntry.all(session, only: only)
        }
        return Dictionary((entries ?? []).map { ($0.tableName, $0.bytes) }) { first, _ in first }
    }

    private func realign() async throws -> ConsistentReadSession {
        let limit: ClusterCore.Instant = clock.now + Self.outageMax
        while true {
            do { return try await snapshots.align(nodes, sessions: options.sessions) } catch let error as AgentError {
                guard options.checkpoint != nil, clock.now < limit, site.isSource,
                    !cluster.isBeingReplaced(nodes.standby)
                else { throw error }
            }
        }
    }

    // MARK: One round

    /// Two ranges are in flight for each session, so that each site reads one while the other site reads another.
    private func compare(in snapshot: ConsistentReadSession, until end: ClusterCore.Instant) async {
        let load: NodeLoadCheck = NodeLoadCheck(ownSessions: snapshot.sessionCount)
        hasRoundFailed = false
        await withTaskGroup(of: Void.self) { group in
            var (running, limit, checkAt): (Int, Int, ClusterCore.Instant) = (0, 1, .zero)
            while true {
                if options.sessions > 1, clock.now >= checkAt {
                    let isBusy: Bool? = try? await snapshot.read { session throws(SQLError) in try load.isHigh(session)
                    }
                    limit = isBusy == false ? 2 * snapshot.sessionCount : 1
                    checkAt = clock.now + .seconds(1)
                }
                // A standby site scans one table without a key at a time.
                while running < limit, !hasRoundFailed, !Task.isCancelled, clock.now < end, let slice = pending.last,
                    running == 0 || tables[slice.table].hasKey
                {
                    pending.removeLast()
                    verifier.status.table = tables[slice.table].description
                    running += 1
                    group.addTask { await self.advance(slice, in: snapshot) }
                }
                guard await group.next() != nil else { return }
                running -= 1
            }
        }
    }

    private func advance(_ slice: Slice, in snapshot: ConsistentReadSession) async {
        let table: TableChecksumQueries = tables[slice.table]
        do {
            guard let remainder = slice.remainder else { return try await split(slice, in: snapshot) }
            let range: TableChecksumQueries.Range = try await compareStart(of: remainder, in: slice.table, snapshot)
            if range.through == remainder.through { return finish(slice) }
            add([
                Slice(
                    table: slice.table, remainder: .init(after: range.through, through: remainder.through),
                    bytes: slice.bytes)
            ])
        } catch {
            // A DDL statement on the table ends both snapshots, so retry with new ones.
            hasRoundFailed = true
            var failed: Slice = slice
            failed.failures += 1
            guard failed.failures >= Self.failuresPerSliceMax || error is ComparisonRefused, !Task.isCancelled else {
                return add([failed])
            }
            guard unfinished.removeValue(forKey: slice.table) != nil else { return }
            pending.removeAll { $0.table == slice.table }
            didFinish(table, .skipped(error))
        }
    }

    private func split(_ whole: Slice, in snapshot: ConsistentReadSession) async throws {
        var ranges: [TableChecksumQueries.Range] = [TableChecksumQueries.Range()]
        if TableKeySplitter.sliceCount(forBytes: whole.bytes) > 1 {
            ranges = try await snapshot.read { [table = tables[whole.table]] session throws(SQLError) in
                try table.slices(ofBytes: whole.bytes, session)
            }
        }
        unfinished[whole.table] = ranges.count
        add(ranges.map { Slice(table: whole.table, remainder: $0, bytes: whole.bytes / UInt64(ranges.count)) })
    }

    /// Makes the slices the next ones, unless their table has been skipped meanwhile.
    private func add(_ slices: [Slice]) { pending += slices.reversed().filter { unfinished[$0.table] != nil } }

    private func finish(_ slice: Slice) {
        progress.doneBytes += slice.bytes
        verifier.status.secondsLeft = TransferEstimate.secondsLeft(
            doneBytes: progress.doneBytes, totalBytes: progress.totalBytes, elapsed: clock.now - progress.since)
        unfinished[slice.table]? -= 1
        guard unfinished[slice.table] == 0 else { return }
        unfinished[slice.table] = nil
        didFinish(tables[slice.table], differing.contains(slice.table) ? .differs : .equal)
    }

    /// Compares the first rows of `remainder`, records their differences, and returns their range.
    private func compareStart(
        of remainder: TableChecksumQueries.Range, in index: Int, _ snapshot: ConsistentReadSession
    )
        async throws -> TableChecksumQueries.Range
    {
        let table: TableChecksumQueries = tables[index]
        let comparison: CrossSiteRowComparison = CrossSiteRowComparison(table: table, snapshot: snapshot) { [self] in
            try await snapshots.ask($0, nodes.standby)
        }
        let id: String = nodes.memberID(primary: identity.nodeID)
        guard table.hasKey else {
            guard try await comparison.differsAsWhole(clock: clock) else { return remainder }
            verifier.recordDifference(in: table, at: id, endpoint: nodes.endpoint)
            differing.insert(index)
            return remainder
        }
        let (rows, begin): (Int, ClusterCore.Instant) = (rowsPerRange, clock.now)
        let range: TableChecksumQueries.Range = try await comparison.prefix(rows, of: remainder)
        let differs: Bool = try await comparison.differs(range)
        if clock.now - begin > Self.rangeTarget {
            rowsPerRange = max(rows / 2, Self.rowsPerRangeLimits.lowerBound)
        } else if range.through != remainder.through {
            // The last range of a slice may be quick only because it is short.
            rowsPerRange = min(rows * 2, Self.rowsPerRangeLimits.upperBound)
        }
        guard differs else { return range }
        try await verifier.recordRows(
            in: [range], of: table, at: id, endpoint: nodes.endpoint, mayVanish: false, using: comparison)
        differing.insert(index)
        return range
    }
}
