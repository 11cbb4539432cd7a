import APIModel
import ClusterCore
import Config
import Foundation
import Jobs
import Logging
import MariaDBClient
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication

/// Makes a standby site writable for a test, and later discards all that the test has written. (B10, decision 68)
///
/// This type decides when each step of a drill is due, from the ``DrillRecord``. So it continues after a restart.
/// ``DrillSteps`` runs the steps.
@NodeLoop
final class SiteDrill: UsesBridgeActionExecutor {
    let bridge: BridgeActionExecutor
    private let steps: DrillSteps
    private let reload: SiteDataReload
    private let job: Job
    private var failedOpenings: Int = 0
    private var primaryLoss: StallTimer = StallTimer()

    private static let takeoverWaitMax: Duration = .seconds(30)
    private static let openingsMax: Int = 3
    /// For how long the primary site must be lost before that ends the drill.
    private static let primaryLossMin: Duration = .seconds(5)

    init(_ reload: SiteDataReload, snapshots: any DrillSnapshotStore, verification: CrossSiteDataCheck) {
        (self.reload, bridge) = (reload, reload.bridge)
        steps = DrillSteps(reload, snapshots: snapshots, verification: verification)
        job = bridge.jobs.makeJob("the drill", backoff: Backoff(from: .seconds(1), upTo: .seconds(30)))
    }

    private var state: DrillStatus.State { steps.record.status.state }
    var isSetAside: Bool { state.isSetAside }
    /// Whether the test data cannot be discarded at the moment, so that an administrator may replace it instead.
    var isStuck: Bool { state == .discarding && job.failure != nil }

    var status: DrillStatus {
        var status: DrillStatus = steps.record.status
        if state == .open, site.usableNodes.allSatisfy(\.isWritable) { status.endpoints = site.usableNodes.map(\.name) }
        if state != .finished { status.failure = job.failure ?? status.failure }
        if isStuck { status.failure?.append("; `wolfscale status` shows what to do") }
        if state == .catchingUp { status.failure = status.failure ?? site.state.trouble.map(site.named) }
        return status
    }

    /// Call this before the site takes any role.
    func resume() {
        if isSetAside { site.reconciler.handle(.drill(isOpen: state == .open)) }
    }

    // MARK: Commands

    func start(_ request: DrillStartRequest) async throws(AdministrationError) -> DrillStatus {
        let seconds: Int = request.seconds ?? DrillStartRequest.defaultSeconds
        guard DrillStartRequest.secondsRange.contains(seconds) else {
            throw .refused(reason: "the time limit of a drill must be between a second and seven days; correct --for")
        }
        do {
            if state == .preparing || state == .open {
                if request.dryRun != true { try steps.update { $0.setLimit(seconds, at: clock.date) } }
                return status
            }
            await cluster.awaitFirstReports()
            try requireStandby()
            var record: DrillRecord = DrillRecord()
            record.status.notes = try await survey()
            try requireStandby()
            if request.dryRun == true { return record.status }
            (record.status.startedAt, record.limitSeconds) = (clock.date.formatted(.iso8601), seconds)
            record.compares = request.compare ?? true
            record.advance(to: .preparing, at: clock.date)
            try steps.update { $0 = record }
        } catch { throw .refused(reason: "\(error)") }
        bridge.drillCount += 1
        steps.report("a drill begins, so this site stops applying the log")
        site.reconciler.handle(.drill(isOpen: false))
        failedOpenings = 0
        job.reset()
        job.start { try await self.runSteps() }
        return status
    }

    func end(_ request: DrillEndRequest) throws(AdministrationError) -> DrillStatus {
        guard state != .none else {
            throw .refused(reason: "this site has no drill; `wolfscale drill start` begins one")
        }
        do {
            if state != .finished { try steps.update { $0.compares = request.compare ?? $0.compares } }
            try end(because: "an administrator ended it")
        } catch { throw .unavailable(reason: "\(error)", retryAfterSeconds: 1) }
        job.skipBackoff()
        return status
    }

    /// Ends the drill for `wolfscale switchover --force`. When this returns, the site confirms no more test writes, so
    /// that a client who comes for the new primary site cannot be taken for a test client.
    ///
    /// - Parameter catchesUp: Also waits until the site replicates again.
    func yieldToTakeover(catchesUp: Bool) async throws(AdministrationError) {
        let isReady: Bool
        do {
            try end(because: "this site is taking over")
            isReady = try await clock.wait(upTo: Self.takeoverWaitMax) {
                guard catchesUp else { return !site.endpoints.contains(where: \.isWritable) }
                return !isSetAside && state != .catchingUp
            }
            // The primary site's agent decides by this site's latest report.
            if catchesUp { try await clock.sleep(for: .seconds(1)) }
        } catch { throw .unavailable(reason: "\(error)", retryAfterSeconds: 1) }
        guard isReady else {
            throw .refused(
                reason:
                    "the drill's writes are being discarded; run the command again when `wolfscale drill status` shows that"
            )
        }
    }

    private func end(because reason: String) throws {
        guard state == .preparing || state == .open else { return }
        try steps.update {
            $0.status.endReason = reason
            $0.advance(to: .discarding, at: clock.date)
        }
        steps.report("the drill ends, because \(reason); its writes are being discarded")
        site.reconciler.handle(.drill(isOpen: false))
        job.cancel()
    }

    private func requireStandby() throws {
        guard state == .none || state == .finished else {
            throw AgentError("the previous drill is still ending; see `wolfscale drill status`")
        }
        guard !site.isSource, !cluster.isLeader else {
            throw AgentError("this is the primary site; run a drill at a standby site")
        }
        guard !applyDelay.isInForce else {
            throw AgentError(
                "this site is delayed, and a drill would prevent recovering old data from it; use another site")
        }
        guard case .following(.running) = site.state, continuity.doubt == nil, bridge.monitor.problem?.isAlarm != true,
            !reload.job.isRunning
        else { throw AgentError("a drill needs a healthy standby site; `wolfscale status` shows what to do") }
        if let obstacle = reload.obstacle {
            throw AgentError(
                "a drill needs a running primary site: \(obstacle)".addingRemedy(
                    "Try again when `wolfscale status` shows a healthy primary site"))
        }
    }

    /// Throws if the drill's writes could reach another site, or could not be discarded.
    ///
    /// - Returns: Who else would see those writes.
    private func survey() async throws -> [String] {
        _ = try await SiteDataReloadTarget.find(bridge)
        try await site.require(.receive)
        let own: SiteTopology = try await site.summary().topology
        let others: [SiteTopology] =
            try await [site.askPrimary(.survey(withSizes: false)).topology] + site.otherTopologies
        for other in others {
            if let reason = SiteSafetyRules.obstacle(toWritingAt: own, protecting: other) { throw AgentError(reason) }
        }
        if let channel = own.channels.first(where: \.isRunning) {
            throw AgentError(
                "the end of the drill would discard what \(channel) delivers meanwhile. To stop it, on \(channel.node) "
                    + "run: STOP SLAVE \(channel.quotedName);")
        }
        return own.replicas.map { "the replica \($0.address) of this site gets the drill's writes, and their removal" }
    }

    // MARK: Reconciling

    func reconcile() {
        if state == .none || state == .finished { return }
        do {
            if isSetAside, reload.job.isRunning { return try abandon() }
            if let reason = reasonToEnd() { try end(because: reason) }
        } catch { logger.error("cannot record the end of the drill; check the disk of node.data_dir: \(error)") }
        if state != .open { job.startIfDue { try await self.runSteps() } }
    }

    private func reasonToEnd() -> String? {
        guard state == .preparing || state == .open else { return nil }
        if let expiry = steps.record.expiry, clock.date >= expiry { return "its time limit expired" }
        if cluster.isLeader, cluster.membership.voters.count == 1 { return "this site has taken over" }
        if cluster.leaderMember?.galera?.unproven != nil {
            return "the primary site ships nothing until this site is resynchronised"
        }
        if primaryLoss.observe(isPrimaryLost ? "" : nil, now: clock.now) >= Self.primaryLossMin {
            return "the primary site is lost"
        }
        // The primary site keeps the entries that this site has not applied, and stops shipping when its log is full.
        let backlog: UInt64 = cluster.log.segments.dropLast().filter { $0.last > bridge.channel.applied }
            .reduce(0) { $0 + $1.fileBytes }
        let isLogFilling: Bool = bridge.channel.applied > .zero && backlog > UInt64(configuration.wal.maxSizeMB) << 19
        return isLogFilling ? "its backlog has reached half of wal.max_size_mb" : nil
    }

    /// Without a witness, a silent primary site may only be cut off, so an administrator decides.
    private var isPrimaryLost: Bool {
        let reports: [PeerStatusReport] = cluster.otherSites.filter { $0.role.votes }.compactMap {
            cluster.recentReport(of: $0.number)
        }
        guard reports.isEmpty else { return !reports.contains(where: \.mayLead) }
        return !site.lease.awaitsRestart
            && cluster.others.contains { $0.isWitness && cluster.recentReport(of: $0.number) != nil }
    }

    private func runSteps() async throws {
        while true {
            try Task.checkCancellation()
            switch state {
            case .preparing:
                do { try await steps.open() } catch {
                    try Task.checkCancellation()
                    // A node that is busy for a moment should not cost the drill.
                    failedOpenings += 1
                    if error is SQLError || error is ServerControlError, failedOpenings < Self.openingsMax {
                        throw error
                    }
                    try steps.update { $0.status.failure = "\(error)" }
                    return try end(because: "it could not begin")
                }
            case .discarding: try await steps.discard()
            case .catchingUp: try await steps.catchUp()
            case .comparing: try await steps.compare()
            case .none, .open, .finished: return
            }
        }
    }

    /// The reload marker keeps the site from following until the reload has replaced the test data.
    private func abandon() throws {
        job.cancel()
        try steps.finish(noting: "a resynchronisation or a reload has replaced the test data")
    }

    // MARK: Status

    var problem: Problem? {
        guard isStuck, let failure = job.failure else { return nil }
        return Problem(
            .drill, reason: "the drill's writes cannot be discarded: \(failure)", action: "trying again",
            advice: "fix that, or run `wolfscale bridge resync` there to take the primary site's data instead")
    }

    var warning: Problem? {
        guard isSetAside else { return nil }
        guard state == .open, let expiry = steps.record.status.expiresAt else {
            let step: String = state == .preparing ? "saving its data for a drill" : "discarding the drill's writes"
            return Problem(.drill, reason: "this site stores the log, but does not apply it", action: step)
        }
        return Problem(
            .drill, reason: "this site is in a drill until \(expiry). It stores the log, but does not apply it",
            advice: "run `wolfscale drill end` there when the test is over")
    }
}
