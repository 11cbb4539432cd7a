import API
import APIModel
import ClusterCore
import Config
import Foundation
import MariaDBClient
import Platform
import Probes
import Proxy
import Reconciler
import ReplicatedLog
import Replication

/// Where a request goes that comes by HTTP or through a proxy: to this node's database, or to the leader's.
extension Node {
    // MARK: Writes

    enum WriteTarget: Sendable {
        case here
        /// The leader, which has an API.
        case leader(Member)
        case nobody(String)
    }

    var writeTarget: WriteTarget {
        if let refusal = backend.traits.gatewayRefusal { return .nobody(refusal.write) }
        if cluster.isLeader {
            if backend.isPrimary { return .here }
            return .nobody("this node leads, and its database is \(backend.state)")
        }
        guard let leader = cluster.leader.flatMap({ cluster.membership[$0] }) else {
            return .nobody("the cluster has no leader at the moment")
        }
        return hasAPI(leader) ? .leader(leader) : .nobody("the leader \(leader.id) has no HTTP API")
    }

    private func hasAPI(_ member: Member) -> Bool {
        !member.api.isEmpty || credentials.passes.isLinked(member.number.rawValue)
    }

    /// Where administration goes: unlike a write it needs no writable database.
    var leaderAPI: WriteTarget {
        if cluster.isLeader { return .here }
        guard let leader = cluster.leader.flatMap({ cluster.membership[$0] }) else {
            return .nobody("the cluster has no leader at the moment")
        }
        guard hasAPI(leader) else {
            return .nobody(
                "only the leader can do that, and it has no HTTP API for other hosts: run this on \(leader.id)")
        }
        return .leader(leader)
    }

    /// Makes the table of idempotency keys in the writable database of this node; as any change of the schema it is
    /// replicated. What is there stays as it is.
    func prepareIdempotency(account: String) async throws {
        guard case .here = writeTarget, let login = backend.administration else {
            throw AgentError("this node does not lead any more")
        }
        let statements = try IdempotencyStore.creation(account: account)
        // Not the monitor's session: these statements wait for their quorum.
        let runner = SQLRunner(login, deadline: .seconds(10), name: "idempotency")
        defer { runner.close(interrupting: false) }
        try await runner.run { session throws(SQLError) in
            for statement in statements { try session.query(statement) }
        }
    }

    // MARK: Reads

    /// This member's database, while it answers reads as the leader's would.
    var readableAddress: (address: BackendAddress, secondsBehind: Int)? {
        settings.matchesLeader ? backend.readableAddress : nil
    }

    /// From where `POST /query` can read.
    struct Reading: Sendable {
        var isReadable: Bool
        var leads: Bool
        /// Of the leader, if that is another node.
        var leader: Member?
        var reason: String
    }

    var reading: Reading {
        if let refusal = backend.traits.gatewayRefusal {
            return Reading(isReadable: false, leads: false, reason: refusal.read)
        }
        switch writeTarget {
        case .here: return Reading(isReadable: true, leads: true, reason: "")
        case .leader(let leader):
            return Reading(isReadable: isReadableReplica, leads: false, leader: leader, reason: "")
        case .nobody(let reason):
            let isLeading = cluster.isLeader
            return Reading(isReadable: !isLeading && isReadableReplica, leads: false, reason: reason)
        }
    }

    /// A replica that is running, and not too far behind. Without a leader nobody knows how far that is, so with a bound none is read.
    private var isReadableReplica: Bool {
        guard let replica = readableAddress else { return false }
        let bound = configuration.proxy.maxStalenessSeconds
        guard bound > 0 else { return true }
        guard cluster.leader != nil else { return false }
        return replica.secondsBehind <= bound
    }

    // MARK: Standalone proxies

    /// What a standalone proxy is told; nil on a bridge, whose clusters have their own ways.
    var route: NodeRoute? {
        guard backend.traits.gatewayRefusal == nil else { return nil }
        let state = backend.routingState
        let isPrimary = state == .primary && cluster.isLeader
        let lease = isPrimary ? cluster.leaderKnownUntil.map { $0.duration(since: clock.now) } ?? .zero : .zero
        let leader = cluster.leader.flatMap { cluster.membership[$0]?.id }
        return NodeRoute(
            clusterID: identity.clusterID, number: identity.number, node: cluster.membership[identity.number]?.id,
            term: cluster.term,
            // One that has lost its leadership is none any more, whatever its database still is.
            database: (state == .primary && !isPrimary ? .fencing : state).rawValue,
            address: state == .absent ? nil : configuration.advertisedSQL, lagSeconds: backend.lagSeconds,
            leaseMS: UInt64(min(max(lease, .zero), Raft.leaseMax) / .milliseconds(1)),
            reason: isPrimary
                ? "" : leader.map { "\($0) leads, and its database is not writable yet" } ?? "no member is leader",
            members: cluster.membership.members.map(\.api).filter { !$0.isEmpty }, takesReads: readableAddress != nil,
            drain: leadership.drain.announced)
    }
}
