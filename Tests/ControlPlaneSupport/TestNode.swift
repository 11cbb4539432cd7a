import APIModel
import ClusterCore
import Config
import DiskSimulation
import Foundation
import Jobs
import Logging
import NIOCore
import NIOPosix
import Platform
import Reconciler
import ReplicatedLog
import Replication
import WANLink

/// One member of a ``TestCluster``. Its hooks stand in for the components that the agent would wire in.
@NodeLoop
package final class TestNode: NodeComponent, PeerMessengerDelegate {
    package let host: TestHost
    package let process: ProcessClock
    package let environment: NodeEnvironment
    package let consensus: Consensus
    package let leadership: LeadershipCoordinator
    package let primarySite: PrimarySiteMigration
    package private(set) var backend: (any DatabaseBackend)?

    /// Called twice a second, after the backend has reconciled.
    package var onReconcile: @NodeLoop () -> Void = {}
    package var onReport: @NodeLoop (inout PeerStatusReport) -> Void = { _ in }
    package var onRequest: @NodeLoop (PeerRequest) async -> PeerAnswer? = { _ in nil }
    package var onMessage: @NodeLoop (PeerMessage) -> Void = { _ in }
    /// Called before a forced recovery discards the log from this entry on.
    package var onAbandonedLog: @NodeLoop (LSN) -> WALError? = { _ in nil }
    /// Called on the donor when another node opens a copy.
    package var onCopy: @NodeLoop (any ChannelHandler & Sendable) async throws -> any Channel = { _ in
        throw AgentError("this donor sends no copy")
    }

    /// Whether all links of this node are down. They come up when it starts.
    package var isIsolated = true { didSet { reconnect() } }

    private let links: MemoryTransport
    private var timer: ScheduledTimer?

    init(on host: TestHost, in cluster: TestCluster) throws {
        self.host = host
        process = ProcessClock(cluster.clock, ratePerMille: host.clockRatePerMille)
        let (configuration, identity, logger) = (host.configuration, host.identity, host.logger)
        var options = WALOptions()
        (options.zeroAheadBytes, options.reservesSpace) = (0, false)
        options.segmentBytesMax = host.segmentBytesMax ?? options.segmentBytesMax
        options.nowMs = { [clock = cluster.clock] in UInt64(clock.date.timeIntervalSince1970 * 1_000) }
        var timing = configuration.raftConfiguration(identity.number)
        timing.seed = host.seed &+ cluster.clock.now.nanoseconds
        let replica = try ReplicatedLog(
            OpenedRaftLog.open("/wal", options: options, logger: logger, disk: host.disk, hasWriterThread: false),
            timing: timing, codec: .none, now: process.now)
        links = MemoryTransport(identity.number, process, in: cluster)
        environment = NodeEnvironment(
            configuration: configuration, identity: identity, replica: replica,
            store: host.store,
            transport: links, clock: process, threads: cluster.clock.isSimulating ? process : NIOThreadPool.singleton,
            logger: logger)
        consensus = Consensus(environment, writesInline: true) { preconditionFailure($0) }
        leadership = LeadershipCoordinator(consensus)
        primarySite = PrimarySiteMigration(leadership)
    }

    package func start(_ backend: any DatabaseBackend) {
        self.backend = backend
        consensus.start(as: self) { [weak self] in self?.onAbandonedLog($0) }
        leadership.start(backend)
        isIsolated = false
        timer = clock.schedule(every: .milliseconds(500)) { [self] in
            consensus.members.promoteLearners()
            primarySite.moveVotes()
            leadership.refresh()
            backend.reconcile()
            onReconcile()
            peers.sendReport()
        }
    }

    /// Tells both ends of each working link that it has come up.
    func reconnect() {
        for peer in links.reachable {
            for (end, other) in [(self, peer), (peer, self)] {
                let notify: @NodeLoop () -> Void = { end.consensus.connected(other.identity.number) }
                if end.process.isFrozen { end.clock.schedule(after: .zero, notify) } else { notify() }
            }
        }
    }

    /// Stops the node for good, without a handover.
    package func crash() {
        guard !process.isKilled else { return }
        host.disk = host.disk.restarted()
        process.kill()
        isIsolated = true
        timer?.cancel()
        jobs.shutDown()
        leadership.transferEnded(.timedOut)
        consensus.stop()
        environment.logDisk.stop()
    }

    package var ownReport: PeerStatusReport {
        var report = peers.makeReport(applied: backend?.appliedLSN ?? .zero, database: backend?.state ?? .down)
        report.siteTakeover = configuration.cluster.siteTakeover
        report.lagSeconds = backend?.lagSeconds
        backend?.fill(&report)
        onReport(&report)
        return report
    }

    package func apiKey(for member: NodeNumber) -> String { "" }

    package func answer(_ request: PeerRequest) async -> PeerAnswer {
        if let answer = await onRequest(request) { return answer }
        if let answer = await backend?.answer(request) { return answer }
        if case .baseline(_, let atOldestEntry) = request,
            let answer = try? consensus.answerBaseline(atOldestEntry: atOldestEntry == true)
        {
            return answer
        }
        return await consensus.members.answer(request)
    }
}
