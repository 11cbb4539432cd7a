import ClusterCore
import Logging
import MariaDBClient
import NIOPosix
import NodeRuntime
import Probes
import ReplicatedLog

/// Looks at the running server twice a second: whether it answers, how far it has applied the log, whether the replica channel
/// runs and whether every commit waited for its quorum.
@NodeLoop
package final class DatabaseMonitor {
    private let runner: SQLRunner
    private weak var driver: DatabaseDriver?
    private let unresponsiveAfter: Duration
    private var task: Task<Void, Never>?
    private var unacknowledged: UInt64?
    /// Of a replica: its own transactions, and the first of them that the log has not.
    private var own: (transactions: [GTID], stray: GTID?) = ([], nil)

    package private(set) var observation: DatabaseObservation?
    package private(set) var channel: ReplicaChannel?
    /// Everything of the log through here is in the database.
    private(set) var applied: LSN = .zero
    /// Since when a replica has applied nothing although the log has more.
    private(set) var standsStillSince: ContinuousClock.Instant?
    /// Whether a client of a replica keeps it from applying the log.
    package private(set) var waitsForLock = false
    package private(set) var foreignTables: [ForeignTable] = []
    /// Of a primary: how long a lock on the whole server has kept clients from writing, in seconds.
    package private(set) var lockedSeconds = 0
    /// What the database has held for a while, so that no crash can take it away.
    package private(set) var proven = GTIDPosition()
    private var toProve: (since: ContinuousClock.Instant, position: GTIDPosition)?
    /// By then the engine has flushed everything that it has confirmed.
    private static let provenAfter = Duration.seconds(10)
    /// The libraries of the plugins that the server has loaded.
    package private(set) var plugins: [String] = []
    /// Of a primary: the events that somebody switched off. Replicas cannot tell them from the others.
    package private(set) var disabledEvents: [String]?
    /// The leader's; followers load what they lack, since plugins are not replicated.
    package var leadersPlugins: [String] = []
    private var names = DatabaseRules.names
    /// How far the capture was when commits began to wait for nothing that it knows of.
    private var vainSince: (arrivals: UInt64, heartbeats: UInt64)?
    /// What could not be done about plugins and the agent's account. It is said once, and such a plugin is not tried again.
    private var complaints: Set<String> = []
    private var refusedPlugins: Set<String> = []
    /// Whether the last ``Upkeep`` came to its end. If not, it may have waited behind a commit.
    private var upkeepWorks = true

    init(runner: SQLRunner, driver: DatabaseDriver, unresponsiveAfter: Duration) {
        self.runner = runner
        self.driver = driver
        self.unresponsiveAfter = unresponsiveAfter
    }

    func start() {
        task = Task { [weak self] in
            var answered = ContinuousClock.now
            var round = 0
            while !Task.isCancelled {
                guard let self else { return }
                do {
                    try await self.look(atTables: round % 60 == 0, atLocks: round % 10 == 0)
                    answered = ContinuousClock.now
                } catch  where Task.isCancelled {
                    return
                } catch let error where !Self.isSilence(error) {
                    answered = .now
                    let complaint = "cannot look at the database, which does answer: \(error)"
                    if self.complaints.insert(complaint).inserted { self.driver?.logger.warning("\(complaint)") }
                } catch {
                    if ContinuousClock.now - answered > self.unresponsiveAfter {
                        self.driver?.lost("it has not answered for \(self.unresponsiveAfter): \(error)")
                        return
                    }
                    self.runner.abandon()
                }
                round += 1
                do { try await Task.sleep(for: .milliseconds(500)) } catch { return }
            }
        }
    }

    /// A server is killed only if it does not answer. One that refuses something lives.
    private static func isSilence(_ error: any Error) -> Bool {
        guard let error = error as? SQLError else { return false }
        return switch error.kind {
        case .server, .client, .closed, .cancelled: false
        // Too many connections.
        case .connect: error.errno != 1040 && error.errno != 1203
        case .busy, .lost, .timeout: true
        }
    }

    func stop() {
        task?.cancel()
        runner.close()
    }

    private func look(atTables: Bool, atLocks: Bool) async throws {
        let (role, captured, known) = (driver?.serverRole, driver?.capture.capturedPosition ?? GTIDPosition(), names)
        let (server, order) = (driver?.server, driver?.role.finishedOrderID)
        let wanted = role == .primary ? [] : leadersPlugins.filter { !refusedPlugins.contains($0) }
        let place = await driver?.placeForMark()
        let upkeepWorked = upkeepWorks
        upkeepWorks = false
        let (seen, values, names, upkeep, channels, tables, locked) = try await runner.run {
            session throws(SQLError) in
            var seen = try DatabaseProbe.observe(session)
            var names = known
            let values = try DatabaseProbe.values(session, &names)
            // `CREATE USER` waits for its quorum with the table of accounts locked.
            let upkeep =
                upkeepWorked || seen.semiSync.waitingSessions == 0 ? Upkeep(server, loading: wanted, session) : nil
            // Nothing else is asked while commits wait: other statements could wait behind them.
            guard seen.semiSync.waitingSessions == 0 else {
                return (seen, values, names, upkeep, nil as [ReplicaChannel]?, nil as [ForeignTable]?, nil as Int?)
            }
            let channels = try DatabaseProbe.replicaChannels(session)
            // A local write that stopped the channel may have come after the first query.
            if channels.first?.sqlFailure != nil { seen = try DatabaseProbe.observe(session) }
            return (
                seen, values, names, upkeep, channels,
                atTables ? try DatabaseProbe.nonTransactionalTables(session) : nil,
                atLocks ? try DatabaseProbe.backupLockSeconds(session) : nil
            )
        }
        guard let driver else { return }
        self.names = names
        if let upkeep { take(upkeep, role, driver) }
        if let before = observation, seen.sessionOpenedAt != before.sessionOpenedAt,
            seen.uptimeSeconds < before.uptimeSeconds
        {
            return driver.lost("somebody else restarted it")
        }
        if let tables, tables != foreignTables {
            foreignTables = tables
            if !tables.isEmpty { driver.foreignTablesFound(tables) }
        }
        if let channels { channel = channels.first }
        if let locked { lockedSeconds = role == .primary ? locked : 0 }
        checkAcknowledged(seen.semiSync.unacknowledged)
        let committed = driver.consensus.raft.committed
        if seen.position != observation?.position || applied < committed {
            applied = try await applied(seen.position, committed, driver)
            if role == .primary { prove(try await self.position(through: committed, driver)) }
        }
        if role != .replica || applied >= committed {
            standsStillSince = nil
        } else if seen.position != observation?.position || standsStillSince == nil {
            standsStillSince = .now
        }
        let isStill = role == .replica && applied < committed && seen.position == observation?.position
        waitsForLock = isStill ? try await driver.requireControl().waitsForLock() : false
        observation = seen
        driver.applied(seen.slavePosition)
        try await findStray(seen, role, driver)
        // A local write may have made the applier skip a transaction, and the inspection looks for it after the mark.
        if own.stray == nil, role != nil { driver.moveMark(to: place, seen) }
        if role != .primary {
            // While the agent sets up the channel, the server still shows the error that was just repaired.
            guard role == .replica, order != nil, order == driver.role.finishedOrderID else { return vainSince = nil }
            if own.stray == nil { prove(seen.slavePosition) }
        }
        // A replica that somebody wrote to stops sooner or later. What was written is exported first.
        if own.stray == nil, let failure = channel?.sqlFailure ?? channel?.ioFailure, channel?.isRunning == false {
            try await driver.noteEmptiedTable(failure)
            driver.channelStopped(at: seen.slavePosition, "error \(failure.errno): \(failure.message)")
            // The rules leave a failed channel to the driver, and would find nothing wrong.
            if driver.isPaused, role == .replica { return }
        }
        guard let role, role == driver.serverRole else { return vainSince = nil }
        if role == .primary, seen.semiSync.clients > 1 { driver.stopForeignReplicas() }
        // A replica's channel is not asked about while commits wait, which none does there.
        if role == .replica, channels == nil { return }
        driver.compare(
            DatabaseRules.Findings(
                observation: seen, variables: values, channel: channel, captured: captured,
                waitsInVain: waitsInVain(seen, driver), stray: own.stray,
                channelWasStarted: driver.channelWasStarted(seen)),
            role)
    }

    /// Somebody may have switched one off since the last look.
    func lookAtEvents() async {
        do {
            disabledEvents = try await runner.run { session throws(SQLError) in
                try DatabaseControl.disabledEvents(session)
            }
        } catch {
            driver?.logger.warning(
                "an event that was just switched off may run again: check SHOW EVENTS on the new leader",
                metadata: ["error": "\(error)"])
        }
    }

    /// `read_only` does not stop an administrator.
    private func findStray(
        _ seen: DatabaseObservation, _ role: DatabaseRules.ServerRole?, _ driver: DatabaseDriver
    ) async throws {
        guard role == .replica else { return own = ([], nil) }
        let transactions = seen.binlogState.gtids.filter { $0.server == seen.serverID }
        guard transactions != own.transactions else { return }
        let log = driver.consensus.log
        own = (transactions, try await driver.threads.runIfActive { try transactions.first { try !log.contains($0) } })
    }

    private func take(_ upkeep: Upkeep, _ role: DatabaseRules.ServerRole?, _ driver: DatabaseDriver) {
        upkeepWorks = upkeep.isComplete
        plugins = upkeep.plugins
        disabledEvents = role == .primary ? upkeep.disabledEvents : nil
        refusedPlugins.formUnion(upkeep.refused)
        for complaint in upkeep.complaints where complaints.insert(complaint).inserted {
            driver.logger.warning("\(complaint)")
        }
    }

    /// Whether commits wait although the agent has answered everything, and the server has nothing more to send: it says so by its
    /// heartbeats. A large transaction takes a while before its first byte comes.
    private func waitsInVain(_ seen: DatabaseObservation, _ driver: DatabaseDriver) -> Bool {
        let capture = driver.capture
        guard seen.semiSync.waitingSessions > 0, capture.isIdle, !capture.isHeld, driver.consensus.mayConfirm else {
            vainSince = nil
            return false
        }
        guard let since = vainSince, since.arrivals == capture.arrivals else {
            vainSince = (capture.arrivals, capture.heartbeats)
            return false
        }
        return capture.heartbeats > since.heartbeats
    }

    private func prove(_ position: GTIDPosition) {
        guard driver?.mayLackChanges == false else { return }
        if let candidate = toProve {
            guard ContinuousClock.now - candidate.since > Self.provenAfter else { return }
            proven = candidate.position
        }
        toProve = (.now, position)
    }

    private func checkAcknowledged(_ count: UInt64) {
        if let before = unacknowledged, count > before {
            driver?.handle(
                .guaranteeBroken(
                    reason: "\(count - before) commits went through without their quorum: "
                        + "a waiting session was killed, or semi-sync was switched off"))
        }
        unacknowledged = count
    }

    private func position(through lsn: LSN, _ driver: DatabaseDriver) async throws -> GTIDPosition {
        let log = driver.consensus.log
        return try await driver.threads.runIfActive { try log.state(through: lsn).position }
    }

    private func applied(_ position: GTIDPosition, _ committed: LSN, _ driver: DatabaseDriver) async throws -> LSN {
        let log = driver.consensus.log
        return try await driver.threads.runIfActive {
            if position.covers(try log.state(through: committed).position) { return committed }
            var last = LSN.zero
            for gtid in position.gtids { last = max(last, try log.locate(gtid) ?? .zero) }
            return last
        }
    }
}

/// What a server needs besides the settings of its role: the agent's account, and the leader's plugins. A failure here says nothing about whether
/// the server lives.
private struct Upkeep {
    var plugins: [String] = []
    var refused: [String] = []
    var disabledEvents: [String]?
    var complaints: [String] = []
    var isComplete = false

    init(_ server: (any DatabaseServer)?, loading wanted: [String], _ session: SQLSession) {
        do throws(SQLError) {
            // Somebody may have locked one of these tables. That is no reason to take the server for dead.
            try session.query("SET SESSION lock_wait_timeout = 1")
            try server?.keepAccount(session)
            plugins = try DatabaseProbe.plugins(session)
            disabledEvents = try DatabaseControl.disabledEvents(session)
            isComplete = true
        } catch {
            complaints.append("cannot look after the agent's account and the plugins: \(error)")
            return
        }
        for library in wanted where !plugins.contains(library) {
            do throws(SQLError) { try DatabaseProbe.install(library, session) } catch {
                // Somebody has locked the table of plugins for a moment.
                if error.errno == 1205 { continue }
                refused.append(library)
                complaints.append(
                    "cannot load the plugin \(library), which the leader has: \(error.message). Install its package on this host"
                )
            }
        }
    }
}
