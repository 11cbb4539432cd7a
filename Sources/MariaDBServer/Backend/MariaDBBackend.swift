import APIModel
import ClusterCore
import Config
import Foundation
import Logging
import MariaDBClient
import MariaDBWire
import NIOCore
import Orphans
import Platform
import Probes
import Proxy
import Reconciler
import ReplicatedLog
import Replication
import WANLink

/// A member's own database, and everything that is done with it.
@NodeLoop
package final class MariaDBBackend: DatabaseBackend, NodeComponent {
    package let environment: NodeEnvironment
    let driver: DatabaseDriver
    let earlyStart: EarlyStart
    let rebuild: Rebuild
    let copies: CopyServer
    let verification: ReplicaVerification
    let installed = InstalledServer()
    private let logRotation: ServerLogRotation
    let leadership: Leadership
    let relay: Relay
    let story: ClusterEventRecorder
    let flow: FlowControl
    /// The disk of the database; nil if the agent does not run the server.
    let disk: DiskWatch?

    /// Set once a commit went through without its quorum.
    var guaranteeBroken: String?
    var completingPromotion: Task<Void, Never>?
    /// Since when this node leads and its database still has to catch up.
    var promotingSince: ContinuousClock.Instant?
    var nextHandoverForDamage = ContinuousClock.now

    package init(
        _ leadership: Leadership, relayServer: BinlogServer, flow: FlowControl,
        story: ClusterEventRecorder, permits: RebuildPermits
    ) throws {
        environment = leadership.environment
        let capture = Capture(consensus: leadership.consensus, batchEntriesMax: environment.configuration.wal.batchSize)
        let driver = try DatabaseAssembly(
            configuration: environment.configuration, threads: environment.threads, logger: environment.logger
        ).makeDriver(leadership, capture: capture, relayServer: relayServer)
        self.driver = driver
        self.leadership = leadership
        relay = leadership.consensus.relay
        self.flow = flow
        self.story = story
        disk = driver.server.dataDirectory.map { [environment] in
            DiskWatch(directory: $0, limit: environment.configuration.stallLimit, logger: environment.logger)
        }
        logRotation = ServerLogRotation(
            driver.server, maxSizeMB: environment.configuration.database.logMaxSizeMB, logger: environment.logger)
        earlyStart = EarlyStart(driver)
        rebuild = Rebuild(leadership.consensus, driver)
        copies = CopyServer(environment, driver)
        verification = ReplicaVerification(environment, driver, permits)

        leadership.consensus.source = capture
        driver.reconciler.executor = self
        driver.delegate = self
        driver.capture.onDefinition = { [verification] in verification.defined($0) }
        cluster.subscribe { [weak self] in self?.handle($0) }
    }

    private func handle(_ event: ClusterEvent) {
        switch event {
        case .pauseChanged: driver.isPaused = cluster.isPaused
        case .report(let peer):
            if let report = cluster.reports[peer]?.content { heard(report, fromLeader: peer == cluster.leader) }
        case .tick, .committed, .raft, .routingChanged: break
        }
    }

    package var traits: BackendTraits {
        var traits = BackendTraits()
        traits.verifyHours = configuration.database.verifyHours
        return traits
    }

    package func start() {
        driver.isPaused = cluster.isPaused
        driver.channelMark = driver.records.channelMark
        driver.begin()
        logRotation.start()
    }

    package func reconcile() {
        saveProgress()
        driver.assessDamage(donors: damageOfDonors)
        checkLeadership()
        story.lookAtMembers()
        driver.isPaused = cluster.isPaused
        if let lsn = cluster.divergedAt {
            driver.handle(.logDiverged(reason: "the cluster went on without this node, from entry \(lsn) on"))
        }
        if driver.role.state == .replica, cluster.isSettled { driver.records.flags.remove(.hasAbandonedWrites) }
        driver.inspectIfOutdated()
        earlyStart.run()
        rebuild.runIfNeeded()
        verification.run()
        if configuration.database.managed {
            installed.look(ServerPaths(dataDirectory: configuration.node.dataDirectory), driver.threads)
        }
    }

    package func stop() async throws {
        driver.end()
        defer {
            completingPromotion?.cancel()
            rebuild.asking?.cancel()
            earlyStart.stop()
            disk?.stop()
            installed.stop()
            logRotation.stop()
            copies.cancel("the donor is stopping")
            verification.stop()
            saveProgress()
        }
        try await driver.stopServer()
    }

    private func saveProgress() {
        driver.records.note(
            applied: appliedLSN, proven: driver.monitor?.proven ?? GTIDPosition(), mark: driver.channelMark)
    }

    /// Ends the managed server in order, and starts the release that is installed now. Returns when that has begun.
    package func restart() throws(AdministrationError) {
        guard configuration.database.managed else {
            throw .refused(
                reason: "this node has no server that the agent runs itself (database.managed = true)")
        }
        guard !cluster.isLeader || cluster.isOnlyDatabase else {
            throw .refused(reason: "\(identity.nodeID) leads; hand leadership over first: wolfscale switchover")
        }
        driver.handle(.restart(reason: "an administrator asked for it"))
        switch driver.role.state {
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

    package func logAbandoned(_ export: OrphanExport) {
        driver.orphans = export
        // Once the log is cut, only this flag keeps the database from being replaced without an administrator's consent.
        driver.records.flags.insert(.hasAbandonedWrites)
    }

    // MARK: Leadership

    package var isPrimary: Bool { driver.isPrimary }
    package func leadershipChanged(to view: LeadershipView) { driver.reconciler.leadershipChanged(to: view) }
    package func prepareHandover() async { await verification.accounts.settle() }
    package func stepDown(to target: NodeNumber?, abandoning: Bool) { driver.handle(.stepDown(target: target)) }

    // MARK: Other members

    private var damageOfDonors: [Set<String>] {
        cluster.others.compactMap { cluster.recentReport(of: $0.number) }
            .filter { $0.database == .primary || $0.database == .replica }.map { Set($0.damaged ?? []) }
    }

    package var resultSettings: QueryResultSettings? { driver.monitor?.resultSettings }

    package func fill(_ report: inout PeerReport) {
        report.sql = configuration.advertisedSQL
        (report.stoppedAt, report.rebuild, report.copiedAt) = (driver.differsAt, rebuild.progress, rebuild.copiedAt)
        report.rebuildRequest = rebuild.lastRequestID
        report.doubt = driver.doubt
        report.trustedAt = driver.records.trustedAt.flatMap { $0 <= cluster.committed ? $0 : nil }
        let damaged = driver.damages.all.map(\.object)
        report.damaged = damaged.isEmpty ? nil : damaged
        report.waitsForLock = driver.monitor?.waitsForLock
        report.plugins = driver.monitor?.plugins
        report.disabledEvents = driver.monitor?.disabledEvents
        report.software?.mariadb = driver.monitor?.observation?.version?.description
        report.software?.installed = installed.versions.program?.description
        report.software?.tables = installed.versions.tables?.description
    }

    func heard(_ report: PeerReport, fromLeader: Bool) {
        guard fromLeader else { return }
        driver.monitor?.leadersPlugins = report.plugins ?? []
        verification.heard(report.verification)
        if let lsn = report.trustedAt, configuration.database.managed { driver.records.learn(trustedAt: lsn) }
        if let disabled = report.disabledEvents { driver.records.remember(disabledEvents: disabled) }
    }

    package func openCopy(for id: String) -> CopyStream { copies.open(for: id) }
    package var tunnelTarget: TunnelTarget { .database(configuration.localSQL) }

    package func answer(_ request: PeerRequest) async -> PeerAnswer? {
        if case .checks(_, let run, let lsn) = request { return await verification.checks(run, through: lsn) }
        if case .accounts(_, let user) = request { return await accounts(named: user) }
        return nil
    }

    /// Answers another member's proxy.
    func accounts(named user: String) async -> PeerAnswer {
        let runner = SQLRunner(driver.server.administration, deadline: .seconds(3), name: "accounts")
        defer { runner.close() }
        do { return .accounts(try await AccountRow.read(named: user, runner)) } catch {
            return .tryLater(reason: "\(error)")
        }
    }

    // MARK: This host's proxy

    package var administration: SQLConfiguration? { login }
    package var routingState: ServingState { driver.role.state.serving }
    package var writableAddress: BackendAddress? { isPrimary ? local : nil }

    package var readableAddress: (address: BackendAddress, secondsBehind: Int)? {
        // New reads would wait behind an applier that waits for a lock, or miss what it cannot apply.
        guard driver.role.state == .replica, !earlyStart.isCatchingUp, driver.damage == nil, stall == nil,
            driver.monitor?.waitsForLock != true
        else { return nil }
        return (local, Int(driver.monitor?.channel?.secondsBehind ?? 0))
    }

    private var local: BackendAddress {
        let address = configuration.localSQL
        guard let socket = configuration.socketPath else { return .tcp(host: address.host, port: address.port) }
        return .local(socket: socket, host: address.host, port: address.port)
    }
}

extension MariaDBBackend: JobDatabase, ServerRepair {
    package var jobDatabase: (any JobDatabase)? { self }
    package var login: SQLConfiguration { driver.server.administration }
    package var runner: SQLRunner? { driver.control?.runner }
    package var versionText: String? { driver.monitor?.observation?.versionText }
    package var disabledEvents: [String]? { isPrimary ? driver.monitor?.disabledEvents : driver.records.disabledEvents }
    package func openBackupCopy(isSpooled: Bool) -> CopyStream { copies.open(for: "the backups", isSpooled: isSpooled) }

    package var isFitForBackup: Bool {
        let follows = driver.role.state == .replica && !cluster.isLeftBehind && driver.stoppedAt == nil
        return driver.deviation == nil && (isPrimary || follows)
    }

    package var serverRepair: (any ServerRepair)? { self }
    package func trust() throws(AdministrationError) { try rebuild.trustOnRequest() }
    package func requestRebuild(_ options: ByteBuffer) { rebuild.request(options) }
    package func beginWithCopy() { rebuild.beginWithCopy() }
}
