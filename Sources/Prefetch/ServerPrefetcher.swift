import ClusterCore
import DataTransfer
import Foundation
import MariaDBClient
import Platform
import ReplicatedLog

/// Reads the pages that one server's applier will need next, so that their disk reads overlap.
///
/// It only watches the server until that reads from disk. It then prefetches until the lookups no longer wait for the
/// disk, closes its readers, and watches again.
final class ServerPrefetcher: Sendable {
    private let login: SQLConfiguration
    private let log: Log
    private let readersMax: Int
    private let statistics: PrefetchStatistics
    private let stopSignal: DispatchSemaphore = DispatchSemaphore(value: 0)

    private static let watchInterval: Duration = .milliseconds(100)
    /// A server that applies from memory is sampled less often, because each sample takes a little of its time.
    private static let warmWatchInterval: Duration = .seconds(1)
    /// How many pages a server must read in each ``watchInterval`` to count as waiting for its disk.
    private static let diskReadsMin: Double = 8
    /// The server may read for its own clients, or from a very fast disk. Each useless attempt doubles the pause.
    private static let pauseRange: ClosedRange<Duration> = .milliseconds(500) ... .seconds(16)

    /// The sessions cannot write, take no snapshot and no row lock, never queue for a table lock, and give up quickly.
    /// Without index dives, the optimizer leaves the page reads to the execution, which reports them.
    static let sessionSettings: [SQL] = [
        DataCopySessionSettings.statement,
        """
        SET SESSION autocommit = 1, lock_wait_timeout = 0, max_statement_time = 1, slow_query_log = 0, \
        eq_range_index_dive_limit = 1, optimizer_switch = 'extended_keys=on'
        """,
        "SET SESSION TRANSACTION READ ONLY, ISOLATION LEVEL READ UNCOMMITTED",
        // A server that was built without Galera lacks the variable.
        """
        IF EXISTS (SELECT 1 FROM information_schema.SESSION_VARIABLES WHERE VARIABLE_NAME = 'WSREP_SYNC_WAIT') \
        THEN EXECUTE IMMEDIATE 'SET SESSION wsrep_sync_wait = 0, wsrep_retry_autocommit = 0'; END IF
        """,
    ]

    init(
        _ login: SQLConfiguration, log: Log, readersMax: Int, statistics: PrefetchStatistics
    ) {
        var login: SQLConfiguration = login
        login.initStatements += Self.sessionSettings
        (login.readTimeout, login.fullServerHandler) = (.seconds(5), nil)
        (self.login, self.log) = (login, log)
        (self.readersMax, self.statistics) = (readersMax, statistics)
    }

    /// Makes ``run()`` return soon. Can be called from any thread.
    func stop() { stopSignal.signal() }

    /// Blocks until ``stop()`` is called, or the server fails.
    func run() throws {
        let session: SQLSession = try SQLSession(login)
        defer { session.close() }
        var pause: Duration = Self.pauseRange.lowerBound
        var interval: Duration = Self.watchInterval
        var last: ApplierSample = try ApplierSample(session)
        while true {
            guard last.connectionsToSpare(ownReaders: 0) > 0 else { throw Self.noConnections }
            try rest(interval)
            let earlier: ApplierSample = exchange(&last, with: try ApplierSample(session))
            let reads: Double = Double(last.diskReads - earlier.diskReads) * (Self.watchInterval / interval)
            let isWarm: Bool = reads < 1 && last.position != earlier.position
            interval = isWarm ? Self.warmWatchInterval : Self.watchInterval
            guard reads >= Self.diskReadsMin else { continue }
            if try prefetchWhileItHelps(session) {
                pause = Self.pauseRange.lowerBound
            } else {
                try rest(exchange(&pause, with: min(pause * 2, Self.pauseRange.upperBound)))
            }
            last = try ApplierSample(session)
        }
    }

    /// - Returns: Whether prefetching has helped for a while.
    private func prefetchWhileItHelps(_ session: SQLSession) throws -> Bool {
        let readers: PrefetchReaders = PrefetchReaders(login, statistics: statistics)
        defer {
            readers.close()
            statistics.update { ($0.readers, $0.windowPages) = (0, 0) }
        }
        var sample: ApplierSample = try ApplierSample(session)
        var window: PrefetchWindow = PrefetchWindow(sample, rowsInFlight: try ApplierSample.rowsInFlight(session))
        var planner: PrefetchPlanner = PrefetchPlanner(try PrefetchLogCursor(log, at: sample))
        var pacing: PrefetchPacing = PrefetchPacing(oldPages: sample.oldPages)
        var polledAt: ContinuousClock.Instant = .now
        while !pacing.isUseless, !(pacing.isIdle && window.isEmpty) {
            let spare: Int = min(readersMax, sample.connectionsToSpare(ownReaders: readers.sessionCount))
            guard spare > 0 else { throw Self.noConnections }
            let statements: [PrefetchStatement] = try planner.fill(&window, upTo: pacing.windowPages, session)
            readers.submit(statements, appliedRows: window.appliedRows, sessionsMax: min(spare, pacing.readers))
            statistics.update { ($0.readers, $0.windowPages) = (readers.sessionCount, pacing.windowPages) }

            try rest(pacing.pollInterval)
            sample = try ApplierSample(session)
            let progress: PrefetchWindow.Progress = window.advance(to: sample)
            if window.needsCalibration { window.calibrate(rowsInFlight: try ApplierSample.rowsInFlight(session)) }
            let report: PrefetchReport = try readers.takeReport()
            planner.learn(from: report.outcomes)
            pacing.record(progress, report, readersMax: spare, elapsed: .now - exchange(&polledAt, with: .now))
        }
        return pacing.hasHelped
    }

    private static let noConnections: AgentError = AgentError(
        "the server has no connections to spare; raise max_connections, or the account's max_user_connections")

    private func rest(_ time: Duration) throws(CancellationError) {
        if stopSignal.wait(timeout: .now() + time / .seconds(1)) == .success { throw CancellationError() }
    }
}
