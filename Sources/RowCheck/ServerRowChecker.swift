import ClusterCore
import DataTransfer
import Foundation
import MariaDBClient
import MariaDBWire
import Orphans
import Platform
import ReplicatedLog
import Synchronization

/// Reads back on one server the rows that the log has changed, in a session and a thread of its own. (I27, decision 73)
package final class ServerRowChecker: Sendable {
    package struct Outcome: Sendable {
        package var coverage: RowCheckSchedule.Coverage
        /// Its mismatches were found twice, the second time with fresh table definitions.
        package var findings: RowCheckFindings = RowCheckFindings()
        /// The DDL statements in a window.
        package var statements: [BinlogDDLStatement] = []
    }

    /// Reads the position that a session's snapshot is sure to include.
    package typealias PositionReader = @Sendable (SQLSession) throws(SQLError) -> GTIDPosition

    /// Only the runner's thread uses the catalog.
    private final class Cache: @unchecked Sendable {
        var catalog: CheckedTableCatalog = CheckedTableCatalog()
        var expiry: ContinuousClock.Instant = .now
    }

    private let runner: SQLRunner
    private let log: Log
    /// The GTID domain of the server's own site. The server has all of it that the log has.
    private let ownDomain: UInt32
    private let cache: Cache = Cache()
    private let callsInFlight: Atomic<Int> = Atomic(0)

    /// The window after a break: this many entries before the break, and all since, within the two other limits.
    package static let windowEntries: UInt64 = 10_000
    private static let windowEntriesMax: UInt64 = 100_000
    private static let windowBytesMax: Int = 64 << 20
    private static let routineEntriesMax: UInt64 = 50_000
    private static let routineExplanationBytesMax: Int = 256 << 20
    private static let catalogLifetime: Duration = .seconds(600)
    private static let captureWait: Duration = .seconds(5)

    /// The session cannot write, takes no row lock, and never queues for a table lock. Without index dives, the server
    /// reads each page once. The idle timeout ends the snapshot of an agent that is frozen.
    private static let sessionSettings: [SQL] = [
        DataCopySessionSettings.statement,
        """
        SET SESSION autocommit = 1, sql_mode = 'ALLOW_INVALID_DATES', sql_log_bin = 0, lock_wait_timeout = 0, \
        max_statement_time = 60, slow_query_log = 0, eq_range_index_dive_limit = 1, query_cache_type = 0, \
        sql_auto_is_null = 0, idle_transaction_timeout = 120
        """,
        "SET SESSION TRANSACTION READ ONLY, ISOLATION LEVEL REPEATABLE READ",
        ifGalera("SET SESSION wsrep_sync_wait = 0, wsrep_retry_autocommit = 0"),
    ]

    package init(_ login: SQLConfiguration, log: Log, ownDomain: UInt32) {
        var login: SQLConfiguration = login
        login.initStatements += Self.sessionSettings
        login.fullServerHandler = nil
        runner = SQLRunner(login, deadline: .seconds(600), name: "row-check")
        self.log = log
        self.ownDomain = ownDomain
    }

    /// Ends a round in progress too. The server logs a warning for that, so an idle session is closed politely.
    package func close() { runner.close(interrupting: callsInFlight.load(ordering: .relaxed) > 0) }

    /// Checks the rows of a standby site's server.
    package func run(_ round: RowCheckSchedule.Round, position: @escaping PositionReader) async throws -> Outcome {
        try await withSession { [self] session in
            if case .window = round { cache.expiry = .now }
            if .now >= cache.expiry { renewCatalog() }
            var outcome: Outcome = try check(round, position: position, session)
            let suspects: [TableName: RowCheckFindings.Mismatch] = outcome.findings.mismatches
            guard let first = suspects.values.first?.entries else { return outcome }
            // DDL in skipped entries may have outdated the catalog.
            renewCatalog()
            let entries: ClosedRange<LSN> = suspects.values.reduce(first) { $0.spanning($1.entries) }
            outcome.findings.mismatches = try recheck(entries, selecting: suspects.keys.contains, session).mismatches
            return outcome
        }
    }

    /// Checks the rows that some entries have changed in one table, on a server of the primary site.
    package func mismatch(in table: ExactText, changedBy entries: ClosedRange<LSN>) async throws
        -> RowCheckFindings.Mismatch?
    {
        try await withSession { [self] session in
            try recheck(entries, selecting: { $0.description.exact == table }, awaitsCapture: true, session)
                .mismatches.values.first
        }
    }

    /// The tables in which foreign keys can change rows when a row of one of `parents` is updated or deleted.
    package func tablesReachedByCascades(from parents: Set<TableName>) async throws -> Set<TableName> {
        try await withSession { session in
            var catalog: CheckedTableCatalog = CheckedTableCatalog()
            var reached: Set<TableName> = []
            var next: [TableName] = Array(parents)
            while let parent = next.popLast() {
                next += try catalog.cascadingKeys(of: parent, session).map(\.child).filter {
                    reached.insert($0).inserted
                }
            }
            return reached
        }
    }

    /// Reads how the server defines each table, and whether its indexes can be used; nil if DDL has locked it.
    package func inspect(_ tables: [TableName]) async throws -> [TableInspection?] {
        try await withSession { session in
            try tables.map { table throws(SQLError) in
                do throws(SQLError) { return try TableInspection(table, session) } catch {
                    guard error.isTransactionConflict else { throw error }
                    return nil
                }
            }
        }
    }

    private func withSession<Value: Sendable>(_ body: @escaping @Sendable (SQLSession) throws -> Value) async throws
        -> Value
    {
        callsInFlight.add(1, ordering: .relaxed)
        defer { callsInFlight.subtract(1, ordering: .relaxed) }
        return try await runner.run { session in Result { try body(session) } }.get()
    }

    private func renewCatalog() {
        cache.catalog = CheckedTableCatalog()
        cache.expiry = .now + Self.catalogLifetime
    }

    private func check(_ round: RowCheckSchedule.Round, position: PositionReader, _ session: SQLSession) throws
        -> Outcome
    {
        let begun: ContinuousClock.Instant = .now
        if case .window = round { try awaitCertified(session) }
        try session.query("START TRANSACTION WITH CONSISTENT SNAPSHOT")
        let held: GTIDPosition = try session.releasingLocks { () throws(SQLError) in try position(session) }
        let end: LSN = try log.lastEntry(appliedAt: withOwnDomain(held))
        var outcome: Outcome = Outcome(coverage: RowCheckSchedule.Coverage(applied: end))
        guard let first = try start(of: round, in: log.first, end) else { return outcome }

        var check: LogRowCheck = LogRowCheck(log, from: first, ExpectedRows(catalog: cache.catalog))
        var deadline: ContinuousClock.Instant?
        if case .routine(_, _, let timeMax) = round { deadline = begun + timeMax }
        try check.compare(through: end, until: deadline, session)
        // Galera aborts a snapshot that is in the way of DDL. Rows that were read after that are explained like any others.
        try session.query("ROLLBACK")
        outcome.coverage.entries = first <= check.last ? first...check.last : nil
        if check.rows.needsExplanation {
            var horizon: GTIDPosition = withOwnDomain(try Self.claimedPosition(session))
            horizon.advance(to: held)
            try check.explain(through: horizon, bytesMax: Self.routineExplanationBytesMax, session)
        }
        cache.catalog = check.rows.catalog
        outcome.findings = check.rows.findings
        outcome.coverage.bytes = check.bytes
        let findings: RowCheckFindings = outcome.findings
        outcome.coverage.provenShare = max(0, 1 - Double(findings.uncheckedChanges) / Double(max(findings.changes, 1)))
        if case .window = round { outcome.statements = check.statements }
        return outcome
    }

    /// The first entry that a round reads; nil if it has none to read.
    private func start(of round: RowCheckSchedule.Round, in oldest: LSN, _ end: LSN) throws -> LSN? {
        func before(_ lsn: LSN, by entries: UInt64) -> LSN { LSN(lsn - LSN(entries)).next }
        let first: LSN
        let bytesMax: Int
        switch round {
        case .window(let lastChecked):
            let wanted: LSN = before(min(lastChecked ?? end, end), by: Self.windowEntries)
            first = max(oldest, wanted, before(end, by: Self.windowEntriesMax))
            bytesMax = Self.windowBytesMax
        case .routine(let wanted, let allowed, _):
            first = max(oldest, wanted, before(end, by: Self.routineEntriesMax))
            bytesMax = allowed
        }
        return first <= end ? try log.startOfTail(of: first...end, bytesMax: bytesMax) : nil
    }

    /// Compares the current rows, without a snapshot, with entries that the server has applied.
    private func recheck(
        _ entries: ClosedRange<LSN>, selecting isSelected: @escaping (TableName) -> Bool, awaitsCapture: Bool = false,
        _ session: SQLSession
    ) throws -> RowCheckFindings {
        try awaitCertified(session)
        let first: LSN = try log.start(ofCopyAt: max(entries.lowerBound, log.first).previous).next
        var check: LogRowCheck = LogRowCheck(log, from: first, ExpectedRows(selecting: isSelected))
        try check.compare(through: entries.upperBound, until: nil, session)
        try check.finishTransaction(session)
        guard check.rows.needsExplanation else { return check.rows.findings }
        let claimed: GTIDPosition = try Self.claimedPosition(session)
        if awaitsCapture, let own = claimed[ownDomain] { try awaitLog(own) }
        try check.explain(through: withOwnDomain(claimed), bytesMax: .max, session)
        return check.rows.findings
    }

    private func withOwnDomain(_ position: GTIDPosition) -> GTIDPosition {
        GTIDPosition(position.gtids + [GTID(domain: ownDomain, server: 0, sequence: .max)])
    }

    private func awaitLog(_ gtid: GTID) throws {
        let deadline: ContinuousClock.Instant = .now + Self.captureWait
        while try !log.state(through: log.last).position.covers(gtid) {
            guard .now < deadline else { throw AgentError("the transaction \(gtid) has not reached the log in time") }
            Thread.sleep(forTimeInterval: 0.01)
        }
    }

    /// Returns when a Galera node has applied what its cluster has committed.
    private func awaitCertified(_ session: SQLSession) throws(SQLError) {
        try session.query(Self.ifGalera("SET STATEMENT wsrep_sync_wait = 1 FOR SELECT 1 INTO @certified"))
    }

    /// The furthest that the server may have come. Both variables can be ahead of its rows.
    private static func claimedPosition(_ session: SQLSession) throws(SQLError) -> GTIDPosition {
        let texts: [String?] = try session.query("SELECT @@gtid_slave_pos, @@gtid_binlog_pos").rows.first ?? []
        return GTIDPosition(texts.flatMap { GTIDPosition($0 ?? "")?.gtids ?? [] })
    }

    /// A server that was built without Galera lacks its variables.
    private static func ifGalera(_ statement: String) -> SQL {
        """
        IF EXISTS (SELECT 1 FROM information_schema.SESSION_VARIABLES WHERE VARIABLE_NAME = 'WSREP_SYNC_WAIT') \
        THEN EXECUTE IMMEDIATE \(value: statement); END IF
        """
    }
}
