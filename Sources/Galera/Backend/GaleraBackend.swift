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
package final class GaleraBackend: DatabaseBackend, GaleraSiteComponent {
    let site: GaleraSite

    // The parts that run the site.
    let capture: BridgeBinlogCapture
    let channel: BridgeReplicaChannel
    let exporter: SiteOrphanExporter
    let monitor: SiteMonitor
    let auditor: GTIDAuditor
    let unshipped: UnshippedWriteMonitor
    let events: ScheduledEventReconciler
    let replacement: SiteAgentReplacement
    let apiAccount: GaleraAPIAccount
    private let starter: CaptureStarter
    private let truncatedLog: TruncatedLogKeeper
    private let handover: LeadershipHandover
    private let executor: BridgeActionExecutor

    // What is done to the site, and what is read from it.
    let operations: SiteOperations
    let verification: CrossSiteDataCheck
    let rowCheck: StandbyRowCheck
    private let comparisons: RequestedComparisons
    private let switchover: SiteSwitchover
    private let checksums: StandbyChecksumResponder
    private let setup: SiteSetupResponder
    private let backups: SiteBackupSource
    private let copies: SiteCopyServer
    private let seeds: SeedServer
    private lazy var skipping: Job = jobs.makeJob("skipping lost binlogs", backoff: .fixed(.seconds(2)))

    /// A backend for real Galera nodes.
    package convenience init(_ leadership: LeadershipCoordinator, relayServer: BinlogServer) throws {
        let connector = try SQLSiteConnector(
            leadership.configuration, member: leadership.identity.number, clock: leadership.clock,
            threads: leadership.threads, logger: leadership.logger)
        try self.init(
            leadership, connector: connector, relayServer: relayServer,
            copies: LogicalCopyReceiver(leadership.environment, login: connector.login),
            drillSnapshots: FileDrillSnapshotStore(
                leadership.configuration, login: connector.login, clock: leadership.clock, logger: leadership.logger),
            listensForDrills: true)
    }

    package init(
        _ leadership: LeadershipCoordinator, connector: any SiteConnector, relayServer: any RelayListener,
        copies: any SiteCopyReceiver, drillSnapshots: any DrillSnapshotStore, listensForDrills: Bool = false
    ) throws {
        site = try GaleraSite(leadership, connector: connector)
        channel = try BridgeReplicaChannel(SiteGTIDHistoryCheck(site), relayServer: relayServer)
        capture = BridgeBinlogCapture(site)
        exporter = SiteOrphanExporter(site)
        monitor = SiteMonitor(capture, channel)
        starter = CaptureStarter(capture, channel)
        auditor = GTIDAuditor(capture, starter)
        unshipped = UnshippedWriteMonitor(capture)
        events = ScheduledEventReconciler(site)
        truncatedLog = TruncatedLogKeeper(site)
        handover = LeadershipHandover(site, leadership)
        replacement = SiteAgentReplacement(site.consensus, site.reconciler)
        apiAccount = GaleraAPIAccount(site.environment, drain: leadership.drain)
        executor = BridgeActionExecutor(leadership, capture, channel, starter, exporter, monitor, handover, replacement)

        let journal: SiteResyncJournal = SiteResyncJournal(in: leadership.configuration.node.dataDirectory)
        let runner: SiteOperationRunner = SiteOperationRunner(SiteFactsReader(channel, monitor, exporter, journal))
        let nodes: ReferenceNodeChoice = ReferenceNodeChoice(capture)
        let differences: SiteDifferences = SiteDifferences(runner, channel)
        verification = CrossSiteDataCheck(capture, differences)
        rowCheck = StandbyRowCheck(differences, channel, monitor)
        comparisons = RequestedComparisons(verification.snapshots, differences, monitor)
        let drill: SiteDrill = SiteDrill(
            runner, channel, steps: DrillSteps(runner, channel, exporter, verification, snapshots: drillSnapshots),
            listener: listensForDrills ? DrillListener(leadership.configuration) : nil)
        operations = SiteOperations(
            runner, SiteDataReload(channel, exporter, truncatedLog, journal, copies: copies), SiteAdoption(exporter),
            drill)
        switchover = SiteSwitchover(leadership, monitor, runner, drill, verification)
        checksums = StandbyChecksumResponder(runner, monitor, differences)
        setup = SiteSetupResponder(verification: verification, auditor: auditor)
        backups = SiteBackupSource(runner, nodes, channel)
        self.copies = SiteCopyServer(nodes, starter)
        seeds = SeedServer(nodes, starter)

        channel.ddlBarrier.copyTable = { [unowned site] in await ConvertedTableCopy.run($0, from: $1, in: site) }
        applyDelay.obstacleToHolding = { [weak runner] in
            if case .refuse(let reason)? = runner?.policy.decide(.hold) { reason } else { nil }
        }
        consensus.gate = site.rollback
        site.rollback.willAbandonSite = { [weak self] in self?.abandonSite() }
        cluster.subscribe { [weak self] in self?.handle($0) }
    }

    package var environment: NodeEnvironment { site.environment }

    package func start() {
        continuity.noteUnrecordedGap()
        executor.start()
        operations.start()
        let facts: SiteFacts = operations.runner.policy.facts
        site.rollback.startedWithOperation = facts.running != nil || facts.unfinishedResync != nil
    }

    package func reconcile() {
        if site.rollback.hasAbandonedSite { return }
        applyDelay.reconcile(applied: appliedLSN)
        site.settings.reconcile()
        site.strictMode.reconcile()
        replacement.reconcile()
        capture.applyBackpressure()
        auditor.reconcile()
        truncatedLog.reconcile()
        unshipped.update()
        executor.reconcile()
        events.reconcile()
        verification.reconcile()
        rowCheck.reconcile()
        comparisons.reconcile()
        operations.reconcile()
        copies.reconcile()
        handover.reconcileVotes()
        if site.state.isRunning, let node = readableNode ?? site.chosen {
            apiAccount.reconcile(at: node, isWritable: writableNode == node.address)
        }
        if skipsGapAutomatically { skipping.startIfDue { try await self.starter.skipGap() } }
    }

    /// Whether to resume the capture after a gap before another site asks for a resynchronisation. Until then, nothing is
    /// shipped or backed up. The next base backup has the transactions of the gap.
    private var skipsGapAutomatically: Bool {
        if starter.isStuck { return cluster.isOnlyDatabase || starter.mayGiveUpBinlogs }
        return continuity.unproven != nil && site.isSource && site.state.isRunning
            && cluster.otherSites.allSatisfy {
                cluster.isDelayed($0) || consensus.claims.hasBackups && cluster.isSilent($0.number)
            }
    }

    package var mustRejoin: Bool { site.rollback.mustRejoin }

    /// Stops all that an outdated agent does to its site.
    private func abandonSite() {
        site.reconciler.stop()
        site.stopPolling()
        capture.detach()
        operations.runner.interrupt()
    }

    /// Keeps this site the primary while its agent restarts.
    package func prepareToStop() async { await site.lease.extendForRestart() }

    package func stop() {
        verification.stop()
        rowCheck.suspend()
        comparisons.stop()
        checksums.close()
        executor.stop()
        copies.stop()
        seeds.stop()
        operations.runner.interrupt()
    }

    package var appliedLSN: LSN { site.isSource ? cluster.committed : channel.applied }
    package var backupSource: (any BackupCapableDatabase)? { backups }
    package var orphans: OrphanExport? { exporter.latest }
    package var comparison: (any DataVerificationBackend)? { verification }
    package var verifyHours: Int { verification.intervalHours }

    // MARK: Leadership

    package func leadershipChanged(to view: LocalLeadershipState) { site.reconciler.leadershipChanged(to: view) }

    package func stepDown(to target: NodeNumber?, abandoning: Bool) {
        handover.stepDown(to: target, abandoning: abandoning)
    }

    package func switchover(_ request: SwitchoverRequest) async throws(AdministrationError) -> SwitchoverResult? {
        try await switchover.run(request)
    }

    package func obstacle(toRemoving id: String) -> String? {
        guard cluster.resumingPrimary?.id == id else { return leaseObstacle(toRemoving: id) }
        return "the site of \(id) is still the primary. If it is lost, first run `wolfscale failover`"
    }

    package func prepareToAdmit(_ applicant: PeerRequest.JoinRequest) async -> PeerAnswer? {
        if let reason = leaseObstacle(toRemoving: applicant.id) { return .tryLater(reason: reason) }
        if let objection = await setup.objection(to: applicant) { return objection }
        return await replacement.prepareToAdmit(applicant)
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
        handover.handle(event)
        if case .raft(.membershipChanged(let membership, let lsn)) = event { continuity.note(membership, at: lsn) }
        if case .raft(.leaderChanged) = event { site.rollback.reconcile() }
        guard case .report(let peer) = event, let report = cluster.reports[peer]?.content else { return }
        site.rollback.check(report, of: peer)
        monitor.readReports()
        if let topology = report.topology, let member = cluster.knownMembership[peer] {
            site.native.rememberTopology(topology, of: member.id)
        }
        guard peer == cluster.leader else { return }
        channel.primarySiteCommitted(through: report.applied)
        verification.adopt(report.verification)
        if let events = report.siteEvents { self.events.receive(events) }
    }

    package func fill(_ report: inout PeerStatusReport) {
        report.sql = writableNode?.description
        report.site = siteStatus
        report.delay = applyDelay.status
        report.topology = site.native.topology
        report.atRiskSeconds = unshipped.atRiskSeconds
        report.primarySite = site.rollback.record
        report.excessiveLoss = site.lossLimit.excessiveLoss
        report.captureWatermark = capture.watermark
        report.replicated =
            GTIDPosition(site.endpoints.flatMap { $0.observation?.slavePosition.gtids ?? [] }).description
        report.nodeTLS = configuration.proxy.databaseTLS != .off
        if case let requests = rowCheck.differences.requests, !requests.isEmpty { report.tableComparisons = requests }
        report.siteEvents = site.isSource ? site.events : nil
    }

    package func answer(_ request: PeerRequest) async -> PeerAnswer? {
        if case .setup(_, let request) = request { return await setup.answer(request) }
        if case .accounts(_, let user) = request {
            guard let administration else { return .tryLater(reason: noHealthyNode) }
            return await .readAccounts(named: user, at: administration)
        }
        guard case .site(let id, let request) = request else { return nil }
        if case .verdict = request, id != cluster.leaderMember?.id {
            return .refused(reason: "only the primary site compares tables")
        }
        if case .repair = request, id != cluster.leaderMember?.id {
            return .refused(reason: "only the primary site can repair tables; run `wolfscale verify --repair` there")
        }
        return await checksums.answer(request)
    }

    package func openCopy(for id: String) -> DatabaseCopyResponse { copies.open(for: id) }
    /// Prepares a snapshot for another site, and returns the node at which it is taken.
    package func copySource() async throws -> PeerAddress { try await copies.prepareSnapshot().address }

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
    /// Galera's flow control lets the channel apply only as fast as the slowest node does.
    package var applyingServers: [SQLConfiguration] {
        if channel.holder == nil { return [] }
        return site.usableNodes.filter { $0.verdict.isSynced && channel.needsPrefetching($0) }.map(\.login)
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
            $0.counter.sequence >= capture.resumePosition?.sequence(in: $0.domain) ?? 0
        }
        return continuity.isInStep(node) && node.isWritable || starter.isStuck && isPastLog == true ? node : nil
    }

    /// The standby site reads at the node with the replica channel, since only it knows the replicated position.
    private var readableNode: MonitoredGaleraNode? {
        if case .following(.running(let id)) = site.state, !channel.isLeftStopped { site[id] } else { nil }
    }

    /// The ``readableNode``, unless its data is known to differ.
    private var nodeForReads: MonitoredGaleraNode? {
        readableNode.flatMap { rowCheck.differences.withholdsReads(from: $0) ? nil : $0 }
    }

    package func fill(_ route: inout NodeRoutingInfo) {
        // A node on this host may be configured by its loopback address, which is useless on the proxy's host.
        let ownHost = cluster.membership[identity.number].flatMap { PeerAddress($0.address) }
        route.address = (writableNode ?? nodeForReads?.address).map { node in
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
        let hasRightData: Bool = nodes.contains { !rowCheck.differences.withholdsReads(from: $0) }
        // Without a name, the question is about the proxy, which reads at the node with the channel.
        let isReplica: Bool = (name == nil ? nodeForReads : readableNode) != nil && !applyDelay.isInForce
        return DatabaseAvailability(
            takesWrites: isPrimary && nodes.contains(where: \.isWritable),
            isPrimary: (isPrimary || site.isSource) && hasRightData, isReplica: isReplica && hasRightData)
    }

    package var resultSettings: ComparedSettings? { (readableNode ?? site.chosen).flatMap(site.settings.compared) }
    package var writableAddress: BackendAddress? { writableNode.map { .tcp(host: $0.host, port: $0.port) } }

    package var readableAddress: (address: BackendAddress, secondsBehind: Int)? {
        if applyDelay.isInForce { return nil }
        return (nodeForReads?.address).map {
            (.tcp(host: $0.host, port: $0.port), Int(channel.status?.secondsBehind ?? 0))
        }
    }
}
