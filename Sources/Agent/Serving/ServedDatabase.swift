import APIModel
import Backups
import ClusterCore
import Foundation
import Importer
import Keeper
import Logging
import MariaDBClient
import MariaDBWire
import NodeRuntime
import Probes
import Proxy
import ReplicatedLog
import Verification
import WANLink

/// A member's own database, and everything that is done with it.
@NodeLoop
final class ServedDatabase: Served, Leadable, NodePart {
    let context: NodeContext
    let driver: DatabaseDriver
    let earlyStart: EarlyStart
    let rebuild: Rebuild
    let copies: CopyServer
    /// Nil without a destination.
    let backups: Backups?
    let verification: Verification
    let importing: Import
    let installed = InstalledServer()
    private let logRotation: ServerLogRotation
    let leadership: Leadership
    let relay: Relay
    let story: StoryTeller
    let flow: FlowControl
    /// The disk of the database; nil if the agent does not run the server.
    let disk: DiskWatch?

    /// Set once a commit went through without its quorum.
    var guaranteeBroken: String?
    var completingPromotion: Task<Void, Never>?
    /// Since when this node leads and its database still has to catch up.
    var promotingSince: ContinuousClock.Instant?
    var nextHandoverForDamage = ContinuousClock.now
    /// Whether the state of the database lets this member lead.
    var databaseCanLead = false

    init(
        _ driver: DatabaseDriver, leadership: Leadership, relay: Relay, flow: FlowControl, story: StoryTeller,
        permits: RebuildPermits, rota: BackupRota
    ) {
        context = leadership.context
        self.driver = driver
        self.leadership = leadership
        self.relay = relay
        self.flow = flow
        self.story = story
        disk = driver.server.dataDirectory.map { [context] in
            DiskWatch(directory: $0, limit: context.configuration.stallLimit, logger: context.logger)
        }
        logRotation = ServerLogRotation(
            driver.server, maxSizeMB: context.configuration.database.logMaxSizeMB, logger: context.logger)
        earlyStart = EarlyStart(driver)
        rebuild = Rebuild(context, driver)
        copies = CopyServer(context, driver)
        backups = Backups(context, driver, copies, rota)
        verification = Verification(context, driver, permits)
        importing = Import(context, driver)

        rota.own = backups
        leadership.writer = self
        driver.delegate = self
        driver.capture.onDefinition = { [verification] in verification.defined($0) }
        context.onPause = { [unowned context] in driver.isPaused = context.pause.isOn }
    }

    func start() {
        driver.isPaused = context.pause.isOn
        driver.channelMark = driver.records.channelMark
        driver.begin()
        backups?.start()
        logRotation.start()
    }

    func runPeriodicTasks() {
        saveProgress()
        driver.assessDamage(donors: damageOfDonors)
        checkLeadership()
        story.lookAtMembers()
        driver.isPaused = context.pause.isOn
        if let lsn = consensus.raft.divergedAt {
            driver.handle(.logDiverged(reason: "the cluster went on without this node, from entry \(lsn) on"))
        }
        if driver.role.state == .replica, consensus.raft.isSettled { driver.records.flags.remove(.hasAbandonedWrites) }
        driver.inspectIfOutdated()
        earlyStart.run()
        rebuild.runIfNeeded()
        verification.run()
        importing.run()
        if configuration.database.managed {
            installed.look(ServerPaths(dataDirectory: configuration.node.dataDirectory), driver.threads)
        }
    }

    func stop() async throws {
        driver.end()
        defer {
            completingPromotion?.cancel()
            rebuild.asking?.cancel()
            earlyStart.stop()
            disk?.stop()
            installed.stop()
            logRotation.stop()
            copies.cancel("the donor is stopping")
            backups?.stop()
            verification.stop()
            importing.stop()
            saveProgress()
        }
        try await driver.stopServer()
    }

    private func saveProgress() {
        driver.records.note(
            applied: appliedLSN, proven: driver.monitor?.proven ?? GTIDPosition(), mark: driver.channelMark)
    }

    /// Ends the managed server in order, and starts the release that is installed now. Returns when that has begun.
    func restart() throws(AdministrationError) {
        guard configuration.database.managed else {
            throw .refused(
                reason: "this node has no server that the agent runs itself (database.managed = true)")
        }
        guard consensus.raft.role != .leader || context.isOnlyDatabase else {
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
        context.sendReport()
    }

    // MARK: The log

    var intake: LogIntake { driver.capture.intake }
    var appliedLSN: LSN { driver.appliedLSN }

    func committed(through lsn: LSN) { intake.committed(through: lsn) }

    func noticed(_ notice: RaftNotice) {
        // At once, not with the fence that follows: LSNs that waited may soon belong to other entries. (I1)
        if case .roleChanged(.leader, _, _, _) = notice { driver.capture.detach() }
    }

    // MARK: Leadership

    var isPrimary: Bool { driver.isPrimary }
    func leadershipChanged(to view: LeadershipView) { driver.handle(.leadership(view)) }
    func prepareHandover() async { await verification.accounts.settle() }
    func stepDown(to target: NodeNumber?, abandoning: Bool) { driver.handle(.stepDown(target: target)) }

    // MARK: Other members

    private var damageOfDonors: [Set<String>] {
        context.others.compactMap { context.recentReport(of: $0.number) }
            .filter { $0.database == .primary || $0.database == .replica }.map { Set($0.damaged ?? []) }
    }

    var resultSettings: ResultSettings? { driver.monitor?.resultSettings }

    func fill(_ report: inout PeerReport) {
        report.sql = configuration.advertisedSQL
        (report.stoppedAt, report.rebuild, report.copiedAt) = (driver.differsAt, rebuild.progress, rebuild.copiedAt)
        report.rebuildRequest = rebuild.lastRequestID
        report.doubt = driver.doubt
        report.trustedAt = driver.records.trustedAt.flatMap { $0 <= consensus.raft.committed ? $0 : nil }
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

    func openCopy(for id: String) -> CopyStream { copies.open(for: id) }
    var tunnelTarget: TunnelTarget { .database(configuration.localSQL) }

    /// Answers another member's proxy.
    func accounts(named user: String) async -> PeerAnswer {
        let runner = SQLRunner(driver.server.administration, deadline: .seconds(3), name: "accounts")
        defer { runner.close() }
        do { return .accounts(try await AccountRow.read(named: user, runner)) } catch {
            return .tryLater(reason: "\(error)")
        }
    }

    // MARK: This host's proxy

    var writableAddress: BackendAddress? { isPrimary ? local : nil }

    var readableAddress: (address: BackendAddress, secondsBehind: Int)? {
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
