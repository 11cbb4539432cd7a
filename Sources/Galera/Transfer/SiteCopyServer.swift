import ClusterCore
import Config
import DataTransfer
import Logging
import MariaDBClient
import NIOCore
import Platform
import Probes
import ReplicatedLog
import Replication
import WANLink

/// Serves copies of this site's data, whole or as a difference.
/// Keeps one for each other site, so that it can resume after an outage.
@NodeLoop
final class SiteCopyServer: GaleraSiteComponent {
    private struct Entry {
        let copy: OutgoingSiteCopy
        let since: ClusterCore.Instant
        /// When the copy's receiver has last reported.
        var reportedAt: ClusterCore.Instant
    }

    private let nodes: ReferenceNodeChoice
    private let starter: CaptureStarter
    /// The current copies, by the `node.id` of the receiver.
    private var copies: [String: Entry] = [:]

    private let volatileTables: VolatileTables = VolatileTables()

    nonisolated static let chunkBytes = 256 << 10
    /// How much sent data may be lost in flight when the link fails. The spool keeps that much.
    static let inFlightBytesMax: UInt64 = 256 << 20
    /// How long a report may take to show that its site is receiving a copy.
    private static let reportDelayMax: Duration = .seconds(5)
    private static let logStallMax: Duration = .seconds(30)
    /// How long a snapshot waits for the checksums of a site that is silent.
    private static let silenceMax: Duration = .seconds(600)

    init(_ nodes: ReferenceNodeChoice, _ starter: CaptureStarter) {
        self.nodes = nodes
        self.starter = starter
    }

    var site: GaleraSite { nodes.site }

    /// The node at which a snapshot for another site is taken. The log continues after any gap, which that covers.
    func prepareSnapshot() async throws -> MonitoredGaleraNode {
        try await starter.skipGap()
        return try await nodes.forSnapshot()
    }

    func open(for id: String) -> DatabaseCopyResponse {
        let ends: (BlockingFileDescriptor, BlockingFileDescriptor)
        do { ends = try BlockingFileDescriptor.socketPair() } catch { return .refused("\(error)") }
        let socket = ends.0
        Task { [weak self, logger, directory = configuration.node.dataDirectory] in
            do {
                let request = try await BlockingThread.run("site-copy") { try SiteCopyRequest.read(from: socket) }
                do {
                    let inbox: ResyncSignatureInbox? = try await Self.makeInbox(for: request, socket, in: directory)
                    guard let copy = try await self?.copy(for: request, inbox, id) else { return socket.close() }
                    try await BlockingThread.run("site-copy") { try copy.serve(from: request.offset, on: socket) }
                } catch let error as ServerControlError {
                    try socket.write(SiteCopyFrame.failed("\(error)").encoded())
                }
            } catch { logger.info("the link to \(id) is down; the copy waits for it", metadata: ["error": "\(error)"]) }
            socket.close()
        }
        return .socket(ends.1.number)
    }

    /// Discards the copies that their sites no longer wait for, which also ends their snapshots. Call this periodically.
    func reconcile() {
        for (id, entry) in copies where clock.now - entry.since > Self.reportDelayMax {
            if let member = cluster.membership[id: id] {
                guard let report = cluster.recentReport(of: member.number) else {
                    if let inbox = entry.copy.inbox, !inbox.isComplete, clock.now - entry.reportedAt > Self.silenceMax {
                        inbox.close(DataTransferError("\(id) has not sent its checksums for ten minutes"))
                    }
                    continue
                }
                copies[id]?.reportedAt = clock.now
                if report.database == .provisioning { continue }
            }
            copies.removeValue(forKey: id)?.copy.close()
        }
    }

    func stop() { for entry in copies.values { entry.copy.close() } }

    /// Nil unless the request begins a resynchronisation. The signature of an earlier release is read here, whole.
    private static func makeInbox(for request: SiteCopyRequest, _ socket: BlockingFileDescriptor, in directory: String)
        async throws -> ResyncSignatureInbox?
    {
        guard request.resync != nil, request.offset == 0 else { return nil }
        do {
            return try await BlockingThread.run("site-copy") {
                let inbox: ResyncSignatureInbox = try ResyncSignatureInbox(
                    in: directory, isConcurrent: request.isConcurrent == true)
                if inbox.isConcurrent { return inbox }
                try inbox.receive(from: socket, at: 0)
                if inbox.isComplete { return inbox }
                throw DataTransferError("the connection was lost while the standby site was sending its checksums")
            }
        } catch { throw ServerControlError.wrongState("the primary site cannot store this site's checksums: \(error)") }
    }

    private func copy(for request: SiteCopyRequest, _ inbox: ResyncSignatureInbox?, _ id: String) async throws
        -> OutgoingSiteCopy
    {
        if let copy = copies[id]?.copy, copy.id == request.id { return copy }
        guard request.offset == 0 else {
            throw ServerControlError.wrongState("the agent was restarted during the copy, which begins again")
        }
        if let reason = await site.privilegeObstacle(to: .send) { throw ServerControlError.wrongState(reason) }
        try await requireNoWayBack(from: id)
        let endpoint = try await prepareSnapshot()
        // The receiver may have reconnected and repeated its request meanwhile. Two snapshots must never share an ID.
        if let copy = copies[id]?.copy, copy.id == request.id { return copy }
        copies.removeValue(forKey: id)?.copy.close()
        let node: Logger.Metadata = ["node": "\(endpoint.name)"]
        logger.notice("sending this site's data to \(id)", metadata: node)
        let directory = configuration.node.dataDirectory
        let free = try DiskSpace(of: directory).availableBytes
        let spool = try TransferSpoolFile(in: directory, unsentBytesMax: free / 2, retainedBytes: Self.inFlightBytesMax)
        let copy: OutgoingSiteCopy = OutgoingSiteCopy(id: request.id, spool: spool, inbox: inbox)
        copies[id] = Entry(copy: copy, since: clock.now, reportedAt: clock.now)
        let wanted: Int = inbox?.isConcurrent == true ? configuration.galera.compareSessions : 1
        let run: String = endpoint.observation?.nodeID ?? ""
        let logHistory: String = ResyncOriginCheck(site: site).history
        // Closing the copy ends this task.
        Task { [login = endpoint.login] in
            defer {
                spool.complete()
                inbox?.close()
            }
            do {
                let sessions: Int = try await ReadingSessions.count(wanted: wanted, at: [login])
                let reader: SiteCopyReader = try await BlockingThread.run("site-copy") { [volatileTables] in
                    try SiteCopyReader(login, volatile: volatileTables, sessions: sessions)
                }
                ReadingSessions.note(reader.snapshots.count, of: wanted, to: logger)
                if let inbox {
                    let origin: ResyncOrigin = ResyncOrigin(
                        position: GTIDState(reader.position.gtids), node: run, history: logHistory)
                    try await answer(request, inbox, from: reader, at: origin) { try spool.append($0.encoded()) }
                } else {
                    try await BlockingThread.run("site-copy") { try reader.run { try spool.append($0.encoded()) } }
                }
                logger.notice("all of this site's data is read", metadata: node)
            } catch {
                let message: String = "cannot copy this site's data: \(error)".addingRemedy(
                    "The receiving site retries; if this repeats, check the error log of the node")
                logger.warning("\(message)", metadata: node)
                // Send the reason to the receiver. If that fails too, it sees the connection end.
                let failure: SiteCopyFrame = .failed("\(error)")
                do { try await BlockingThread.run("site-copy") { try spool.append(failure.encoded()) } } catch {
                    spool.close()
                }
            }
        }
        return copy
    }

    /// Sends the rows that differ, and then the log by which the other site tells its orphans from outdated rows. That
    /// site's own log may have been restarted.
    private func answer(
        _ request: SiteCopyRequest, _ inbox: ResyncSignatureInbox, from reader: SiteCopyReader, at origin: ResyncOrigin,
        send: @escaping @Sendable (ResyncFrame) throws -> Void
    ) async throws {
        let unchanged: Set<TableName> = await ResyncOriginCheck(site: site).unchangedTables(
            since: request.since, in: reader)
        let differs: Bool = try await BlockingThread.run("site-copy") {
            try SiteDifferenceReader(inbox, reader, send: send).run(origin: origin, unchanged: unchanged)
        }
        if differs, let plan = request.resync, plan.mayHaveOwnWrites,
            try await awaitLog(from: plan.held, through: reader.position)
        {
            try await BlockingThread.run("site-copy") { [log = cluster.log, last = cluster.last] in
                if try log.forEachEvents(after: plan.held, through: last, { try send(.history(Array(buffer: $0))) }) {
                    try send(.historyIsComplete)
                }
            }
        }
        try await BlockingThread.run("site-copy") { try send(.end) }
    }

    /// Waits until the log has reached a snapshot. Returns false if it has a gap after `held`.
    private func awaitLog(from held: GTIDPosition, through snapshot: GTIDPosition) async throws -> Bool {
        let written: GTIDPosition = snapshot.restricted(to: [try site.requireDomain()])
        while case let last = cluster.last, try await !site.position(through: last).covers(written) {
            guard try await clock.wait(upTo: Self.logStallMax, until: { cluster.last != last }) else {
                throw AgentError("the primary site's log does not reach \(written); see `wolfscale status` there")
            }
        }
        return held.covers(cluster.membership.galeraBaseline.position)
    }

    /// The receiver drops its databases when the copy begins. So none is sent while that could reach this site. (I22)
    private func requireNoWayBack(from id: String) async throws {
        guard let domain = cluster.membership[id: id]?.galera?.domain else {
            throw ServerControlError.wrongState(
                "\(id) serves no Galera cluster, so it cannot receive a copy; check its [[galera.endpoint]]")
        }
        // An agent of an earlier release reports no topology.
        let target = site.memory.otherSites?[id] ?? SiteTopology(domain: domain, nodes: [])
        if let reason = SiteSafetyRules.obstacle(toWritingAt: target, protecting: try await site.summary().topology) {
            throw ServerControlError.wrongState(reason)
        }
    }
}
