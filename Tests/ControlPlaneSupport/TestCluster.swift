import ClusterCore
import Config
import Platform
import Reconciler
import ReplicatedLog
import Replication

/// Nodes that run the production control plane on an in-memory network, simulated disks and virtual time.
///
/// A test gives each node a backend with ``TestNode/start(_:)``, and then advances time. Set `WOLFSCALE_TEST_LOG` to see
/// the nodes' logs.
@NodeLoop
package final class TestCluster {
    package let clock: VirtualClock
    package private(set) var nodes: [TestNode] = []
    /// How long a message takes from one node to another. Set it before they start.
    package var latency: Duration = .milliseconds(1)
    /// The directions in which all messages are lost, each as sender and receiver.
    package private(set) var cuts: [[NodeNumber]] = []

    package init(_ clock: VirtualClock = VirtualClock()) { self.clock = clock }

    /// Creates a process on `host`, in place of any earlier one of that member. It runs once it has a backend.
    @discardableResult
    package func launch(on host: TestHost) throws -> TestNode {
        let node = try TestNode(on: host, in: self)
        let index: Int? = nodes.firstIndex { $0.identity.nodeID == host.identity.nodeID }
        if let index { nodes[index] = node } else { nodes.append(node) }
        return node
    }

    /// Loses all messages in one direction, until the returned function is called.
    package func cutLink(from sender: NodeNumber, to receiver: NodeNumber) -> @NodeLoop () -> Void {
        cuts.append([sender, receiver])
        return { [self] in
            if let index = cuts.firstIndex(of: [sender, receiver]) { cuts.remove(at: index) }
            nodes.first { $0.identity.number == sender }?.reconnect()
        }
    }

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
            let host = try TestHost(member, of: membership, clock: cluster.clock)
            configure(&host.configuration)
            try cluster.launch(on: host)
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
