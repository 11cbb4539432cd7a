import ClusterCore
import Logging
import MariaDBClient
import MariaDBWire
import NIOCore
import NIOPosix
import Platform
import Probes
import ReplicatedLog
import Replication

/// The steps that make a replica the primary, and those that let it go back.
extension DatabaseDriver {
    // MARK: Promotion

    func awaitApplied(through lsn: LSN) async throws {
        let control = try requireControl()
        // What this node itself proposed in this term before its server restarted counts too: a new write must not take its GTID. (I8)
        let target = try await position(through: max(lsn, cluster.last))
        if target.isEmpty { return }
        var last = try await control.observe().slavePosition
        while !Task.isCancelled {
            let reached = try await control.runner.run(deadline: .seconds(10)) { session throws(SQLError) in
                try session.query("SELECT MASTER_GTID_WAIT('\(target)', 1)").scalar == "0"
            }
            if reached { return }
            if let error = try await control.channelError() {
                throw ControlError.wrongState("the replica channel: \(error)")
            }
            let now = try await control.observe().slavePosition
            // A client's open transaction or lock can hold up the replica channel, and with it all writes of the cluster.
            if now == last, try await control.waitsForLock() {
                logger.notice(
                    "ending the clients' connections to this follower: their locks keep it from taking over as leader")
                try await control.disconnectClients()
            }
            last = now
        }
    }

    func unfollow(through lsn: LSN) async throws {
        let control = try requireControl()
        let target = try await position(through: max(lsn, cluster.last))
        if let skipped = try await skippedTransaction() {
            throw ControlError.wrongState(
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
        // Not behind, and not beyond either: that would be somebody's own write, in the place of one that the log has.
        guard held.slavePosition.covers(target), held.binlogPosition == target else {
            throw ControlError.wrongState(
                "the database is not where the log is: log \(target), applied \(held.slavePosition), binlog \(held.binlogPosition)"
            )
        }
        channelMark = nil
        try await updateDDLCheckpoint(control.runner)
    }

    /// Whether the binary log ends before `target` only because a replica does not log what statements did to temporary tables, or
    /// statements that changed no rows.
    private func lacksStatementsOnly(_ held: DatabaseObservation, _ target: GTIDPosition) async throws -> Bool {
        let (log, end) = (cluster.log, held.binlogPosition)
        guard target.covers(end) else { return false }
        return try await threads.runIfActive {
            // Throws if the log no longer reaches back so far.
            _ = try log.start(for: end)
            return try log.firstTransaction(after: end, through: target, missingIn: [], withRows: true) == nil
        }
    }

    /// A server whose commits nobody reads is killed. So a connection that fails is made once more, after everything that it needs was
    /// set right: somebody may have changed `binlog_checksum`.
    func attachCapture() async throws {
        do { try await connectCapture() } catch {
            try Task.checkCancellation()
            logger.warning("the dump connection failed and is made once more", metadata: ["error": "\(error)"])
            try await holdCommits()
            try await connectCapture()
        }
    }

    func holdCommits() async throws {
        try await requireControl().holdCommits(
            serverID: UInt32(settings.number.rawValue), acceptance: server.acceptance)
    }

    private func connectCapture() async throws {
        let control = try requireControl()
        // What it still reads would be read again.
        capture.disconnect()
        let committed = cluster.committed
        let (start, logged) = (try await position(through: committed), try await position(through: cluster.last))
        var owed: SourcePosition?
        if owesAcknowledgement {
            owed = try await lastOwnTransaction(through: committed)
            owesAcknowledgement = false
        }
        try await capture.attach(
            BinlogSource.Configuration(
                address: settings.captureAddress, credentials: settings.captureCredentials,
                serverID: settings.replicaServerID, start: start, semiSync: true,
                fragmentBytesMax: settings.fragmentBytesMax, connectTimeout: Self.searchMax, logger: logger),
            committed: owed, logged: logged)
        let deadline = ContinuousClock.now + .seconds(5)
        while try await control.observe().semiSync.clients < 1 {
            guard ContinuousClock.now < deadline, capture.isAttached else {
                throw ControlError.wrongState("the server does not wait for the capture's acknowledgements")
            }
            try await Task.sleep(for: .milliseconds(5))
        }
    }

    /// The server is silent while it looks for the start position, from the beginning of a binlog file of perhaps 1 GB. One that hangs is
    /// found out by the monitor.
    static let searchMax = Duration.seconds(60)

    /// The binlog coordinates of the last committed transaction that this server wrote, if its binlog still has it there.
    func lastOwnTransaction(through lsn: LSN) async throws -> SourcePosition? {
        let log = cluster.log
        let own = UInt32(settings.number.rawValue)
        let found = try await threads.runIfActive { () -> (source: SourcePosition, end: [UInt8])? in
            var last: (gtid: GTID, lsn: LSN)?
            for gtid in try log.state(through: lsn).gtids where gtid.server == own {
                if let at = try log.locate(gtid), at > last?.lsn ?? .zero { last = (gtid, at) }
            }
            guard let last,
                let entry = try log.read(from: last.lsn, bytesMax: 1).flatMap({ try $0.entries() })
                    .last(where: { $0.gtid == last.gtid }),
                let source = entry.source
            else { return nil }
            return (source, Array(entry.body.readableBytesView.suffix(Self.comparedBytes)))
        }
        // A binlog that began anew may have reached the same place with other transactions.
        guard let found,
            await server.holdsBinlog(file: found.source.file, endingWith: found.end, at: found.source.offset)
        else { return nil }
        return found.source
    }

    /// As long as the event that ends a transaction. It has a checksum over its time and place.
    private nonisolated static let comparedBytes = 31

    // MARK: Draining

    /// Waits until everything in the binlog is committed by its quorum and no session waits.
    func settle() async throws {
        let control = try requireControl()
        let deadline = ContinuousClock.now + .seconds(15)
        while true {
            let seen = try await control.observe()
            if seen.semiSync.waitingSessions == 0, capture.isIdle, capture.capturedPosition.covers(seen.binlogPosition)
            {
                return
            }
            guard ContinuousClock.now < deadline else {
                throw ControlError.wrongState("waiting commits got no majority within 15 s")
            }
            try await Task.sleep(for: .milliseconds(5))
        }
    }

    func raiseBarrier() async throws {
        do { barrier = try await WriteBarrier(server.administration) } catch is ControlError {
            // A client's statement is in the way.
            try await requireControl().disconnectClients()
            barrier = try await WriteBarrier(server.administration)
        }
    }

    /// Clients that wait at the barrier would write now, so they are disconnected first.
    func openToReplication() async throws {
        guard let barrier else { return }
        defer { removeBarrier() }
        try await requireControl().disconnectClients(except: barrier.threadID)
    }

    func removeBarrier() {
        barrier?.remove()
        barrier = nil
    }

    func reportStoppedChannels() {
        guard !stoppedChannels.isEmpty else { return }
        logger.warning(
            "this host leads no more, so its replica channels from other servers are stopped; set them up on the new leader, where gtid_slave_pos has their positions",
            metadata: ["channels": "\(stoppedChannels.joined(separator: ", "))"])
        stoppedChannels = []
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
    private static let lockWaitTimeout: UInt32 = 1205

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
            guard error.errno == Self.lockWaitTimeout else { throw error }
            throw ControlError.wrongState("a long statement keeps this leader from stopping all writes")
        }
    }

    /// Whoever waits for it goes on.
    func remove() { runner.close() }
}
