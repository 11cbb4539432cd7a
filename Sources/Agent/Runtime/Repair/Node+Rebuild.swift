import API
import ClusterCore
import Keeper
import Logging
import MariaDBWire
import NIOCore
import Probes
import ReplicatedLog
import WANLink

/// When this node's database is replaced by a copy, and who allows it.
extension Node {
    // MARK: When

    /// Why this node's database should be replaced by a copy; nil while it need not.
    private var reasonToRebuild: String? {
        guard let driver else { return nil }
        if let requested = rebuild.requested { return requested.reason ?? "an administrator asked for it" }
        switch driver.role.state {
        case .needsProvision(let reason): return reason
        // Not before its orphans are exported. (I14)
        case .diverged(let reason): return driver.hasExported ? reason : nil
        case .down, .recovering, .replica:
            return isLeftBehind ? "the log no longer reaches back to what this node has" : driver.damage
        case .starting, .restarting, .adopted, .promoting, .primary, .draining, .fencing, .rebuilding, .stopped:
            return nil
        }
    }

    /// Called now and then.
    func rebuildIfNeeded() {
        rebuild.report()
        removeReplaced()
        // It has become the leader since it was asked for.
        if case .primary? = driver?.role.state { rebuild.requested = nil }
        guard let reason = reasonToRebuild else { return rebuild.obstacle = nil }
        guard !isStopping, rebuild.isDue, rebuild.asking == nil else { return }
        guard rebuild.requested != nil || !pause.isOn else {
            return rebuild.obstacle = "repairs are paused until \(pause.until)"
        }
        guard rebuild.requested != nil || !hasOtherHistory else {
            return rebuild.obstacle = "it may hold writes that the recovered cluster has not; look at them first"
        }
        guard rebuild.requested != nil || configuration.database.rebuild == .automatic else {
            return rebuild.obstacle = "database.rebuild = \"ask\""
        }
        if rebuild.requested == nil, let obstacle = rebuild.ineffectiveCopies.obstacle(for: reason) {
            return rebuild.obstacle = obstacle
        }
        guard leader != nil else { return }
        sendReport()
        rebuild.asking = Task {
            // The leader may be this node: one whose database cannot serve stays leader while nobody else can lead.
            let answer = await askLeader(.rebuild(id: identity.nodeID, isWanted: rebuild.requested != nil))
            rebuild.asking = nil
            switch answer {
            case .success(.done):
                rebuild.obstacle = nil
                rebuild.reason = reason
                driver?.handle(.rebuild(reason: reason))
            case .success(.refused(let why)), .success(.tryLater(let why)):
                if rebuild.obstacle != why {
                    logger.warning("the database cannot be rebuilt yet: \(why)")
                    record("database.rebuild", why)
                }
                rebuild.obstacle = why
                rebuild.postpone()
            case .success, .failure: rebuild.postpone()
            }
        }
    }

    /// What a copy has replaced is kept until the copy follows.
    private func removeReplaced() {
        guard rebuild.mayHoldReplaced, let driver, driver.role.state == .replica, driver.stoppedAt == nil,
            appliedLSN >= consensus.raft.committed, consensus.raft.committed > .zero
        else { return }
        rebuild.mayHoldReplaced = false
        let server = driver.server
        rebuild.removing = Task {
            do { try await BlockingThread.run("copy") { try server.removeReplaced() } } catch {
                logger.warning("cannot remove the database that was replaced", metadata: ["error": "\(error)"])
            }
        }
    }

    func rebuildRequested(_ options: ByteBuffer) {
        do {
            rebuild.requested = try options.decodeJSON(RebuildOptions.self)
            rebuild.beginAnew()
            rebuildIfNeeded()
        } catch {
            logger.warning(
                "cannot read whether a new copy of the database was asked for", metadata: ["error": "\(error)"])
        }
    }

    /// As a new member, which has no data yet.
    func beginWithCopy() {
        logger.notice("beginning with a copy of the data: that is quicker than the long log")
        rebuild.requested = RebuildOptions(reason: "a copy is quicker than the long log", replacesLog: true)
        rebuild.beginAnew()
    }

    // MARK: The leader's part

    /// What a new member should begin with. The log has what the data went through, which may be many times as much.
    func isCopyQuicker() async -> Bool {
        let logBytes = consensus.log.bytes(after: .zero)
        guard configuration.database.managed, CopyOrLog.isCopyQuicker(logBytes: logBytes, dataBytes: 0) else {
            return false
        }
        let directory = ServerPaths(dataDirectory: configuration.node.dataDirectory).data
        do {
            let dataBytes = try await BlockingThread.run("size") { DirectorySize.bytes(of: directory) }
            return CopyOrLog.isCopyQuicker(logBytes: logBytes, dataBytes: dataBytes)
        } catch {
            logger.debug(
                "the data could not be measured, so a new member gets the log", metadata: ["error": "\(error)"])
            return false
        }
    }

    /// As the leader: tells the member, which then asks when it may begin.
    func askForRebuild(
        id: String, _ request: RebuildRequest, because reason: String? = nil
    ) throws(AdministrationError) -> MemberStatus {
        let membership = consensus.raft.membership
        guard let member = membership[id: id] else { throw .notFound(reason: "there is no member \(id)") }
        guard bridge == nil else { throw .refused(reason: "a Galera cluster copies its nodes itself") }
        guard member.role.hasDatabase else { throw .refused(reason: "\(id) is a witness and has no database") }
        guard member.number != identity.number else {
            throw .refused(reason: "\(id) leads; hand leadership over first: wolfscale switchover")
        }
        if let from = request.from {
            guard let donor = membership[id: from], donor.role.hasDatabase, from != id else {
                throw .refused(reason: "\(from) is not another member with a database")
            }
        }
        guard recentReport(of: member.number) != nil else {
            throw .unavailable(reason: "\(id) does not answer; start its agent first", retryAfterSeconds: 5)
        }
        let options = RebuildOptions(
            from: request.from, bytesPerSecondMax: request.rateMB.map { Int($0 * 1_000_000) }, reason: reason)
        do {
            network.sendControl(PeerMessage.encode(rebuild: try ByteBuffer(json: options)), to: member.number)
        } catch { throw .invalid(reason: "\(error)") }
        return memberStatus(member)
    }

    func answer(toRebuild id: String, isWanted: Bool) -> PeerAnswer {
        guard consensus.raft.role == .leader, let asking = consensus.raft.membership[id: id] else {
            return .tryLater(reason: "the leader has changed")
        }
        let now = ContinuousClock.now
        rebuild.grants = rebuild.grants.filter { now - $0.value < .seconds(5) }
        switch RebuildPolicy.decide(asking.number, isWanted: isWanted, databases) {
        case .yes:
            rebuild.grants[asking.number] = now
            return .done
        case .later(let reason): return .tryLater(reason: reason)
        case .ask(let reason): return .refused(reason: reason)
        }
    }

    /// Of all members, as this one knows them.
    var databases: [RebuildPolicy.Database] {
        consensus.raft.membership.members.filter(\.role.hasDatabase).map { member in
            let isOwn = member.number == identity.number
            let report = isOwn ? ownReport : recentReport(of: member.number)
            var database = RebuildPolicy.Database(
                id: member.id, number: member.number, isGood: report?.database == (isOwn ? "primary" : "replica"),
                isRebuilding: !isOwn && (report?.database == "rebuilding" || rebuild.grants[member.number] != nil),
                stoppedAt: isOwn ? nil : report?.stoppedAt)
            database.running = report?.software?.mariadb.flatMap { ServerVersion($0)?.series }
            database.installed = report?.software?.installed.flatMap { ServerVersion($0)?.series }
            return database
        }
    }

    /// Where a log that begins now begins: at what the cluster has committed.
    func answerBaseline() throws -> PeerAnswer {
        let raft = consensus.raft
        let lsn = try consensus.log.start(ofCopyAt: raft.committed)
        guard raft.role == .leader, raft.noOpCommitted, let term = raft.log.term(at: lsn),
            let record = consensus.replica.committedMembership
        else { return .tryLater(reason: "the cluster has no settled leader at the moment") }
        guard record.position.lsn <= lsn else { return .tryLater(reason: "a large transaction is under way") }
        let baseline = Baseline(
            position: LogPosition(lsn: lsn, term: term), membership: record,
            state: try consensus.log.state(through: lsn))
        return .baseline(baseline, asOf: raft.term)
    }

    /// Whether the cluster went on without this node (``recover(_:)``), and its log is from before.
    private var hasOtherHistory: Bool {
        let raft = consensus.raft
        return raft.divergedAt != nil || (isLeftBehind && raft.log.lastTerm.era < raft.term.era)
    }

    // MARK: How

    func replaceDatabase(
        _ server: any DatabaseServer, stop: @NodeLoop @Sendable () async throws -> Void
    ) async throws {
        guard let donor = try chooseDonor() else {
            throw CopyError("no other member has a database that could be copied")
        }
        if consensus.raft.divergedAt != nil, driver?.hasExported != true { try await driver?.exportOrphans() }
        if isLeftBehind || rebuild.requested?.replacesLog == true || consensus.raft.divergedAt != nil {
            try await stop()
            try await beginLogAnew()
        }
        // Everything from there on is in this node's log.
        let lsn = consensus.raft.committed
        try await rebuild.run(server, from: donor, through: lsn, stop: stop)
        databaseWasReplaced(holding: try consensus.log.state(through: lsn).position)
    }

    private func chooseDonor() throws -> Member? {
        let membership = consensus.replica.membership
        if let id = rebuild.requested?.from {
            guard let member = membership[id: id], member.role.hasDatabase, member.number != identity.number else {
                throw CopyError("\(id) is not a member with a database that could be copied")
            }
            return member
        }
        let donors = membership.members.compactMap { member -> RebuildPolicy.Donor? in
            guard member.number != identity.number, let report = recentReport(of: member.number),
                ["replica", "primary"].contains(report.database),
                // Another one may have stopped at the same transaction, or be about to.
                driver?.stoppedAt == nil || report.applied > appliedLSN
            else { return nil }
            return RebuildPolicy.Donor(
                number: member.number, isPrimary: report.database == "primary",
                isNear: member.site == configuration.node.site,
                entriesBehind: report.last - min(report.applied, report.last))
        }
        return rebuild.donor(among: donors).flatMap { membership[$0] }
    }

    /// The log of the cluster no longer has what this node's needs next: begin at what is committed now. From here on this node
    /// stores everything itself, however long the copy takes.
    func beginLogAnew() async throws {
        guard leader != nil else { throw CopyError("the cluster has no leader at the moment") }
        let answer = await askLeader(.baseline(id: identity.nodeID))
        guard case .success(.baseline(let baseline, let term)) = answer else {
            throw CopyError("the leader does not say where the log begins: \(answer)")
        }
        consensus.install(baseline, asOf: term)
        logger.notice(
            "starting a new log at the position of the copied database", metadata: ["lsn": "\(baseline.position.lsn)"])
    }

    // MARK: Members for which the log begins too late

    /// As this node knows it, if it leads.
    var leftBehind: [NodeNumber] {
        guard consensus.raft.role == .leader else { return [] }
        return consensus.raft.peers.filter { $0.state == .needsProvision }.map(\.peer)
    }

    /// Whether the leader says so of this node.
    var isLeftBehind: Bool {
        guard let leader = consensus.raft.leader, let report = reports[leader] else { return false }
        return report.content.leftBehind?.contains(identity.number) ?? false
    }
}
