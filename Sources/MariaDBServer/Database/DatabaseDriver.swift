import ClusterCore
import Config
import Foundation
import Logging
import MariaDBClient
import MariaDBWire
import NIOPosix
import Orphans
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication

/// What the driver hands to the rest of the node.
@NodeLoop
package protocol DatabaseDriverDelegate: AnyObject {
    /// Before it hands over: the next leader must know what this one knows.
    func databaseClosedWrites()
    func databaseHasForeignTables(_ tables: [NonInnoDBTable])
    /// The replica channel is about to start. The rows of these tables are on other servers.
    func databaseHasRemoteTables(_ tables: Set<TableName>)
    /// It has lost the rows of a MEMORY table. Returns false if that is known.
    func databaseHasEmptied(_ table: TableName) -> Bool
    /// Where the cluster went on without this node, as the leader says.
    var clusterEraStart: LSN? { get }
    /// The only member with a database: there is nothing to copy.
    var isOnlyDatabase: Bool { get }
    /// It changes its role, or ends: a member that is copying it must look elsewhere.
    func databaseCannotBeCopied(_ reason: String)
    /// Replace the data of the server. - Parameter stop: ends it; to be called before anything of it is touched.
    func replaceDatabase(
        _ server: any DatabaseServer, stop: @NodeLoop @Sendable () async throws -> Void
    ) async throws
}

/// Carries out what ``DatabaseRole`` orders, one order at a time, and reports what came of it.
@NodeLoop
package final class DatabaseDriver {
    package let environment: NodeEnvironment
    let reconciler: RoleReconciler<DatabaseRole>
    var role: DatabaseRole { reconciler.machine }
    package let server: any DatabaseServer
    package let capture: Capture
    let settings: Settings
    package let records: DatabaseRecords
    package weak var delegate: (any DatabaseDriverDelegate)?

    /// Of the server process that runs; each start makes new ones, so that a late statement never reaches the next server.
    private var running: (any RunningServer)?
    package private(set) var control: DatabaseControl?
    package private(set) var monitor: DatabaseMonitor?
    package var orphans: OrphanExport?
    /// Everything in the server's binary log up to here is in the log. The server had at least `position` then.
    var comparedThrough: (place: BinlogPlace, position: GTIDPosition)?
    /// Whether the server may name transactions in its binary log that it does not have (``recoverLostChanges()``).
    var mayLackChanges = true
    /// ``StartedServer/isCopy``
    private(set) var hasStartedOnCopy = false
    /// Nil while the database does not follow, and where the agent cannot read the binary log.
    package var channelMark: ChannelMark?
    /// What the last inspection found, if that was neither a history that the log contains nor a failure.
    var inspectedDoubt = Doubt.unusable
    /// Whether the next inspection accepts the database as complete.
    var isTrusted = false
    /// Whether a DDL statement was captured since the last ``DDLCheckpoint``.
    var hasNewDDL = false
    var binlogFailure: BinlogFailure?
    let unlogged: UnloggedWrites
    /// Replaced databases that may hold unlogged writes, as of the last start of the server.
    package internal(set) var keptDatabases: [String] = []
    package internal(set) var damages: DamageList
    /// Damage that another member's database lacks.
    package internal(set) var repairableDamage: Damage?
    var foundOrphans: [GTID] = []
    /// What the server held when it was last compared with the log.
    var comparedState = GTIDState()
    /// Whether what was found is exported.
    package var hasExported = false
    /// Of the export of orphans: how many in a row, and the last one.
    package var exportFailures: (count: Int, reason: String)?
    /// Of the replica channel.
    private var channelFailures = ChannelFailures()
    private var isStarting = false
    private var startFailure: String?
    /// Why the database could not follow the log when that was last tried.
    package private(set) var followFailure: String?
    /// Why the database's binary log does not tell what it has applied.
    private var mixedHistory: String?
    private var repairs = RepairBackoff()
    /// What is wrong with the database now; nil while it is as its role wants it.
    package private(set) var deviation: String?
    /// Whether deviations are only reported.
    package var isPaused = false
    var detaching: Task<Void, Never>?
    /// From the last transaction of a leader that hands over, until it follows.
    var barrier: WriteBarrier?
    /// Channels that somebody has made on the leader, and that must not write while it hands over.
    var stoppedChannels: [String] = []
    private var watch: Task<Void, Never>?
    /// Whether this agent found the server running as a primary: commits may wait in it for an ACK that an earlier agent owed.
    var owesAcknowledgement = false

    struct Settings: Sendable {
        var number: NodeNumber
        var relayPort: Int
        var relayCredentials: Credentials
        var captureAddress: ServerAddress
        var captureCredentials: Credentials
        var fragmentBytesMax: Int
        var paths: ServerPaths
        /// How long a server may leave every probe unanswered before it counts as lost.
        var unresponsiveAfter: Duration
        var stallLimit: Duration
        /// How long clients' locks may keep the replica channel waiting; nil sets no limit.
        var applyBlockMax: Duration?

        var orphanDirectory: String { paths.dataDirectory + "/orphans" }
        var replicaServerID: UInt32 { CaptureServerID.of(number) }
    }

    init(
        server: any DatabaseServer, leadership: Leadership, capture: Capture, settings: Settings,
        records: DatabaseRecords
    ) {
        self.server = server
        environment = leadership.environment
        reconciler = RoleReconciler(DatabaseRole(), leadership: leadership, logger: environment.logger)
        self.capture = capture
        self.settings = settings
        self.records = records
        unlogged = UnloggedWrites(paths: settings.paths)
        damages = DamageList(replacedFor: records.replacedForDamage)
        if server.schemaFiles != nil {
            capture.beforeDDL = { [weak self] in
                self?.hasNewDDL = true
                try await self?.syncSchemaFiles()
            }
        }
        capture.onEvent = { [weak self] event in self?.handle(event) }
    }

    /// Why only a copy helps: the server's files are damaged, or it stops again and again at the same transaction.
    package var damage: String? {
        startFailure ?? mixedHistory ?? (channelFailures.isLasting ? channelFailures.reason : nil)
            ?? repairableDamage.map { "\($0.object) is damaged: \($0.reason)" }
    }
    /// The last transaction before the one at which the server stopped for good.
    package var stoppedAt: String? { channelFailures.isLasting ? channelFailures.position.description : nil }
    /// The same, if it has other rows there than the leader.
    package var differsAt: String? { channelFailures.isAboutRows ? stoppedAt : nil }

    /// Whether it has applied nothing for a while, although the log has more.
    package var standsStill: Bool {
        guard let since = monitor?.standsStillSince else { return false }
        return ContinuousClock.now - since > .seconds(60)
    }

    /// As in `/status`.
    package var state: ServingState {
        switch role.state {
        case .replica, .recovering:
            channelFailures.isLasting || standsStill || mixedHistory != nil || repairableDamage != nil
                ? .stalled : deviation == nil ? role.state.serving : .repairing
        case .primary: deviation == nil ? role.state.serving : .repairing
        default: role.state.serving
        }
    }

    package func begin() { reconciler.start() }

    package func handle(_ event: DatabaseEvent) { reconciler.handle(event) }

    /// Stops what is under way; the server itself goes on unless `stopServer` is called.
    package func end() {
        reconciler.stop()
        watch?.cancel()
        monitor?.stop()
        capture.detach()
    }

    /// Ends the server in order, after ``end()``. A server in which a commit may wait is fenced instead. (I5)
    package func stopServer() async throws {
        // It may just be coming up, and would be left behind.
        if isStarting { await reconciler.waitForAction() }
        guard let running else { return }
        let mayHoldCommits: Bool
        do {
            mayHoldCommits = try await control?.isPrimary() ?? true
        } catch { mayHoldCommits = true }
        if mayHoldCommits { try await running.fence() } else { try await running.stop() }
    }

    func willApply(_ effects: DatabaseEffects) {
        switch effects.order?.action {
        case nil: if role.finishedOrderID != nil, role.state == .replica { reconciler.cancelAction() }
        case .kill, .shutDown, .rebuild, .unfollow, .holdCommits, .closeWrites:
            delegate?.databaseCannotBeCopied("the donor's database is changing its role")
        case .start, .inspect, .exportOrphans, .follow, .awaitApplied, .attachCapture, .openWrites, .settle,
            .releaseCommits, .pause:
            break
        }
    }

    func failed(_ action: DatabaseAction, _ error: any Error) -> DatabaseOutcome {
        let reason = Self.text(of: error)
        logger.warning("database: \(action) failed: \(reason)")
        if action == .follow { followFailure = reason }
        return .failed(reason: reason)
    }

    /// Foundation's errors about files print their whole inside.
    nonisolated static func text(of error: any Error) -> String {
        guard let failure = error as? CocoaError else { return "\(error)" }
        return (failure.filePath.map { $0 + ": " } ?? "") + failure.localizedDescription
    }

    func perform(_ action: DatabaseAction) async throws -> DatabaseOutcome {
        switch action {
        case .start: return .started(try await start())
        case .kill:
            try await kill()
            return .killed
        case .shutDown: try await endServer()
        case .inspect:
            let inspection = try await inspect()
            if case .orphans(let gtids) = inspection { (foundOrphans, hasExported) = (gtids, false) }
            return .inspected(inspection)
        case .exportOrphans: try await exportOrphansPatiently()
        case .follow:
            capture.detach()
            try await openToReplication()
            try await follow()
            followFailure = nil
        case .awaitApplied(let lsn): try await awaitApplied(through: lsn)
        case .unfollow(let lsn): try await unfollow(through: lsn)
        case .holdCommits: try await holdCommits()
        case .attachCapture: try await attachCapture()
        case .openWrites:
            removeBarrier()
            let control = try requireControl()
            try await control.openWrites(runsEvents: server.runsEvents)
            try await control.startChannels(stoppedChannels)
            stoppedChannels = []
        case .closeWrites:
            let control = try requireControl()
            try await control.closeWrites()
            stoppedChannels = try await control.stopChannels()
            await monitor?.lookAtEvents()
            delegate?.databaseClosedWrites()
        case .settle:
            try await raiseBarrier()
            try await settle()
            // What a session leaves behind can be logged when it ends.
            try await requireControl().disconnectClients(except: barrier?.threadID)
            try await settle()
        case .releaseCommits:
            let position = try await requireControl().observe().position
            comparedThrough = await server.binlogEnd().map { ($0, position) }
            try await requireControl().releaseCommits()
            capture.detach()
            records.ddlCheckpoint = nil
            reportStoppedChannels()
        case .rebuild:
            comparedThrough = nil
            try await delegate?.replaceDatabase(server) { try await self.endServer() }
            // Not before: until then, only the mark tells that transactions are missing.
            channelMark = nil
            try await forgetOldFiles()
        case .pause: try await Task.sleep(for: .seconds(1))
        }
        return .done
    }

    func requireControl() throws(ControlError) -> DatabaseControl {
        guard let control else { throw .wrongState("the server is not running") }
        return control
    }

    // MARK: Start and end

    private func start() async throws -> StartOutcome {
        isStarting = true
        defer { isStarting = false }
        try await readErrorLog()
        try await persistBinlogFailure()
        let started: StartedServer
        do {
            started = try await server.start()
        } catch ControlError.refusesReplicaRole(let reason) {
            (foundOrphans, hasExported, exportFailures, inspectedDoubt) = ([], false, nil, .unusable)
            return .refused(reason: reason)
        } catch ControlError.damaged(let reason) {
            startFailure = reason
            throw ControlError.damaged(reason)
        }
        startFailure = nil
        running = started.process
        // One that replaces a lost database is filled by a copy: the log may tell of plugins and files that are gone. The only database
        // of a cluster has nothing but the log.
        if started.isNew {
            if delegate?.isOnlyDatabase == true {
                await records.replaced(holding: GTIDPosition())
            } else {
                records.flags.insert(.isBlank)
            }
        }
        if !started.adopted { try await checkFiles() }
        let runner = SQLRunner(server.administration, name: "administration")
        let control = DatabaseControl(runner: runner, logger: logger)
        self.control = control
        watch?.cancel()
        watch = Task { [weak self, process = started.process] in
            await process.waitUntilEnded()
            if !Task.isCancelled { self?.lost("the server's process ended; see mariadbd.err") }
        }
        monitor?.stop()
        monitor = DatabaseMonitor(driver: self)
        monitor?.start()
        mayLackChanges = true
        hasStartedOnCopy = started.isCopy
        guard started.adopted else {
            owesAcknowledgement = false
            return .fresh
        }
        owesAcknowledgement = try await control.isPrimary()
        // It was compared before it became one, and has not been killed since.
        mayLackChanges = !owesAcknowledgement
        return owesAcknowledgement ? .adoptedPrimary : .adoptedReplica
    }

    func channelStopped(at position: GTIDPosition, _ reason: String) {
        guard role.state == .replica else { return }
        if isPaused { return deviation = reason }
        if reason.hasPrefix(Self.outOfOrder) {
            // The server has logged changes of its own under the GTID of a transaction that it lacks, as for a column with DEFAULT NEXT
            // VALUE FOR. The channel would go on behind that transaction.
            if mixedHistory == nil {
                logger.error("the replica channel stays stopped until a copy replaces the database: \(reason)")
            }
            return mixedHistory = reason
        }
        channelFailures.stopped(at: position, reason)
        handle(.replicaStopped(reason: reason))
    }

    private static let outOfOrder = "error 1950:"

    func applied(_ position: GTIDPosition) { channelFailures.applied(position) }

    // MARK: Comparing what is with what must be

    /// What the database is; nil on its way from one role to the other.
    var serverRole: DatabaseRules.ServerRole? {
        switch role.state {
        case .primary: .primary
        case .replica: .replica
        default: nil
        }
    }

    func compare(_ found: DatabaseRules.Findings, _ serverRole: DatabaseRules.ServerRole) {
        let deviation = DatabaseRules.deviation(found, serverRole, serverID: UInt32(settings.number.rawValue))
        guard let deviation else {
            self.deviation = nil
            return repairs.succeeded()
        }
        switch deviation {
        case .historyLost(let reason): lost(reason)
        case .repairable(let reason):
            if serverRole == .primary, found.variables["rpl_semi_sync_master_enabled"] == "0" {
                handle(
                    .guaranteeBroken(reason: "semi-sync was switched off: commits went through without their quorum"))
            }
            self.deviation = reason
            if !isPaused, repairs.mayTry(reason) { handle(.deviated(reason: reason)) }
        }
    }

    func foreignTablesFound(_ tables: [NonInnoDBTable]) { delegate?.databaseHasForeignTables(tables) }

    func lost(_ reason: String) { handle(.serverLost(reason: reason)) }

    private func kill() async throws {
        releaseServer()
        try await running?.fence()
        removeBarrier()
        running = nil
        // The next start tries again, and does not proceed without it.
        try? await persistBinlogFailure()
    }

    /// As ``stopServer()``, to start it again.
    private func endServer() async throws {
        let asked = control
        watch?.cancel()
        monitor?.stop()
        if let running {
            let mayHoldCommits: Bool
            do { mayHoldCommits = try await asked?.isPrimary() ?? true } catch { mayHoldCommits = true }
            releaseServer()
            if mayHoldCommits { try await running.fence() } else { try await running.stop() }
        }
        releaseServer()
        removeBarrier()
        running = nil
        // Nothing of the log is in a database that is about to be replaced.
        monitor = nil
        (channelFailures, startFailure, mixedHistory, deviation) = (ChannelFailures(), nil, nil, nil)
    }

    private func releaseServer() {
        capture.detach()
        monitor?.stop()
        watch?.cancel()
        control?.runner.close()
        control = nil
    }
}
