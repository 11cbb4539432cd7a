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
package struct MariaDBAdminSession: Sendable {
    let runner: SQLRunner
    let logger: Logger

    func observe() async throws -> DatabaseObservation { try await runner.run(DatabaseProbe.observe) }

    /// Whether the server is configured as a primary, so that clients may write or commits may be waiting.
    func isPrimary() async throws -> Bool {
        let seen = try await observe()
        return !seen.isReadOnly || seen.semiSync.isEnabled
    }

    // MARK: Promotion

    /// What stopped the replica channel; nil while it runs.
    func channelError() async throws -> String? {
        let channels = try await runner.run(DatabaseProbe.replicaChannels)
        guard let channel = channels.first else { return "the replica channel is gone" }
        if channel.isRunning { return nil }
        if let failure = channel.sqlFailure ?? channel.ioFailure { return failure.description }
        return channel.io == .stopped || !channel.isApplying ? "somebody has stopped the replica channel" : nil
    }

    func unfollow() async throws {
        try await runner.run(deadline: .seconds(30)) { session throws(SQLError) in
            try session.query("STOP SLAVE")
            try session.query("RESET SLAVE ALL")
        }
    }

    /// Logs an empty transaction for the last GTID of each domain in which the binlog is behind `target`. New GTIDs and
    /// the capture continue from there.
    func logPlaceholders(through target: GTIDPosition, after held: GTIDPosition) async throws {
        try await runner.run { session throws(SQLError) in
            for gtid in target.gtids where !held.covers(gtid) {
                try session.query(
                    """
                    SET STATEMENT gtid_domain_id = \(gtid.domain), server_id = \(gtid.server), \
                    gtid_seq_no = \(gtid.sequence) FOR \(FollowerBinlogFilter.placeholder)
                    """)
            }
        }
    }

    /// Sets the global variables that `role` requires, except a primary's `read_only`, which a promotion sets last.
    static func applySettings(
        _ role: ServerRoleRequirements.ServerRole, serverID: UInt32,
        and more: [ServerRoleRequirements.RequiredVariable] = [],
        _ session: SQLSession
    ) throws(SQLError) {
        var names = ServerRoleRequirements.names
        let found = try DatabaseProbe.values(session, &names)
        for setting in ServerRoleRequirements.settings(role, serverID: serverID) + more {
            guard let value = found[setting.name], !setting.isMet(by: value),
                role == .replica || setting.name != "read_only"
            else { continue }
            try session.query("SET GLOBAL \(word: setting.name) = \(setting: setting.value)")
        }
    }

    /// Enables semi-sync, so that every commit waits for the agent's ACK.
    ///
    /// - Parameter strictness: The variables that decide which client statements the server accepts.
    func holdCommits(serverID: UInt32, strictness: [ServerRoleRequirements.RequiredVariable]) async throws {
        try await runner.run { session throws(SQLError) in
            try Self.applySettings(.primary, serverID: serverID, and: strictness, session)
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

    /// Toggles semi-sync if it has fallen back to asynchronous mode after `rpl_semi_sync_master_timeout`. Under load it
    /// never recovers automatically, since an ACK would have to catch up with every commit. No commit may be waiting,
    /// because toggling would release it.
    private static func resumeSemiSync(_ session: SQLSession) throws(SQLError) {
        let seen = try DatabaseProbe.observe(session).semiSync
        guard seen.isEnabled, !seen.isHolding, seen.waitingSessions == 0 else { return }
        try session.query("SET GLOBAL rpl_semi_sync_master_enabled = OFF")
        try session.query("SET GLOBAL rpl_semi_sync_master_enabled = ON")
    }

    func openWrites(runsEvents: Bool) async throws {
        try await runner.run { session throws(SQLError) in
            try session.query("SET GLOBAL read_only = OFF")
            if runsEvents { try EventSchedulerControl.switchEvents(on: true, session) }
        }
    }

    /// Enables scheduled events on a new leader, the only member that runs them. A replica stores them all as
    /// `SLAVESIDE_DISABLED`. The change reaches the followers through the log.
    ///
    /// - Parameter disabled: The events that an administrator has disabled, as `schema.name`.
    func enableEvents(except disabled: Set<ExactText>) async throws {
        let failures = try await runner.run(deadline: .seconds(60)) { session throws(SQLError) in
            try EventSchedulerControl.enableEvents(session) { $1 == "SLAVESIDE_DISABLED" && !disabled.contains($0) }
        }
        for failure in failures { logger.warning("\(failure)") }
    }

    /// The primary's scheduled events that must stay disabled after a failover. This includes those that its own
    /// promotion left as `SLAVESIDE_DISABLED`.
    static func disabledEvents(_ session: SQLSession) throws(SQLError) -> [String] {
        try session.query(
            "SELECT CONCAT(RTRIM(db), '.', RTRIM(name)) FROM mysql.event WHERE status <> 'ENABLED' ORDER BY 1"
        ).rows
            .compactMap { $0[0] }
    }

    // MARK: Demotion

    /// Sets `read_only`, which waits for transactions that have written and for commits in flight, while new writes
    /// queue behind it. An open transaction may need a row that a queued one has locked (`SELECT … FOR UPDATE`), and
    /// neither the metadata locks nor InnoDB detect that deadlock. So each attempt times out quickly.
    func closeWrites(clock: any NodeClock) async throws {
        for attempt in 1..<10 {
            if try await tryClosingWrites() { return }
            logger.info("transactions are in the way of read_only; trying again", metadata: ["attempt": "\(attempt)"])
            try await clock.sleep(for: Self.retryStep * attempt)
        }
        throw ServerControlError.wrongState(
            "read_only could not be set within 10 s: clients have open transactions or LOCK TABLES, or their commits "
                + "are waiting for a majority. Check SHOW PROCESSLIST and `wolfscale members`, then try again")
    }

    private static let retryStep = Duration.milliseconds(50)

    /// Tries once to set `read_only`. Returns false if transactions blocked it for a second.
    private func tryClosingWrites() async throws -> Bool {
        try await runner.run(deadline: .seconds(15)) { session throws(SQLError) in
            // Stop the event scheduler, because an event's definer may be privileged to write to a read-only server.
            try EventSchedulerControl.switchEvents(on: false, session)
            try session.query("SET SESSION lock_wait_timeout = 1")
            return try session.attempt("SET GLOBAL read_only = ON", tolerating: MariaDBErrno.lockWaitTimeout)
        }
    }

    func releaseCommits() async throws {
        try await runner.query("SET GLOBAL rpl_semi_sync_master_enabled = OFF")
    }

    /// Stops the replica channels that an administrator has set up on a primary, because they ignore `read_only`.
    ///
    /// - Returns: The names of the channels that were running.
    func stopChannels() async throws -> [String] {
        try await runner.run(deadline: .seconds(30)) { session throws(SQLError) in
            let names = try DatabaseProbe.replicaChannels(session).filter { $0.io != .stopped || $0.isApplying }.map(
                \.name)
            for name in names { try session.query("STOP SLAVE \(literal: name)") }
            return names
        }
    }

    func startChannels(_ names: [String]) async throws {
        if names.isEmpty { return }
        try await runner.run { session throws(SQLError) in
            for name in names { try session.query("START SLAVE \(literal: name)") }
        }
    }

    /// Disconnects the clients of a read-only server, because privileged ones could still write. KILL SOFT leaves a
    /// commit waiting for its quorum; a plain KILL would release it.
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
                try session.attempt("KILL SOFT CONNECTION \(id)", tolerating: MariaDBErrno.unknownThread)
            }
        }
    }
}

/// Blocks all writes on a primary during a switchover. `read_only` does not stop accounts with `ALL PRIVILEGES ON *.*`,
/// scheduled events or replica channels.
///
/// The global read lock blocks statements before they begin, so killing one has no side effects. With `BACKUP STAGE`, a
/// killed statement could leave an unlogged account behind. The lock belongs to a session, so it never outlives the
/// agent.
struct SwitchoverWriteBarrier: Sendable {
    private let runner: SQLRunner
    /// The connection ID of the session that holds the lock, which must be spared when clients are disconnected.
    let threadID: UInt

    /// Acquires the global read lock. Commits that wait for their quorum complete first.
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
            guard error.errno == MariaDBErrno.lockWaitTimeout else { throw error }
            throw ServerControlError.wrongState("a long statement keeps this leader from stopping all writes")
        }
    }

    /// Releases the global read lock, so that blocked statements continue.
    func remove() { runner.close() }
}

/// MariaDB error numbers that the agent expects and handles.
enum MariaDBErrno {
    static let accessDenied: UInt32 = 1045
    /// The target of a KILL statement has already disconnected.
    static let unknownThread: UInt32 = 1094
    static let lockWaitTimeout: UInt32 = 1205
    /// XAER_RMFAIL: the statement is not allowed in the XA transaction's current state.
    static let wrongXAState: UInt32 = 1399
}
