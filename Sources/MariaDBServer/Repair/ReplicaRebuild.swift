import APIModel
import ClusterCore
import Config
import DataTransfer
import Foundation
import Jobs
import Logging
import NIOCore
import Platform
import Reconciler
import ReplicatedLog
import Replication
import Synchronization

/// Replaces this node's database with a copy of another member's: decides when, asks the leader, and receives the copy.
@NodeLoop
final class ReplicaRebuild: NodeComponent {
    let database: any RebuildableDatabase
    /// The pending explicit request for a rebuild; nil once the database is replaced.
    private(set) var requested: RebuildRequestMessage?
    /// The id of the last rebuild request that the leader sent, or 0.
    private(set) var lastRequestID: UInt32 = 0
    /// Why a necessary rebuild cannot start.
    private(set) var obstacle: String?
    /// When the last rebuild finished, in ISO 8601.
    private(set) var copiedAt: String?
    var circuitBreaker = RebuildCircuitBreaker()

    private let consensus: Consensus
    /// Asks the leader for permission to rebuild. The copy itself runs as an action of the role reconciler.
    private let permit: Job
    private let cleanup: Job
    private nonisolated let transfer = Mutex<RebuildProgress?>(nil)
    /// The reason for the current or last rebuild.
    private var reason = ""
    private var mayHaveOldData = true
    private var hasDonorBegun = false
    /// Whether the server was stopped for a copy that is not installed yet. The rebuild cannot be given up then.
    private var hasStoppedServer = false
    private var requestedAt: ClusterCore.Instant
    private var failedAttempts = 0
    private var failedDonors: [NodeNumber] = []
    private var nextLogAt = ClusterCore.Instant.zero
    /// Whether this member's database has ever applied the log.
    private lazy var hasFollowed: Bool =
        loadState(Self.followedKey, "cannot read whether this member has ever applied the log") ?? false

    private static let followedKey: String = "has_followed"
    private static let backoff = Backoff(from: .seconds(2), upTo: .seconds(60))
    private static let busyDonorTimeout = Duration.seconds(60)
    private static let logInterval = Duration.seconds(5)

    init(_ consensus: Consensus, _ database: any RebuildableDatabase) {
        self.consensus = consensus
        self.database = database
        permit = consensus.environment.jobs.makeJob("rebuild permit", backoff: Self.backoff)
        cleanup = consensus.environment.jobs.makeJob("rebuild cleanup")
        requestedAt = consensus.environment.clock.now
    }

    var environment: NodeEnvironment { consensus.environment }
    var progress: MemberRebuildStatus? { transfer.withLock { $0 }?.record(at: clock.now) }

    // MARK: Explicit requests

    func request(_ options: ByteBuffer) {
        do {
            let request = try options.decodeJSON(RebuildRequestMessage.self)
            guard request.id != lastRequestID else { return }
            lastRequestID = request.id ?? 0
            accept(request)
            runIfNeeded()
        } catch {
            logger.warning(
                """
                cannot decode a rebuild request from the leader, so it is ignored. Run the same release on all \
                members, and repeat `wolfscale rebuild`
                """, metadata: ["error": "\(error)"])
        }
    }

    /// Provisions a new member from a copy instead of replaying the log.
    func beginWithCopy() {
        logger.notice("beginning with a copy of the data: that is quicker than the long log")
        accept(RebuildRequestMessage(reason: "a copy is quicker than the long log", replacesLog: true))
    }

    /// A new request clears earlier failures and their backoff, because an administrator is waiting.
    private func accept(_ request: RebuildRequestMessage) {
        (requested, requestedAt, failedAttempts, failedDonors) = (request, clock.now, 0, [])
        transfer.withLock { $0 = nil }
        permit.reset()
    }

    // MARK: Deciding to rebuild

    /// Why this node's database should be replaced by a copy; nil while it need not.
    var reasonToRebuild: String? {
        if let requested { return requested.reason ?? "an administrator asked for it" }
        switch database.roleState {
        case .needsProvision(let reason): return reason
        // A diverged database is rebuilt only after its orphans are exported. (I14)
        case .diverged(let reason): return database.hasExported ? reason : nil
        case .down, .recovering, .replica:
            return cluster.isLeftBehind ? "the log no longer reaches back to what this node has" : database.damage
        case .starting, .restarting, .adopted, .promoting, .primary, .draining, .fencing, .rebuilding, .stopped:
            return nil
        }
    }

    func runIfNeeded() {
        if let progress, progress.failure == nil, clock.now > nextLogAt {
            nextLogAt = clock.now + Self.logInterval
            logger.notice("rebuilding the database: \(progress.description)")
        }
        removeOldData()
        resolveDoubt()
        if database.appliedLSN > .zero, !exchange(&hasFollowed, with: true) { saveState(true, as: Self.followedKey) }
        // A request is void if the database has become the primary since it was made.
        if case .primary = database.roleState { requested = nil }
        guard let reason = reasonToRebuild else { return obstacle = nil }
        guard !cluster.isStopping, permit.isDue else { return }
        if let delayObstacle { return obstacle = delayObstacle }
        if requested == nil, let found = obstacleToAutomaticRebuild(for: reason) { return obstacle = found }
        guard cluster.leaderMember != nil else { return }
        peers.sendReport()
        permit.start { try await self.startIfPermitted(for: reason) }
    }

    /// A new delayed member has no older data, and gets its first copy automatically.
    private var delayObstacle: String? {
        applyDelay.obstacleToReplacingData(isAutomatic: requested == nil && hasFollowed)
    }

    private func obstacleToAutomaticRebuild(for reason: String) -> String? {
        if cluster.isPaused { return "repairs are paused until \(cluster.pause.until)" }
        let missedRecovery = cluster.isLeftBehind && cluster.lastTerm.era < cluster.term.era
        if cluster.divergedAt != nil || database.hasAbandonedWrites || missedRecovery {
            return
                "it may hold writes that the recovered cluster lacks; look at them first with `wolfscale orphans show`"
        }
        guard configuration.database.rebuild == .automatic else { return "database.rebuild = \"ask\"" }
        return circuitBreaker.obstacle(for: reason)
    }

    private func startIfPermitted(for reason: String) async throws {
        // The leader may be this node: one whose database cannot serve stays leader while no other member can lead.
        switch try await peers.askLeader(.rebuild(id: identity.nodeID, isWanted: requested != nil)).get() {
        case .done:
            if let delayObstacle { return obstacle = delayObstacle }
            (obstacle, self.reason) = (nil, reason)
            database.handle(.rebuild(reason: reason))
        case .refused(let why), .tryLater(let why):
            if obstacle != why {
                logger.warning(
                    "the database cannot be rebuilt yet: \(why)",
                    metadata: ["advice": "see /usr/share/doc/wolfscale/docs/cluster/runbook.md#a-member-is-not-active"])
                history.record("database.rebuild", why)
            }
            obstacle = why
            throw DataTransferError(why)
        case let answer:
            throw DataTransferError("unexpected answer from the leader: \(answer); run the same release on all members")
        }
    }

    // MARK: Receiving the copy

    /// - Parameter stop: Stops the local server. Called before its data or the log is touched.
    func replaceDatabase(stop: @NodeLoop () async throws -> Void) async throws {
        guard let donor = try chooseDonor() else {
            throw DataTransferError("no other member has a database that could be copied; bring another member back")
        }
        if cluster.divergedAt != nil, !database.hasExported { try await database.exportOrphans() }
        if cluster.isLeftBehind || requested?.replacesLog == true || cluster.divergedAt != nil {
            try await stop()
            try await consensus.restartLog()
        }
        // The copy must reach this entry, because only the entries after it are sure to be in the local log.
        let lsn = cluster.committed
        let receiver = try database.files.copyReceiver()
        transfer.withLock { $0 = RebuildProgress(donor: donor.id) }
        hasDonorBegun = false
        let isRetry = hasStoppedServer
        do { try await install(from: donor, with: receiver, through: lsn, stop: stop) } catch {
            failedDonors = failedDonors.filter { $0 != donor.number } + [donor.number]
            let phase = transfer.withLock { $0?.phase }
            if !Task.isCancelled, phase == .preparing { circuitBreaker.couldNotPrepare("\(error)") }
            // A reported failure ends `wolfscale rebuild`. One interrupted transfer, as when the donor changes its
            // role, is not reported if the request names no donor: it stays, and another donor can serve it.
            if isDonorBusy || (requested != nil && requested?.from == nil && phase == .copying && !isRetry) {
                logger.notice("the copy is tried again: \(error)")
                transfer.withLock { $0 = nil }
            } else {
                transfer.withLock { $0?.failure = "\(error)" }
            }
            throw error
        }
        copiedAt = clock.date.formatted(Date.ISO8601FormatStyle(includingFractionalSeconds: true))
        transfer.withLock { $0 = nil }
        await database.recordReplacement(holding: try cluster.log.state(through: lsn).position)
    }

    private func chooseDonor() throws -> Member? {
        let membership = cluster.knownMembership
        if let id = requested?.from {
            guard let member = membership[id: id], member.role.hasDatabase, member.number != identity.number else {
                throw DataTransferError(
                    """
                    \(id) is not a member with a database that could be copied; repeat `wolfscale rebuild` with \
                    another --from, or without it
                    """)
            }
            return member
        }
        let donors = membership.members.compactMap { member -> RebuildPolicy.Donor? in
            guard member.number != identity.number, let report = cluster.recentReport(of: member.number),
                [.replica, .primary].contains(report.database), !cluster.isDelayed(member),
                // A donor that is not ahead of a stopped applier may stop at the same transaction.
                database.stoppedAt == nil || report.applied > database.appliedLSN
            else { return nil }
            return RebuildPolicy.Donor(
                number: member.number, isPrimary: report.database == .primary,
                isNear: member.site == configuration.node.site,
                entriesBehind: report.last - min(report.applied, report.last))
        }
        return RebuildPolicy.Donor.best(donors, failed: failedDonors).flatMap { membership[$0] }
    }

    private func install(
        from donor: Member, with receiver: PhysicalCopyReceiver, through lsn: LSN,
        stop: @NodeLoop () async throws -> Void
    ) async throws {
        let (stream, files) = (BlockingChannelReader(), database.files)
        let channel = try await peers.transport.openCopy(from: donor.number, handler: stream)
        defer { channel.close(promise: nil) }
        let request = PhysicalCopyRequest(through: lsn, bytesPerSecondMax: requested?.bytesPerSecondMax)
        try await channel.writeAndFlush(ByteBuffer(bytes: try request.message()))
        try await withTaskCancellationHandler {
            let beginning = try await BlockingThread.run("copy") { try receiver.begin(from: stream) }
            hasDonorBegun = true
            try await BlockingThread.run("copy") { try files.check(beginning) }
            try await stop()
            hasStoppedServer = true
            try await BlockingThread.run("copy") { [self, clock] in
                try files.makeRoom(for: beginning)
                transfer.withLock { $0?.begin(beginning.dataBytes) }
                try receiver.receive(
                    from: stream, progress: { bytes in transfer.withLock { $0?.copied(bytes, at: clock.now) } },
                    received: { transfer.withLock { $0?.phase = .preparing } })
            }
        } onCancel: {
            channel.close(promise: nil)
        }
        try Task.checkCancellation()
        try await BlockingThread.run("copy") { try files.finishReplacing() }
    }

    // MARK: After an attempt

    /// Whether the last attempt may have failed only because the donor is temporarily busy.
    private var isDonorBusy: Bool { !hasDonorBegun && clock.now - requestedAt <= Self.busyDonorTimeout }

    /// Schedules the next attempt. A request may concern a good database, so it is dropped if the server still runs,
    /// unless the donor is only busy. Once the server was stopped, the request stays and accepts any donor.
    func failed() {
        if hasStoppedServer { requested?.from = nil } else if !isDonorBusy { requested = nil }
        failedAttempts += 1
        permit.postpone(by: Self.backoff.delay(afterFailures: failedAttempts))
    }

    func succeeded() {
        circuitBreaker.replaced(because: reason, at: clock.now)
        mayHaveOldData = true
        (requested, obstacle, failedAttempts, failedDonors, hasStoppedServer) = (nil, nil, 0, [], false)
    }

    /// Deletes the replaced data directory once the new database has caught up with the log.
    private func removeOldData() {
        guard mayHaveOldData, database.roleState == .replica, database.stoppedAt == nil,
            database.appliedLSN >= applyDelay.released, cluster.committed > .zero
        else { return }
        mayHaveOldData = false
        cleanup.start { [files = database.files] in
            try await BlockingThread.run("copy") { try files.removeReplaced() }
        } onFailure: {
            self.logger.warning(
                """
                cannot remove the database that was replaced by a copy. It only takes up disk space; remove the folder \
                that the error names
                """, metadata: ["error": "\($0)"])
        }
    }
}
