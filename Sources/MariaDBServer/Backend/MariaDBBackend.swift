import APIModel
import ClusterCore
import Config
import Foundation
import Jobs
import Logging
import MariaDBClient
import MariaDBWire
import NIOCore
import Orphans
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication
import Verification
import WANLink

/// Connects one MariaDB server's role changes, health checks, rebuilds and verifications to the node.
@NodeLoop
package final class MariaDBBackend: DatabaseBackend, UsesLocalDatabase {
    package let environment: NodeEnvironment
    let database: LocalDatabase
    let driver: MariaDBSupervisor
    let transitions: RoleTransitions
    private let housekeeping: ServerHousekeeping
    let passwordMonitor: ApplicationPasswordMonitor
    let earlyStart: PartialLogReplicaStarter
    let rebuild: ReplicaRebuild
    let copies: PhysicalCopyServer
    let verification: ReplicaVerification
    let leadership: LeadershipCoordinator
    let timeline: ClusterEventRecorder
    let flow: CommitFlowControl
    /// Detects stalls of the data directory's disk; nil for an attached server.
    let disk: DiskStallMonitor?

    /// The reason for the alarm, once a commit has completed without its quorum.
    var guaranteeBroken: String?
    private(set) lazy var promotionJob = jobs.makeJob("completing the promotion")
    /// Since when this node leads and its database still has to catch up.
    var promotingSince: ClusterCore.Instant?
    var nextHandoverForDamage = ClusterCore.Instant.zero

    package init(
        _ leadership: LeadershipCoordinator, relayServer: BinlogServer, flow: CommitFlowControl,
        timeline: ClusterEventRecorder, permits: RebuildPermits
    ) throws {
        environment = leadership.environment
        database = LocalDatabase(try LocalDatabase.configuredServer(environment), leadership: leadership)
        driver = MariaDBSupervisor(database)
        transitions = RoleTransitions(driver, relayServer: relayServer)
        self.leadership = leadership
        self.flow = flow
        self.timeline = timeline
        disk = database.server.binlog.map { [environment] in
            DiskStallMonitor(
                directory: $0.directory, marker: "mysql", limit: environment.configuration.stallLimit,
                logger: environment.logger)
        }
        housekeeping = ServerHousekeeping(database)
        passwordMonitor = ApplicationPasswordMonitor(database)
        earlyStart = PartialLogReplicaStarter(driver)
        rebuild = ReplicaRebuild(leadership.consensus, driver)
        copies = PhysicalCopyServer(driver)
        verification = ReplicaVerification(driver, permits)

        database.reconciler.executor = self
        capture.intake.onDefinition = { [verification] in verification.noteDDL($0) }
        applyDelay.obstacleToHolding = { [weak self] in
            self?.state == .rebuilding ? SiteOperationPolicy.holdObstacle : nil
        }
        cluster.subscribe { [weak self] event in
            if case .report(let peer) = event { self?.receivedReport(from: peer) }
        }
    }

    package func start() {
        database.reconciler.start()
        housekeeping.startLogRotation()
    }

    package func reconcile() {
        applyDelay.reconcile(applied: appliedLSN)
        saveProgress()
        driver.health.assessDamage()
        driver.reconcileDurability()
        checkLeadership()
        if let lsn = cluster.divergedAt {
            handle(.logDiverged(reason: "the cluster continued without this node, from entry \(lsn) on"))
        }
        if role.state == .replica, cluster.isSettled { records.flags.remove(.hasAbandonedWrites) }
        driver.inspector.inspectIfOutdated()
        earlyStart.run()
        rebuild.runIfNeeded()
        verification.run()
        housekeeping.refreshVersionsIfDue()
        passwordMonitor.checkIfDue()
    }

    package func stop() async throws {
        defer {
            disk?.stop()
            copies.cancel("the donor is stopping")
            verification.stop()
            saveProgress()
        }
        try await driver.stop()
    }

    private func saveProgress() {
        let crashSafe = driver.monitor?.crashSafePosition ?? GTIDPosition()
        records.saveProgress(
            applied: appliedLSN, crashSafePosition: driver.durability.isDurable(crashSafe) ? crashSafe : GTIDPosition(),
            mark: driver.inspector.skips.replicaCheckpoint)
    }

    package func restart() throws(AdministrationError) {
        guard configuration.database.managed else {
            throw .refused(
                reason: """
                    this node has no server that the agent runs itself (database.managed = true); restart its MariaDB \
                    with your own service manager
                    """)
        }
        guard !cluster.isLeader || cluster.isOnlyDatabase else {
            throw .refused(reason: "\(identity.nodeID) leads; hand leadership over first: wolfscale switchover")
        }
        handle(.restart(reason: "an administrator asked for it"))
        switch role.state {
        case .restarting, .draining: break
        case .down, .starting, .recovering, .adopted, .replica, .promoting, .primary, .fencing, .diverged,
            .needsProvision, .rebuilding, .stopped:
            let reason = problem?.reason ?? "the database is changing its role"
            throw .unavailable(reason: "the database cannot be restarted now: \(reason)", retryAfterSeconds: 2)
        }
        peers.sendReport()
    }

    // MARK: The log

    package var appliedLSN: LSN { driver.appliedLSN }
    package var storedLSN: LSN { driver.durability.machine.durableLSN(applied: appliedLSN) }

    package func logAbandoned(_ export: OrphanExport) {
        driver.exporter.latest = export
        // Once the log is cut, only this flag makes a rebuild need an administrator's consent.
        records.flags.insert(.hasAbandonedWrites)
    }

    // MARK: Other members

    package var resultSettings: ComparedSettings? { driver.monitor?.resultSettings }

    package func fill(_ report: inout PeerStatusReport) {
        report.sql = configuration.advertisedSQL
        (report.stoppedAt, report.rebuild, report.copiedAt) = (
            driver.health.differsAt, rebuild.progress, rebuild.copiedAt
        )
        report.rebuildRequest = rebuild.lastRequestID
        report.doubt = driver.doubt
        report.delay = applyDelay.status
        report.replicaCheckpoint = driver.durability.machine.replicaCheckpoint
        report.trustedAt = records.trustedAt.flatMap { $0 <= cluster.committed ? $0 : nil }
        let damaged = driver.health.damages.all.map(\.object)
        report.damaged = damaged.isEmpty ? nil : damaged
        report.waitsForLock = driver.monitor?.applier.waitsForLock
        report.plugins = driver.monitor?.upkeep.plugins
        report.disabledEvents = driver.monitor?.upkeep.disabledEvents
        report.software?.mariadb = driver.monitor?.observation?.version?.description
        report.software?.installed = housekeeping.versions.program?.description
        report.software?.tables = housekeeping.versions.tables?.description
    }

    private func receivedReport(from peer: NodeNumber) {
        guard peer == cluster.leader, let report = cluster.reports[peer]?.content else { return }
        driver.monitor?.upkeep.leadersPlugins = report.plugins ?? []
        verification.adopt(report.verification)
        if let lsn = report.trustedAt, configuration.database.managed { records.learn(trustedAt: lsn) }
        if let disabled = report.disabledEvents { records.remember(disabledEvents: disabled) }
    }

    package func openCopy(for id: String) -> DatabaseCopyResponse { copies.open(for: id) }
    package var tunnelTarget: TunnelTarget { .database(configuration.localSQL) }

    package func answer(_ request: PeerRequest) async -> PeerAnswer? {
        if case .checks(_, let run, let lsn) = request { return await verification.checks(run, through: lsn) }
        if case .site(_, let step) = request { return await verification.snapshots.answer(step) }
        if case .accounts(_, let user) = request { return await .readAccounts(named: user, at: server.administration) }
        return nil
    }

    // MARK: This host's proxy

    package var administration: SQLConfiguration? { login }
    package var applyingServers: [SQLConfiguration] { [.replica, .promoting].contains(routingState) ? [login] : [] }
    package var routingState: DatabaseServingState { role.state.serving }
    package var writableAddress: BackendAddress? { isPrimary ? local : nil }

    package var readableAddress: (address: BackendAddress, secondsBehind: Int)? {
        // New reads would wait behind an applier that waits for a lock, or miss what it cannot apply.
        guard role.state == .replica, !earlyStart.isCatchingUp, driver.damage == nil, stall == nil,
            driver.monitor?.applier.waitsForLock != true, !applyDelay.isInForce
        else { return nil }
        return (local, Int(driver.monitor?.channel?.secondsBehind ?? 0))
    }

    private var local: BackendAddress {
        let address = configuration.localSQL
        guard let socket = configuration.socketPath else { return .tcp(host: address.host, port: address.port) }
        return .local(socket: socket, host: address.host, port: address.port)
    }
}

extension MariaDBBackend: BackupCapableDatabase, PhysicalBackupSource, ImportCapableDatabase, ServerRepairOperations {
    package var backupSource: (any BackupCapableDatabase)? { self }
    package var importTarget: (any ImportCapableDatabase)? { self }
    package var backupMethod: BackupMethod { .physical(self) }
    package var login: SQLConfiguration { server.administration }
    package var runner: SQLRunner? { control?.runner }
    package var versionText: String? { driver.monitor?.observation?.versionText }
    package var disabledEvents: [String]? { isPrimary ? driver.monitor?.upkeep.disabledEvents : records.disabledEvents }
    package func openBackupCopy(isSpooled: Bool) -> DatabaseCopyResponse {
        copies.open(for: "the backups", isSpooled: isSpooled)
    }

    package var isFitForBackup: Bool {
        let follows =
            role.state == .replica && !cluster.isLeftBehind && driver.stoppedAt == nil && !applyDelay.isInForce
        return driver.health.deviation == nil && (isPrimary || follows)
    }

    package var serverRepair: (any ServerRepairOperations)? { self }
    package func trust() throws(AdministrationError) { try rebuild.trustOnRequest() }
    package func requestRebuild(_ options: ByteBuffer) { rebuild.request(options) }
    package func beginWithCopy() { rebuild.beginWithCopy() }
}
