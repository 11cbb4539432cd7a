import ClusterCore
import Logging
import NIOCore
import Platform
import ReplicatedLog

/// The commands with which the control plane changes leadership, or recovers the log.
extension Consensus {
    package func campaign() { handle(.campaign) }
    package func setMayLead(_ mayLead: Bool) { handle(.mayLead(mayLead)) }
    package func transferLeadership(to target: NodeNumber?) { handle(.transferLeadership(to: target)) }

    /// Makes this node the only voter, without a quorum. Entries that only the other members have are lost.
    package func forceMembership(_ membership: Membership) throws {
        handle(.forceMembership(membership, bytes: try Entry(membership: membership).body.readableBytes))
    }

    /// Exports the log from `first` on as orphans.
    package func exportAbandoned(from first: LSN) throws { try replica.onAbandoned?(first) }

    /// Restarts this node's log at the leader's commit index, because the leader no longer has the entries in between.
    /// From then on this node stores every entry, however long the copy of its database takes.
    package func restartLog() async throws {
        guard cluster.leaderMember != nil else { throw AgentError("the cluster has no leader at the moment") }
        let answer = await peers.askLeader(.baseline(id: identity.nodeID))
        guard case .success(.baseline(let baseline, let term)) = answer else {
            throw AgentError("the leader sent no starting position for the log: \(answer)")
        }
        install(baseline, asOf: term)
        logger.notice(
            "starting a new log at the position of the copied database", metadata: ["lsn": "\(baseline.position.lsn)"])
    }

    /// The leader's answer to a member that calls ``restartLog()``.
    package func answerBaseline() throws -> PeerAnswer {
        let lsn = try log.start(ofCopyAt: raft.committed)
        guard raft.role == .leader, raft.noOpCommitted, let term = raft.log.term(at: lsn),
            let record = replica.committedMembership
        else { return .tryLater(reason: "the cluster has no settled leader at the moment") }
        guard record.position.lsn <= lsn else { return .tryLater(reason: "a large transaction is in flight") }
        let baseline = Baseline(
            position: LogPosition(lsn: lsn, term: term), membership: record, state: try log.state(through: lsn))
        return .baseline(baseline, asOf: raft.term)
    }

}
