import ClusterCore
import NIOCore
import Platform
import Reconciler
import ReplicatedLog
import Replication
import WANLink

/// Delivers messages in order, unless either end is isolated or their link is cut.
@NodeLoop
final class MemoryTransport: PeerTransport {
    private let own: NodeNumber
    private let process: ProcessClock
    private weak var cluster: TestCluster?
    let localPort = 1
    let isSecured = false

    init(_ own: NodeNumber, _ process: ProcessClock, in cluster: TestCluster) {
        self.process = process
        self.own = own
        self.cluster = cluster
    }

    var reachable: [TestNode] {
        guard let cluster, cluster.nodes.contains(where: { $0.process === process && !$0.isIsolated }) else {
            return []
        }
        return cluster.nodes.filter {
            $0.process !== process && !$0.isIsolated && !cluster.cuts.contains([own, $0.identity.number])
        }
    }

    private var latency: Duration { cluster?.latency ?? .zero }

    private func node(_ number: NodeNumber) -> TestNode? { reachable.first { $0.identity.number == number } }

    private func send(to peer: NodeNumber, _ deliver: @escaping @NodeLoop (TestNode) -> Void) {
        guard let clock = node(peer)?.clock else { return }
        clock.schedule(after: latency) { if let node = self.node(peer) { deliver(node) } }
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
        let (answers, connection) = AsyncThrowingStream.makeStream(of: ByteBuffer.self)
        // The peer continues with a request whose caller has given up.
        Task {
            do { connection.yield(try await deliver(payload, to: node)) } catch { connection.finish(throwing: error) }
        }
        let timer = process.schedule(after: timeout) {
            connection.finish(throwing: AgentError("\(address) has not answered in time"))
        }
        defer { timer.cancel() }
        for try await answer in answers { return answer }
        throw CancellationError()
    }

    private func deliver(_ request: ByteBuffer, to node: TestNode) async throws -> ByteBuffer {
        // A request must not overtake the reports that were sent before it.
        try await node.clock.sleep(for: latency)
        let answer = try await node.answer(request.decodeJSON(PeerRequest.self))
        try await process.sleep(for: .zero)
        guard !node.process.isKilled else { throw AgentError("\(node.identity.nodeID) has closed the connection") }
        return try ByteBuffer(json: answer)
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
