import ClusterCore
import Logging
import MariaDBClient
import MariaDBWire
import Platform
import Probes
import Reconciler

/// The SQL statements that change the local server's role, run on the agent's administrative session.
///
/// No method uses a statement that a commit waiting for its quorum could block, unless its comment says so.
package struct DatabaseControl: Sendable {
    let runner: SQLRunner
    let logger: Logger

    func observe() async throws -> DatabaseObservation { try await DatabaseProbe.observe(runner) }

    /// Whether commits may be waiting in it, or clients may write: it was somebody's primary.
    func isPrimary() async throws -> Bool {
        let seen = try await observe()
        return !seen.isReadOnly || seen.semiSync.isEnabled
    }

    // MARK: Promotion

    /// What stopped the replica channel; nil while it runs.
    func channelError() async throws -> String? {
        let channels = try await runner.run { session throws(SQLError) in try DatabaseProbe.replicaChannels(session) }
        guard let channel = channels.first else { return "the replica channel is gone" }
        if channel.isRunning { return nil }
        if let failure = channel.sqlFailure ?? channel.ioFailure { return "error \(failure.errno): \(failure.message)" }
        return channel.io == .stopped || !channel.isApplying ? "somebody has stopped the replica channel" : nil
    }

    func waitsForLock() async throws -> Bool {
        try await runner.run { session throws(SQLError) in try DatabaseProbe.applierWaitsForLock(session) }
    }

    func unfollow() async throws {
        try await runner.run(deadline: .seconds(30)) { session throws(SQLError) in
            try session.query("STOP SLAVE")
            try session.query("RESET SLAVE ALL")
        }
    }

    /// Gives the binary log the last transaction of each domain that it lacks, without a change. The server counts on from there, and the
    /// capture begins there.
    func logPlaceholders(through target: GTIDPosition, after held: GTIDPosition) async throws {
        try await runner.run { session throws(SQLError) in
            for gtid in target.gtids where !held.covers(gtid) {
                try session.query(
                    """
                    SET STATEMENT gtid_domain_id = \(gtid.domain), server_id = \(gtid.server), \
                    gtid_seq_no = \(gtid.sequence) FOR \(NeededEvents.placeholder)
                    """)
            }
        }
    }

    /// Sets what the role needs, except `read_only`, which is the last step of a promotion.
    static func establish(
        _ role: DatabaseRules.ServerRole, serverID: UInt32, and more: [DatabaseRules.Setting] = [],
        _ session: SQLSession
    ) throws(SQLError) {
        var names = DatabaseRules.names
        let found = try DatabaseProbe.values(session, &names)
        for setting in DatabaseRules.settings(role, serverID: serverID) + more {
            guard let value = found[setting.name], !setting.isMet(by: value),
                role == .replica || setting.name != "read_only"
            else { continue }
            let isNumber = !setting.value.isEmpty && setting.value.allSatisfy(\.isNumber)
            try session.query("SET GLOBAL \(setting.name) = \(isNumber ? setting.value : "'\(setting.value)'")")
        }
    }

    /// - Parameter acceptance: which statements it accepts from clients.
    func holdCommits(serverID: UInt32, acceptance: [DatabaseRules.Setting]) async throws {
        try await runner.run { session throws(SQLError) in
            try Self.establish(.primary, serverID: serverID, and: acceptance, session)
            try Self.resumeSemiSync(session)
            let row =
                try session.query(
                    """
                    SELECT @@global.rpl_semi_sync_master_wait_point, @@global.rpl_semi_sync_master_timeout, \
                    @@global.rpl_semi_sync_master_wait_no_slave, @@global.sync_binlog, \
                    @@global.innodb_flush_log_at_trx_commit, @@global.gtid_strict_mode
                    """
                ).rows.first ?? []
            guard row == ["AFTER_SYNC", "18446744073709551615", "1", "1", "1", "1"] else {
                throw SQLError(
                    kind: .client,
                    message: "settings that the guarantee needs cannot be set: \(row.map { $0 ?? "NULL" }); "
                        + "`wolfscale validate` says what they must be")
            }
        }
    }

    /// After a commit that waited for longer than `rpl_semi_sync_master_timeout`, commits wait no more, although semi-sync is enabled.
    /// Under load that stays so: an answer would have to be ahead of every commit. Off and on again puts it right. No commit may wait
    /// then, since this would release it.
    private static func resumeSemiSync(_ session: SQLSession) throws(SQLError) {
        let seen = try DatabaseProbe.observe(session).semiSync
        guard seen.isEnabled, !seen.isHolding, seen.waitingSessions == 0 else { return }
        try session.query("SET GLOBAL rpl_semi_sync_master_enabled = OFF")
        try session.query("SET GLOBAL rpl_semi_sync_master_enabled = ON")
    }

    func openWrites(runsEvents: Bool) async throws {
        try await runner.run { session throws(SQLError) in
            try session.query("SET GLOBAL read_only = OFF")
            if runsEvents { try EventScheduler.switchEvents(on: true, session) }
        }
    }

    /// A replica notes all of the leader's events as `SLAVESIDE_DISABLED`. A new leader enables them, and the followers hear of it through
    /// the log.
    ///
    /// - Parameter disabled: Those that somebody had switched off, as `schema.name`.
    func enableEvents(except disabled: Set<String>) async throws {
        let failures = try await runner.run(deadline: .seconds(60)) { session throws(SQLError) in
            try EventScheduler.enableEvents(session) { $1 == "SLAVESIDE_DISABLED" && !disabled.contains($0) }
        }
        for failure in failures { logger.warning("\(failure)") }
    }

    /// Of a primary: what ``enableEvents(except:)`` must leave as it is after the next failover. Those that it left so itself still say
    /// `SLAVESIDE_DISABLED`.
    static func disabledEvents(_ session: SQLSession) throws(SQLError) -> [String] {
        try session.query("SELECT CONCAT(db, '.', name) FROM mysql.event WHERE status <> 'ENABLED' ORDER BY 1").rows
            .compactMap { $0[0] }
    }

    // MARK: Demotion

    /// Waits for transactions that have written, commits under way included, while new writes wait behind it. One of the former may
    /// itself wait for a row that one of the latter has locked (`SELECT … FOR UPDATE`), which neither the server's metadata locks nor
    /// InnoDB sees as a deadlock. So each attempt is short, and lets go before the next.
    func closeWrites(clock: any NodeClock) async throws {
        for attempt in 1..<10 {
            if try await tryClosingWrites() { return }
            logger.info("transactions are in the way of read_only; trying again", metadata: ["attempt": "\(attempt)"])
            try await clock.sleep(for: Self.retryStep * attempt)
        }
        throw ControlError.wrongState(
            "transactions or LOCK TABLES of clients have kept read_only from being set for 10 s; end them, or try again later"
        )
    }

    private static let retryStep = Duration.milliseconds(50)

    /// - Returns: false when transactions were in the way for a second.
    private func tryClosingWrites() async throws -> Bool {
        try await runner.run(deadline: .seconds(15)) { session throws(SQLError) in
            // An event's account may write to a read-only server.
            try EventScheduler.switchEvents(on: false, session)
            try session.query("SET SESSION lock_wait_timeout = 1")
            return try session.attempt("SET GLOBAL read_only = ON", tolerating: ServerErrno.lockWaitTimeout)
        }
    }

    func releaseCommits() async throws {
        try await runner.query("SET GLOBAL rpl_semi_sync_master_enabled = OFF")
    }

    /// Stops the channels that somebody has made on a leader: they write to a read-only server, too.
    /// - Returns: the names of those that ran.
    func stopChannels() async throws -> [String] {
        try await runner.run(deadline: .seconds(30)) { session throws(SQLError) in
            let names = try DatabaseProbe.replicaChannels(session).filter { $0.io != .stopped || $0.isApplying }.map(
                \.name)
            for name in names { try session.query("STOP SLAVE '\(try session.escape(name))'") }
            return names
        }
    }

    func startChannels(_ names: [String]) async throws {
        if names.isEmpty { return }
        try await runner.run { session throws(SQLError) in
            for name in names { try session.query("START SLAVE '\(try session.escape(name))'") }
        }
    }

    /// Ends clients' sessions on a server that is read-only: a privileged one could still write. A commit that waits for its quorum is left in
    /// peace, since KILL without SOFT would let it through.
    func disconnectClients(except other: UInt? = nil) async throws {
        try await runner.run(deadline: .seconds(10)) { session throws(SQLError) in
            let own = session.threadID
            let rows = try session.query(
                "SELECT ID, COMMAND FROM information_schema.PROCESSLIST WHERE USER NOT IN ('system user', 'event_scheduler')"
            ).rows
            for row in rows {
                guard let text = row[0], let id = UInt(text), id != own, id != other,
                    row[1]?.hasPrefix("Binlog Dump") == false,
                    row[1] != "Daemon", row[1] != "Slave_worker"
                else { continue }
                try session.attempt("KILL SOFT CONNECTION \(id)", tolerating: ServerErrno.unknownThread)
            }
        }
    }

}

/// Keeps everybody from writing to a leader that hands over, whatever their privileges. `read_only` does not stop accounts with
/// `ALL PRIVILEGES ON *.*`, nor events and replica channels.
///
/// The global read lock makes statements wait before they begin, so one that is killed then has done nothing. `BACKUP STAGE` does not: it would
/// leave an account behind that nobody has logged. The lock belongs to a session, so it ends with the agent at the latest.
struct WriteBarrier: Sendable {
    private let runner: SQLRunner
    /// Of its session, which must not be ended with the clients'.
    let threadID: UInt

    /// Returns when nobody can write any more. Commits that wait for their quorum go through first.
    init(_ server: SQLConfiguration) async throws {
        runner = SQLRunner(server, name: "write-barrier", keepsTransactions: true)
        do throws(SQLError) {
            threadID = try await runner.run(deadline: .seconds(10)) { session throws(SQLError) in
                try session.query("SET SESSION lock_wait_timeout = 2")
                try session.query("FLUSH TABLES WITH READ LOCK")
                return session.threadID
            }
        } catch {
            runner.close()
            guard error.errno == ServerErrno.lockWaitTimeout else { throw error }
            throw ControlError.wrongState("a long statement keeps this leader from stopping all writes")
        }
    }

    /// Whoever waits for it goes on.
    func remove() { runner.close() }
}

/// MariaDB error numbers that the agent expects and handles.
enum ServerErrno {
    static let accessDenied: UInt32 = 1045
    /// The target of a KILL statement has already disconnected.
    static let unknownThread: UInt32 = 1094
    static let lockWaitTimeout: UInt32 = 1205
    /// XAER_RMFAIL
    static let wrongXAState: UInt32 = 1399
}

extension SQLSession {
    /// Runs a statement, and returns false instead of throwing if it fails with `errno`.
    @discardableResult
    func attempt(_ statement: String, tolerating errno: UInt32) throws(SQLError) -> Bool {
        do throws(SQLError) { try query(statement) } catch {
            guard error.errno == errno else { throw error }
            return false
        }
        return true
    }
}
