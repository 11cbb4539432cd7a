import ClusterCore
import Logging
import Platform
import Probes
import Replication

/// Whether this site does its part, looked at twice a second.
extension BridgeDriver {
    /// What passes by itself is not worth a word.
    private static let passing = Duration.seconds(1)
    private static let captureStillMax = Duration.seconds(2)
    private static let applierPauseMax = Duration.seconds(3)
    private static let applierStillMax = Duration.seconds(60)

    func lookForProblem() {
        let now = ContinuousClock.now
        let found = SiteProblem.find(view(now))
        // The words may change while it lasts.
        let lasting = problemClock.look(found == nil ? nil : "", now: now)
        let wasAlarm = problem?.isAlarm == true
        problem = lasting >= Self.passing ? found : nil
        guard let problem, problem.isAlarm, !wasAlarm else { return }
        logger.error("\(problem.reason); \(problem.advice ?? "")")
        delegate?.bridgeRecorded("alarm", problem.reason)
    }

    /// Whether applications can write at this site now.
    package var isWritable: Bool {
        // An agent that has just started leaves the nodes as they are.
        (isSource && bridge.site.takesWrites || cluster.isLeader && bridge.site == .untouched)
            && site.endpoints.contains { endpoint in
                endpoint.tracker.assessment.verdict.isUsable && endpoint.observation?.isReadOnly == false
            }
    }

    private func view(_ now: ContinuousClock.Instant) -> SiteProblem.View {
        let membership = cluster.membership
        let other = membership.members.first { $0.number != settings.number && $0.role.hasDatabase }
        return SiteProblem.View(
            state: named(bridge.state), isSource: cluster.isLeader,
            noNode: site.choice.id == nil
                ? SiteProblem.list(site.endpoints.map { ($0.name, $0.tracker.assessment) }) : nil,
            hasNoComponent: site.endpoints.contains { $0.tracker.assessment.verdict == .nonPrimary },
            isWritable: isWritable, standstill: standstill(now),
            other: other?.id ?? "the other site", hasWitness: membership.members.contains { $0.role == .witness },
            awaitedLease: awaitedLease.map {
                SiteProblem.AwaitedLease(site: $0.site, seconds: Int($0.left / .seconds(1)) + 1)
            },
            lastFailure: attempts.lastReason, otherCluster: otherCluster,
            quarantined: site.quarantinedNodes.map(\.name), filters: filters, unshipped: unshipped,
            strayWrite: strayWrite, hasCorrections: site.memory.isApplierStopped == true)
    }

    /// Nodes that form a cluster with another UUID than this site's. Without a usable node, that cluster has replaced it.
    private var otherCluster: [String] {
        site.ownReachableNodes.filter { endpoint in
            guard endpoint.tracker.assessment.verdict == .mismatched, let seen = endpoint.observation else {
                return false
            }
            return seen.isPrimaryComponent && (site.choice.id == nil || !seen.isReadOnly)
        }.map(\.name)
    }

    private var filters: [SiteProblem.Filter] {
        site.ownReachableNodes.flatMap { endpoint in
            (endpoint.observation?.filters ?? []).map { SiteProblem.Filter(node: endpoint.name, setting: $0) }
        }
    }

    /// What the nodes of this site got from a replica channel or a copy.
    package var replicatedPosition: GTIDPosition {
        GTIDPosition(site.endpoints.flatMap { $0.observation?.slavePosition.gtids ?? [] })
    }

    /// What the cluster holds in domains that the bridge does not ship; nil while no node is usable.
    var foreignPosition: GTIDPosition? {
        let nodes = site.endpoints.filter(\.tracker.assessment.verdict.isUsable).compactMap(\.observation)
        return nodes.isEmpty ? nil : ForeignDomains.held(by: nodes, clusters: domains)
    }

    private var unshipped: [GTID] {
        guard bridge.state.isRunning, let held = foreignPosition else { return [] }
        let baseline = site.memory.foreignBaseline ?? GTIDState(held.gtids)
        site.memory.foreignBaseline = baseline
        guard !otherSites.isEmpty else { return [] }
        return foreignDomains.unshipped(
            held, baseline: baseline.position, otherSite: ForeignDomains.shared(held, with: otherSites),
            now: clock.now)
    }

    private func standstill(_ now: ContinuousClock.Instant) -> SiteProblem.Standstill? {
        switch bridge.state {
        case .sourcing(.running, _):
            let isBehind = !capture.captured.covers(written)
            let progress = isBehind ? "\(capture.captured) \(capture.bytes)" : nil
            guard standstillClock.look(progress, now: now) >= Self.captureStillMax else { return nil }
            return capture.isPaused ? .fullLog : .capture
        case .following(.running):
            // A channel that cannot connect is stalled even before there is something to apply.
            let progress = hasBacklog || channel?.io != .running ? "\(applied)" : nil
            let still = standstillClock.look(progress, now: now)
            if let channel, channel.io != .running, let failure = channel.ioFailure, still >= Self.captureStillMax {
                return .fetching(reason: "error \(failure.errno): \(failure.message)")
            }
            if hasBacklog, let position = holder.flatMap({ site[$0].observation?.slavePosition }),
                let reason = channelStops.unresolved(at: position)
            {
                return .restarting(reason: reason)
            }
            guard hasBacklog, still >= Self.applierPauseMax else { return nil }
            return still >= Self.applierStillMax ? .applying : .pausing
        case .waiting, .following, .promoting, .sourcing, .draining, .fenced, .diverged, .needsCopy, .stopped:
            _ = standstillClock.look(nil, now: now)
            return nil
        }
    }

    /// The last transaction of this cluster that some node has in its binary log.
    private var written: GTIDPosition {
        let own = site.endpoints.filter(\.isReachable).compactMap { endpoint in
            identity.flatMap { endpoint.observation?.binlogPosition[$0.domain] }
        }
        return GTIDPosition(own)
    }

    private func named(_ state: BridgeState) -> BridgeState {
        switch state {
        case .following(.searching(let reason)): .following(.searching(reason: named(reason)))
        case .following(.faulted(let id, let reason)): .following(.faulted(id, reason: named(reason)))
        case .sourcing(.searching(let reason), let term): .sourcing(.searching(reason: named(reason)), term: term)
        case .fenced(let reason): .fenced(reason: named(reason))
        case .diverged(let reason): .diverged(reason: named(reason))
        case .needsCopy(let reason): .needsCopy(reason: named(reason))
        case .waiting, .following, .promoting, .sourcing, .draining, .stopped: state
        }
    }
}
