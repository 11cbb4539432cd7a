import APIModel
import ClusterCore
import ControlPlaneSupport
import Galera
import GaleraModel
import Platform
import Reconciler
import Replication
import Verification

/// Issues a ``BridgeCommand`` as the command line does, and has the checks judge its answer.
@NodeLoop
final class BridgeCommandRunner {
    enum Answer: Equatable {
        /// The command has succeeded, or its job has begun.
        case accepted
        case refused(reason: String)
        /// The command was not issued, or its agent was killed before it answered.
        case none
    }

    private let bridge: ModelBridge
    private let clients: BridgeClients
    let jobs: JobCheck
    let refusals: RefusalCheck
    /// Nil unless a site is delayed.
    let delay: DelayCheck?
    /// The nodes that the administrator has taken out of service, and may therefore work on.
    private(set) var disabled: [ModelGaleraNode] = []
    /// How often each command was accepted.
    private(set) var accepted: [BridgeCommand: Int] = [:]

    init(_ bridge: ModelBridge, _ clients: BridgeClients, delaySeconds: Int) {
        self.bridge = bridge
        self.clients = clients
        jobs = JobCheck(bridge, clients)
        refusals = RefusalCheck(bridge, clients)
        delay = delaySeconds > 0 ? DelayCheck(bridge, clients, delay: .seconds(delaySeconds)) : nil
    }

    @discardableResult
    func run(_ command: BridgeCommand, at site: ModelSite) async -> Answer {
        await run(command, at: BridgeTarget(site))
    }

    /// Returns when the agent has answered. A job that the command has begun continues.
    @discardableResult
    func run(_ command: BridgeCommand, at target: BridgeTarget) async -> Answer {
        let site: ModelSite = target.site
        guard isPossible(command, at: target) else { return .none }
        bridge.world.transcript.record("ADMIN", "\(command) at \(site.id)")
        let issue: RefusalCheck.Issue = refusals.willIssue()
        do {
            try await issueCommand(command, at: target)
            accepted[command, default: 0] += 1
            return .accepted
        } catch is ModelConnectionLost, is CancellationError {
            return .none
        } catch {
            let reason: String = (error as? AdministrationError)?.reason ?? "\(error)"
            bridge.world.transcript.record("ADMIN", "\(command) at \(site.id) is refused: \(reason)")
            refusals.check(reason, of: command, at: site, issue)
            return .refused(reason: reason)
        }
    }

    private func isPossible(_ command: BridgeCommand, at target: BridgeTarget) -> Bool {
        let site: ModelSite = target.site
        guard site.isResponsive else { return false }
        switch command {
        // Some agent must keep the log, and must know who the primary site is.
        case .replaceAgent: return bridge.agents.allSatisfy { $0.admission == nil && $0.cluster.last > .zero }
        case .forcedFailover: return !clients.expectsTwoWriters
        case .delayHold, .delayForward, .delaySuspend, .delayResume: return site === delay?.site
        case .discardOrphans: return site.state == .diverged
        case .backup: return site.backend.backupSource?.isFitForBackup == true && site.backend.health == .ok
        case .verify: return site.cluster.isLeader
        case .switchover, .reload, .resync, .adopt, .cancel, .retry, .drillStart, .drillEnd, .disable, .enable, .pause,
            .resume, .acceptOrphans:
            return true
        }
    }

    private func issueCommand(_ command: BridgeCommand, at target: BridgeTarget) async throws {
        let site: ModelSite = target.site
        let backend: GaleraBackend = site.backend
        switch command {
        case .switchover: try await switchOver(at: site)
        case .forcedFailover: try await forceFailover(to: site, for: min(target.duration, .seconds(18)))
        case .reload: try await replaceData(of: site, by: .reload) { try await backend.reloadSite(SiteReloadRequest()) }
        case .resync: try await replaceData(of: site, by: .resync) { try await backend.resyncSite(SiteReloadRequest()) }
        case .adopt: _ = try await site.call { try await backend.adoptSite(SiteAdoptionRequest()) }
        case .cancel: _ = try await site.call { try await backend.cancelOperation() }
        case .retry: _ = try await site.call { try await backend.retryBridge(acceptingOrphans: false) }
        case .acceptOrphans: _ = try await site.call { try await backend.retryBridge(acceptingOrphans: true) }
        case .discardOrphans: _ = try await site.call { try await site.discardOrphans() }
        case .replaceAgent: try await replaceAgent(of: site)
        case .drillStart:
            let request = DrillStartRequest(seconds: 1 + Int(target.duration.components.seconds), compare: false)
            _ = try await site.call { try await backend.startDrill(request) }
        case .drillEnd: _ = try backend.endDrill(DrillEndRequest())
        case .disable: try await disable(target.node, at: site)
        case .enable: try await enable(disabled.first { $0.cluster === site.galera } ?? target.node, at: site)
        case .pause: _ = site.node.peers.setPause(seconds: 3_600)
        case .resume: _ = site.node.peers.setPause(seconds: 0)
        case .delayHold: try await delay?.hold()
        case .delayForward: try await delay?.forward()
        case .delaySuspend: try await delay?.suspend()
        case .delayResume: try await delay?.resume()
        case .verify: try verify(at: site)
        case .backup: try await chooseBackupNode(at: site)
        }
    }

    // MARK: Moving the writes

    private func switchOver(at site: ModelSite) async throws {
        let result: SwitchoverResult = try await site.call { try await self.bridge.switchOver(.init(), at: site) }
        guard let target = bridge.sites.first(where: { $0.id == result.leaderID }),
            refusals.hasLed(target)
        else { return clients.report("I29: a switchover reports success, but \(result.leaderID) has not led") }
    }

    /// Cuts a primary site off if it works, and lets `site` take over.
    private func forceFailover(to site: ModelSite, for duration: Duration) async throws {
        if let primary = bridge.primary, primary !== site, primary.isWritable {
            let repair: @NodeLoop () -> Void = bridge.isolate(primary)
            if bridge.witness != nil { clients.expectsFailover = true }
            refusals.faultsInProgress += 1
            bridge.clock.schedule(after: .seconds(4) + duration) {
                repair()
                self.refusals.faultsInProgress -= 1
            }
            try await bridge.clock.sleep(for: .seconds(4))
        }
        guard site.isResponsive else { throw ModelConnectionLost(to: site) }
        try await takeOver(at: site, whileOldSiteRuns: true)
    }

    /// Runs `wolfscale failover`, which shows its risk first. If that is refused, no check is relaxed.
    func takeOver(at site: ModelSite, whileOldSiteRuns: Bool) async throws {
        var request = SwitchoverRequest(force: true)
        request.dryRun = true
        _ = try await site.call { [request] in try await self.bridge.switchOver(request, at: site) }
        clients.expectsFailover = true
        if whileOldSiteRuns { clients.expectsTwoWriters = true }
        if bridge.sites.count > 2 || site.backend.reloadStatus.state == .running { clients.expectIncompleteTakeover() }
        request.dryRun = nil
        request.raiseCounters = true
        _ = try await site.call { [request] in try await self.bridge.switchOver(request, at: site) }
    }

    // MARK: Replacing data and agents

    private func replaceData(
        of site: ModelSite, by transfer: ModelTransfer,
        _ request: @escaping @NodeLoop () async throws -> SiteDataReloadStatus
    ) async throws {
        let issue: @NodeLoop () async throws -> Void = {
            try await site.call { try await self.jobs.checkAnswer(to: transfer, at: site, request) }
        }
        if let delay, delay.site === site { try await delay.allowingCopy(issue) } else { try await issue() }
    }

    /// Only the lost host knew which nodes were disabled, or had `gtid_strict_mode` off for a repair. So the
    /// administrator puts the nodes in order before the new agent starts.
    private func replaceAgent(of site: ModelSite) async throws {
        for node in site.nodes where node.isDamaged { node.isDamaged = false }
        disabled.removeAll { $0.cluster === site.galera }
        if bridge.witness != nil { clients.expectsFailover = true }
        clients.forgetRemoteConfirmations()
        if delay?.site === site { delay?.forgetHost() }
        try site.loseHost()
        // A statement of the old agent may still be in flight.
        try await bridge.clock.sleep(for: .milliseconds(100))
        for node in site.nodes { node.requireStrictGTIDs() }
        try site.start()
    }

    // MARK: Single nodes

    private func disable(_ node: ModelGaleraNode, at site: ModelSite) async throws {
        if !disabled.contains(where: { $0 === node }) { disabled.append(node) }
        let request = NodeServiceRequest(node: "\(node.address)", inService: false)
        _ = try await site.call { [backend = site.backend] in try await backend.setService(request) }
    }

    private func enable(_ node: ModelGaleraNode, at site: ModelSite) async throws {
        if node.isDamaged { node.isDamaged = false }
        let request = NodeServiceRequest(node: "\(node.address)", inService: true)
        _ = try await site.call { [backend = site.backend] in
            self.disabled.removeAll { $0 === node }
            return try await backend.setService(request)
        }
    }

    // MARK: Reading a site

    private func verify(at site: ModelSite) throws {
        guard let comparison = site.backend.comparison else { return }
        let before: String? = comparison.status.finishedAt
        _ = try comparison.begin(DataVerificationRequest())
        if comparison.cancel().finishedAt != before { clients.report("I29: a cancelled verification has finished") }
    }

    /// Only a primary site names its node to others. For a standby site, the node in use stands in.
    private func chooseBackupNode(at site: ModelSite) async throws {
        try await site.call { [backend = site.backend] in
            let chosen: ModelGaleraNode? =
                site.state == .primary ? site.galera.node(at: try await backend.copySource()) : site.nodeInUse
            guard backend.backupSource?.isFitForBackup == true, let node = chosen, node.canCommit, node.catchUp() else {
                return
            }
            if node.isDamaged || node.hasReloadMarker || node.rows.keys.contains(where: { $0 < 0 }) {
                self.clients.report("I16: a backup would copy \(node.name), whose rows are not production's")
            }
        }
    }
}
