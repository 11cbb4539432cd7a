import APIModel
import ClusterCore
import Config
import DataTransfer
import Jobs
import Logging
import MariaDBClient
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication
import Synchronization

/// A Galera site as the source of backups. It copies one node, by SQL or by a state transfer.
@NodeLoop
final class SiteBackupSource: BackupCapableDatabase, StreamedBackupSource, GaleraSiteComponent {
    private let operations: SiteOperationRunner
    private let nodes: ReferenceNodeChoice
    private let channel: BridgeReplicaChannel
    private let volatileTables: VolatileTables = VolatileTables()
    /// Why the last physical copy failed after it had begun. With `backup.method = "auto"`, the next backup is logical.
    private nonisolated let physicalFailure: Mutex<String?> = Mutex(nil)

    /// A standby site that lags more leaves the backups to the primary site, so that the stored log stays current.
    private static let lagSecondsMax: Double = 60
    private static let catchUpTimeout: Duration = .seconds(120)
    private static let pollInterval: Duration = .milliseconds(100)

    init(_ operations: SiteOperationRunner, _ nodes: ReferenceNodeChoice, _ channel: BridgeReplicaChannel) {
        self.operations = operations
        self.nodes = nodes
        self.channel = channel
    }

    var site: GaleraSite { channel.site }

    var isPrimary: Bool { site.state.serving == .primary }
    var runner: SQLRunner? { site.chosen?.connection.runner }
    var disabledEvents: [String]? { site.events?.disabled }
    var backupMethod: BackupMethod { .streamed(self) }
    var unloggedWrites: String { site.galeraIdentity?.accepted ?? "" }

    var isFitForBackup: Bool {
        // An alarm at a standby site means that its data may differ from the primary's.
        site.isSource
            || site.state.isRunning && !applyDelay.isInForce && !operations.policy.facts.hasAlarm
                && channel.lagSeconds < Self.lagSecondsMax
    }

    func requireRestorePrivileges() async throws(AdministrationError) { try await site.require(.receive) }

    func restoreObstacle(settings: [String: String], isPhysical: Bool) async throws -> String? {
        try await BlockingThread.run("backup") { [options = configuration.database.serverOptions] in
            RestoreHost(options: options).obstacles(to: SiteServerSettings(settings), isPhysical: isPhysical).first?
                .message
        }
    }

    func openStream(containing lsn: LSN) async throws -> BackupStream {
        var notes: [String] = []
        let method: Configuration.GaleraBackupMethod = configuration.backup.method
        if method == .physical { return try await openPhysical(containing: lsn) }
        if method == .auto, site.galeraIdentity?.isOrdinaryServer != true {
            do {
                if let failure = physicalFailure.withLock({ $0.take() }) { throw DataTransferError(failure) }
                return try await openPhysical(containing: lsn)
            } catch {
                try Task.checkCancellation()
                notes = [
                    "it is logical, because a physical copy failed: \(error)".addingRemedy(
                        """
                        For physical backups, see \
                        /usr/share/doc/wolfscale/docs/bridge/copies.md#what-a-physical-copy-needs; backup.method = \
                        \"logical\" ends this warning
                        """)
                ]
            }
        }
        var stream: BackupStream = try await openLogical(containing: lsn)
        stream.notes += notes
        return stream
    }

    private func openLogical(containing lsn: LSN) async throws -> BackupStream {
        let startCount: Int = try admit()
        let node: MonitoredGaleraNode = try await nodes.forSnapshot()
        let required: GTIDPosition = try await awaitApplied(lsn, at: node)
        let survey: CopiedNodeSurvey = try await survey(node, isPhysical: false)
        let reader: SiteCopyReader = try await BlockingThread.run("backup") { [login = node.login, volatileTables] in
            try SiteCopyReader(login, volatile: volatileTables)
        }
        var stream: BackupStream = BackupStream(
            isPhysical: false, dataBytes: survey.dataBytes, settings: survey.settings.values,
            dump: { consume in try reader.run { try consume($0.encoded()) } },
            end: { [position = reader.position] in
                try await self.requireNoOperation(since: startCount)
                return try await self.lastEntry(in: position, orIn: required, atLeast: lsn)
            },
            close: reader.interrupt)
        stream.notes = survey.notes + reader.notes.map { "it lacks \($0)" }
        return stream
    }

    private func openPhysical(containing lsn: LSN) async throws -> BackupStream {
        let startCount: Int = try admit()
        let (node, accepted): (MonitoredGaleraNode, String) = (try await nodes.forStateTransfer(), unloggedWrites)
        let required: GTIDPosition = try await awaitApplied(lsn, at: node)
        let survey: CopiedNodeSurvey = try await survey(node, isPhysical: true)
        let isOptional: Bool = configuration.backup.method == .auto
        let origin: CopyClaim.Origin = CopyClaim.Origin(try await site.observe(node, inSync: true))
        let copy: PhysicalSiteCopy = try await openPhysicalCopy(of: node, survey, requiresMethod: isOptional)
        @Sendable func failure(_ error: DataTransferError) -> any Error {
            guard isOptional else { return error }
            physicalFailure.withLock { $0 = error.description }
            return TransientCopyError(error.description)
        }
        var stream: BackupStream = BackupStream(
            isPhysical: true, dataBytes: survey.dataBytes, settings: survey.settings.values,
            dump: { consume in
                do { try copy.run(atLeast: required, consume) } catch let error as DataTransferError {
                    throw failure(error)
                }
            },
            end: {
                try await self.requireNoOperation(since: startCount)
                try await self.requireUnchanged(accepted: accepted)
                return try await self.lastEntry(in: copy.position, orIn: required, atLeast: lsn)
            }, close: copy.interrupt)
        stream.notes = survey.notes
        stream.proof = BackupStream.Proof(
            claim: { try await self.claim(endingAt: $0, of: origin, after: required).frame() },
            rejection: { [name = node.name] reason in
                failure(
                    DataTransferError(
                        "the copy of \(name) does not stand at its position: \(reason). \(CopyClaim.remedy)"))
            })
        return stream
    }

    /// - Returns: The value to pass to ``requireNoOperation(since:)`` when the copy has ended.
    private func admit() throws -> Int {
        if case .refuse(let reason) = operations.policy.decide(.backUp) { throw TransientCopyError(reason) }
        return operations.startCount
    }

    /// A copy must hold neither a drill's writes nor a part of a reload. (B10)
    private func requireNoOperation(since startCount: Int) throws {
        guard operations.startCount != startCount else { return }
        throw TransientCopyError("a drill, a reload or a resynchronisation has begun, so the backup is made again")
    }

    /// A repair writes outside the log, and nothing in a physical copy shows how far that had come.
    private func requireUnchanged(accepted: String) throws {
        guard unloggedWrites != accepted else { return }
        throw DataTransferError(
            "this site was reloaded or repaired during the backup, so the copy is inconsistent and is discarded")
    }

    /// Waits until a copy of the node would have the log through `lsn`, and returns what it has at least.
    private func awaitApplied(_ lsn: LSN, at node: MonitoredGaleraNode) async throws -> GTIDPosition {
        let required = try await cluster.position(through: lsn)
        try await wait(until: "\(node.name) has applied the log") {
            try await site.observe(node, inSync: true).position.covers(required)
        }
        // A transaction is in the binlog a moment before a snapshot sees it. Another sync wait outlasts that moment.
        let rows: GTIDPosition = try await site.observe(node, inSync: true).rowPosition
        return GTIDPosition(required.gtids + rows.restricted(to: site.otherDomains).gtids)
    }

    /// The last entry of a copy whose node's binlog was at `logged`. That lacks what a reload or a state transfer
    /// has brought, which is in `required`.
    private func lastEntry(in logged: GTIDPosition, orIn required: GTIDPosition, atLeast lsn: LSN) async throws -> LSN {
        max(try await awaitLastEntry(ofCopyAt: GTIDPosition(logged.gtids + required.gtids)), lsn)
    }

    private func wait(until goal: String, _ isReached: () async throws -> Bool) async throws {
        let deadline = clock.now + Self.catchUpTimeout
        while try await !isReached() {
            guard clock.now < deadline else {
                throw DataTransferError("timed out waiting until \(goal); see `wolfscale status`")
            }
            try await clock.sleep(for: Self.pollInterval)
        }
    }
}
