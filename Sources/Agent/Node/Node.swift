import API
import APIModel
import AccessControl
import Backups
import ClusterCore
import Config
import Foundation
import Galera
import Importer
import Jobs
import Logging
import MariaDBServer
import MariaDBWire
import NIOCore
import Orphans
import Platform
import Prefetch
import Reconciler
import ReplicatedLog
import Replication
import Verification
import WANLink

/// One running node: creates its components, and starts, ticks and stops them. No component knows the node.
@NodeLoop
final class Node: NodeComponent {
    let environment: NodeEnvironment
    nonisolated let network: PeerNetwork
    let consensus: Consensus
    let backend: any DatabaseBackend
    let leadership: LeadershipCoordinator
    let primarySite: PrimarySiteMigration
    private let flow: CommitFlowControl
    let credentials: NodeCredentials
    private let locator: MemberLocator
    private let timeline: ClusterEventRecorder
    let permits: RebuildPermits
    let backupCoordinator: BackupCoordinator
    /// Nil without a backup destination.
    private let backups: BackupService?
    /// Nil without a database.
    let restoreAccounts: RestoreAccountKeeper?
    let importer: DataImportService?
    let orphanService: OrphanTransactionService
    private let settings: SettingsDriftDetector
    private let raftLog: RaftNoticeLogger
    private let purger: LogPurger
    private let hooks: EventHooks
    private let prefetch: PrefetchService
    private var timers: [ScheduledTimer] = []
    /// Called when the node must end, so that the agent can join again.
    private let onRejoin: @Sendable (RejoinRequest) -> Void

    // MARK: Status

    private(set) lazy var health: NodeHealthCheck = NodeHealthCheck(
        environment, backend: backend, flow: flow, fencing: leadership.fencing)
    private(set) lazy var links: LinkStatusReporter = LinkStatusReporter(
        environment, consensus: consensus, flow: flow, health: health)
    private lazy var problems: ProblemCollector = ProblemCollector(
        environment, backend: backend, health: health, links: links, members: consensus.members, locator: locator,
        raftLog: raftLog, credentials: credentials, settings: settings, backups: backupCoordinator,
        comparison: backend.comparison, importer: importer, hooks: hooks)
    private(set) lazy var jobReporter: JobReporter = JobReporter(
        environment, features: backend, backups: backupCoordinator)
    private lazy var problemLog: ProblemLog = ProblemLog(logger)
    private(set) lazy var ownStatus: NodeStatusReporter = NodeStatusReporter(
        environment, backend: backend, health: health, links: links, problems: problems, credentials: credentials,
        orphans: orphanService, backups: backupCoordinator, comparison: backend.comparison)
    private(set) lazy var clusterStatus: ClusterStatusReporter = ClusterStatusReporter(
        environment, hasMoved: { [locator] in locator.warning != nil },
        backup: { [backupCoordinator] in backupCoordinator.status ?? backupCoordinator.lastKnown })
    private(set) lazy var metrics: NodeMetrics = NodeMetrics(
        environment, backend: backend, health: health, ownStatus: ownStatus, clusterStatus: clusterStatus,
        consensus: consensus, flow: flow, raftLog: raftLog, credentials: credentials, backups: backups,
        prefetch: prefetch)

    // MARK: Other members and clients

    private lazy var reports: PeerReportExchange = PeerReportExchange(
        environment, backend: backend, dispatcher: dispatcher, health: health, links: links, leadership: leadership,
        flow: flow,
        credentials: credentials, timeline: timeline, settings: settings, orphans: orphanService,
        backups: backupCoordinator, comparison: backend.comparison, jobReporter: jobReporter)
    private(set) lazy var dispatcher: PeerRequestDispatcher = PeerRequestDispatcher(
        environment, backend: backend, consensus: consensus, locator: locator, credentials: credentials,
        permits: permits, orphans: orphanService)
    private lazy var gateway: PeerGateway = PeerGateway(
        environment, network: network, backend: backend, repair: backend.serverRepair, consensus: consensus,
        credentials: credentials, dispatcher: dispatcher)
    private(set) lazy var router: ClientRouter = ClientRouter(
        environment, backend: backend, drain: leadership.drain, settings: settings, credentials: credentials)

    // MARK: Running

    private static let reconcileInterval = Duration.milliseconds(500)
    private static let alarmInterval: Duration = .seconds(1)

    init(
        _ consensus: Consensus, network: PeerNetwork, relayServer: BinlogServer, tls: ListenerCertificates,
        onRejoin: @escaping @Sendable (RejoinRequest) -> Void
    ) throws {
        self.onRejoin = onRejoin
        let (environment, configuration) = (consensus.environment, consensus.configuration)
        self.environment = environment
        self.network = network
        self.consensus = consensus
        leadership = LeadershipCoordinator(consensus)
        primarySite = PrimarySiteMigration(leadership)
        flow = CommitFlowControl(consensus)
        purger = LogPurger(consensus)
        credentials = try NodeCredentials(environment, network: network, removed: consensus.members.removed, tls: tls)
        locator = MemberLocator(consensus)
        timeline = ClusterEventRecorder(environment)
        permits = RebuildPermits(environment)
        backupCoordinator = BackupCoordinator(environment)
        backend =
            switch (configuration.node.role, configuration.replication.mode) {
            case (.witness, _): WitnessBackend(consensus)
            case (_, .quorum):
                try MariaDBBackend(
                    leadership, relayServer: relayServer, flow: flow, timeline: timeline, permits: permits)
            case (_, .async): try GaleraBackend(leadership, relayServer: relayServer)
            }
        backups = backend.backupSource.flatMap { [backupCoordinator] in
            BackupService(environment, $0, backupCoordinator)
        }
        restoreAccounts = backend.backupSource.map { [leadership] in
            RestoreAccountKeeper(environment, $0, drain: leadership.drain)
        }
        importer = backend.importTarget.map { DataImportService(environment, $0) }
        orphanService = OrphanTransactionService(environment, backend: backend)
        settings = SettingsDriftDetector(environment, backend: backend)
        raftLog = RaftNoticeLogger(environment)
        hooks = EventHooks(environment)
        prefetch = PrefetchService(environment)
        backupCoordinator.own = backups
    }

    func start() {
        cluster.subscribe { [self] in handle($0) }
        credentials.start { [backups] in backups?.keys.ring = $0 }
        network.setDelegate(gateway)
        consensus.start(as: reports) { [orphanService] in orphanService.exportAbandonedLog(from: $0) }
        admitMembers()
        leadership.start(backend)
        timers = [
            clock.schedule(every: Self.reconcileInterval) { [self] in reconcile() },
            clock.schedule(every: Self.alarmInterval) { [self] in checkAlarms() },
            clock.schedule(every: ProblemLog.interval) { [self] in problemLog.check(problems.all) },
        ]
    }

    private func handle(_ event: ClusterEvent) {
        switch event {
        case .raft(let notice):
            if case .roleChanged = notice { peers.sendReport() }
            raftLog.record(notice)
            // Moves the next vote, after consensus has finished processing this change.
            if case .membershipCommitted = notice { NodeLoop.enqueue { self.primarySite.moveVotes() } }
            admitMembers()
        case .report(let peer): if let report = cluster.reports[peer] { reports.received(report.content, from: peer) }
        case .routingChanged: hooks.update(state: backend.state)
        case .tick, .committed, .pauseChanged: break
        }
    }

    /// Updates the members whose forwarded requests the HTTP API accepts.
    private func admitMembers() {
        credentials.passes.update(members: Set(cluster.membership.members.map(\.number.rawValue)))
    }

    private func reconcile() {
        consensus.members.promoteLearners()
        primarySite.moveVotes()
        locator.update()
        environment.logDisk.check(work: cluster.log.durable, isInUse: cluster.log.durable >= cluster.log.first)
        flow.update()
        leadership.refresh()
        backend.reconcile()
        prefetch.reconcile(servers: backend.applyingServers, applied: backend.appliedLSN)
        if configuration.node.role.hasDatabase { timeline.checkMembers() }
        importer?.run()
        restoreAccounts?.reconcile()
        orphanService.runPeriodicTasks()
        backupCoordinator.runPeriodicTasks(verification: backend.comparison?.status)
        jobReporter.update()
        permits.resendRequests()
        peers.sendReport()
        cluster.routingChanged()
        purger.checkpoint(applied: backend.storedLSN)
        guard backend.mustRejoin else { return }
        let others: [Member] = cluster.knownMembership.members.filter { $0.number != identity.number }
        onRejoin(RejoinRequest(addresses: others.map(cluster.address)))
    }

    private func checkAlarms() {
        let current: [Problem] = problems.all
        reports.warning = current.filter { $0.code != health.problem?.code }.mostUrgentWarning
        hooks.update(problems: current, members: clusterStatus.members)
    }

    // MARK: Shutdown

    /// Fences the database after a failed write to the log, because commits may be waiting in it. (I5)
    func fail(_ reason: String) async {
        logger.critical(
            """
            the agent has to stop, because it cannot write its log or state. Check the disk of node.data_dir and its \
            free space, then start the agent again
            """, metadata: ["reason": "\(reason)"])
        do { try await stopBackend() } catch {
            logger.critical(
                """
                the database could not be fenced, so it may still confirm commits that no majority has. End mariadbd \
                on this host with `kill -9`
                """, metadata: ["error": "\(error)"])
        }
    }

    /// Stops all that this agent does to its site. Its links stay open, so that the request can still be answered.
    func abandonSite() async throws {
        for timer in timers { timer.cancel() }
        history.flush()
        try await stopBackend()
    }

    /// Lets the backend extend its lease for a restart, and standalone proxies learn the new expiry.
    func announceStop() async {
        guard !cluster.isStopping else { return }
        await backend.prepareToStop()
        if cluster.isLeader, backend.leaseExpiry != nil { await leadership.drain.awaitStandalonePolls() }
    }

    /// Hands leadership over, and then stops the database, consensus and the links, in that order.
    func stop() async {
        guard !cluster.isStopping else { return }
        logger.notice("stopping")
        if cluster.isLeader, !configuration.hasDatabase(that: \.outlivesAgent) {
            await backend.prepareHandover()
            if let obstacle = await leadership.switchover(to: nil) {
                logger.warning(
                    """
                    no other member could take over from this stopping leader. Writes wait until the other members \
                    elect a leader, or this agent is started again
                    """, metadata: ["reason": "\(obstacle.text)"])
            }
        }
        hooks.update(state: backend.state)
        await hooks.drain()
        do { try await stopBackend() } catch {
            logger.error(
                """
                the database could not be stopped, so mariadbd may still run on this host. The agent takes it over at \
                its next start; check before you touch its files
                """, metadata: ["error": "\(error)"])
        }
        for timer in timers { timer.cancel() }
        orphanService.stop()
        environment.logDisk.stop()
        consensus.stop()
        do { try await network.close().get() } catch {
            logger.warning(
                """
                the peer links could not be closed cleanly. No action is needed, because they close when the agent \
                exits
                """, metadata: ["error": "\(error)"])
        }
        cluster.log.close()
        history.flush()
        logger.notice("stopped")
    }

    private func stopBackend() async throws {
        consensus.beginShutdown()
        defer { jobs.shutDown() }
        try await backend.stop()
    }
}
