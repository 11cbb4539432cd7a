import APIModel
import ClusterCore
import Config
import Foundation
import Jobs
import Logging
import MariaDBClient
import Orphans
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication

/// Replaces this site's data with the primary site's: by a full copy, or by a resynchronisation, which transfers only
/// what differs. A site that `wolfscale bridge seed` has filled takes the same steps, without a transfer.
///
/// A marker table shows that a reload is unfinished, so that no agent applies the log to half a copy. The reload's own
/// writes get GTIDs of this cluster, and are recorded as accepted, like accepted orphans.
@NodeLoop
final class SiteDataReload: UsesBridgeActionExecutor {
    let bridge: BridgeActionExecutor
    let timeouts = Timeouts()
    let job: Job
    /// Checks whether a reload may start automatically.
    let startCheck: Job
    let copies: any SiteCopyReceiver
    var exportDirectory: String?
    var journal: SiteResyncJournal
    private var isResync: Bool = false

    private static let attemptsMax = 10

    struct Timeouts: Sendable {
        var retry = Backoff(from: .seconds(2), upTo: .seconds(30))
        var startCheck = Duration.seconds(2)
        var nodePoll = Duration.seconds(1)
        var poll = Duration.milliseconds(100)
        var reconnect = Duration.milliseconds(300)
        var export = Duration.seconds(60)
        var leader = Duration.seconds(15)
        var membership = Duration.seconds(30)
    }

    init(_ bridge: BridgeActionExecutor, copies: any SiteCopyReceiver) {
        self.bridge = bridge
        self.copies = copies
        journal = SiteResyncJournal(in: bridge.configuration.node.dataDirectory)
        job = bridge.jobs.makeJob("site reload", backoff: timeouts.retry)
        startCheck = bridge.jobs.makeJob("the check for an empty site", backoff: .fixed(timeouts.startCheck))
        bridge.switchover.isOnlyComparing = { [weak self] in self?.journal.isIntact == true }
    }

    private var eventKind: String { isResync ? "site.resync" : "site.reload" }

    var status: SiteDataReloadStatus {
        var report = SiteDataReloadStatus()
        report.state = .init(job.state)
        (report.step, report.failure, report.orphans) = (job.step, job.failure, exportDirectory)
        if isResync { report.resync = SiteResyncProgress() }
        copies.fill(&report)
        return report
    }

    /// The progress of a running reload, for `wolfscale status`.
    var warning: String? {
        guard status.state == .running else { return nil }
        let activity: String = isResync ? "resynchronising with the other site" : "loading the other site's data"
        return "\(activity): \(status.description)"
            + (status.failure.map { " (again: \($0))" } ?? "")
    }

    func stop() {
        job.cancel()
        copies.reset()
    }

    // MARK: Starting a reload

    /// Called periodically. Starts a reload only if nothing can be lost: the site is empty or partly reloaded.
    func runIfNeeded() {
        // The leader's report may predate a restart of this log, which has caught up since.
        let lags = cluster.leader.flatMap { cluster.reports[$0] }.map { cluster.last < $0.content.applied } ?? false
        if cluster.isLeftBehind, lags, case .following = site.state {
            let reason = "the log no longer reaches back to what this site has. Run `wolfscale bridge resync` here"
            site.reconciler.handle(.reload(reason: reason))
        }
        resumeResync()
        // A node that returns may show that a site has only crashed, although it seemed to be restored from a backup.
        if case .needsCopy = site.state, continuity.record.mayHaveUnshippedWrites, !job.isRunning,
            journal.unfinished == nil,
            continuity.noteReturnedNodes()
        {
            return bridge.retry()
        }
        guard !job.isRunning, job.state != .failed, case .needsCopy = site.state, obstacle == nil,
            !cluster.isPaused, let endpoint = site.chosen
        else { return }
        startCheck.startIfDue { [self] in
            startCheck.postpone(by: timeouts.startCheck)
            let isUnfinished = try await endpoint.connection.hasReloadMarker()
            let mayBegin = isUnfinished ? true : try await Self.isEmpty(endpoint)
            guard mayBegin else { return }
            let plan: SiteResyncPlan? = isUnfinished ? journal.latest : nil
            let mayErase: Bool = isUnfinished && plan == nil
            _ = try await SiteReloadClearance(for: site, mayErase: mayErase)
            if !job.isRunning, case .needsCopy = site.state { begin(mayErase: mayErase, resync: plan) }
        }
    }

    /// Why an empty site is not being loaded; nil if nothing prevents that.
    var automaticLoadObstacle: String? {
        guard case .needsCopy = site.state, site.chosen != nil, obstacle == nil else { return nil }
        return startCheck.failure.map { "this site cannot be loaded yet: \($0)" }
    }

    /// Why this site cannot be loaded now; nil when it can.
    var obstacle: String? {
        guard let other = cluster.sourceSite else {
            return "there is no other site to copy the data from; `wolfscale members` lists the sites"
        }
        guard !cluster.isLeader else {
            return "this site leads. Let the other one lead first: wolfscale switchover"
        }
        if let held = applyDelay.obstacleToReplacingData { return held }
        guard let report = cluster.recentReport(of: other.number) else {
            return "\(other.id) does not answer; see `wolfscale status` there"
        }
        // A site that is being promoted may be waiting for purged binlogs. The reload unblocks it too.
        guard [.primary, .promoting].contains(report.database) else {
            return
                """
                the site of \(other.id) is \(report.database). Only the primary site can be copied; try again when \
                `wolfscale status` shows one
                """
        }
        return nil
    }

    /// - Parameter mayErase: Whether this site's data may be replaced although the primary site has none.
    /// - Parameter resync: Nil for a full reload. An interrupted resynchronisation keeps its earlier plan.
    func begin(mayErase: Bool, resync: SiteResyncPlan? = nil) {
        isResync = resync != nil
        (exportDirectory, job.step) = (nil, "beginning")
        copies.reset()
        job.reset()
        job.start(attemptsMax: Self.attemptsMax) { [self] in
            try await load(mayErase: mayErase, resync: resync.map { journal.unfinished ?? $0 })
        } onFailure: { [self] error in
            let attempt = job.consecutiveFailures
            let message: String = "the other site's data could not be loaded: \(error)".addingRemedy(
                """
                The agent makes up to \(Self.attemptsMax) attempts; after that, fix the cause and run \
                `wolfscale bridge \(isResync ? "resync" : "reload")` again
                """)
            logger.error("\(message)", metadata: ["attempt": "\(attempt)"])
            history.record(eventKind, "failed: \(error)")
        }
    }

    // MARK: The steps of a reload

    private func load(mayErase: Bool, resync plan: SiteResyncPlan?) async throws {
        guard let other = cluster.sourceSite, obstacle == nil else {
            throw AgentError(obstacle ?? "there is no other site")
        }
        let isSeeded: Bool = await hasSeed()
        if isSeeded {
            history.record("site.reload", "this site was seeded, and keeps that data")
        } else if plan == nil {
            history.record("site.reload", "the data of \(other.id)'s site replaces this site's")
            logger.notice("loading the other site's data", metadata: ["from": "\(other.id)"])
        } else {
            history.record("site.resync", "this site is compared with \(other.id)'s, and what differs is replaced")
            logger.notice("resynchronising with the other site", metadata: ["from": "\(other.id)"])
        }
        let exported = try await awaitExport()
        if plan != nil, journal.unfinished == nil {
            let isIntact: Bool = try await site.chosen?.connection.hasReloadMarker() == false
            try journal.begin(plan, isIntact: isIntact)
        }
        job.step = "fencing this site"
        bridge.isReplacingData = true
        defer { bridge.isReplacingData = false }
        site.reconciler.handle(
            .reload(
                reason: isSeeded
                    ? "this site is being set up from its seed" : "the data of \(other.id)'s site is being loaded"))
        let target = try await awaitCluster()
        let clearance = try await SiteReloadClearance(for: site, mayErase: mayErase)
        if plan != nil { try clearance.requireResync() }
        peers.sendReport()
        try await target.fence()
        if plan == nil { try journal.begin(nil) }
        job.step = "looking for writes that only this site has"
        if site.awaitsAdoption, let galera = site.galeraIdentity {
            try await setGalera(galera.accepting(receivedBy: clearance.source), waits: true)
        }
        // A resynchronisation finds orphans in the rows, so it needs no further export from the binlogs.
        let orphans: OrphanExport? = plan == nil ? try await exportOrphans(of: target, unless: exported) : exported
        if continuity.doubt != nil { try await bridge.truncatedLog.publish() }
        if let orphans { exportDirectory = orphans.directory }
        // A node that has just started does not know the leader yet.
        try await clock.wait(upTo: timeouts.leader, pollingEvery: timeouts.poll) { cluster.leaderMember != nil }
        if cluster.divergedAt != nil {
            try await bridge.exporter.awaitLeaderReport()
            let held = target.isNew ? GTIDPosition() : try await target.endpoint.observe(inSync: true).binlogPosition
            try bridge.exporter.exportDivergedLog(unlessIn: held)
        }
        if cluster.isLeftBehind || cluster.divergedAt != nil { try await consensus.restartLog() }
        site.memory.provenPosition = nil
        try await advanceSequences(of: target, clearance)
        try await setGalera(target.identity(accepting: nil), waits: true)
        job.step = "copying"
        let accepted: String? = cluster.membership[other.number]?.galera?.accepted
        let seeded: GTIDPosition? = try await copies.seedPosition(at: target.endpoint.address)
        let position: GTIDPosition =
            if let seeded {
                seeded
            } else if let plan {
                try await copies.resync(from: other, into: target.addresses, plan: plan) { try journal.markExported() }
            } else {
                try await copies.receive(
                    from: other, into: target.addresses, mayResume: clearance.source.sendsDifferences == true)
            }
        job.step = "waiting for the log"
        try await awaitLog(position)
        job.step = "finishing"
        try await finish(target, at: position)
        (continuity.record.doubt, continuity.record.mayLackAfter) = (nil, [:])
        if cluster.membership[other.number]?.galera?.accepted != accepted {
            continuity.raiseDoubt(
                "the primary site was repaired while its data was being read", mayHaveOwnWrites: false)
        }
        try await continuity.save()
        try journal.finish()
        // The reload has replaced whatever external sources had written to this site.
        site.memory.foreignBaseline = nil
        bridge.isReplacingData = false
        bridge.retry()
        let result: String = seeded == nil ? "the other site's data is loaded" : "this site continues from its seed"
        logger.notice("\(result)", metadata: ["position": "\(position)"])
        history.record(eventKind, "finished, at \(position)" + (seeded == nil ? "" : ", with the data of a seed"))
        job.step = "this site follows the other one"
        if seeded != nil { await requestVerification() }
    }

    /// Nothing has fenced a seeded cluster between its bootstrap and this agent's start, so it may have been written to.
    private func requestVerification() async {
        do { try await site.askPrimary(.verify) } catch {
            let text: String =
                "the seeded site was not compared with the primary site (\(error)). Run `wolfscale verify`"
            logger.warning("\(text)")
            history.record(eventKind, text)
        }
    }

    /// Only messages depend on this answer, which is given before all nodes are ready.
    private func hasSeed() async -> Bool {
        guard let node = site.chosen ?? site.endpoints.first(where: \.isReachable) else { return false }
        return (try? await copies.seedPosition(at: node.address)) != nil
    }

    /// Makes the site a standby that holds `position`, also after a power cut.
    func finish(_ target: SiteDataReloadTarget, at position: GTIDPosition) async throws {
        // Accept the reload's own writes before replication starts, so that they do not count as orphans.
        let last = try await target.lastWrite()
        try await setGalera(target.identity(accepting: last), waits: true)
        try await target.finish(at: position, domains: site.domains, with: last)
        try await clock.wait(upTo: timeouts.leader, pollingEvery: timeouts.poll) { site.chosen != nil }
        continuity.forgetSeqnos()
        try await continuity.becomeStandby(holding: position)
    }

    /// Waits until all nodes are ready, for example after a restart or a state transfer.
    private func awaitCluster() async throws -> SiteDataReloadTarget {
        while true {
            do { return try await SiteDataReloadTarget.find(bridge) } catch let error as ServerControlError {
                job.step = "waiting: \(error)"
                try await clock.sleep(for: timeouts.nodePoll)
            }
        }
    }

    /// Marks the reload as begun, and moves each site's GTIDs past those that the other site has in its domain. They may
    /// be from an unrelated history, and new transactions with lower numbers would be skipped as known.
    private func advanceSequences(of target: SiteDataReloadTarget, _ clearance: SiteReloadClearance) async throws {
        var known = clearance.source.position
        if let held = clearance.target.position[clearance.source.topology.domain], !known.covers(held) {
            try await site.askPrimary(.mark(above: held.sequence))
        }
        known.advance(to: try await site.position(through: cluster.last))
        try await target.begin(above: known[target.domain]?.sequence ?? 0)
    }

    /// Waits until the log has every transaction of the copy. One that it lacks would look like an orphan of this site.
    private func awaitLog(_ position: GTIDPosition) async throws {
        while true {
            let logged = try await site.position(through: cluster.committed)
            if position.gtids.allSatisfy({ !site.domains.contains($0.domain) || logged.covers($0) }) {
                return
            }
            try await clock.sleep(for: timeouts.poll)
        }
    }

    /// Records this site's Galera identity in the membership, and returns when this node has the new membership.
    ///
    /// - Parameter waits: Whether to wait for an unreachable leader instead of failing.
    func setGalera(_ galera: GaleraClusterIdentity, waits: Bool = false) async throws {
        let taken = cluster.membership.members.first {
            $0.number != identity.number && $0.galera?.stateID == galera.stateID
        }
        if let taken {
            throw AgentError(
                "\(taken.id) already serves the same Galera cluster (\(galera.stateID)); correct [[galera.endpoint]]")
        }
        if galera.stateID != site.galeraIdentity?.stateID {
            continuity.forgetSeqnos()
            try await continuity.save()
        }
        let step = job.step
        while let obstacle = try await announce(galera) {
            guard waits else { throw AgentError(obstacle) }
            job.step = "waiting for the leader: \(obstacle)"
            try await clock.sleep(for: timeouts.reconnect)
        }
        job.step = step
        site.expected = galera
    }

    /// Asks the leader to record the identity. Returns nil on success, or the reason for a temporary failure.
    private func announce(_ galera: GaleraClusterIdentity) async throws -> String? {
        guard var own = cluster.membership[identity.number] else {
            throw AgentError("this node is not a member of the bridge; run `wolfscale join HOST:PORT` first")
        }
        own.galera = galera
        switch await peers.askLeader(.readdress(own)) {
        case .success(.done): break
        case .success(.refused(let reason)):
            throw AgentError("the leading agent refuses to record this site's Galera cluster: \(reason)")
        case .success(.tryLater(let reason)): return reason
        case .success: return "the leader has changed"
        case .failure(let error): return "\(error)"
        }
        let hasArrived = try await clock.wait(upTo: timeouts.membership) {
            cluster.membership[identity.number]?.galera == galera
        }
        return hasArrived ? nil : "the new membership has not arrived"
    }
}

extension SiteDataReloadStatus.State {
    init(_ state: Job.State) {
        switch state {
        case .idle: self = .none
        // Only a shutdown cancels these jobs.
        case .running, .cancelled: self = .running
        case .finished: self = .finished
        case .failed: self = .failed
        }
    }
}
