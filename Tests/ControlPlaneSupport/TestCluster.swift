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

/// Nodes that run the production control plane on an in-memory network, simulated disks and virtual time.
///
/// A test gives each node a backend with ``TestNode/start(_:)``, and then advances time. Set `WOLFSCALE_TEST_LOG` to see
/// the nodes' logs.
@NodeLoop
package final class TestCluster {
    package let clock = VirtualClock()
    package private(set) var nodes: [TestNode] = []

    /// A member named `db<number>`.
    package nonisolated static func member(
        _ number: UInt16, _ role: Role = .voter, site: String = "", galera: GaleraClusterIdentity? = nil
    ) -> Member {
        Member(
            id: "db\(number)", number: NodeNumber(number), role: role, site: site, address: "db\(number):1",
            galera: galera)
    }

    package nonisolated static func voters(_ count: UInt16) -> Membership { Membership((1...count).map { member($0) }) }

    /// Runs `test` with a new cluster, and stops its nodes afterwards.
    package static func with(
        _ membership: Membership = voters(3), configure: @NodeLoop (inout Configuration) -> Void = { _ in },
        _ test: @NodeLoop (TestCluster) async throws -> Void
    ) async throws {
        let cluster = TestCluster()
        defer { for node in cluster.nodes { node.crash() } }
        for member in membership.members {
            var configuration = Configuration()
            (configuration.node.id, configuration.node.site) = (member.id, member.site)
            configuration.node.role = member.role
            configuration.node.dataDirectory = "/nonexistent/\(member.id)"
            configure(&configuration)
            cluster.nodes.append(try TestNode(member, of: membership, configuration, in: cluster))
        }
        try await test(cluster)
    }

    /// Advances virtual time until `condition` holds. Throws if it does not within `limit`.
    package func wait(
        _ expectation: String, within limit: Duration = .seconds(60), until condition: @NodeLoop () throws -> Bool
    ) async throws {
        if try await clock.run(for: limit, until: condition) { return }
        let states = nodes.map { "\($0.identity.nodeID): \($0.cluster.role), \($0.ownReport.database)" }
        throw AgentError("not within \(limit) of virtual time: \(expectation); \(states)")
    }

    /// Advances virtual time until `command` returns.
    package func complete<Value: Sendable>(
        within limit: Duration = .seconds(120), _ command: @escaping @NodeLoop () async throws -> Value
    ) async throws -> Value {
        var isDone = false
        let task = Task {
            defer { isDone = true }
            return try await command()
        }
        defer { task.cancel() }
        try await wait("the command returns", within: limit) { isDone }
        return try await task.value
    }

    /// Waits until a connected node takes writes, and has reports that the other connected databases are replicas.
    @discardableResult
    package func settle() async throws -> TestNode {
        var index: Int?
        try await wait("a primary with running replicas") {
            index = nodes.firstIndex { primary in
                !primary.isIsolated && primary.cluster.isLeader && primary.backend?.isPrimary == true
                    && nodes.allSatisfy { node in
                        node === primary || node.isIsolated
                            || [.replica, .absent].contains(
                                primary.cluster.recentReport(of: node.identity.number)?.database)
                    }
            }
            return index != nil
        }
        return nodes[index ?? 0]
    }
}

/// One member of a ``TestCluster``. Its hooks stand in for the components that the agent would wire in.
@NodeLoop
package final class TestNode: NodeComponent, PeerMessengerDelegate {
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
    /// Called on the donor when another node opens a copy.
    package var onCopy: @NodeLoop (any ChannelHandler & Sendable) async throws -> any Channel = { _ in
        throw AgentError("this donor sends no copy")
    }

    /// Whether all links of this node are down. They come up when it starts.
    package var isIsolated = true {
        didSet {
            for peer in links.reachable {
                consensus.connected(peer.identity.number)
                peer.consensus.connected(identity.number)
            }
        }
    }

    private let links: MemoryTransport
    private var timer: ScheduledTimer?

    fileprivate init(
        _ member: Member, of membership: Membership, _ configuration: Configuration, in cluster: TestCluster
    ) throws {
        let isLogging = ProcessInfo.processInfo.environment["WOLFSCALE_TEST_LOG"] != nil
        let logger = isLogging ? Logger(label: member.id) : Logger(label: member.id) { _ in SwiftLogNoOpLogHandler() }
        let identity = MemberIdentity(
            clusterName: "test", clusterID: "test", nodeID: member.id, number: member.number,
            clusterSecret: Array(repeating: 1, count: 32))
        let (disk, start) = (SimulatedDisk(), RaftLogPosition(lsn: LSN(1), term: Term(1)))
        let record = MembershipRecord(position: start, membership: membership)
        try OpenedRaftLog.begin(
            in: "/wal", log: LogIncarnationID(UInt64(member.number.rawValue)), identity: identity,
            at: RaftSnapshotMetadata(position: start, membership: record, state: GTIDState()), disk: disk)
        var options = WALOptions()
        (options.zeroAheadBytes, options.reservesSpace) = (0, false)
        options.nowMs = { [clock = cluster.clock] in UInt64(clock.date.timeIntervalSince1970 * 1_000) }
        var timing = configuration.raftConfiguration(member.number)
        timing.seed = UInt64(member.number.rawValue)
        let replica = try ReplicatedLog(
            OpenedRaftLog.open("/wal", options: options, logger: logger, disk: disk, hasWriterThread: false),
            timing: timing, codec: .none, now: cluster.clock.now)
        links = MemoryTransport(member.number, in: cluster)
        environment = NodeEnvironment(
            configuration: configuration, identity: identity, replica: replica,
            store: try NodeStateStore(path: ":memory:"),
            transport: links, clock: cluster.clock, threads: NIOThreadPool.singleton, logger: logger)
        consensus = Consensus(environment, writesInline: true) { preconditionFailure($0) }
        leadership = LeadershipCoordinator(consensus)
        primarySite = PrimarySiteMigration(leadership)
    }

    package func start(_ backend: any DatabaseBackend) {
        self.backend = backend
        consensus.start(as: self) { _ in nil }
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

    /// Stops the node for good, without a handover.
    package func crash() {
        isIsolated = true
        timer?.cancel()
        jobs.shutDown()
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
        if case .baseline = request, let answer = try? consensus.answerBaseline() { return answer }
        return await consensus.members.answer(request)
    }
}

/// Delivers messages in order after a millisecond, unless either end is isolated.
@NodeLoop
private final class MemoryTransport: PeerTransport {
    private let own: NodeNumber
    private weak var cluster: TestCluster?
    let localPort = 1
    let isSecured = false

    init(_ own: NodeNumber, in cluster: TestCluster) {
        self.own = own
        self.cluster = cluster
    }

    var reachable: [TestNode] {
        let connected = cluster?.nodes.filter { !$0.isIsolated } ?? []
        return connected.contains { $0.identity.number == own } ? connected.filter { $0.identity.number != own } : []
    }

    private func node(_ number: NodeNumber) -> TestNode? { reachable.first { $0.identity.number == number } }

    private func send(to peer: NodeNumber, _ deliver: @escaping @NodeLoop (TestNode) -> Void) {
        guard let clock = node(peer)?.clock else { return }
        clock.schedule(at: clock.now + .milliseconds(1)) { if let node = self.node(peer) { deliver(node) } }
    }

    func sendControl(_ payload: ByteBuffer, to peer: NodeNumber) {
        send(to: peer) { [own] node in
            guard let message = PeerMessage(payload) else { preconditionFailure("a control message has no known tag") }
            node.consensus.received(message, from: own)
            if case .rebuild(let options) = message { node.backend?.serverRepair?.requestRebuild(options) }
            node.onMessage(message)
        }
    }

    func sendBulk(_ parts: [ByteBuffer], to peer: NodeNumber) -> Bool {
        let payload = ByteBuffer(bytes: parts.flatMap(\.readableBytesView))
        send(to: peer) { [own] in $0.consensus.received(bulk: payload, from: own) }
        return node(peer) != nil
    }

    func call(_ address: String, with payload: ByteBuffer, timeout: Duration) async throws -> ByteBuffer {
        guard let node = reachable.first(where: { "\($0.identity.nodeID):1" == address }) else {
            throw AgentError("\(address) is unreachable")
        }
        // A request must not overtake the reports that were sent before it.
        try await node.clock.sleep(for: .milliseconds(1))
        return try ByteBuffer(json: await node.answer(payload.decodeJSON(PeerRequest.self)))
    }

    func openCopy(from peer: NodeNumber, handler: any ChannelHandler & Sendable) async throws -> any Channel {
        guard let donor = node(peer) else { throw AgentError("member \(peer) is unreachable") }
        return try await donor.onCopy(handler)
    }

    func bulkCapacity(to peer: NodeNumber) -> Int { node(peer) == nil ? 0 : 1 << 20 }
    func linkState(of peer: NodeNumber) -> PeerLinkStatus? { nil }
    func setPeers(_ addresses: [NodeNumber: String]) {}
    func setBulk(heldBytes: Int, obstacle: String?) {}
}
