import APIModel
import ClusterCore
import Config
import ControlPlaneSupport
import DiskSimulation
import Foundation
import Galera
import Orphans
import Platform
import Reconciler
import ReplicatedLog
import Replication
import Verification
import WANLink

/// A host of a ``ModelBridge`` that runs an agent. By itself, it is a witness.
@NodeLoop
package class ModelAgent {
    package private(set) var host: TestHost
    unowned let bridge: ModelBridge
    /// The agent's latest process.
    package private(set) var node: TestNode
    private var orphanService: OrphanTransactionService?
    /// Nil unless the host was replaced, and the new one has yet to be admitted.
    package private(set) var admission: ModelAdmission?
    /// The rows in the exports of earlier hosts, which an administrator has saved.
    private var savedExports: Set<Int> = []

    init(on host: TestHost, in bridge: ModelBridge) throws {
        (self.host, self.bridge) = (host, bridge)
        node = try bridge.network.launch(on: host)
    }

    package var id: String { host.identity.nodeID }
    package var number: NodeNumber { host.identity.number }
    package var cluster: ClusterView { node.cluster }
    package var isRunning: Bool { orphanService != nil }
    package var isResponsive: Bool { isRunning && !node.process.isFrozen }

    /// What `wolfscale status` is rendered from at this agent.
    package var status: ClusterStatus { ClusterStatusReporter(node.environment).status }

    func makeBackend() throws -> any DatabaseBackend { WitnessBackend(node.consensus) }

    package func start() throws {
        guard !isRunning else { return }
        if let admission { return admission.start() }
        if node.process.isKilled {
            node.history.flush()
            node = try bridge.network.launch(on: host)
        }
        let backend = try makeBackend()
        let orphans = OrphanTransactionService(node.environment, backend: backend)
        let (purger, notices) = (LogPurger(node.consensus), RaftNoticeLogger(node.environment))
        orphanService = orphans
        node.onAbandonedLog = { orphans.exportAbandonedLog(from: $0) }
        node.onReport = { [fencing = node.leadership.fencing] report in
            report.condition = (fencing.problem ?? backend.problem).map { MemberHealthProblem($0, since: "") }
            report.warning = backend.warnings.mostUrgentWarning
        }
        node.onReconcile = { [weak self] in
            // A verification would read tables through SQL sessions of its own.
            if let comparison = backend.comparison, comparison.verifier.isRunning { _ = comparison.cancel() }
            orphans.runPeriodicTasks()
            purger.checkpoint(applied: backend.storedLSN)
            if backend.mustRejoin { NodeLoop.enqueue { self?.rejoin(after: backend) } }
        }
        cluster.subscribe { [weak node] event in
            guard case .raft(let notice) = event else { return }
            if case .roleChanged = notice { node?.peers.sendReport() }
            notices.record(notice)
        }
        node.start(backend)
    }

    /// Ends the agent as SIGKILL does.
    package func kill() {
        node.crash()
        orphanService = nil
        admission?.stop()
    }

    /// Loses the agent's host with all its files. The next start is that of `wolfscale join` on an empty one.
    func loseHost(serving galera: ModelGaleraCluster) throws {
        kill()
        savedExports = try exportedRows()
        host.configuration.node.dataDirectory += "+"
        try FileManager.default.createDirectory(
            atPath: host.configuration.node.dataDirectory, withIntermediateDirectories: true)
        admission = ModelAdmission(of: self, serving: galera) { [unowned self] log, welcome in
            host = try TestHost(replacing: host, log: log, welcome: welcome)
            admission = nil
            try start()
        }
    }

    /// Discards the outdated state, and joins again, as the real agent does.
    func rejoin(after backend: any DatabaseBackend) {}

    /// Copies what the agent's host has on its disk, as a snapshot of a virtual machine does.
    package func takeSnapshot() throws -> ModelHostSnapshot {
        node.history.flush()
        return try ModelHostSnapshot(of: host)
    }

    /// Stops the agent, and sets its host back to a snapshot.
    ///
    /// - Returns: False if the snapshot is of a host that has been replaced since.
    @discardableResult
    package func restore(_ snapshot: ModelHostSnapshot) throws -> Bool {
        guard admission == nil, snapshot.host === host else { return false }
        kill()
        node.history.flush()
        try snapshot.restore()
        return true
    }

    /// Calls into the agent as over a connection, which closes when the agent is killed.
    package func call<Value: Sendable>(_ request: @escaping @NodeLoop () async throws -> Value) async throws -> Value {
        let process: ProcessClock = node.process
        var hasAnswered: Bool = false
        let answer = Task {
            defer { hasAnswered = true }
            return try await request()
        }
        while !hasAnswered, !process.isKilled { try await bridge.clock.sleep(for: .milliseconds(5)) }
        guard !process.isKilled else { throw ModelConnectionLost(to: self) }
        return try await answer.value
    }

    /// Ends the agent as SIGTERM does.
    package func shutDown() async {
        let stopping = node
        if isResponsive { await stopping.backend?.prepareToStop() }
        if node === stopping { kill() }
    }

    /// Ends the agent, and loses what it has not synced of its log.
    package func cutPower() {
        kill()
        host.disk = host.disk.powerLost(seed: bridge.world.chance.next())
    }

    /// Runs `wolfscale orphans discard` on the newest export of a diverged site.
    @discardableResult
    package func discardOrphans() async throws -> OrphanResolutionReport {
        guard let orphanService, let export = try await orphanService.list().last(where: { !$0.name.hasPrefix("log-") })
        else { throw AgentError("\(id) has no export") }
        return try await orphanService.discard(export.name, isDryRun: false)
    }

    /// The ids of the application's rows that any export on this host inserts.
    package func exportedRows() throws -> Set<Int> {
        var ids: Set<Int> = savedExports
        for folder in try OrphanExportFolder.all(in: node.orphanDirectory) {
            let reader = try folder.reader()
            while let events = try reader.next() {
                ids.formUnion(
                    ModelTransaction(events).changes.filter { $0.table == .application && $0.before == nil }.map(\.id))
            }
        }
        return ids
    }
}

/// The agent was killed before it answered, so the outcome of the request is unknown.
package struct ModelConnectionLost: Error, CustomStringConvertible {
    package let description: String

    @NodeLoop package init(to agent: ModelAgent) { description = "\(agent.id) has closed the connection" }
}

/// A model cluster, and the agent that runs the production `GaleraBackend` on it.
@NodeLoop
package final class ModelSite: ModelAgent {
    package let galera: ModelGaleraCluster
    /// While this is set, a resynchronisation of this site does not get past its comparison.
    package var isComparisonStalled: Bool = false
    /// The rows that a drill has saved on the agent's disk.
    package var drillSnapshot: [Int: Int]?
    /// The transfers of reloads and resynchronisations into this site that have run to their end, oldest first.
    package internal(set) var transfers: [ModelTransfer] = []
    /// How often the agent has found its state outdated.
    package private(set) var rejoinCount: Int = 0
    /// Whether the site's agent was replaced during a drill, which the new one does not know of.
    private var hasLostDrill: Bool = false
    private var latest: (backend: GaleraBackend, relay: ModelRelayListener)?

    init(_ galera: ModelGaleraCluster, on host: TestHost, in bridge: ModelBridge) throws {
        self.galera = galera
        host.configuration.replication.mode = .async
        host.configuration.relay.advertiseAddress = "\(Self.relayAddress(of: galera))"
        host.configuration.galera.endpoints = galera.nodes.map { .init(host: $0.address.host) }
        // A verification and the row check read tables by SQL.
        host.configuration.galera.rowCheck = .off
        host.configuration.database.verifyHours = 0
        try super.init(on: host, in: bridge)
    }

    private static func relayAddress(of galera: ModelGaleraCluster) -> PeerAddress {
        PeerAddress(host: "relay-\(galera.name).invalid", port: 7_656)
    }

    /// The backend of the agent's latest process.
    package var backend: GaleraBackend {
        guard let latest else { preconditionFailure("\(id) was never started") }
        return latest.backend
    }

    package var state: DatabaseServingState { isRunning ? backend.state : .down }
    package var nodes: [ModelGaleraNode] { galera.nodes }
    /// Whether some node would confirm an application's write now.
    package var isWritable: Bool { nodes.contains(where: \.takesClientWrites) }
    package var isInDrill: Bool {
        latest?.backend.drillStatus.state.isSetAside == true || hasLostDrill && galera.furthest.hasReloadMarker
    }
    /// The node that the agent captures from or applies to.
    package var nodeInUse: ModelGaleraNode? { nodes.first { "\($0.address)" == backend.status.endpoint } }

    override func makeBackend() throws -> any DatabaseBackend {
        let relay = ModelRelayListener(node)
        bridge.world.binlogSources[Self.relayAddress(of: galera)] = relay
        let backend = try GaleraBackend(
            node.leadership, connector: ModelSiteConnector(site: galera, agent: node.process), relayServer: relay,
            copies: ModelCopyReceiver(into: galera, of: bridge, in: node.process),
            drillSnapshots: ModelDrillSnapshotStore(of: self, in: node.process))
        latest = (backend, relay)
        return backend
    }

    /// Replaces the agent's host by an empty one, on which ``start()`` joins the bridge.
    package func loseHost() throws {
        hasLostDrill = isInDrill
        drillSnapshot = nil
        try loseHost(serving: galera)
    }

    override func rejoin(after backend: any DatabaseBackend) {
        guard isRunning, latest?.backend === backend else { return }
        rejoinCount += 1
        do {
            try loseHost()
            try start()
        } catch { preconditionFailure("\(id) cannot rejoin: \(error)") }
    }

    package override func kill() {
        super.kill()
        // The process is cut off by now, so this only ends its tasks.
        latest?.backend.stop()
        latest?.relay.disconnectAll()
    }
}
