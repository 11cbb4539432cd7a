import APIModel
import ClusterCore
import Config
import Jobs
import MariaDBClient
import MariaDBWire
import Orphans
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication
import Verification
import WANLink

/// The ``DatabaseBackend`` for the Galera cluster at one site of a bridge.
@NodeLoop
package final class GaleraBackend: DatabaseBackend, UsesBridgeActionExecutor {
    package let environment: NodeEnvironment
    let bridge: BridgeActionExecutor
    let verification: CrossSiteDataCheck
    /// Loads the other site's data.
    let reload: SiteDataReload
    let adoption: SiteAdoption
    let drill: SiteDrill
    private lazy var setup: SiteSetupResponder = SiteSetupResponder(verification: verification)
    private(set) lazy var resync: AutomaticResync = AutomaticResync(reload)
    let rebuiltSite: RebuiltSiteLoader
    private lazy var backups: SiteBackupSource = SiteBackupSource(bridge)
    /// Sends this site's data to a site that reloads.
    private lazy var copies = SiteCopyServer(bridge) { [weak self] in try await self?.skipLostBinlogs() }
    private lazy var seeds: SeedServer = SeedServer(bridge) { [weak self] in try await self?.skipLostBinlogs() }
    let apiAccount: GaleraAPIAccount
    private lazy var skipping: Job = jobs.makeJob("skipping lost binlogs", backoff: .fixed(.seconds(2)))

    var exporter: SiteOrphanExporter { bridge.exporter }

    /// A backend for real Galera nodes.
    package convenience init(_ leadership: LeadershipCoordinator, relayServer: BinlogServer) throws {
        let connector = try SQLSiteConnector(
            leadership.configuration, member: leadership.identity.number, clock: leadership.clock,
            threads: leadership.threads, logger: leadership.logger)
        try self.init(
            leadership, connector: connector, relayServer: relayServer,
            copies: LogicalCopyReceiver(leadership.environment, login: connector.login),
            drillSnapshots: FileDrillSnapshotStore(leadership.configuration, login: connector.login))
    }

    package init(
        _ leadership: LeadershipCoordinator, connector: any SiteConnector, relayServer: any RelayListener,
        copies: any SiteCopyReceiver, drillSnapshots: any DrillSnapshotStore
    ) throws {
        environment = leadership.environment
        bridge = try BridgeActionExecutor(leadership, connector: connector, relayServer: relayServer)
        verification = CrossSiteDataCheck(bridge)
        apiAccount = GaleraAPIAccount(environment, drain: leadership.drain)
        reload = SiteDataReload(bridge, copies: copies)
        adoption = SiteAdoption(reload)
        drill = SiteDrill(reload, snapshots: drillSnapshots, verification: verification)
        rebuiltSite = RebuiltSiteLoader(reload)
        cluster.subscribe { [weak self] in self?.handle($0) }
    }

    package func start() {
        bridge.start()
        drill.resume()
    }

    package func reconcile() {
        applyDelay.reconcile(applied: appliedLSN)
        bridge.reconcile()
        verification.reconcile()
        adoption.runIfNeeded()
        if !adoption.isRunning { reload.runIfNeeded() }
        resync.reconcile()
        rebuiltSite.reconcile()
        drill.reconcile()
        bridge.switchover.reconcileVotes()
        if site.state.isRunning, let node = readableNode ?? site.chosen {
            apiAccount.reconcile(at: node, isWritable: writableNode == node.address)
        }
        // No other site needs the lost transactions, and the next base backup has them.
        if cluster.isOnlyDatabase, bridge.starter.isStuck || continuity.doubt != nil && site.state.isRunning {
            skipping.startIfDue { try await self.skipLostBinlogs() }
        }
    }

    /// Keeps this site the primary while its agent restarts.
    package func prepareToStop() async { await site.lease.extendForRestart() }

    package func stop() {
        verification.stop()
        bridge.stop()
        copies.stop()
        seeds.stop()
        reload.stop()
    }

    package var appliedLSN: LSN { site.isSource ? cluster.committed : bridge.channel.applied }
    package var backupSource: (any BackupCapableDatabase)? { backups }
    package var orphans: OrphanExport? { exporter.latest }
    package var comparison: (any DataVerificationBackend)? { verification }
    package var verifyHours: Int { verification.intervalHours }

    // MARK: Leadership

    package func leadershipChanged(to view: LocalLeadershipState) { site.reconciler.leadershipChanged(to: view) }

    package func stepDown(to target: NodeNumber?, abandoning: Bool) {
        bridge.switchover.stepDown(to: target, abandoning: abandoning)
    }

    package func switchover(_ request: SwitchoverRequest) async throws(AdministrationError) -> SwitchoverResult? {
        guard drill.isSetAside, request.force == true, [nil, identity.nodeID].contains(request.to),
            [nil, configuration.node.site].contains(request.site)
        else { return try await bridge.switchover.run(request) }
        var preview: SwitchoverRequest = request
        preview.dryRun = true
        if let result = try await bridge.switchover.run(preview) {
            if request.dryRun == true { return result }
            try await drill.yieldToTakeover(catchesUp: false)
        } else if cluster.leader.flatMap(cluster.recentReport)?.site?.trouble != nil {
            // The primary site's agent answers, and hands over only to a site that replicates.
            if request.dryRun == true {
                return SwitchoverResult(leaderID: identity.nodeID, term: cluster.term, risk: Self.drillRisk)
            }
            try await drill.yieldToTakeover(catchesUp: true)
        }
        return try await bridge.switchover.run(request)
    }

    private static let drillRisk: String =
        "This ends the drill, and discards its writes. What the primary site wrote last may not be in the log. It will be "
        + "missing here, and is exported when that site comes back."

    package func obstacle(toRemoving id: String) -> String? {
        guard cluster.resumingPrimary?.id == id else { return leaseObstacle(toRemoving: id) }
        return "the site of \(id) is still the primary. If it is lost, first run `wolfscale switchover --force`"
    }

    package func prepareToAdmit(_ applicant: PeerRequest.JoinRequest) async -> PeerAnswer? {
        if let reason = leaseObstacle(toRemoving: applicant.id) { return .tryLater(reason: reason) }
        if let objection = await setup.objection(to: applicant) { return objection }
        return await bridge.replacement.prepareToAdmit(applicant)
    }

    /// Removing the lease holder would remove its lease record too, so no site would wait for the expiry.
    private func leaseObstacle(toRemoving id: String) -> String? {
        guard let lease = site.lease.awaited, lease.site == id else { return nil }
        return "the site of \(id) may be writable for another \(lease.seconds) s; try again when its lease has expired"
    }

    /// Roles must not change during a switchover: it lends a vote, and a sole voter counts as the last primary site.
    package var roleChangeObstacle: String? {
        guard !isPrimary || cluster.membership.members.contains(where: { $0.voteIsLent == true }) else { return nil }
        return
            """
            a bridge's roles change only while its primary site takes writes and no switchover runs; try again when \
            `wolfscale status` shows a healthy primary site
            """
    }

    // MARK: Other members

    private func handle(_ event: ClusterEvent) {
        bridge.switchover.handle(event)
        guard case .report(let peer) = event, let report = cluster.reports[peer]?.content else { return }
        bridge.monitor.readReports()
        if let topology = report.topology, let member = cluster.knownMembership[peer] {
            site.rememberTopology(topology, of: member.id)
        }
        guard peer == cluster.leader else { return }
        bridge.channel.primarySiteCommitted(through: report.applied)
        verification.adopt(report.verification)
        if let events = report.siteEvents { bridge.events.receive(events) }
    }

    package func fill(_ report: inout PeerStatusReport) {
        report.sql = writableNode?.description
        report.site = siteStatus
        report.delay = applyDelay.status
        report.topology = site.topology
        report.atRiskSeconds = bridge.unshipped.atRiskSeconds
        report.captureWatermark = bridge.capture.watermark
        report.replicated =
            GTIDPosition(site.endpoints.flatMap { $0.observation?.slavePosition.gtids ?? [] }).description
        report.nodeTLS = configuration.proxy.databaseTLS != .off
        report.siteEvents = site.isSource ? site.events : nil
    }

    package func answer(_ request: PeerRequest) async -> PeerAnswer? {
        if case .setup(_, let request) = request { return await setup.answer(request) }
        if case .accounts(_, let user) = request {
            guard let administration else { return .tryLater(reason: noHealthyNode) }
            return await .readAccounts(named: user, at: administration)
        }
        guard case .site(let id, let request) = request else { return nil }
        if case .repair = request, id != cluster.leaderMember?.id {
            return .refused(reason: "only the primary site can repair tables; run `wolfscale verify --repair` there")
        }
        return await verification.standby.answer(request)
    }

    package func openCopy(for id: String) -> DatabaseCopyResponse { copies.open(for: id) }
    package func openSeed(for address: String) -> DatabaseCopyResponse { seeds.open(for: address) }

    package var tunnelTarget: TunnelTarget {
        provenNode.map { .database($0.address) } ?? .refused(noHealthyNode)
    }

    private var noHealthyNode: String {
        """
        \(identity.nodeID) has no healthy Galera node at the moment; `wolfscale status` there shows each node's state
        """
    }

    // MARK: Clients

    package var administration: SQLConfiguration? { site.chosen?.login }
    /// Galera's flow control lets the channel apply only as fast as the slowest node does. Parallel appliers overlap
    /// their own reads, so prefetching would only take processor time from them.
    package var applyingServers: [SQLConfiguration] {
        bridge.channel.holder == nil || bridge.channel.isParallel
            ? [] : site.usableNodes.filter(\.verdict.isSynced).map(\.login)
    }

    package var remoteDomains: Set<UInt32>? { site.otherDomains }

    /// Until when this host's proxy may send commands to the primary site; nil if no other site can take over automatically.
    package var leaseExpiry: ClusterCore.Instant? {
        switch site.lease.status {
        case .notRequired: return nil
        case .held(let expiry): return expiry
        case .heldBy: return .zero
        case .missing:
            guard let leader = cluster.leader, let heard = cluster.lastHeard[leader] else { return .zero }
            return leader == identity.number ? .zero : heard + site.lease.duration
        }
    }

    /// All sessions write at one node, so that they wait for each other's locks instead of failing certification.
    private var writableNode: PeerAddress? { site.isSource && site.policy.takesWrites ? provenNode?.address : nil }

    /// The chosen node, unless it may give a write a GTID that was used before. Such a write would count as shipped.
    private var provenNode: MonitoredGaleraNode? {
        guard let node = site.chosen, case .sourcing(let step, _) = site.state, step != .running(node.id) else {
            return site.chosen
        }
        let isPastLog = node.observation.map {
            $0.counter.sequence >= bridge.capture.resumePosition?.sequence(in: $0.domain) ?? 0
        }
        return continuity.isInStep(node) && node.isWritable || bridge.starter.isStuck && isPastLog == true ? node : nil
    }

    /// The standby site reads at the node with the replica channel, since only it knows the replicated position.
    private var readableNode: MonitoredGaleraNode? {
        if case .following(.running(let id)) = site.state, !bridge.channel.isLeftStopped { site[id] } else { nil }
    }

    package func fill(_ route: inout NodeRoutingInfo) {
        // A node on this host may be configured by its loopback address, which is useless on the proxy's host.
        let ownHost = cluster.membership[identity.number].flatMap { PeerAddress($0.address) }
        route.address = (writableNode ?? readableNode?.address).map { node in
            guard node.isLoopback, let ownHost, !ownHost.isLoopback else { return node.description }
            return PeerAddress(host: ownHost.host, port: node.port).description
        }
        route.confirmsDurability = cluster.hasStandbyGaleraSite
        route.site = SiteRoutingInfo(
            domain: site.ownDomain, leads: cluster.leadsForOwnSite && !site.lease.awaitsRestart,
            isResuming: !site.isSource && site.policy != .closed,
            leaseMS: leaseExpiry.map { UInt32(clamping: Int($0.duration(since: clock.now) / .milliseconds(1))) })
    }

    package func apiLogin(mayCreateAccount: Bool) async throws -> SQLConfiguration? {
        guard let node = readableNode ?? site.chosen else {
            throw AgentError("this site has no usable Galera node; `wolfscale status` shows each node's state")
        }
        return try await apiAccount.login(
            at: node, isWritable: writableNode == node.address, mayCreate: mayCreateAccount)
    }

    package func availability(of name: String?) -> DatabaseAvailability? {
        var nodes: [MonitoredGaleraNode] = site.usableNodes
        if let name {
            guard let node = site.node(named: name) else { return nil }
            nodes = node.verdict.isSynced ? [node] : []
        }
        // A site that holds the lease stays writable while its restarted agent waits for a leader.
        let isPrimary: Bool = site.isWritable || site.policy == .untouched && site.lease.isRecorded
        return DatabaseAvailability(
            takesWrites: isPrimary && nodes.contains(where: \.isWritable),
            isPrimary: (isPrimary || site.isSource) && !nodes.isEmpty, isReplica: readableNode != nil && !nodes.isEmpty)
    }

    package var resultSettings: ResultAffectingVariables? { (readableNode ?? site.chosen)?.observation?.resultSettings }
    package var writableAddress: BackendAddress? { writableNode.map { .tcp(host: $0.host, port: $0.port) } }

    package var readableAddress: (address: BackendAddress, secondsBehind: Int)? {
        if applyDelay.isInForce { return nil }
        return (readableNode?.address).map {
            (.tcp(host: $0.host, port: $0.port), Int(bridge.channel.status?.secondsBehind ?? 0))
        }
    }
}
