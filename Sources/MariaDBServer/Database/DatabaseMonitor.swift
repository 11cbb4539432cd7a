import ClusterCore
import Logging
import MariaDBClient
import NIOPosix
import Platform
import Probes
import ReplicatedLog
import Replication

/// Looks at the running server twice a second: whether it answers, how far it has applied the log, whether the replica channel
/// runs and whether every commit waited for its quorum.
@NodeLoop
package final class DatabaseMonitor {
    private let runner: SQLRunner
    private weak var driver: DatabaseDriver?
    /// Only asks whether the server answers at all. A poll may wait for a long time, for example behind STOP SLAVE.
    private let ping: SQLRunner
    private let settings: DatabaseDriver.Settings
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
    /// Since when a client's lock has kept a replica from applying the log.
    private var blockedSince: ContinuousClock.Instant?
    private var commits: CommitWatch
    package private(set) var resultSettings: QueryResultSettings?
    /// The files of DDL statements through here are on disk.
    private var synced = GTIDPosition()
    private var syncing: Task<Void, Never>?
    private let fileWatch: SchemaFileWatch?
    package private(set) var foreignTables: [NonInnoDBTable] = []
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

    init(driver: DatabaseDriver) {
        runner = SQLRunner(driver.server.administration, deadline: .seconds(2), name: "monitor")
        ping = SQLRunner(driver.server.administration, deadline: .seconds(2), name: "ping")
        self.driver = driver
        settings = driver.settings
        commits = CommitWatch(limit: settings.stallLimit)
        fileWatch = driver.server.schemaFiles.map(SchemaFileWatch.init)
    }

    package var waitsForLock: Bool { blockedSince != nil }

    /// Whether that lock has lasted longer than those of ordinary reads and backups.
    package var isBlockedForLong: Bool { blockedSince.map { ContinuousClock.now - $0 > settings.stallLimit } ?? false }

    package var commitsAreStalled: Bool { driver?.serverRole == .primary && commits.isStalled }

    func start() {
        task = Task { [weak self] in
            var answered = ContinuousClock.now
            var (round, blockedPolls) = (0, 0)
            while !Task.isCancelled {
                guard let self else { return }
                do {
                    try await self.look(atTables: round % 60 == 0, atLocks: round % 10 == 0)
                    (answered, blockedPolls) = (.now, 0)
                } catch  where Task.isCancelled {
                    return
                } catch let error where !Self.isSilence(error) {
                    answered = .now
                    let complaint = "cannot look at the database, which does answer: \(error)"
                    if self.complaints.insert(complaint).inserted { self.driver?.logger.warning("\(complaint)") }
                } catch {
                    let answers = await self.answersPing()
                    if Task.isCancelled { return }
                    if answers {
                        answered = .now
                    } else if ContinuousClock.now - answered > self.settings.unresponsiveAfter {
                        self.driver?.lost("it has not answered for \(self.settings.unresponsiveAfter): \(error)")
                        return
                    }
                    // Each abandoned poll leaves a thread waiting in the server.
                    blockedPolls += 1
                    if !answers || blockedPolls % Self.blockedPollsMax == 0 { self.runner.abandon() }
                }
                round += 1
                do { try await Task.sleep(for: DiskWatch.interval) } catch { return }
            }
        }
    }

    private static let blockedPollsMax = 20

    private func answersPing() async -> Bool {
        do {
            let isOpen = try await ping.run { session throws(SQLError) in try DatabaseProbe.isBinlogOpen(session) }
            if !isOpen { driver?.binlogClosed() }
            return true
        } catch {
            ping.abandon()
            return !Self.isSilence(error)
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
        syncing?.cancel()
        fileWatch?.stop()
        runner.close()
        ping.close()
    }

    private func look(atTables: Bool, atLocks: Bool) async throws {
        let (isOpen, resultSettings) = try await runner.run { session throws(SQLError) in
            (try DatabaseProbe.isBinlogOpen(session), try QueryResultSettings.read(session))
        }
        guard isOpen else { return driver?.binlogClosed() ?? () }
        self.resultSettings = resultSettings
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
                return (seen, values, names, upkeep, nil as [ReplicaChannel]?, nil as [NonInnoDBTable]?, nil as Int?)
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
        let committed = driver.cluster.committed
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
        observation = seen
        syncSchemaFiles(through: seen.position, driver)
        try await driver.readErrorLog()
        try await checkApplier(isStill: isStill, driver)
        try await checkCommits(seen, role, driver)
        if role == .primary { try await driver.updateDDLCheckpoint(runner) }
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

    /// - Parameter isStill: Whether it has applied nothing since the last poll, although the log has more.
    private func checkApplier(isStill: Bool, _ driver: DatabaseDriver) async throws {
        guard isStill,
            try await runner.run({ session throws(SQLError) in try DatabaseProbe.applierWaitsForLock(session) })
        else { return blockedSince = nil }
        let waited = ContinuousClock.now - (blockedSince ?? .now)
        blockedSince = blockedSince ?? .now
        guard let limit = settings.applyBlockMax, waited >= limit, !driver.isPaused else { return }
        let sessions = try await runner.run { session throws(SQLError) in
            try ApplierBlock.disconnectBlockers(waited: waited, limit: limit, session)
        }
        guard !sessions.isEmpty else { return }
        driver.logger.warning(
            "disconnected clients whose locks kept this follower from applying the log (replication.max_apply_block_seconds)",
            metadata: ["sessions": "\(sessions.prefix(10).joined(separator: ", "))"])
    }

    private func checkCommits(_ seen: DatabaseObservation, _ role: DatabaseRules.ServerRole?, _ driver: DatabaseDriver)
        async throws
    {
        // While one commit waits for its quorum, the next ones wait for it.
        let mayStall =
            role == .primary && seen.semiSync.waitingSessions == 0 && driver.capture.arrivals == commits.arrivals
        let sample =
            mayStall ? try await runner.run { session throws(SQLError) in try CommitWatch.Sample.read(session) } : nil
        commits.check(sample, arrivals: driver.capture.arrivals)
    }

    /// Runs beside the polls, which must go on while a disk hangs. It pauses for longer where there are many schemas to check.
    private func syncSchemaFiles(through position: GTIDPosition, _ driver: DatabaseDriver) {
        guard syncing == nil, position != synced else { return }
        syncing = Task {
            defer { syncing = nil }
            let start = ContinuousClock.now
            do {
                try await driver.syncSchemaFiles()
                synced = position
            } catch {
                let complaint = "cannot sync the files of the database's schemas: \(error)"
                if !Task.isCancelled, complaints.insert(complaint).inserted { driver.logger.warning("\(complaint)") }
            }
            try? await Task.sleep(for: min((ContinuousClock.now - start) * 100, .seconds(2)))
        }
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
        let log = driver.cluster.log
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
        guard seen.semiSync.waitingSessions > 0, capture.isIdle, !capture.isHeld, driver.cluster.mayConfirm else {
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
        let log = driver.cluster.log
        return try await driver.threads.runIfActive { try log.state(through: lsn).position }
    }

    private func applied(_ position: GTIDPosition, _ committed: LSN, _ driver: DatabaseDriver) async throws -> LSN {
        let log = driver.cluster.log
        return try await driver.threads.runIfActive {
            if position.covers(try log.state(through: committed).position) { return committed }
            var last = LSN.zero
            for gtid in position.gtids { last = max(last, try log.locate(gtid) ?? .zero) }
            return last
        }
    }
}
