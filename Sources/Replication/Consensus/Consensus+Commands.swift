import ClusterCore
import Logging
import NIOCore
import Platform
import ReplicatedLog

/// The commands with which the control plane changes leadership, or recovers the log.
extension Consensus {
    package func campaign() { handle(.campaign) }
    package func stepDown(because reason: String) { handle(.stepDown(reason: reason)) }
    package func setMayLead(_ mayLead: Bool) { handle(.mayLead(mayLead)) }
    package func transferLeadership(to target: NodeNumber?) { handle(.transferLeadership(to: target)) }

    /// Makes this node the only voter, without a quorum. Entries that only the other members have are lost.
    package func forceMembership(_ membership: Membership) throws {
        handle(.forceMembership(membership, bytes: try RaftLogEntry(membership: membership).body.readableBytes))
    }

    /// Exports the log from `first` on as orphans.
    package func exportAbandoned(from first: LSN) throws { try replica.onAbandoned?(first) }

    /// Restarts this node's log at the leader's commit index, because the leader no longer has the entries in between.
    /// From then on this node stores every entry, however long the copy of its database takes.
    ///
    /// - Parameter atOldestEntry: Fetches all entries that the leader still has, for a database that gets no copy.
    package func restartLog(atOldestEntry: Bool = false) async throws {
        guard cluster.leaderMember != nil else { throw AgentError("the cluster has no leader at the moment") }
        let answer = await peers.askLeader(.baseline(id: identity.nodeID, atOldestEntry: atOldestEntry))
        guard case .success(.baseline(let baseline, let term)) = answer else {
            throw AgentError("the leader sent no starting position for the log: \(answer)")
        }
        install(baseline, asOf: term)
        if atOldestEntry { return }
        logger.notice(
            "starting a new log at the position of the copied database", metadata: ["lsn": "\(baseline.position.lsn)"])
    }

    /// The leader's answer to a member that calls ``restartLog(atOldestEntry:)``.
    package func answerBaseline(atOldestEntry: Bool = false) throws -> PeerAnswer {
        let lsn = atOldestEntry ? log.first.previous : try log.start(ofCopyAt: raft.committed)
        // A bridge's leader may need the asking member to commit its first entry.
        guard raft.role == .leader, raft.noOpCommitted || raft.membership.isBridge, let term = raft.log.term(at: lsn),
            var record = replica.committedMembership
        else { return .tryLater(reason: "the cluster has no settled leader at the moment") }
        // The membership of that time is purged. The current one can stand in, since the asking member is a learner.
        if atOldestEntry { record.position = RaftLogPosition(lsn: lsn, term: term) }
        guard record.position.lsn <= lsn else { return .tryLater(reason: "a large transaction is in flight") }
        let baseline = RaftSnapshotMetadata(
            position: RaftLogPosition(lsn: lsn, term: term), membership: record, state: try log.state(through: lsn))
        return .baseline(baseline, asOf: raft.term)
    }
}
