import ClusterCore
import Config
import Logging
import MariaDBClient
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication

/// Polls one server process twice a second: whether it responds, how far it has applied the log, whether the replica
/// channel runs, and whether every commit waited for its quorum.
@NodeLoop
final class DatabaseMonitor: UsesLocalDatabase {
    private let inspector: GTIDHistoryInspector
    var database: LocalDatabase { inspector.database }
    private let health: DatabaseFaultTracker
    private let runner: SQLRunner
    /// A separate session for liveness checks, because a poll may block for a long time, for example behind STOP SLAVE.
    private let ping: SQLRunner
    private(set) lazy var applier = ApplierMonitor(database)
    private(set) lazy var commits = CommitStallMonitor(database)
    private(set) lazy var upkeep = PluginAndAccountMaintenance(database)

    private(set) var observation: DatabaseObservation?
    private(set) var channel: ReplicaStatusRow?
    /// The LSN through which the database has applied the log.
    private(set) var applied: LSN = .zero
    private(set) var resultSettings: ComparedSettings?
    private(set) var foreignTables: [NonInnoDBTable] = []
    /// How long a global lock has blocked clients' writes on the primary, in seconds.
    private(set) var lockedSeconds = 0
    /// A GTID position that the database reached so long ago that no crash can lose it.
    private(set) var crashSafePosition = GTIDPosition()
    private var crashSafeCandidate: (since: ClusterCore.Instant, position: GTIDPosition)?
    private var names: [String] = ServerRoleRequirements.names + ["innodb_undo_log_truncate"]

    private static let queryTimeout = Duration.seconds(2)
    private static let blockedPollsMax = 20

    init(_ inspector: GTIDHistoryInspector, _ health: DatabaseFaultTracker) {
        self.inspector = inspector
        self.health = health
        runner = SQLRunner(health.server.administration, deadline: Self.queryTimeout, name: "monitor")
        ping = SQLRunner(health.server.administration, deadline: Self.queryTimeout, name: "ping")
    }

    func close() {
        runner.close()
        ping.close()
    }

    /// Polls until the task is cancelled, or the server is declared lost for not responding.
    func run() async throws {
        let unresponsiveAfter = Duration.milliseconds(configuration.cluster.electionTimeoutMaxMs * 2)
        var answered = clock.now
        var blockedPolls = 0
        for round in 0... {
            try Task.checkCancellation()
            do {
                try await poll(includingTables: round % 60 == 0, includingLocks: round % 10 == 0)
                (answered, blockedPolls) = (clock.now, 0)
            } catch  where Task.isCancelled {
                return
            } catch let error where !Self.isUnresponsive(error) {
                answered = clock.now
                database.warnOnce(
                    """
                    cannot poll the database, although it responds: \(error). The agent leaves the server running and \
                    keeps polling; check MariaDB's error log and the grants of the agent's account
                    """)
            } catch {
                let answers = await answersPing()
                if Task.isCancelled { return }
                if answers {
                    answered = clock.now
                } else if clock.now - answered > unresponsiveAfter {
                    return handle(.serverLost(reason: "it has not answered for \(unresponsiveAfter): \(error)"))
                }
                // Each abandoned poll leaves a thread waiting in the server.
                blockedPolls += 1
                if !answers || blockedPolls % Self.blockedPollsMax == 0 { runner.abandon() }
            }
            try await clock.sleep(for: DiskStallMonitor.interval)
        }
    }

    private func answersPing() async -> Bool {
        do {
            let isOpen = try await ping.run(DatabaseProbe.isBinlogOpen)
            if !isOpen { inspector.binlogClosed() }
            return true
        } catch {
            ping.abandon()
            return !Self.isUnresponsive(error)
        }
    }

    /// Whether `error` means that the server did not respond. Only then is it killed; one that returns errors is alive.
    private static func isUnresponsive(_ error: any Error) -> Bool {
        guard let error = error as? SQLError else { return false }
        return switch error.kind {
        case .server, .client, .closed, .cancelled: false
        // Clients can cause these refusals of a live server: too many connections or threads, or too many failed logins.
        case .connect: ![1040, 1129, 1135, 1203, 1226, 4150].contains(error.errno)
        case .busy, .lost, .timeout: true
        }
    }

    private func poll(includingTables: Bool, includingLocks: Bool) async throws {
        let (isOpen, resultSettings) = try await runner.run { session throws(SQLError) in
            (try DatabaseProbe.isBinlogOpen(session), try ComparedSettings.read(session))
        }
        guard isOpen else { return inspector.binlogClosed() }
        self.resultSettings = resultSettings
        let (role, captured, known) = (database.serverRole, capture.capturedPosition, names)
        let (account, order) = (server.agentAccount, self.role.finishedOrderID)
        let wanted = role == .primary ? [] : upkeep.wantedPlugins
        let place = await inspector.skips.coordinatesForCheckpoint()
        let (upkeepWorked, wasFull) = (upkeep.hasCompleted, inspector.durability.machine.isFull)
        upkeep.hasCompleted = false
        let (seen, values, names, outcome, channels, tables, locked) = try await runner.run {
            session throws(SQLError) in
            var seen = try DatabaseProbe.observe(session)
            var names = known
            let values = try DatabaseProbe.values(session, &names)
            // Maintenance can block: `CREATE USER` waits for its quorum with the account table locked.
            let outcome =
                upkeepWorked || seen.semiSync.waitingSessions == 0
                ? PluginAndAccountMaintenance.MaintenanceResult(account, loading: wanted, session) : nil
            // Skip the remaining queries while commits wait for their quorum, because they could block behind them.
            guard seen.semiSync.waitingSessions == 0 else {
                return (seen, values, names, outcome, nil as [ReplicaStatusRow]?, nil as [NonInnoDBTable]?, nil as Int?)
            }
            let channels = try DatabaseProbe.replicaChannels(session)
            // A local write that stopped the channel may have come after the first query.
            if channels.first?.sqlFailure != nil { seen = try DatabaseProbe.observe(session) }
            return (
                seen, values, names, outcome, channels,
                includingTables ? try DatabaseProbe.nonTransactionalTables(session) : nil,
                includingLocks ? try DatabaseProbe.backupLockSeconds(session) : nil
            )
        }
        self.names = names
        if values["innodb_undo_log_truncate"] == "1" { inspector.durability.truncatesUndo = true }
        if let outcome { upkeep.record(outcome, role) }
        if let before = observation, seen.sessionOpenedAt != before.sessionOpenedAt,
            seen.uptimeSeconds < before.uptimeSeconds
        {
            return handle(.serverLost(reason: "somebody else restarted it"))
        }
        if let tables, tables != foreignTables {
            foreignTables = tables
            if !tables.isEmpty { reportNonInnoDBTables(tables) }
        }
        if let channels { channel = channels.first }
        if let locked { lockedSeconds = role == .primary ? locked : 0 }
        commits.checkAcknowledged(seen.semiSync.unacknowledged)
        let (committed, released) = (cluster.committed, applyDelay.released)
        if seen.position != observation?.position || applied < committed {
            applied = try await readLog { log in
                try log.appliedLSN(at: seen.position, committed: committed, released: released)
            }
            if role == .primary { advanceCrashSafePosition(try await cluster.position(through: committed)) }
        }
        let isBehind = role == .replica && applied < released
        let hasAdvanced = seen.position != observation?.position
        applier.recordProgress(isBehind: isBehind, hasAdvanced: hasAdvanced)
        observation = seen
        inspector.schemas.sync(through: seen.position)
        try await health.readErrorLog()
        try await applier.checkLocks(isStuck: isBehind && !hasAdvanced, runner)
        try await commits.checkProgress(seen, role, runner)
        if role == .primary { try await inspector.schemas.updateDDLCheckpoint(runner) }
        health.applied(seen.slavePosition)
        try await applier.findLocalWrite(seen, role)
        // Keep the checkpoint after a local write: the applier may have skipped a transaction, which the inspection
        // searches for from there.
        if applier.localWrite == nil, role != nil { inspector.skips.advanceCheckpoint(to: place, seen) }
        if role != .primary {
            // While the agent sets up the channel, the server still shows the error that was just repaired.
            guard role == .replica, order != nil, order == self.role.finishedOrderID else {
                return commits.resetAckCheck()
            }
            if applier.localWrite == nil { advanceCrashSafePosition(seen.slavePosition) }
        }
        // A local write eventually stops a replica's channel. Do not count that as a channel failure: the write must be
        // exported first.
        if applier.localWrite == nil, let failure = channel?.sqlFailure ?? channel?.ioFailure,
            channel?.isRunning == false
        {
            try await health.noteEmptiedTable(failure)
            if role == .replica { try await health.notePartialTransaction(of: channel) }
            health.channelStopped(at: seen.slavePosition, failure)
            // `ServerRoleRequirements` ignores a failed channel, so comparing would clear the deviation that was just recorded.
            if cluster.isPaused, role == .replica { return }
        }
        guard let role, role == database.serverRole else { return commits.resetAckCheck() }
        if role == .primary, seen.semiSync.clients > 1 { health.stopExternalReplicas() }
        // The replica channel's status is unknown if this poll saw waiting commits, which a replica normally never has.
        if role == .replica, channels == nil { return }
        var variables = values
        if !wasFull || !inspector.durability.machine.isFull { DurabilityStatements.maskSkippedSyncs(in: &variables) }
        health.compare(
            ServerRoleRequirements.PolledState(
                observation: seen, variables: variables, channel: channel, captured: captured,
                hasLostAck: commits.hasLostAck(seen), localWrite: applier.localWrite,
                channelWasStarted: inspector.skips.channelWasStarted(seen)),
            role)
    }

    /// Rereads the disabled scheduled events, in case one was disabled since the last poll.
    func refreshDisabledEvents() async {
        do {
            upkeep.disabledEvents = try await runner.run(MariaDBAdminSession.disabledEvents)
        } catch {
            logger.warning(
                "an event that was just switched off may run again: check SHOW EVENTS on the new leader",
                metadata: ["error": "\(error)"])
        }
    }

    private func advanceCrashSafePosition(_ position: GTIDPosition) {
        guard !inspector.recovery.mayLackChanges else { return }
        if let candidate = crashSafeCandidate {
            guard clock.now - candidate.since > timeouts.engineFlush else { return }
            crashSafePosition = candidate.position
        }
        crashSafeCandidate = (clock.now, position)
    }

    private func reportNonInnoDBTables(_ tables: [NonInnoDBTable]) {
        let names = tables.prefix(10).map(\.description).joined(separator: ", ")
        logger.warning(
            "tables outside InnoDB are not held back until the quorum, nor undone after a crash; convert them to InnoDB",
            metadata: ["tables": "\(names)"])
        history.record("database.foreignTables", names)
    }
}

/// Maintains what a server needs besides the settings of its role: the agent's account, and the leader's plugins.
/// A failure here does not mean that the server is down.
@NodeLoop
final class PluginAndAccountMaintenance {
    private let database: LocalDatabase
    /// The libraries of the plugins that the server has loaded.
    private(set) var plugins: [String] = []
    /// The scheduled events that are disabled on the primary. Nil on a replica, where all events look disabled.
    var disabledEvents: [String]?
    /// The leader's plugin libraries. A follower loads those that it lacks, since plugins are not replicated.
    var leadersPlugins: [String] = []
    /// The plugins that failed to load. They are not tried again.
    private var refusedPlugins: Set<String> = []
    /// Whether the last maintenance pass completed. If not, it may have been blocked by a waiting commit.
    var hasCompleted = true

    init(_ database: LocalDatabase) { self.database = database }

    var wantedPlugins: [String] { leadersPlugins.filter { !refusedPlugins.contains($0) } }

    func record(_ outcome: MaintenanceResult, _ role: ServerRoleRequirements.ServerRole?) {
        hasCompleted = outcome.isComplete
        plugins = outcome.plugins
        disabledEvents = role == .primary ? outcome.disabledEvents : nil
        refusedPlugins.formUnion(outcome.refused)
        for warning in outcome.warnings { database.warnOnce(warning) }
    }

    /// The result of one maintenance pass, which the initializer runs on the given session.
    struct MaintenanceResult {
        var plugins: [String] = []
        var refused: [String] = []
        var disabledEvents: [String]?
        var warnings: [String] = []
        var isComplete = false

        init(_ account: AgentAccount?, loading wanted: [String], _ session: SQLSession) {
            do throws(SQLError) {
                // A client may have locked a system table. Fail quickly, so that the server is not mistaken for hung.
                try session.query("SET SESSION lock_wait_timeout = 1")
                try account?.restore(session)
                plugins = try DatabaseProbe.plugins(session)
                disabledEvents = try MariaDBAdminSession.disabledEvents(session)
                isComplete = true
            } catch {
                warnings.append(
                    """
                    cannot maintain the agent's account and the plugins: \(error). The agent retries; if this \
                    persists, look for locks on the schema mysql with SHOW PROCESSLIST
                    """)
                return
            }
            for library in wanted where !plugins.contains(library) {
                do throws(SQLError) { try DatabaseProbe.install(library, session) } catch {
                    // A lock on `mysql.plugin` is temporary, so the next poll tries again.
                    if error.errno == MariaDBErrno.lockWaitTimeout { continue }
                    refused.append(library)
                    warnings.append(
                        "cannot load the plugin \(library), which the leader has: \(error.message). Install its package on this host"
                    )
                }
            }
        }
    }

}
