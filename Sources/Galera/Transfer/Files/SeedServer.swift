import ClusterCore
import Config
import DataTransfer
import Foundation
import Jobs
import Logging
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication
import WANLink

/// Answers `wolfscale bridge seed` at the primary site. It keeps one copy, so that the command can resume after an outage.
@NodeLoop
final class SeedServer: GaleraSiteComponent {
    private struct Copy {
        let id: String
        let reply: SeedReply
        let spool: TransferSpoolFile
        let source: PhysicalSiteCopy
    }

    private let nodes: ReferenceNodeChoice
    private let starter: CaptureStarter
    private var copy: Copy?
    private lazy var copying: Job = jobs.makeJob("copying a node for a seed")
    private var isOpening: Bool = false
    private var connections: Int = 0
    /// Discards the copy when its command has been offline for ``outageMax``.
    private var expiry: ScheduledTimer?

    private static let remedy: String =
        "See /usr/share/doc/wolfscale/docs/bridge/copies.md#what-a-physical-copy-needs, and run `wolfscale bridge seed` again"
    private static let outageMax: Duration = .seconds(3_600)
    /// How long the donor is kept waiting while the spool is full. It may be holding up writes.
    private nonisolated static let stallMax: Duration = .seconds(300)
    /// With less than this in the spool, the link is waiting for the compression.
    private nonisolated static let backlogBytesMin: UInt64 = 16 << 20
    /// How long to wait for the donor of a discarded copy to be synced again, and for the log to reach a backup.
    private static let settleMax: Duration = .seconds(30)

    init(_ nodes: ReferenceNodeChoice, _ starter: CaptureStarter) {
        self.nodes = nodes
        self.starter = starter
    }

    var site: GaleraSite { nodes.site }

    func open(for address: String) -> DatabaseCopyResponse {
        let ends: (BlockingFileDescriptor, BlockingFileDescriptor)
        do { ends = try BlockingFileDescriptor.socketPair() } catch { return .refused("\(error)") }
        connections += 1
        expiry.take()?.cancel()
        // The end of the connection ends this task.
        Task {
            do { try await serve(ends.0, address) } catch {
                logger.info("the connection to the seed at \(address) is lost", metadata: ["error": "\(error)"])
            }
            ends.0.close()
            connections -= 1
            if connections == 0 {
                expiry = clock.schedule(at: clock.now + Self.outageMax) { [weak self] in self?.stop() }
            }
        }
        return .socket(ends.1.number)
    }

    func stop() {
        guard let copy = copy.take() else { return }
        copying.cancel()
        copy.spool.close()
        copy.source.interrupt()
    }

    private func serve(_ socket: BlockingFileDescriptor, _ address: String) async throws {
        let request: SeedRequest? = try await BlockingThread.run("seed") {
            try JSONLine.read(from: socket, bytesMax: SeedRequest.bytesMax)
        }
        var reply: SeedReply
        var stream: (spool: TransferSpoolFile, offset: UInt64)?
        var claim: [UInt8] = []
        do {
            switch request {
            case .copy(let id, let offset)?:
                let copy: Copy = try await findCopy(id, offset: offset, for: address)
                (reply, stream) = (copy.reply, (copy.spool, offset))
            case .locate(let backup)?: (reply, claim) = try await locate(backup)
            case nil: throw AgentError("the request cannot be read; run the same release on both hosts")
            }
        } catch {
            let message: String = "cannot seed \(address): \(error)".addingRemedy(
                Self.remedy)
            logger.warning("\(message)")
            reply = .refused(reason: "\(error)")
        }
        try await BlockingThread.run("seed") { [reply, claim, stream] in
            try socket.write(JSONLine.encode(reply) + claim)
            guard let stream else { return }
            _ = try stream.spool.stream(from: stream.offset, chunkBytes: SiteCopyServer.chunkBytes, socket.write)
        }
    }

    private func requirePrimary() throws {
        guard !site.isSource else { return }
        let primary: String =
            cluster.leaderMember.flatMap { $0.id == identity.nodeID ? nil : ", at \($0.address)" } ?? ""
        throw AgentError("the site of \(identity.nodeID) is \(site.state.name). Ask the primary site's agent\(primary)")
    }

    // MARK: Copying a node

    private func findCopy(_ id: String, offset: UInt64, for address: String) async throws -> Copy {
        while isOpening { try await clock.sleep(for: .milliseconds(100)) }
        if let copy, copy.id == id, copy.spool.has(offset: offset) { return copy }
        guard offset == 0 else {
            throw AgentError(
                "the copy is gone, because the agent has restarted or another seed has begun. Run the command again")
        }
        try requirePrimary()
        isOpening = true
        defer { isOpening = false }
        if copy != nil {
            stop()
            try await clock.wait(upTo: Self.settleMax) { !site.endpoints.contains { $0.verdict == .donor } }
        }
        try await starter.skipGap()
        let node: MonitoredGaleraNode = try await nodes.forStateTransfer()
        let known: GTIDPosition = try await site.requiredPosition(through: cluster.committed)
        let origin: CopyClaim.Origin = CopyClaim.Origin(try await site.observe(node, inSync: true))
        let survey: CopiedNodeSurvey = try await survey(node, isPhysical: true)
        let directory: String = configuration.node.dataDirectory
        let spool: TransferSpoolFile = try TransferSpoolFile(
            in: directory, unsentBytesMax: DiskSpace(of: directory).availableBytes / 2,
            retainedBytes: SiteCopyServer.inFlightBytesMax)
        let source: PhysicalSiteCopy = try await openPhysicalCopy(of: node, survey)
        history.record("site.seed", "\(node.name) sends its files to \(address)")
        let reply: SeedReply = .accepted(
            bridge: identity.clusterID, settings: survey.settings.values, position: nil, sendsClaim: true)
        let opened: Copy = Copy(id: id, reply: reply, spool: spool, source: source)
        copy = opened
        copying.start { [self] in await fill(opened, from: node.name, origin, atLeast: known) }
        return opened
    }

    /// Writes the copy into its spool, and then its claim or the reason for a failure.
    private func fill(_ copy: Copy, from name: String, _ origin: CopyClaim.Origin, atLeast known: GTIDPosition) async {
        let (spool, source): (TransferSpoolFile, PhysicalSiteCopy) = (copy.spool, copy.source)
        defer { spool.complete() }
        var isCopied: Bool = false
        var last: [UInt8]?
        do {
            try await BlockingThread.run("seed") {
                try source.run(atLeast: known, prefersSpeed: { spool.unsentBytes < Self.backlogBytesMin }) {
                    try spool.append($0, stallLimit: Self.stallMax)
                }
            }
            isCopied = true
            let end: LSN = try await awaitLastEntry(ofCopyAt: source.position)
            last = try await claim(endingAt: end, of: origin, after: known).frame()
        } catch {
            let message: String = "cannot copy \(name) for a seed: \(error)".addingRemedy(
                Self.remedy)
            logger.warning("\(message)")
            last =
                isCopied
                ? CopyClaim.frame(failure: "\(error)") : try? PhysicalCopyCodec.encode(.failed(reason: "\(error)"))
        }
        // This fails only if the copy has been discarded.
        try? await BlockingThread.run("seed") { [last] in try spool.append(last ?? []) }
    }

    // MARK: Locating an administrator's backup

    private func locate(_ backup: BackupCoordinates) async throws -> (reply: SeedReply, claim: [UInt8]) {
        try requirePrimary()
        guard
            let origin = cluster.membership.members.compactMap(\.galera).first(where: { $0.stateID == backup.stateID })
        else {
            throw AgentError(
                """
                the backup is of the Galera cluster \(backup.stateID), which is not a site of this bridge. Use a backup \
                of one of its sites, or seed without --backup-dir
                """)
        }
        var backup: BackupCoordinates = backup
        backup.replicated.advance(to: GTIDState(site.position(in: backup.positionRows, ofSite: origin.domain).gtids))
        let claimed: GTIDPosition = GTIDPosition(backup.binlog.gtids + backup.replicated.gtids)
        let isInLog: Bool = try await clock.wait(upTo: Self.settleMax) {
            try await site.position(through: cluster.committed).covers(claimed.restricted(to: site.domains))
        }
        guard isInLog, let node = site.chosen else {
            throw AgentError(
                "the backup has transactions that the bridge has not shipped (\(claimed)); see `wolfscale status`")
        }
        let end: LSN = try await readLog { [backup, committed = cluster.committed] log in
            var entries: ReverseLogEntries = ReverseLogEntries(log, from: committed)
            let last: GTID? = try backup.lastTransaction(domain: origin.domain) {
                while let entry = try entries.next() {
                    guard let gtid = entry.gtid else { continue }
                    return LoggedTransaction(gtid, endingWith: entry.body, isWhole: entry.part == nil)
                }
                return nil
            }
            return try last.flatMap { try log.locate($0) } ?? log.first.previous
        }
        let logged: GTIDPosition = try await readLog { try $0.state(through: end).position }
        let baseline: GTIDPosition = cluster.membership.galeraBaseline.position
        guard claimed.covers(baseline), claimed.covers(logged) else {
            throw AgentError("the backup is older than the bridge's log, which cannot continue it. Make a new one")
        }
        let reply: SeedReply = .accepted(
            bridge: identity.clusterID, settings: try await survey(node, isPhysical: true).settings.values,
            position: GTIDState(GTIDPosition(logged.gtids + baseline.gtids).gtids), sendsClaim: true)
        let source: CopyClaim.Origin = CopyClaim.Origin(
            stateID: backup.stateID, domain: origin.domain, seqno: backup.seqno)
        return (reply, try await claim(endingAt: end, of: source, after: baseline).frame())
    }
}
