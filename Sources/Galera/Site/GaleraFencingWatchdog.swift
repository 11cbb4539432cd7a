import ClusterCore
import Jobs
import MariaDBClient
import Platform
import Replication
import WANLink

/// Makes one Galera node enforce the site's lease without the agent's help. (B7)
///
/// Each renewal starts a statement on the node that sleeps until the expiry. It then makes the node read-only, unless a newer
/// such statement is running. The statements outlive their connections, so they work when the agent is dead, frozen or cut off.
@NodeLoop
final class GaleraFencingWatchdog {
    /// The latest lease expiry that may be in force on the node.
    var expiry = ClusterCore.Instant.zero
    /// Why the last renewal failed; nil if it succeeded.
    var failure: String? { renewal.failure }
    /// The expiry of the newest watchdog statement that was seen in the node's process list.
    private var confirmedExpiry = ClusterCore.Instant.zero
    /// One session for each watchdog statement that is still sleeping.
    private let sleepers: SQLPool
    private let runner: SQLRunner
    private let renewal: Job
    private let clock: any NodeClock
    private var lastAttempt: ClusterCore.Instant?

    static let renewalsPerLease = 4
    private static let deadline = Duration.seconds(2)
    private static let disarmInterval = Duration.seconds(1)
    static let pollInterval = Duration.milliseconds(10)

    init(_ login: SQLLogin, at address: PeerAddress, _ environment: NodeEnvironment) {
        // Without wsrep, the statements also run outside the primary component, and while queries are rejected.
        let settings =
            "SET SESSION wsrep_on = OFF, sql_mode = '', time_zone = '+00:00', "
            + "max_statement_time = 0, lock_wait_timeout = 1"
        let configuration = login.configuration(at: address, initStatements: [settings])
        let name = "lease-\(address)"
        renewal = environment.jobs.makeJob(name)
        clock = environment.clock
        sleepers = SQLPool(configuration, size: Self.renewalsPerLease + 2, name: name)
        runner = SQLRunner(configuration, deadline: Self.deadline, name: name)
    }

    /// Closes the sessions. The watchdog statements keep running on the node.
    func close() {
        renewal.cancel()
        sleepers.close(interrupting: true)
        runner.close()
    }

    /// Renews in the background if the last renewal is older than `interval`, or failed.
    func renew(until expiry: ClusterCore.Instant, every interval: Duration) {
        start(after: failure == nil ? interval : interval / 2) { try await $0.arm(until: expiry) }
    }

    /// Returns when the node enforces `expiry`, or one that is at most `tolerance` earlier.
    func enforce(_ expiry: ClusterCore.Instant, tolerance: Duration = .zero) async throws {
        while renewal.isRunning { await renewal.waitUntilFinished() }
        if failure == nil, confirmedExpiry + tolerance >= expiry { return }
        start(after: .zero) { try await $0.arm(until: expiry) }
        await renewal.waitUntilFinished()
        guard failure == nil, confirmedExpiry + tolerance >= expiry else {
            throw ServerControlError.wrongState(failure ?? "the renewal was cancelled")
        }
    }

    /// Cancels the pending fence when the site no longer needs a lease, by superseding the watchdog statements with one
    /// that outlasts them and does nothing.
    func disarm() {
        start(after: Self.disarmInterval) { watchdog in
            try await watchdog.arm(until: watchdog.expiry + SiteWriteLease.durationMin, fences: false)
            (watchdog.expiry, watchdog.confirmedExpiry) = (.zero, .zero)
        }
    }

    private func start(after pause: Duration, _ body: @escaping @NodeLoop (GaleraFencingWatchdog) async throws -> Void)
    {
        guard !renewal.isRunning, lastAttempt.map({ clock.now >= $0 + pause }) ?? true else { return }
        lastAttempt = clock.now
        renewal.start {
            try await body(self)
        } onFailure: { [self] _ in
            // The node may have restarted, or its connections may hang.
            runner.abandon()
            sleepers.reset(interrupting: true)
        }
    }

    private func arm(until newExpiry: ClusterCore.Instant, fences: Bool = true) async throws {
        // The expiry goes to the node in the node's own time, counted from an earlier reading of its clock. So a
        // statement that is delayed on its way does not extend the lease.
        let nodeTime = try await runner.query("SELECT UNIX_TIMESTAMP(SYSDATE(6))").scalar ?? ""
        let milliseconds = Int(newExpiry.duration(since: clock.now) / .milliseconds(1))
        guard Double(nodeTime) != nil, milliseconds > 0 else {
            throw ServerControlError.wrongState("the lease has expired")
        }
        if fences { expiry = max(expiry, newExpiry) }
        let statement = Self.statement(issuedAt: nodeTime, milliseconds: milliseconds, fences: fences)
        // The watchdog statement's result is ignored. The loop below confirms that it has started.
        try sleepers.enqueue { _ = try? $0.get().query(statement) }
        let limit = clock.now + Self.deadline
        repeat {
            guard clock.now < limit else {
                throw ServerControlError.wrongState("the lease statement did not start")
            }
            try await clock.sleep(for: Self.pollInterval)
        } while try await runner.query("SELECT 1 \(Self.running) AND \(Self.issueTime) = '\(nodeTime)'").scalar == nil
        // The newest statement overrides older ones, also those with a later expiry.
        (expiry, confirmedExpiry) = (newExpiry, newExpiry)
    }

    // MARK: The statements

    /// The FROM and WHERE clauses that select the sleeping watchdog statements. Other accounts cannot imitate them.
    private nonisolated static let running = """
        FROM information_schema.PROCESSLIST WHERE USER = SUBSTRING_INDEX(USER(), '@', 1) \
        AND INFO LIKE 'DO ''wolfscale lease %'
        """
    /// Unix time with microseconds has 17 characters, so it sorts as text.
    private nonisolated static let issueTime = "SUBSTRING(INFO, 21, 17)"

    /// `SET GLOBAL read_only` waits for running writes and table locks. After a second, their connections are killed.
    private nonisolated static func statement(issuedAt nodeTime: String, milliseconds: Int, fences: Bool) -> String {
        let left = "\(nodeTime) + \(milliseconds) / 1000 - UNIX_TIMESTAMP(SYSDATE(6))"
        return """
            BEGIN NOT ATOMIC
              DECLARE rejects TEXT;
              DECLARE superseded BOOL DEFAULT FALSE;
              DECLARE CONTINUE HANDLER FOR SQLEXCEPTION BEGIN END;
              WHILE \(left) > 0 DO
                DO 'wolfscale lease \(nodeTime)', SLEEP(GREATEST(0, \(left)));
              END WHILE;
              SET superseded = EXISTS (SELECT 1 \(running) AND \(issueTime) > '\(nodeTime)');
              IF \(fences) AND superseded IS NOT TRUE THEN
                SET GLOBAL read_only = ON;
                IF NOT \(SQLSession.isReadOnly) THEN
                  SET rejects = @@GLOBAL.wsrep_reject_queries;
                  SET GLOBAL wsrep_reject_queries = ALL_KILL;
                  REPEAT SET GLOBAL read_only = ON; DO SLEEP(0.05); UNTIL \(SQLSession.isReadOnly) END REPEAT;
                  SET GLOBAL wsrep_reject_queries = rejects;
                END IF;
                SET GLOBAL event_scheduler = OFF;
              END IF;
            END
            """
    }

    /// Makes the node writable only while a watchdog statement is running to fence it again, however late this arrives.
    nonisolated static func makeWritable(runsEvents: Bool, _ session: SQLSession) throws(SQLError) {
        try session.query("SET SESSION sql_mode = ''")
        defer { _ = try? session.query("SET SESSION sql_mode = DEFAULT") }
        try session.query(
            """
            BEGIN NOT ATOMIC
              -- The event scheduler may be disabled in the option file.
              DECLARE CONTINUE HANDLER FOR 1290 BEGIN END;
              IF EXISTS (SELECT 1 \(running)) THEN
                SET GLOBAL read_only = OFF;
                \(runsEvents ? "SET GLOBAL event_scheduler = ON;" : "")
              END IF;
              IF NOT EXISTS (SELECT 1 \(running)) THEN
                SET GLOBAL read_only = ON;
                SET GLOBAL event_scheduler = OFF;
                SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'the lease has expired';
              END IF;
            END
            """)
    }
}
