import ClusterCore
import Config
import Logging
import MariaDBClient
import MariaDBWire
import NIOCore
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication

/// The steps that promote the local server to primary (I3) and demote it to replica, in the order in which they run.
@NodeLoop
final class RoleTransitions: UsesMariaDBSupervisor {
    let driver: MariaDBSupervisor
    private let relayPort: Int
    private let relayCredentials: MariaDBCredentials
    /// Replica channels that an administrator set up on the primary, and that are stopped during a switchover.
    private var stoppedChannels: [String] = []

    private static let pollInterval = Duration.milliseconds(5)

    init(_ driver: MariaDBSupervisor, relayServer: BinlogServer) {
        self.driver = driver
        (relayPort, relayCredentials) = (relayServer.localPort, relayServer.credentials)
    }

    private var inspector: GTIDHistoryInspector { driver.inspector }

    // MARK: Promotion

    func awaitApplied(through lsn: LSN) async throws {
        let control = try requireControl()
        // Also wait for entries that this node proposed in this term before its server restarted: a new write must not
        // reuse their GTIDs. (I8)
        let target = try await cluster.position(through: max(lsn, cluster.last))
        if target.isEmpty { return }
        var last = try await control.observe().slavePosition
        while !Task.isCancelled {
            let wait = try await control.runner.query(
                "SELECT MASTER_GTID_WAIT(\(value: target), 1)", deadline: .seconds(10))
            if wait.scalar == "0" { return }
            if let error = try await control.channelError() {
                try await driver.health.channelFailedDuringPromotion()
                throw ServerControlError.wrongState("the replica channel has failed: \(error)")
            }
            let now = try await control.observe().slavePosition
            // A client's transaction or lock can block the replica channel, and so all cluster writes.
            if now == last, try await control.runner.run(DatabaseProbe.applierWaitsForLock) {
                logger.notice(
                    "disconnecting this follower's clients: their locks keep it from taking over as leader")
                try await control.disconnectClients()
            }
            last = now
        }
    }

    func unfollow(through lsn: LSN) async throws {
        let control = try requireControl()
        let target = try await cluster.position(through: max(lsn, cluster.last))
        if let skipped = try await inspector.skips.skippedTransaction() {
            throw ServerControlError.wrongState(
                "the database lacks \(skipped): somebody made its replica channel skip transactions")
        }
        try await control.unfollow()
        var held = try await control.observe()
        if held.slavePosition.covers(target), held.binlogPosition != target,
            try await lacksStatementsOnly(held, target)
        {
            try await control.logPlaceholders(through: target, after: held.binlogPosition)
            held = try await control.observe()
        }
        // Unless the binlog ends exactly at the log's position, a local write has displaced a logged one.
        guard held.slavePosition.covers(target), held.binlogPosition == target else {
            throw ServerControlError.wrongState(
                "the database's position differs from the log's: log \(target), applied \(held.slavePosition), binlog \(held.binlogPosition)"
            )
        }
        inspector.skips.replicaCheckpoint = nil
        records.promotedAt = GTIDState(held.slavePosition.gtids)
        try await inspector.schemas.updateDDLCheckpoint(control.runner)
    }

    /// Whether the binary log ends before `target` only because a replica does not log what statements did to temporary
    /// tables, or statements that changed no rows.
    private func lacksStatementsOnly(_ held: DatabaseObservation, _ target: GTIDPosition) async throws -> Bool {
        let end = held.binlogPosition
        guard target.covers(end) else { return false }
        return try await readLog { log in
            // `log.start` throws if the position has been purged from the log.
            _ = try log.start(for: end)
            return try log.firstTransaction(after: end, through: target, missingIn: [], ignoringUnlogged: true) == nil
        }
    }

    func holdCommits() async throws {
        try await requireControl().holdCommits(serverID: serverID, strictness: server.strictness)
    }

    /// Connects the capture as the primary's semi-sync replica. A failure gets the server killed, so this retries once
    /// after restoring the required settings, such as `binlog_checksum`.
    func attachCapture() async throws {
        do { try await connectCapture() } catch {
            try Task.checkCancellation()
            logger.warning(
                """
                the dump connection failed; reconnecting. Commits wait until the agent reads the leader's binary log \
                again; if this repeats, read MariaDB's error log
                """, metadata: ["error": "\(error)"])
            try await holdCommits()
            try await connectCapture()
        }
    }

    private func connectCapture() async throws {
        let control = try requireControl()
        // Close the old dump connection first, or both connections would deliver the same transactions.
        capture.disconnect()
        let committed = cluster.committed
        let start = try await cluster.position(through: committed)
        let logged = try await cluster.position(through: cluster.last)
        var owed: SourceBinlogPosition?
        if driver.owesAcknowledgement {
            owed = try await lastOwnTransaction(through: committed)
            driver.owesAcknowledgement = false
        }
        var dump = database.dumpConfiguration(from: start, semiSync: true)
        dump.fragmentBytesMax = configuration.wal.maxFragmentKB << 10
        try await capture.attach(dump, committed: owed, logged: logged)
        var isAwaited = false
        try await clock.wait(upTo: timeouts.semiSyncAttach, pollingEvery: Self.pollInterval) {
            isAwaited = try await control.observe().semiSync.clients >= 1
            return isAwaited || !capture.isAttached
        }
        if !isAwaited {
            throw ServerControlError.wrongState(
                "MariaDB has not registered the agent as its semi-synchronous replica, so commits would not wait for a majority"
            )
        }
    }

    /// The coordinates of this server's last own committed transaction, if its binlog still has it there.
    private func lastOwnTransaction(through lsn: LSN) async throws -> SourceBinlogPosition? {
        let own = serverID
        let found = try await readLog { log -> (source: SourceBinlogPosition, end: [UInt8])? in
            var last: (gtid: GTID, lsn: LSN)?
            for gtid in try log.state(through: lsn).gtids where gtid.server == own {
                if let at = try log.locate(gtid), at > last?.lsn ?? .zero { last = (gtid, at) }
            }
            guard let last, let entry = try log.lastEntry(of: last.gtid), let source = entry.source else { return nil }
            return (source, Array(entry.body.readableBytesView.suffix(Self.comparedBytes)))
        }
        // After RESET MASTER the same binlog coordinates may hold another transaction, so compare the bytes.
        guard let found, let binlog = server.binlog,
            await binlog.holds(file: found.source.file, endingWith: found.end, at: found.source.offset)
        else { return nil }
        return found.source
    }

    /// The length of the XID event that ends a transaction. Its checksum covers its timestamp and binlog offset.
    private nonisolated static let comparedBytes = 31

    func openWrites() async throws {
        inspector.comparedThrough = nil
        driver.removeBarrier()
        let control = try requireControl()
        try await control.openWrites(runsEvents: server.runsEvents)
        try await control.startChannels(stoppedChannels)
        stoppedChannels = []
    }

    // MARK: Demotion

    func closeWrites() async throws {
        let control = try requireControl()
        try await control.closeWrites(clock: clock)
        stoppedChannels = try await control.stopChannels()
        // The next leader must learn before the handover which scheduled events are disabled.
        await driver.monitor?.refreshDisabledEvents()
        peers.sendReport()
    }

    /// Blocks the writes that `read_only` allows, and waits until every transaction in the binlog is committed.
    func settle() async throws {
        do { driver.barrier = try await SwitchoverWriteBarrier(server.administration) } catch is ServerControlError {
            // A client's statement blocks the global read lock.
            try await requireControl().disconnectClients()
            driver.barrier = try await SwitchoverWriteBarrier(server.administration)
        }
        try await awaitPendingCommits()
        // A session may write to the binlog as it disconnects, so wait once more afterwards.
        try await requireControl().disconnectClients(except: driver.barrier?.threadID)
        try await awaitPendingCommits()
    }

    private func awaitPendingCommits() async throws {
        let control = try requireControl()
        let isDrained = try await clock.wait(upTo: timeouts.drain, pollingEvery: Self.pollInterval) {
            let seen = try await control.observe()
            return seen.semiSync.waitingSessions == 0 && capture.isIdle
                && capture.capturedPosition.covers(seen.binlogPosition)
        }
        if isDrained { return }
        throw ServerControlError.wrongState(
            """
            waiting commits got no majority within \(timeouts.drain.components.seconds) s; check the followers with \
            `wolfscale members`
            """)
    }

    func releaseCommits() async throws {
        let position = try await requireControl().observe().position
        inspector.comparedThrough = await server.binlog?.end().map { ($0, position) }
        try await requireControl().releaseCommits()
        capture.detach()
        records.ddlCheckpoint = nil
        guard !stoppedChannels.isEmpty else { return }
        logger.warning(
            "this host is no longer the leader, so its replica channels from other servers are stopped; set them up on the new leader, where gtid_slave_pos has their positions",
            metadata: ["channels": "\(stoppedChannels.joined(separator: ", "))"])
        stoppedChannels = []
    }

    func follow() async throws {
        capture.detach()
        if let barrier = driver.barrier {
            defer { driver.removeBarrier() }
            // Clients that wait at the barrier would write once it is gone, so they are disconnected first.
            try await requireControl().disconnectClients(except: barrier.threadID)
        }
        try await requireNoPartialTransaction()
        // Read the binlog's end before the channel starts, so that everything it applies is logged after that point.
        let place = await server.binlog?.end()
        let control = try requireControl()
        let before = try await control.removeChannel()
        // A local write since the inspection has the sequence number of the leader's next transaction. Starting the
        // channel after it would skip that transaction.
        let reused = try await inspector.truncation.find()?.reused.first
        let local = try await readLog { log in try before.binlogState.gtids.first { try !log.contains($0) } } ?? reused
        if let local { throw ServerControlError.wrongState("somebody wrote to it directly (transaction \(local))") }
        database.relay.skipped.remote = FederatedTableTracker(try await control.remoteTables())
        let starts = try await control.follow(
            from: before, serverID: serverID, relayPort: relayPort,
            user: relayCredentials.user, password: relayCredentials.password)
        try await inspector.skips.channelStarted(at: place, from: before, starts: starts)
        driver.health.followFailure = nil
    }

    /// Stops the replica channel, and throws if it has failed halfway through a transaction since the inspection.
    private func requireNoPartialTransaction() async throws {
        let control = try requireControl()
        _ = try await control.stopApplying()
        let channels = try await control.runner.run(DatabaseProbe.replicaChannels)
        try await driver.health.notePartialTransaction(of: channels.first { $0.user == relayCredentials.user })
        if let partial = records.partialTransaction { throw ServerControlError.wrongState(partial) }
    }
}
