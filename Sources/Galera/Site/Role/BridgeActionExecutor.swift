import APIModel
import ClusterCore
import Jobs
import Logging
import MariaDBWire
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication

/// Performs the actions of the ``BridgeRoleMachine`` state machine, by passing each to the responsible component.
@NodeLoop
final class BridgeActionExecutor: GaleraSiteComponent, RoleActionExecutor {
    typealias Machine = BridgeRoleMachine

    let site: GaleraSite
    private let capture: BridgeBinlogCapture
    private let channel: BridgeReplicaChannel
    private let starter: CaptureStarter
    private let exporter: SiteOrphanExporter
    private let monitor: SiteMonitor
    private let handover: LeadershipHandover
    private let replacement: SiteAgentReplacement
    private let leadership: LeadershipCoordinator
    private lazy var strayWrites = StandbyWriteDetector(exporter)
    private lazy var leftBehind: LeftBehindSite = LeftBehindSite(channel)

    private lazy var measuring = jobs.makeJob("finding the applied position")
    private lazy var restartingLog: Job = jobs.makeJob("restarting a diverged log")
    private var attempts = BridgeRetryPolicy()
    private var retriedTerm: Term?
    private var lastNotice: BridgeNotice?

    init(
        _ leadership: LeadershipCoordinator, _ capture: BridgeBinlogCapture, _ channel: BridgeReplicaChannel,
        _ starter: CaptureStarter, _ exporter: SiteOrphanExporter, _ monitor: SiteMonitor,
        _ handover: LeadershipHandover, _ replacement: SiteAgentReplacement
    ) {
        site = capture.site
        self.leadership = leadership
        self.capture = capture
        self.channel = channel
        self.starter = starter
        self.exporter = exporter
        self.monitor = monitor
        self.handover = handover
        self.replacement = replacement
        consensus.source = capture
        site.reconciler.executor = self
        site.delegate = self
    }

    func start() {
        channel.revokeLogin()
        site.start()
        site.lease.start()
        site.reconciler.start()
        site.settings.reconcile()
    }

    func reconcile() {
        if case .following(.running) = site.state {
            continuity.watchStandby(hasStrayWrites: strayWrites.strayWrite != nil)
        }
        strayWrites.rejoinIfHarmless { [site] in site.retry() }
        continuity.saveIfChanged()
        if cluster.isLeader, site.state == .needsCopy(.unproven) { promoteIfNoOtherSiteCan() }
        leftBehind.reconcile()
        site.counters.reconcile()
        if site.awaitsAdoption, cluster.divergedAt != nil || cluster.lacksPurgedEntries { restartUnappliedLog() }
        monitor.lacksBinlogs = starter.isStuck
        monitor.update(lastFailure: attempts.lastReason, strayWrite: strayWrites.strayWrite)
    }

    /// A site that awaits its adoption has applied nothing of its log, so a forced failover leaves it no orphans.
    private func restartUnappliedLog() {
        if case .needsCopy(.beingReplaced) = site.state { return }
        restartingLog.startIfDue { [self] in
            try await exporter.awaitLeaderReport()
            try exporter.exportDivergedLog(unlessIn: GTIDPosition())
            try await consensus.restartLog(atOldestEntry: true)
        }
    }

    /// There is no primary site to compare with after a forced takeover, or after all sites crashed during a switchover.
    private func promoteIfNoOtherSiteCan() {
        if cluster.authority == .sole { return site.retry() }
        guard retriedTerm != cluster.term, cluster.doOtherSitesNeedCopies else { return }
        retriedTerm = cluster.term
        site.retry()
    }

    /// Leaves the Galera cluster running as it is. Its replica channel still applies what it has fetched.
    func stop() {
        site.reconciler.stop()
        capture.detach()
        site.stop()
    }

    func startOver(with input: BridgeRoleInput) {
        channel.comparator.highWaterMark = GTIDPosition()
        channel.applied = .zero
        site.memory.partialTransaction = nil
        site.reconciler.handle(input)
        // The status must not advise the repair that has just ended.
        monitor.update(lastFailure: nil, strayWrite: strayWrites.strayWrite)
        // Restarting the channel compares the site with the log, which exports its stray writes.
        guard strayWrites.strayWrite != nil, let holder = channel.holder else { return }
        site.reconciler.handle(.channelLost(holder, reason: "this site has writes of its own"))
    }

    // MARK: Executing the state machine's effects

    var vetoesLeadership: Bool {
        if site.lease.awaitsRestart || site.lossLimit.excessiveLoss != nil { return true }
        // Such a site may still lead on behalf of a primary site whose agent is being replaced.
        let lacksEntries: Bool = applyDelay.isInForce || applyDelay.gap != nil && cluster.authority != .sole
        return lacksEntries && cluster.resumingPrimary == nil
    }
    func handOver(to target: NodeNumber?) { handover.handOver(to: target) }
    func willApply(_ effects: BridgeEffects) { if site.state.isRunning { attempts = BridgeRetryPolicy() } }

    func perform(_ action: BridgeAction) async throws -> BridgeActionResult {
        switch action {
        case .close:
            defer {
                capture.resumePosition = nil
                if !site.reconciler.machine.leadership.isLeader { capture.detach() }
            }
            try await site.fencing.fence()
        case .open:
            site.memory.promotedInEra = cluster.term.era
            try await handover.takeBackVote()
            try await site.lease.acquire()
            try await site.counters.raiseIfRequested()
            try await site.fencing.makeWritable()
        case .compare(let id, let lsn): return .compared(try await channel.comparator.compare(site[id], through: lsn))
        case .exportOrphans(let id):
            exporter.latest = nil
            exporter.latest = try await exporter.exportOrphans(from: site[id])
        case .clearChannels:
            if case .promoting = site.state {
                try await site.lossLimit.awaitClearance()
                try await leadership.fencing.fenceFormerPrimary()
            }
            try await channel.clear()
        case .startChannel(let id): return try await channel.start(at: site[id])
        case .awaitApplied(let id, let lsn): try await channel.awaitApplied(at: site[id], through: lsn)
        case .startCapture(let id, _):
            if let comparison = try await starter.start(at: site[id]) { return .compared(comparison) }
        case .settle: try await capture.settle()
        case .pause: try await clock.sleep(for: attempts.pause(in: site.state))
        }
        return .done
    }

    func failed(_ action: BridgeAction, _ error: any Error) -> BridgeActionResult {
        let message: String = "bridge: \(site.named("\(action)")) failed: \(error)".addingRemedy(
            "The agent retries automatically; if it keeps failing, run `wolfscale status`")
        logger.log(level: attempts.failed("\(error)") ? .warning : .debug, "\(message)")
        return .failed(reason: "\(error)")
    }

    /// Hides an interim leader from a site that still holds the lease, as after a restart or a partition. That leader
    /// will hand leadership back; following it would fence the site, and turn its unshipped writes into orphans. A real
    /// successor removes the lease record.
    func effectiveLeadership(_ view: LocalLeadershipState) -> LocalLeadershipState {
        if case .follower(let term, _) = view, site.lease.isRecorded {
            switch site.state {
            case .waiting, .promoting, .sourcing, .fenced: return .unknown(term: term)
            case .following, .draining, .diverged, .needsCopy, .drilling, .stopped: break
            }
        }
        return replacement.effectiveLeadership(view)
    }

    func report(_ notice: BridgeNotice) {
        var note = notice
        note.reason = site.named(note.reason)
        handover.handle(note)
        // A notice that repeats with every retry is logged once.
        guard note != lastNotice else { return }
        lastNotice = note
        if note.kind == .needsCopy, site.awaitsAdoption { return logger.notice("\(note.reason)") }
        switch note.kind {
        case .diverged, .needsCopy, .applierStopped: logger.critical("\(note.logLine)")
        case .captureLost, .channelLost, .drainFailed, .fenced, .noEndpoint:
            logger.warning("\(note.logLine)")
        case .capturing, .following, .promoted, .drained: logger.notice("\(note.text)")
        }
        history.record("site.\(note.kind.rawValue)", note.text)
        if [.promoted, .drained, .following].contains(note.kind) { peers.sendReport() }
    }
}

extension BridgeActionExecutor: GaleraSiteDelegate {
    var channelHolder: GaleraNodeID? { channel.holder }

    var neededBinlogs: BinlogRangeNeededByReader? {
        switch site.state {
        case .promoting(.connecting, _), .promoting(.opening, _), .sourcing, .draining:
            (capture.isAttached ? capture.captured : capture.resumePosition).map(site.need)
        case .waiting, .following, .promoting, .fenced, .diverged, .needsCopy, .drilling, .stopped: nil
        }
    }

    func didProbe(_ endpoint: MonitoredGaleraNode, _ seen: GaleraObservation) {
        capture.endIfRestarted(endpoint, seen)
        if endpoint.id == site.choice.id {
            if site.state == .drilling {
                // Test clients can put any GTID into the binlog.
                updateApplied(
                    GTIDPosition(seen.slavePosition.gtids + seen.position.restricted(to: [seen.domain]).gtids))
            } else if !site.filterGuard.overstatesPosition(seen) {
                updateApplied(seen.position)
            }
            if let start = endpoint.probedAt, seen.isPrimaryComponent { capture.didProbe(at: start) }
        }
        channel.check(at: endpoint, seen)
        monitor.bootstrap.record(endpoint, seen)
        monitor.stalls.didProbe(endpoint, seen)
    }

    /// Translates the chosen node's GTID position to an LSN in the background, and then checks for stray writes.
    private func updateApplied(_ position: GTIDPosition) {
        let (committed, released) = (cluster.committed, applyDelay.released)
        let own = site.ownDomain.flatMap { position[$0] }
        measuring.startIfDue { [self] in
            let (found, logged) = try await readLog { log in
                let logged = try log.state(through: committed).position
                return (
                    position.covers(logged)
                        ? committed : try log.appliedLSN(at: position, committed: committed, released: released), logged
                )
            }
            channel.applied = max(channel.applied, found)
            strayWrites.check(own, logged: logged)
        }
    }
}

/// Paces the retries of a failed action. They are quick at first, because replication is stalled and Galera usually
/// evicts a lost node within seconds.
struct BridgeRetryPolicy {
    static let shortPause = Duration.milliseconds(150)
    static let longPause = Duration.milliseconds(500)
    /// How many retries use the short pause: about ten seconds' worth.
    static let shortPausesMax = 40

    private var pauses = 0
    private(set) var lastReason: String?

    /// How long to wait before the next attempt.
    mutating func pause(in state: BridgeRoleState) -> Duration {
        // While it waits for a leader, the state machine counts pauses to measure time, so their length is fixed.
        if case .waiting = state { return Self.longPause }
        pauses += 1
        return pauses <= Self.shortPausesMax ? Self.shortPause : Self.longPause
    }

    /// - Returns: Whether this failure differs from the previous one.
    mutating func failed(_ reason: String) -> Bool {
        defer { lastReason = reason }
        return reason != lastReason
    }
}

extension BridgeNotice {
    /// The notice as an entry of the timeline. docs/reference/messages.md explains these lines.
    var text: String {
        let event =
            switch kind {
            case .capturing: "reading the transactions of this site"
            case .captureLost: "cannot read the transactions of this site"
            case .following: "this site receives the other site's transactions"
            case .channelLost: "this site receives no transactions"
            case .applierStopped: "this site cannot apply a transaction"
            case .promoted: "this site takes writes"
            case .drained: "this site takes no more writes"
            case .drainFailed: "cannot hand over to the other site"
            case .fenced: "closing this site for writes"
            case .diverged: "this site has diverged"
            case .needsCopy: "this site needs a copy"
            case .noEndpoint: "no Galera node can be used"
            }
        return "\(event): \(reason)"
    }

    /// `text` with the remedy, for the agent's log.
    var logLine: String { remedy.map(text.addingRemedy) ?? text }

    private var remedy: String? {
        switch kind {
        case .capturing, .following, .promoted, .drained: nil
        case .captureLost:
            "The agent reconnects automatically; if this repeats, check the nodes with `wolfscale status`"
        case .channelLost:
            "The agent restarts the replica channel automatically; if this repeats, run `wolfscale status`"
        case .applierStopped:
            """
            Replication has stopped: run `wolfscale bridge conflict` here, and see \
            /usr/share/doc/wolfscale/docs/bridge/runbook.md#the-applier-has-stopped
            """
        case .drainFailed: "Check both sites with `wolfscale status`, and repeat the switchover"
        case .fenced: "Unless another site has taken over, check the other agents and the link with `wolfscale status`"
        case .diverged: "Run `wolfscale repair` here to review the writes that the primary site lacks"
        case .needsCopy: "`wolfscale status` shows whether the agent does that automatically, or which command to run"
        case .noEndpoint: "Check that the nodes run and can be reached; `wolfscale status` has the steps"
        }
    }
}

extension ClusterView {
    /// Whether every other site reports that it cannot follow or lead with the data that it has.
    var doOtherSitesNeedCopies: Bool {
        otherSites.allSatisfy { recentReport(of: $0.number)?.database == .provisioning }
    }
}
