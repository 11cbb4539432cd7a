import ClusterCore
import Foundation
import Logging
import MariaDBClient
import Platform
import Probes
import WANLink

/// Runs the statements by which a node fences itself without its agent: each ``LeaseTimer``, and the guard of a fence.
/// They sleep on the node, and outlive their connections.
@NodeLoop
final class SQLFenceKeeper {
    /// One session for each statement that is still sleeping.
    private let sleepers: SQLPool
    let runner: SQLRunner
    private let address: PeerAddress
    private let clock: any NodeClock
    private let logger: Logger
    /// The timer that is being started, and the error with which its statement has ended.
    private var starting: (timer: LeaseTimer, failure: SQLError?)?
    /// Counts how often the agent has dropped the sessions itself, which makes their statements report an error.
    private var generation: Int = 0
    private var nextWarning: ClusterCore.Instant = .zero
    private var guards: FenceGuardWatch = FenceGuardWatch()

    private static let deadline: Duration = .seconds(2)
    private static let pollInterval: Duration = .milliseconds(10)
    /// The errors for a shutdown, an interrupted query and a killed connection.
    private static let killErrors: Set<UInt32> = [1053, 1317, 1927]
    private static let warningInterval: Duration = .seconds(60)

    init(_ login: SQLConfiguration, at address: PeerAddress, clock: any NodeClock, logger: Logger) {
        // Without wsrep, the statements also run outside the primary component, and while queries are rejected.
        let settings: SQL = """
            SET SESSION wsrep_on = OFF, sql_mode = 0, time_zone = '+00:00', max_statement_time = 0, \
            lock_wait_timeout = 1
            """
        var configuration: SQLConfiguration = login
        configuration.initStatements.append(settings)
        sleepers = SQLPool(configuration, size: LeaseTimer.renewalsPerLease + 2, name: "lease-\(address)")
        runner = SQLRunner(configuration, deadline: Self.deadline, name: "lease-\(address)")
        self.address = address
        self.clock = clock
        self.logger = logger
    }

    func close() {
        generation += 1
        sleepers.close(interrupting: true)
        runner.close()
    }

    func readClock() async throws(SQLError) -> Duration {
        do throws(SQLError) {
            let text = try await runner.query("SELECT CAST(UNIX_TIMESTAMP(SYSDATE(6)) * 1000000 AS SIGNED)").scalar
            if let microseconds = text.flatMap({ Int64($0) }) { return .microseconds(microseconds) }
            throw SQLError(
                kind: .client,
                message: "the node's clock is outside the range of UNIX_TIMESTAMP(); correct the time on that host")
        } catch {
            reconnect()
            throw error
        }
    }

    func start(_ timer: LeaseTimer) async throws(SQLError) {
        starting = (timer, nil)
        defer { starting = nil }
        let expiry: ClusterCore.Instant = clock.now + timer.duration
        do throws(SQLError) {
            try sleepers.enqueue { [weak self, generation] session in
                do throws(SQLError) { try session.get().query(Self.statement(for: timer)) } catch {
                    NodeLoop.enqueue { [self] in
                        if self?.generation == generation { self?.failed(timer, error, before: expiry) }
                    }
                }
            }
            try await awaitStatement(of: timer)
        } catch {
            reconnect()
            throw error
        }
    }

    /// Returns when the timer's statement is in the node's process list.
    private func awaitStatement(of timer: LeaseTimer) async throws(SQLError) {
        let search: SQL = "SELECT 1 \(Self.running) AND \(Self.issueTime) = \(value: Self.unixTime(timer.issuedAt))"
        let limit = clock.now + Self.deadline
        repeat {
            if let failure = starting?.failure { throw failure }
            guard clock.now < limit else {
                throw SQLError(kind: .timeout, message: "the lease statement did not start")
            }
            do { try await clock.sleep(for: Self.pollInterval) } catch {
                throw SQLError(kind: .cancelled, message: "the renewal of the write lease was cancelled")
            }
        } while try await runner.query(search).scalar == nil
    }

    private func failed(_ timer: LeaseTimer, _ error: SQLError, before expiry: ClusterCore.Instant) {
        if starting?.timer == timer {
            starting?.failure = error
        } else if clock.now >= nextWarning, clock.now < expiry {
            nextWarning = clock.now + Self.warningInterval
            logger.warning(
                """
                a lease statement on \(address) has ended early: \(error). If a tool kills long queries there, exempt \
                the agent's account, because the node cannot fence itself without these statements
                """)
        }
    }

    /// Starts a guard, unless the node is writable.
    func startGuard() throws(SQLError) {
        try sleepers.enqueue { [weak self] session in
            do throws(SQLError) { try session.get().query(FenceGuardStatements.start) } catch {
                NodeLoop.enqueue { [self] in self?.guardEnded(error) }
            }
        }
    }

    /// A guard normally ends by a kill or a shutdown. However it ends, the next check starts another.
    private func guardEnded(_ error: SQLError) {
        let isRefused: Bool = error.kind == .connect || error.kind == .server && !Self.killErrors.contains(error.errno)
        guard isRefused, clock.now >= nextWarning else { return }
        nextWarning = clock.now + Self.warningInterval
        logger.warning(
            """
            cannot start the fence's guard on \(address): \(error). The agent keeps trying. Until then, that node \
            does not restore read_only without the agent
            """)
    }

    /// Starts a guard if none runs, and returns whether a running one has restored the fence since the last call.
    func checkGuard() async throws(SQLError) -> Bool {
        do throws(SQLError) {
            var running: [[String?]] = try await runner.query(FenceGuardStatements.status).rows
            // The list misses a guard that is between two of its statements.
            if running.isEmpty { running = try await runner.query(FenceGuardStatements.status).rows }
            guard !running.isEmpty else {
                guards = FenceGuardWatch()
                // A session of an earlier guard may still wait for a host that has lost power.
                reconnectSleepers()
                try startGuard()
                return false
            }
            return guards.noteRestores(in: running)
        } catch {
            runner.abandon()
            throw error
        }
    }

    /// Drops all sessions after a failure: the node may have restarted, or its connections may hang.
    private func reconnect() {
        runner.abandon()
        reconnectSleepers()
    }

    private func reconnectSleepers() {
        generation += 1
        sleepers.reset(interrupting: true)
    }

    // MARK: The statements

    /// The FROM and WHERE clauses that select the sleeping lease statements. Other accounts cannot imitate them.
    private nonisolated static let running: SQL = """
        FROM information_schema.PROCESSLIST WHERE USER = SUBSTRING_INDEX(USER(), '@', 1) \
        AND INFO LIKE 'DO ''wolfscale lease %'
        """
    /// Unix time with microseconds has 17 characters, so it sorts as text.
    private nonisolated static let issueTime: SQL = "SUBSTRING(INFO, 21, 17)"

    private nonisolated static func unixTime(_ time: Duration) -> String {
        String(format: "%ld.%06ld", time.components.seconds, time.components.attoseconds / 1_000_000_000_000)
    }

    /// `SET GLOBAL read_only` waits for running writes and table locks. After a second, their connections are killed.
    ///
    /// A timer looks for its successor three times per lease, and ends when it finds one, which frees its connection.
    private nonisolated static func statement(for timer: LeaseTimer) -> SQL {
        let (nodeTime, milliseconds) = (unixTime(timer.issuedAt), Int(timer.duration / .milliseconds(1)))
        let left: SQL = "\(setting: nodeTime) + \(milliseconds) / 1000 - UNIX_TIMESTAMP(SYSDATE(6))"
        return """
            BEGIN NOT ATOMIC
              DECLARE rejects TEXT;
              DECLARE superseded BOOL DEFAULT FALSE;
              \(FenceGuardStatements.declaration)
              DECLARE CONTINUE HANDLER FOR SQLEXCEPTION BEGIN END;
              REPEAT
                DO \(literal: "wolfscale lease " + nodeTime), SLEEP(GREATEST(0, LEAST(\(milliseconds / 3 + 1) / 1000, \(left))));
                SET superseded = EXISTS (SELECT 1 \(running) AND \(issueTime) > \(value: nodeTime));
              UNTIL superseded IS TRUE OR \(left) <= 0 END REPEAT;
              IF \(timer.fences ? "TRUE" : "FALSE") AND superseded IS NOT TRUE THEN
                SET GLOBAL read_only = ON;
                IF NOT \(SQLSession.isReadOnly) THEN
                  SET rejects = @@GLOBAL.wsrep_reject_queries;
                  SET GLOBAL wsrep_reject_queries = ALL_KILL;
                  REPEAT
                    IF \(OrdinaryServerProbe.isOrdinary) THEN \(ClientSessions.kill) END IF;
                    SET GLOBAL read_only = ON;
                    DO SLEEP(0.05);
                  UNTIL \(SQLSession.isReadOnly) END REPEAT;
                  SET GLOBAL wsrep_reject_queries = rejects;
                END IF;
                SET GLOBAL event_scheduler = OFF;
                \(FenceGuardStatements.preparation)
                \(FenceGuardStatements.loop)
              END IF;
            END
            """
    }

    /// Ends the guards, and makes the node writable.
    ///
    /// - Parameter requiresLease: Does so only while a lease statement is running to fence the node again, however
    ///   late this arrives.
    nonisolated static func makeWritable(runsEvents: Bool, requiresLease: Bool, _ session: SQLSession)
        throws(SQLError)
    {
        let isAllowed: SQL = requiresLease ? "EXISTS (SELECT 1 \(running))" : "TRUE"
        try session.query("SET SESSION sql_mode = 0")
        defer { _ = try? session.query("SET SESSION sql_mode = DEFAULT") }
        try session.query(
            """
            BEGIN NOT ATOMIC
              -- The event scheduler may be disabled in the option file.
              DECLARE CONTINUE HANDLER FOR 1290 BEGIN END;
              IF \(isAllowed) THEN
                \(FenceGuardStatements.release)
                \(runsEvents ? "SET GLOBAL event_scheduler = ON;" : "")
              END IF;
              IF NOT \(isAllowed) THEN
                SET GLOBAL read_only = ON;
                SET GLOBAL event_scheduler = OFF;
                SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'the lease has expired';
              END IF;
            END
            """)
    }
}
