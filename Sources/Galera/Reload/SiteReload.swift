import APIModel
import ClusterCore
import DataTransfer
import Foundation
import Logging
import MariaDBClient
import NIOCore
import NIOPosix
import Orphans
import Platform
import Probes
import ReplicatedLog
import Replication
import WANLink

/// Replaces this site's data with the primary site's, over the agents' link and using only SQL.
///
/// A marker table shows that a reload is unfinished, so that no agent applies the log to half a copy. The reload's own
/// writes get GTIDs of this cluster, and are recorded as accepted, like accepted orphans.
@NodeLoop
package final class SiteReload: NodeComponent {
    package let environment: NodeEnvironment
    private unowned let bridge: BridgeDriver
    package private(set) var status = SiteReloadStatus()
    private var work: Task<Void, Never>?
    private var writer: SiteCopyWriter?
    private var lookedAt = ContinuousClock.now - .seconds(60)

    private static let attemptsMax = 10
    private static let lookInterval = Duration.seconds(2)

    package init(_ environment: NodeEnvironment, _ bridge: BridgeDriver) {
        self.environment = environment
        self.bridge = bridge
    }

    /// The progress of a running reload, for `wolfscale status`.
    package var warning: String? {
        guard status.state == .running else { return nil }
        return "loading the other site's data: \(status.description)"
            + (status.failure.map { " (again: \($0))" } ?? "")
    }

    package func stop() {
        work?.cancel()
        writer?.close()
    }

    // MARK: Starting a reload

    /// Starts a needed reload automatically if nothing can be lost: the site is empty, or a reload was interrupted.
    /// Called periodically.
    package func runIfNeeded() {
        if cluster.isLeftBehind, case .following = bridge.bridge.state {
            bridge.handle(
                .reload(
                    reason:
                        "the log no longer reaches back to what this site has. Run `wolfscale bridge reload` here"
                ))
        }
        guard work == nil, status.state != .failed, case .needsCopy = bridge.bridge.state,
            obstacle == nil,
            let endpoint = bridge.site.chosen, ContinuousClock.now - lookedAt > Self.lookInterval
        else { return }
        lookedAt = .now
        Task {
            do {
                let isUnfinished = try await ReloadMark.isUnfinished(at: endpoint)
                let mayBegin = isUnfinished ? true : try await Self.isEmpty(endpoint)
                guard mayBegin, work == nil else { return }
                begin()
            } catch {
                logger.debug("cannot see whether this site is empty", metadata: ["error": "\(error)"])
            }
        }
    }

    /// Why this site cannot be loaded now; nil when it can.
    package var obstacle: String? {
        guard !cluster.isLeader else {
            return "this site leads. Let the other one lead first: wolfscale switchover"
        }
        guard let other = cluster.sourceSite else { return "there is no other site" }
        guard let report = cluster.recentReport(of: other.number) else {
            return "\(other.id) does not answer; see `wolfscale status` there"
        }
        // A site that is being promoted may be waiting for purged binlogs. The reload unblocks it too.
        guard [.primary, .promoting].contains(report.database) else {
            return "the site of \(other.id) is \(report.database). Only the primary site can be copied"
        }
        return nil
    }

    package func begin() {
        status = SiteReloadStatus()
        status.state = .running
        status.step = "beginning"
        work = Task {
            for attempt in 1...Self.attemptsMax {
                do {
                    try await load()
                    status.state = .finished
                    status.step = "this site follows the other one"
                    status.failure = nil
                    break
                } catch {
                    writer?.close()
                    writer = nil
                    if Task.isCancelled { return }
                    status.failure = "\(error)"
                    logger.error(
                        "the other site's data could not be loaded: \(error)",
                        metadata: ["attempt": "\(attempt)"])
                    history.record("site.reload", "failed: \(error)")
                    if attempt == Self.attemptsMax { status.state = .failed }
                    do { try await Task.sleep(for: .seconds(min(30, 1 << attempt))) } catch { return }
                }
            }
            work = nil
        }
    }

    // MARK: The steps of a reload

    private func load() async throws {
        guard let other = cluster.sourceSite, obstacle == nil else {
            throw AgentError(obstacle ?? "there is no other site")
        }
        history.record("site.reload", "the data of \(other.id)'s site replaces this site's")
        logger.notice("loading the other site's data", metadata: ["from": "\(other.id)"])
        let exported = try await awaitExport()
        status.step = "closing this site"
        bridge.handle(.reload(reason: "the data of \(other.id)'s site is being loaded"))
        let cluster = try await awaitCluster()
        try await cluster.close()
        status.step = "looking for writes that only this site has"
        if let orphans = try await exportOrphans(of: cluster, unless: exported) { status.orphans = orphans.directory }
        try await awaitLeader()
        if self.cluster.divergedAt != nil {
            try await bridge.awaitLeaderReport()
            let held = cluster.isNew ? GTIDPosition() : try await bridge.look(at: cluster.endpoint).binlogPosition
            try bridge.exportDivergedLog(unlessIn: held)
        }
        if self.cluster.isLeftBehind || self.cluster.divergedAt != nil { try await bridge.consensus.restartLog() }
        try await cluster.begin(above: lastOwnSequence(cluster))
        try await setGalera(cluster.identity(accepting: nil), waits: true)
        let position = try await fetch(from: other, into: cluster)
        status.step = "waiting for the log"
        try await awaitLog(position)
        status.step = "finishing"
        // Accept the reload's own writes before replication starts, so that they do not count as orphans.
        let last = try await cluster.lastWrite()
        try await setGalera(cluster.identity(accepting: last), waits: true)
        try await cluster.finish(at: position, domains: bridge.domains, with: last)
        // The reload has replaced whatever external sources had written to this site.
        bridge.site.memory.foreignBaseline = nil
        bridge.retry()
        logger.notice("the other site's data is loaded", metadata: ["position": "\(position)"])
        history.record("site.reload", "finished, at \(position)")
    }

    /// Waits until all nodes are ready, for example after a restart or a state transfer.
    private func awaitCluster() async throws -> SiteCluster {
        while true {
            do { return try await SiteCluster.find(configuration, bridge) } catch let error as ControlError {
                status.step = "waiting: \(error)"
                try await Task.sleep(for: .seconds(1))
            }
        }
    }

    /// The log's last sequence number in this cluster's GTID domain. New transactions must come after it.
    private func lastOwnSequence(_ cluster: SiteCluster) async throws -> UInt64 {
        try await bridge.position(through: self.cluster.last)[cluster.domain]?.sequence ?? 0
    }

    /// Waits for the automatic export of a diverged site's orphans; nil if the site has not diverged.
    private func awaitExport() async throws -> OrphanExport? {
        let deadline = ContinuousClock.now + .seconds(60)
        while case .diverged = bridge.bridge.state, bridge.orphans == nil,
            ContinuousClock.now < deadline
        {
            status.step = "exporting the writes that only this site has"
            try await Task.sleep(for: .milliseconds(100))
        }
        guard case .diverged = bridge.bridge.state else { return nil }
        // An administrator may have written more since the first export.
        if bridge.site.chosen != nil { _ = try await bridge.currentExport() }
        return bridge.orphans
    }

    /// A node that has just started does not know it yet.
    private func awaitLeader() async throws {
        let deadline = ContinuousClock.now + .seconds(15)
        while cluster.leaderMember == nil, ContinuousClock.now < deadline {
            try await Task.sleep(for: .milliseconds(100))
        }
    }

    private func exportOrphans(of cluster: SiteCluster, unless exported: OrphanExport?) async throws -> OrphanExport? {
        let endpoint = bridge.site.chosen ?? cluster.endpoint
        guard try await !ReloadMark.isUnfinished(at: endpoint) else { return nil }
        if cluster.isNew {
            // A new cluster may have restarted its GTID sequence, so its GTIDs cannot be compared with the log.
            return try await Self.isEmpty(endpoint) ? nil : bridge.exportOrphans(from: endpoint, wasSetBack: true)
        }
        if let exported { return exported }
        if try await wasSetBack(endpoint) { return try await bridge.exportOrphans(from: endpoint, wasSetBack: true) }
        return try await hasOrphans(endpoint) ? bridge.exportOrphans(from: endpoint) : nil
    }

    private func hasOrphans(_ endpoint: SiteEndpoint) async throws -> Bool {
        switch try await bridge.compare(endpoint, through: .zero) {
        case .orphans: return true
        case .contained: return false
        case .needsCopy:
            // A site that lacks something may still hold writes that no other site has.
            guard let domain = bridge.identity?.domain, try await !Self.isEmpty(endpoint),
                let own = try await bridge.observe(endpoint, inSync: true).binlogState.position[domain]
            else { return false }
            return try await !bridge.position(through: cluster.committed).covers(own)
        }
    }

    /// Fences a cluster with a new UUID, and exports all that it wrote itself.
    package func exportOwnWrites(of cluster: SiteCluster) async throws {
        try await cluster.close()
        let export = try await bridge.exportOrphans(from: cluster.endpoint, wasSetBack: true)
        history.record("bridge.retry", "the writes of the new cluster are exported to \(export.directory)")
    }

    /// Whether the cluster wrote under GTIDs that the log has already.
    private func wasSetBack(_ endpoint: SiteEndpoint) async throws -> Bool {
        guard let domain = bridge.identity?.domain else { return false }
        let seen = try await bridge.observe(endpoint, inSync: true)
        let logged = try await bridge.position(through: cluster.committed)
        guard let own = seen.binlogState.position[domain], let last = logged[domain] else {
            return false
        }
        return own.sequence < last.sequence && !seen.slavePosition.covers(last)
    }

    /// Waits until the log has every transaction of the copy. One that it lacks would look like an orphan of this site.
    private func awaitLog(_ position: GTIDPosition) async throws {
        while true {
            let logged = try await bridge.position(through: cluster.committed)
            if position.gtids.allSatisfy({ !bridge.domains.contains($0.domain) || logged.covers($0) }) {
                return
            }
            try await Task.sleep(for: .milliseconds(100))
        }
    }

    /// Records this site's Galera identity in the membership, and returns when this node has the new membership.
    ///
    /// - Parameter waits: Whether to wait for an unreachable leader instead of failing.
    package func setGalera(_ galera: GaleraIdentity, waits: Bool = false) async throws {
        let taken = cluster.membership.members.first {
            $0.number != identity.number && $0.galera?.stateID == galera.stateID
        }
        if let taken {
            throw AgentError(
                "\(taken.id) stands beside the same Galera cluster (\(galera.stateID)); correct [[galera.endpoint]]")
        }
        let step = status.step
        while let obstacle = try await announce(galera) {
            guard waits else { throw AgentError(obstacle) }
            status.step = "waiting for the leader: \(obstacle)"
            try await Task.sleep(for: .milliseconds(300))
        }
        status.step = step
        bridge.site.expected = galera
    }

    /// Asks the leader to record the identity. Returns nil on success, or the reason for a temporary failure.
    private func announce(_ galera: GaleraIdentity) async throws -> String? {
        guard var own = cluster.membership[identity.number] else { throw AgentError("this node is no member") }
        own.galera = galera
        switch await peers.askLeader(.readdress(own)) {
        case .success(.done): break
        case .success(.refused(let reason)):
            throw AgentError("the leading agent refuses to record this site's Galera cluster: \(reason)")
        case .success(.tryLater(let reason)): return reason
        case .success: return "the leader has changed"
        case .failure(let error): return "\(error)"
        }
        let deadline = ContinuousClock.now + .seconds(30)
        while cluster.membership[identity.number]?.galera != galera {
            guard ContinuousClock.now < deadline else { return "the new membership has not arrived" }
            try await Task.sleep(for: .milliseconds(20))
        }
        return nil
    }

    // MARK: Receiving the copy

    /// Receives and writes the copy, reconnecting after each outage. Returns its GTID position.
    private func fetch(from other: Member, into cluster: SiteCluster) async throws -> GTIDPosition {
        let writer = try await BlockingThread.run("site-copy") {
            [login = cluster.login, nodes = cluster.nodes] in
            try SiteCopyWriter(to: login, of: nodes)
        }
        self.writer = writer
        defer { writer.close() }
        let intake = SiteCopyIntake(writer)
        let id = UUID().uuidString
        status.step = "copying"
        while !intake.isComplete {
            try Task.checkCancellation()
            let reader = CopyChannelReader()
            let request = try SiteCopyRequest(id: id, offset: intake.receivedBytes).message()
            if let channel = await send(request, to: other, answeredTo: reader) {
                defer { channel.close(promise: nil) }
                status.step = "copying"
                let progress = Task { [weak self] in
                    while !Task.isCancelled {
                        self?.show(intake)
                        do { try await Task.sleep(for: .milliseconds(300)) } catch { return }
                    }
                }
                defer { progress.cancel() }
                try await withTaskCancellationHandler {
                    try await BlockingThread.run("site-copy") { try intake.take(from: reader) }
                } onCancel: {
                    channel.close(promise: nil)
                }
            }
            show(intake)
            if !intake.isComplete { try await Task.sleep(for: .milliseconds(300)) }
        }
        status.leftOut = writer.leftOut
        guard let beginning = intake.beginning else { throw AgentError("the copy had no beginning") }
        return beginning.position.position
    }

    /// Connects to the other site and sends the request; nil while the link is down.
    private func send(_ request: [UInt8], to other: Member, answeredTo reader: CopyChannelReader) async -> (
        any Channel
    )? {
        do {
            let channel = try await peers.transport.openCopy(from: other.number, handler: reader)
            // A failed write closes the channel, which the reader notices.
            channel.writeAndFlush(ByteBuffer(bytes: request), promise: nil)
            return channel
        } catch {
            status.step = "waiting for the line"
            logger.debug("the copy waits for the line", metadata: ["error": "\(error)"])
            return nil
        }
    }

    private func show(_ intake: SiteCopyIntake) {
        status.copiedBytes = intake.writtenBytes
        status.receivedBytes = intake.receivedBytes
        status.totalBytes = intake.beginning?.bytes ?? 0
    }
}
