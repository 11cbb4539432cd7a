import ClusterCore
import Config
import DataTransfer
import Logging
import MariaDBWire
import NIOCore
import Platform
import Probes
import ReplicatedLog
import Replication
import WANLink

/// When this node's database is replaced by a copy, and by whose.
extension Rebuild {
    // MARK: When

    /// Why this node's database should be replaced by a copy; nil while it need not.
    var reasonToRebuild: String? {
        if let requested { return requested.reason ?? "an administrator asked for it" }
        switch driver.role.state {
        case .needsProvision(let reason): return reason
        // Not before its orphans are exported. (I14)
        case .diverged(let reason): return driver.hasExported ? reason : nil
        case .down, .recovering, .replica:
            return cluster.isLeftBehind ? "the log no longer reaches back to what this node has" : driver.damage
        case .starting, .restarting, .adopted, .promoting, .primary, .draining, .fencing, .rebuilding, .stopped:
            return nil
        }
    }

    /// Called now and then.
    package func runIfNeeded() {
        report()
        removeReplaced()
        resolveDoubt()
        // It has become the leader since it was asked for.
        if case .primary = driver.role.state { requested = nil }
        guard let reason = reasonToRebuild else { return obstacle = nil }
        guard !cluster.isStopping, isDue, asking == nil else { return }
        guard requested != nil || !cluster.isPaused else {
            return obstacle = "repairs are paused until \(cluster.pause.until)"
        }
        guard requested != nil || !hasOtherHistory else {
            return obstacle = "it may hold writes that the recovered cluster has not; look at them first"
        }
        guard requested != nil || configuration.database.rebuild == .automatic else {
            return obstacle = "database.rebuild = \"ask\""
        }
        if requested == nil, let obstacle = ineffectiveCopies.obstacle(for: reason) {
            return self.obstacle = obstacle
        }
        guard cluster.leaderMember != nil else { return }
        peers.sendReport()
        asking = Task {
            // The leader may be this node: one whose database cannot serve stays leader while nobody else can lead.
            let answer = await peers.askLeader(.rebuild(id: identity.nodeID, isWanted: requested != nil))
            asking = nil
            switch answer {
            case .success(.done):
                obstacle = nil
                self.reason = reason
                driver.handle(.rebuild(reason: reason))
            case .success(.refused(let why)), .success(.tryLater(let why)):
                if obstacle != why {
                    logger.warning("the database cannot be rebuilt yet: \(why)")
                    history.record("database.rebuild", why)
                }
                obstacle = why
                postpone()
            case .success, .failure: postpone()
            }
        }
    }

    /// What a copy has replaced is kept until the copy follows.
    private func removeReplaced() {
        guard mayHoldReplaced, driver.role.state == .replica, driver.stoppedAt == nil,
            driver.appliedLSN >= cluster.committed, cluster.committed > .zero
        else { return }
        mayHoldReplaced = false
        let server = driver.server
        removing = Task {
            do { try await BlockingThread.run("copy") { try server.removeReplaced() } } catch {
                logger.warning("cannot remove the database that was replaced", metadata: ["error": "\(error)"])
            }
        }
    }

    package func request(_ options: ByteBuffer) {
        do {
            let request = try options.decodeJSON(RebuildOptions.self)
            guard request.id != lastRequestID else { return }
            (requested, lastRequestID) = (request, request.id ?? 0)
            beginAnew()
            runIfNeeded()
        } catch {
            logger.warning(
                "cannot read whether a new copy of the database was asked for", metadata: ["error": "\(error)"])
        }
    }

    /// As a new member, which has no data yet.
    package func beginWithCopy() {
        logger.notice("beginning with a copy of the data: that is quicker than the long log")
        requested = RebuildOptions(reason: "a copy is quicker than the long log", replacesLog: true)
        beginAnew()
    }

    /// Whether the cluster went on without this node (``MajorityRecovery``), and its log is from before.
    private var hasOtherHistory: Bool {
        return cluster.divergedAt != nil || driver.records.flags.contains(.hasAbandonedWrites)
            || (cluster.isLeftBehind && cluster.lastTerm.era < cluster.term.era)
    }

    // MARK: How

    package func replaceDatabase(
        _ server: any DatabaseServer, stop: @NodeLoop @Sendable () async throws -> Void
    ) async throws {
        guard let donor = try chooseDonor() else {
            throw CopyError("no other member has a database that could be copied")
        }
        if cluster.divergedAt != nil, !driver.hasExported { try await driver.exportOrphans() }
        if cluster.isLeftBehind || requested?.replacesLog == true || cluster.divergedAt != nil {
            try await stop()
            try await consensus.restartLog()
        }
        // Everything from there on is in this node's log.
        let lsn = cluster.committed
        try await run(server, from: donor, through: lsn, stop: stop)
        await driver.records.replaced(holding: try cluster.log.state(through: lsn).position)
    }

    private func chooseDonor() throws -> Member? {
        let membership = cluster.knownMembership
        if let id = requested?.from {
            guard let member = membership[id: id], member.role.hasDatabase, member.number != identity.number else {
                throw CopyError("\(id) is not a member with a database that could be copied")
            }
            return member
        }
        let donors = membership.members.compactMap { member -> RebuildPolicy.Donor? in
            guard member.number != identity.number, let report = cluster.recentReport(of: member.number),
                [.replica, .primary].contains(report.database),
                // Another one may have stopped at the same transaction, or be about to.
                driver.stoppedAt == nil || report.applied > driver.appliedLSN
            else { return nil }
            return RebuildPolicy.Donor(
                number: member.number, isPrimary: report.database == .primary,
                isNear: member.site == configuration.node.site,
                entriesBehind: report.last - min(report.applied, report.last))
        }
        return self.donor(among: donors).flatMap { membership[$0] }
    }
}
