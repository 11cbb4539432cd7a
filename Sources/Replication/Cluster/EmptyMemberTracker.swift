import APIModel
import ClusterCore
import Platform

/// Tracks the members that have lost their data and ask to join again. Only a leader can admit them.
///
/// A request to join is the only evidence that counts. A silent member may be behind a partition, and an agent that
/// refuses connections may still be opening its log.
package struct EmptyMemberTracker: Sendable {
    private var lastRequests: [NodeNumber: ClusterCore.Instant] = [:]

    /// How long a request counts. An applicant repeats it after it has tried each of its other peers.
    static let requestLifetime: Duration = .seconds(60)

    mutating func recordJoin(of id: String, log: LogIncarnationID?, in membership: Membership, now: ClusterCore.Instant)
    {
        guard let member = membership[id: id], log != nil, log != member.log else { return }
        lastRequests = lastRequests.filter { membership[$0.key] != nil }
        lastRequests[member.number] = now
    }

    /// The problem of each empty member, as seen from `node`, which knows no leader.
    ///
    /// - Parameter lastHeard: When each member last reported. A report proves that the member has its log.
    func problems(
        in membership: Membership, at node: NodeNumber, lastHeard: [NodeNumber: ClusterCore.Instant],
        now: ClusterCore.Instant
    ) -> [NodeNumber: Problem] {
        let empty: [Member] = membership.members.filter { member in
            guard member.number != node, let asked = lastRequests[member.number] else { return false }
            return now - asked < Self.requestLifetime && lastHeard[member.number].map { $0 <= asked } != false
        }
        let lostVoters: [Member] = empty.filter(\.role.votes)
        let majorityLoss: Problem? =
            membership.voters.count - lostVoters.count < membership.quorum
            ? Self.majorityLoss(of: lostVoters, remaining: membership.members.filter { !empty.contains($0) }) : nil
        return Dictionary(
            uniqueKeysWithValues: empty.map { ($0.number, majorityLoss ?? Self.awaitingLeader($0)) })
    }

    private static let runbook: String = "/usr/share/doc/wolfscale/docs/cluster/runbook.md#most-hosts-are-lost"

    private static func awaitingLeader(_ member: Member) -> Problem {
        Problem(
            .memberEmpty, reason: "\(member.id) has come back without its data, and can rejoin only through a leader",
            advice: """
                start or reconnect the other voters. Only if they are lost for good, run `wolfscale recover`, which \
                can lose confirmed writes; see \(runbook)
                """)
    }

    private static func majorityLoss(of lost: [Member], remaining: [Member]) -> Problem {
        let names: [String] = lost.map(\.id).sorted()
        let reason: String = """
            \(names.joined(separator: " and ")) came back without data, so too few voters are left to elect a leader
            """
        let holders: [String] = remaining.filter(\.role.hasDatabase).map(\.id).sorted()
        guard !holders.isEmpty else {
            return Problem(
                .majorityLost, reason: reason + ", and no member has a database",
                advice: """
                    put the former disks back, or restore a backup; see \
                    /usr/share/doc/wolfscale/docs/run/backup.md#all-hosts-are-lost
                    """)
        }
        return Problem(
            .majorityLost, reason: reason,
            advice: """
                put the former disks back if they still exist. Otherwise run `wolfscale recover` on \
                \(holders.joined(separator: " and ")), which shows the command that continues without them. \
                Confirmed writes that were only on those disks are then lost; see \(runbook)
                """)
    }
}

extension ClusterView {
    /// The problem of each member that has lost its data and cannot rejoin. A bridge has other remedies.
    package var emptyMemberProblems: [NodeNumber: Problem] {
        guard leader == nil, !membership.isBridge else { return [:] }
        return emptyMembers.problems(in: membership, at: node, lastHeard: lastHeard, now: clock.now)
    }

    /// Why no leader can be elected, if too many voters have lost their data.
    package var majorityLoss: Problem? { emptyMemberProblems.values.first { $0.code == .majorityLost } }

    /// Records a request that this member cannot serve without a leader, and returns the reason for its sender.
    func leaderlessReason(for request: PeerRequest) -> String {
        let reason: String = "the cluster has no leader at the moment"
        guard case .join(let applicant) = request else { return reason }
        emptyMembers.recordJoin(of: applicant.id, log: applicant.log, in: membership, now: clock.now)
        guard let member = membership[id: applicant.id], let problem = emptyMemberProblems[member.number] else {
            return reason
        }
        return "\(reason): \(problem.sentence)"
    }
}
