import ClusterCore
import Foundation
import Logging
import MariaDBClient
import Platform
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
    /// The newest lease statement that the node has confirmed.
    private(set) var lease: LeaseStatement?
    private let series: String = String(UInt64.random(in: .min ... .max), radix: 16)
    private var leaseCount: Int = 0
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
        leaseCount += 1
        let statement: LeaseStatement = LeaseStatement(timer: timer, series: series, number: leaseCount)
        do throws(SQLError) {
            try sleepers.enqueue { [weak self, generation, lease] session in
                do throws(SQLError) { try statement.run(after: lease, session.get()) } catch {
                    NodeLoop.enqueue { [self] in
                        if self?.generation == generation { self?.failed(timer, error, before: expiry) }
                    }
                }
            }
            try await awaitStart(of: statement)
            lease = statement
        } catch {
            reconnect()
            throw error
        }
    }

    private func awaitStart(of statement: LeaseStatement) async throws(SQLError) {
        let limit = clock.now + Self.deadline
        repeat {
            if let failure = starting?.failure { throw failure }
            guard clock.now < limit else {
                throw SQLError(kind: .timeout, message: "the lease statement did not start")
            }
            do { try await clock.sleep(for: Self.pollInterval) } catch {
                throw SQLError(kind: .cancelled, message: "the renewal of the write lease was cancelled")
            }
        } while try await runner.query(statement.search).scalar == nil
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

    /// Starts a guard, unless the node is writable or has one.
    func startGuard() throws(SQLError) {
        try sleepers.enqueue { [weak self] session in
            do throws(SQLError) {
                let open: SQLSession = try session.get()
                if try FenceGuardStatements.status(open).isEmpty { try open.query(FenceGuardStatements.start) }
            } catch {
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
            var running: [[String?]] = try await runner.run(FenceGuardStatements.status)
            // The list misses a guard that is between two of its statements.
            if running.isEmpty { running = try await runner.run(FenceGuardStatements.status) }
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

    // MARK: Making the node writable

    /// The error of a `SIGNAL`.
    private nonisolated static let signalled: UInt32 = 1644

    /// Ends the guards, and makes the node writable.
    ///
    /// - Parameter isAllowed: An SQL expression that must hold before and after that, however late this arrives.
    nonisolated static func makeWritable(runsEvents: Bool, while isAllowed: SQL, _ session: SQLSession)
        throws(SQLError)
    {
        try session.query("SET SESSION sql_mode = 0")
        defer { _ = try? session.query("SET SESSION \(SQLLogin.usualSQLMode)") }
        func run(_ release: SQL) throws(SQLError) {
            try session.query(
                """
                BEGIN NOT ATOMIC
                  -- The event scheduler may be disabled in the option file.
                  DECLARE CONTINUE HANDLER FOR 1290 BEGIN END;
                  IF \(isAllowed) THEN
                    \(release)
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
        do throws(SQLError) { try run(FenceGuardStatements.release) } catch {
            guard error.kind == .server, error.errno != signalled else { throw error }
            // The server cannot read its process list if `tmpdir` is full.
            for _ in 1...2 { try run(FenceGuardStatements.release(among: ServerThread.running(session))) }
        }
    }
}
