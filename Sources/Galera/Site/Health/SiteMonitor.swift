import APIModel
import ClusterCore
import Foundation
import Logging
import Platform
import Probes
import ReplicatedLog
import Replication

/// Checks twice a second whether writes can be made and cross the bridge, and explains why not. (I18)
@NodeLoop
final class SiteMonitor: GaleraSiteComponent {
    private let capture: BridgeBinlogCapture
    private let channel: BridgeReplicaChannel
    /// Nil while the site is healthy.
    private(set) var problem: Problem?
    /// The other sites' GTID positions, from their agents' last reports.
    private var otherSites: [ForeignGTIDDomainTracker.SitePositions] = []
    private var foreignDomains = ForeignGTIDDomainTracker()
    private var problemTimer = StallTimer()
    private var stallTimer = StallTimer()
    let bootstrap: BootstrapCandidateTracker
    let stalls: GaleraStallMonitor
    /// Whether the capture has found no node whose binlogs continue the log.
    var lacksBinlogs: Bool = false

    /// A problem is reported only once it has lasted this long.
    private static let transientMax = Duration.seconds(1)
    private static let captureStallMax = Duration.seconds(2)
    private static let applierPauseMax = Duration.seconds(3)
    private static let applierStallMax = Duration.seconds(60)

    init(_ capture: BridgeBinlogCapture, _ channel: BridgeReplicaChannel) {
        self.capture = capture
        self.channel = channel
        bootstrap = BootstrapCandidateTracker(capture.site)
        stalls = GaleraStallMonitor(capture.site)
    }

    var site: GaleraSite { capture.site }

    /// Whether applications can write at this site, even if only on nodes that the agent cannot use.
    var isWritable: Bool {
        // Beside a usable node, another cluster is a split, which has its own alarm.
        let unusable: [MonitoredGaleraNode] = unprepared + (site.choice.id == nil ? otherCluster : [])
        return site.isWritable || unusable.contains { $0.observation?.isReadOnly == false }
    }

    func readReports() {
        otherSites = cluster.otherSites.filter { $0.galera?.awaitsAdoption != true }.compactMap { member in
            let report = cluster.reports[member.number]?.content
            let held = (report?.site?.nodes ?? []).compactMap { GTIDPosition($0.gtid) }
            return held.isEmpty
                ? nil
                : ForeignGTIDDomainTracker.SitePositions(
                    held: held, replicated: report?.replicated.flatMap { GTIDPosition($0) })
        }
    }

    func update(lastFailure: String?, strayWrite: GTID?) {
        let now = clock.now
        bootstrap.saveIfDue()
        var found = SiteProblem.find(view(now, lastFailure, strayWrite))
        if site.state.trouble != nil, let reason = found?.reason { found?.reason = site.named(reason) }
        // Any problem keeps the timer running, even if its text changes.
        let lasting = problemTimer.observe(found == nil ? nil : "", now: now)
        let wasAlarm = problem?.isAlarm == true
        problem = lasting >= Self.transientMax ? found : nil
        guard let problem, problem.isAlarm, !wasAlarm else { return }
        logger.error("\(problem.reason); \(problem.advice ?? "")", metadata: ["code": "\(problem.code.rawValue)"])
        history.record("alarm", problem.reason)
    }

    private func view(_ now: ClusterCore.Instant, _ lastFailure: String?, _ strayWrite: GTID?)
        -> SiteProblem.HealthFacts
    {
        let membership = cluster.membership
        let other: Member? =
            (cluster.leadsForOwnSite ? cluster.succession.nextSite : nil) ?? cluster.undelayedDatabases.first
            ?? cluster.others.first(where: \.role.hasDatabase)
        let report: PeerStatusReport? = other.flatMap { cluster.recentReport(of: $0.number) }
        return SiteProblem.HealthFacts(
            state: site.state, isSource: cluster.leadsForOwnSite,
            noNodeReason: site.choice.id == nil
                ? SiteProblem.list(site.endpoints.map { ($0.name, $0.tracker.assessment) }) : nil,
            hasNonPrimaryNode: site.endpoints.contains { $0.verdict == .nonPrimary },
            hasPrimaryComponent: !clusterMembers.isEmpty,
            isLoginRefused: site.endpoints.contains(where: \.tracker.assessment.refusesLogin),
            unprepared: unprepared.map(\.name),
            bootstrapCandidate: bootstrap.candidate,
            isWritable: isWritable, mayTakeUnseenWrites: site.mayTakeUnseenWrites, stall: stall(now),
            clusterStall: stalls.stall,
            outOfService: site.endpoints.filter { $0.isReachable && site.service.isOutOfService($0) }.map(\.name),
            isLeftReadOnly: site.endpoints.contains(where: site.service.isLeftReadOnly),
            other: other?.id ?? "the other site",
            canOtherTakeOver: report.map { $0.database != .provisioning } == true,
            isOtherDown: other != nil && (report.map { $0.condition?.code?.blocksOperations == true } ?? true),
            hasWitness: membership.members.contains { $0.role == .witness } && report?.excessiveLoss == nil,
            rival: cluster.otherSites.first { cluster.recentReport(of: $0.number)?.database == .primary }?.id,
            awaitedLease: site.lease.awaited, lastFailure: lastFailure, lacksBinlogs: lacksBinlogs,
            unreachable: site.endpoints.filter { !$0.isReachable }.map(\.name), otherCluster: otherCluster.map(\.name),
            quarantined: site.quarantine.nodesWithLostBinlog.map(\.name),
            inconsistent: site.quarantine.inconsistentNodes.map(\.name),
            filters: filters, unshipped: unshipped,
            strayWrite: strayWrite, hasCorrections: site.memory.isApplierStopped == true,
            hasLostRows: channel.hasLostRows,
            isOrdinaryServer: site.galeraIdentity?.isOrdinaryServer == true, member: identity.nodeID)
    }

    /// The nodes that answer from the primary component of this site's cluster, whether or not they can be used.
    private var clusterMembers: [MonitoredGaleraNode] {
        site.managedNodes.filter {
            $0.isReachable && $0.observation?.isPrimaryComponent == true
                && $0.observation?.stateID == site.expected?.stateID
        }
    }

    /// The members that lack the cluster's GTID domain or a binlog, as after a restart without the option file.
    private var unprepared: [MonitoredGaleraNode] {
        clusterMembers.filter { $0.verdict == .mismatched || $0.observation?.binlog == .disabled }
    }

    /// Nodes that form a cluster with another UUID than this site's. Without a usable node, that cluster has replaced it.
    private var otherCluster: [MonitoredGaleraNode] {
        site.ownReachableNodes.filter { endpoint in
            guard endpoint.verdict == .mismatched, let seen = endpoint.observation else {
                return false
            }
            return seen.isPrimaryComponent && (site.choice.id == nil || !seen.isReadOnly)
        }
    }

    private var filters: [(node: String, setting: ReplicationFilter)] {
        site.ownReachableNodes.flatMap { node in (node.observation?.filters ?? []).map { (node.name, $0) } }
    }

    private var unshipped: [GTID] {
        let nodes = site.endpoints.filter(\.verdict.isUsable).compactMap(\.observation)
        guard site.state.isRunning, !nodes.isEmpty else { return [] }
        let held = ForeignGTIDDomainTracker.held(by: nodes, clusters: site.domains)
        // An earlier release would take the agent's own domain for that of a third server.
        let harmless: [GTID] = nodes.flatMap(\.loggedByRecovery) + nodes.compactMap(\.lastAgentGTID)
        let baseline = GTIDState((site.memory.foreignBaseline?.gtids ?? held.gtids) + harmless)
        site.memory.foreignBaseline = baseline
        guard !otherSites.isEmpty else { return [] }
        return foreignDomains.unshipped(
            held, baseline: baseline.position, otherSite: ForeignGTIDDomainTracker.shared(held, with: otherSites),
            now: clock.now)
    }

    private func stall(_ now: ClusterCore.Instant) -> SiteProblem.ReplicationStall? {
        switch site.state {
        case .sourcing(.running, _):
            let isBehind = continuity.unproven == nil && (capture.isStalled || !capture.captured.covers(written))
            let progress = isBehind ? "\(capture.captured) \(capture.intake.bytes)" : nil
            guard stallTimer.observe(progress, now: now) >= Self.captureStallMax else { return nil }
            return capture.isPaused ? .fullLog(binlogsLastFor: binlogsLastFor) : .capture
        case .following(.running):
            if channel.isLeftStopped { return .leftStopped(until: cluster.pause.until) }
            // A channel that cannot connect is stalled even before there is something to apply.
            let progress = channel.hasBacklog || channel.status?.io != .running ? "\(channel.applied)" : nil
            let still = stallTimer.observe(progress, now: now)
            if channel.status?.io != .running, let failure = channel.status?.ioFailure, still >= Self.captureStallMax {
                return .fetching(reason: "error \(failure.errno): \(failure.message)")
            }
            if channel.hasBacklog, let position = channel.holder.flatMap({ site[$0].observation?.slavePosition }),
                let reason = channel.stops.unresolved(at: position)
            {
                return .restarting(reason: reason)
            }
            guard channel.hasBacklog, still >= Self.applierPauseMax else { return nil }
            if let donor = channel.ddlBarrier.awaitedDonor { return .stateTransfer(donor: donor.name) }
            return still >= Self.applierStallMax ? .applierStalled : .applierPaused
        case .waiting, .following, .promoting, .sourcing, .draining, .fenced, .diverged, .needsCopy, .drilling,
            .stopped:
            _ = stallTimer.observe(nil, now: now)
            return nil
        }
    }

    /// The time until the first binlog that the capture has yet to read may expire; nil if none does.
    private var binlogsLastFor: Duration? {
        guard let retention = site.chosen?.observation?.binlogRetentionSeconds, retention > 0,
            let read = capture.lastEventTime
        else { return nil }
        return .seconds(max(0, Double(retention) - clock.date.timeIntervalSince(read)))
    }

    /// The last transaction of this cluster that some node has in its binary log.
    private var written: GTIDPosition {
        guard let domain = site.ownDomain else { return GTIDPosition() }
        return GTIDPosition(
            site.managedNodes.filter { $0.isReachable && $0.defect == nil && !site.quarantine.contains($0) }.compactMap
            {
                $0.observation?.binlogPosition[domain]
            })
    }

    // MARK: Warnings

    /// Warns of GTID domains that only some nodes have. A domain that predates Galera is on all nodes, and is ignored.
    var errantWarnings: [String] {
        let nodes = site.managedNodes.filter(\.isReachable).compactMap { endpoint in
            endpoint.observation.map { (name: endpoint.name, held: $0.binlogState.position.excluding($0.agentDomain)) }
        }
        // After a state transfer, a node's binlog lacks what its cluster wrote in the default domain before the bridge.
        let known: GTIDPosition = cluster.membership.galeraKnown.position
        let isOld: Bool = nodes.allSatisfy { $0.held[0].map(known.covers) ?? true }
        let ignored: Set<UInt32> = site.domains.union(isOld ? [0] : [])
        return NodeLocalWriteDetector.warnings(nodes, clusters: ignored, otherSite: otherSites.flatMap(\.held))
    }

    /// Warns of native channels between the sites, and of endpoints with another cluster's identity.
    var topologyWarnings: [String] {
        let foreign = site.endpoints.filter { $0.origin == .configured && $0.observation.map(site.isForeign) == true }
        let channels = site.state.isRunning ? site.native.channelsFromOtherSites : []
        return unprepared.filter { $0.verdict == .mismatched }.map {
            "\($0.name) has lost its GTID settings; run `wolfscale bridge prepare`, and copy the option file to all nodes"
        }
            + foreign.map {
                "\($0.name) belongs to another Galera cluster, so the agent leaves it alone; remove it from [[galera.endpoint]]"
            }
            + channels.map {
                "\($0) connects the sites beside the bridge; `wolfscale bridge adopt` at the standby site removes it"
            }
    }

    /// Warns of nodes that could take writes when they must not.
    var fencingWarnings: [String] {
        var warnings = site.ownReachableNodes.compactMap { endpoint -> String? in
            guard site.policy.takesWrites, site.lease.isRecorded, let failure = endpoint.watchdog.failure else {
                return nil
            }
            return
                """
                cannot renew the lease of \(endpoint.name): \(failure). The agent keeps trying; check that node, and \
                the network to it
                """
        }
        let writable = site.managedNodes.map(\.name).filter(site.memory.startedWritable.contains)
        if !writable.isEmpty, !cluster.isOnlyDatabase {
            warnings.append(GaleraSettingChecks.startsWritable(writable.joined(separator: ", ")))
        }
        return warnings
    }
}
