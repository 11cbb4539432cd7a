import API
import APIModel
import ClusterCore
import Foundation
import Keeper
import MariaDBClient
import NodeRuntime
import Probes
import Proxy
import ReplicatedLog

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
        let raft = consensus.raft
        if site != nil { return .nobody("this node bridges a Galera cluster; write to the cluster itself") }
        if raft.role == .leader {
            if database?.isPrimary == true { return .here }
            return .nobody("this node leads, and its database is \(served.state)")
        }
        guard let leader = raft.leader.flatMap({ raft.membership[$0] }) else {
            return .nobody("the cluster has no leader at the moment")
        }
        return hasAPI(leader) ? .leader(leader) : .nobody("the leader \(leader.id) has no HTTP API")
    }

    private func hasAPI(_ member: Member) -> Bool {
        !member.api.isEmpty || credentials.passes.isLinked(member.number.rawValue)
    }

    /// Where administration goes: unlike a write it needs no writable database.
    var leaderAPI: WriteTarget {
        let raft = consensus.raft
        if raft.role == .leader { return .here }
        guard let leader = raft.leader.flatMap({ raft.membership[$0] }) else {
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
        guard case .here = writeTarget, let login = database?.driver.server.administration else {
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
        settings.matchesLeader ? served.readableAddress : nil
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
        let raft = consensus.raft
        if site != nil {
            return Reading(
                isReadable: false, leads: false,
                reason: "This node bridges a Galera cluster; read from the cluster itself.")
        }
        switch writeTarget {
        case .here: return Reading(isReadable: true, leads: true, reason: "")
        case .leader(let leader):
            return Reading(isReadable: isReadableReplica, leads: false, leader: leader, reason: "")
        case .nobody(let reason):
            let isLeading = raft.role == .leader
            return Reading(isReadable: !isLeading && isReadableReplica, leads: false, reason: reason)
        }
    }

    /// A replica that is running, and not too far behind. Without a leader nobody knows how far that is, so with a bound none is read.
    private var isReadableReplica: Bool {
        guard let replica = readableAddress else { return false }
        let bound = configuration.proxy.maxStalenessSeconds
        guard bound > 0 else { return true }
        guard consensus.raft.leader != nil else { return false }
        return replica.secondsBehind <= bound
    }

    // MARK: Standalone proxies

    /// What a standalone proxy is told; nil on a bridge, whose clusters have their own ways.
    var route: NodeRoute? {
        guard site == nil else { return nil }
        let raft = consensus.raft
        let state = database?.driver.role.state.serving ?? .absent
        let isPrimary = state == .primary && raft.role == .leader
        let lease = isPrimary ? raft.leaderKnownUntil.map { $0.duration(since: Consensus.now) } ?? .zero : .zero
        let leader = raft.leader.flatMap { raft.membership[$0]?.id }
        return NodeRoute(
            clusterID: identity.clusterID, number: identity.number, node: raft.membership[identity.number]?.id,
            term: raft.term,
            // One that has lost its leadership is none any more, whatever its database still is.
            database: (state == .primary && !isPrimary ? .fencing : state).rawValue,
            address: database == nil ? nil : configuration.advertisedSQL, lagSeconds: served.lagSeconds,
            leaseMS: UInt64(min(max(lease, .zero), Raft.leaseMax) / .milliseconds(1)),
            reason: isPrimary
                ? "" : leader.map { "\($0) leads, and its database is not writable yet" } ?? "no member is leader",
            members: raft.membership.members.map(\.api).filter { !$0.isEmpty }, takesReads: readableAddress != nil,
            drain: leadership.drain.announced)
    }
}
