import APIModel
import ClusterCore
import Config
import Foundation
import Platform
import ReplicatedLog
import Replication
import WANLink

/// Builds the answer of `/cluster` from the membership and the members' reports.
@NodeLoop
final class ClusterStatusReporter: NodeComponent {
    let environment: NodeEnvironment
    private let health: NodeHealthCheck
    private let locator: MemberLocator

    init(_ environment: NodeEnvironment, health: NodeHealthCheck, locator: MemberLocator) {
        self.environment = environment
        self.health = health
        self.locator = locator
    }

    var status: ClusterStatus {
        ClusterStatus(
            leaderID: cluster.leader.flatMap { cluster.membership[$0]?.id }, term: cluster.term,
            members: cluster.membership.members.map(memberStatus), bridge: cluster.membership.isBridge ? true : nil,
            primaryID: cluster.capabilities.outlivesAgent ? primaryMember?.id : nil,
            arbiter: cluster.membership.arbiter.flatMap { cluster.membership[$0]?.id })
    }

    /// The member of a bridge whose site is the primary. A site that holds the lease stays so, whoever leads meanwhile.
    private var primaryMember: Member? {
        return cluster.membership.members.first { $0.lease != nil }
            ?? cluster.membership.members.first { $0.number == cluster.leader && $0.role.hasDatabase }
    }

    func memberStatus(_ member: Member) -> MemberStatus {
        var status: MemberStatus
        if member.number == identity.number {
            status = MemberStatus(member, state: health.ownState, matchLSN: cluster.durable, lastContactMS: 0)
        } else {
            let progress = cluster.progress(of: member.number)
            let contact = cluster.timeSinceContact(with: member.number)
            status = MemberStatus(
                member, state: state(of: member, progress, cluster.reports[member.number], contact),
                matchLSN: progress?.match, lastContactMS: contact.map { UInt64($0 / .milliseconds(1)) })
        }
        let report =
            member.number == identity.number
            ? cluster.report(of: member.number) : cluster.reports[member.number]?.content
        (status.appliedLSN, status.copiedAt, status.software) = (report?.applied, report?.copiedAt, report?.software)
        guard status.state != .offline else {
            let since = clock.date.addingTimeInterval(-Double(status.lastContactMS ?? 0) / 1_000).formatted(.iso8601)
            var condition: MemberHealthProblem = MemberHealthProblem(offlineProblem(of: member), since: since)
            if locator.warning != nil, let advice = condition.advice {
                condition.advice =
                    "add its new address to cluster.peers here and restart this agent, if it has moved too; "
                    + "otherwise, \(advice)"
            }
            status.condition = condition
            return status
        }
        (status.condition, status.rebuild) = (report?.condition, report?.rebuild)
        status.lagSeconds = report.flatMap(secondsBehind)
        status.writable = report?.site?.writable
        if !cluster.capabilities.holdsCommits, status.condition != nil,
            status.state == .active || status.state == .lagging
        {
            status.state = .stalled
        }
        return status
    }

    /// A standby member's lag: the larger of its transfer lag and its apply lag.
    private func secondsBehind(_ report: PeerStatusReport) -> Double? {
        report.logAgeSeconds.map { max($0, report.lagSeconds ?? 0) }
    }

    private func state(
        of member: Member, _ progress: PeerProgress?, _ report: ReceivedPeerReport?, _ contact: Duration?
    ) -> MemberHealthState {
        // A member of a standby site stays a learner by design, so it does not count as joining.
        let isJoining = member.promoteTo != nil && !cluster.membership.isStandbySite(member.site)
        guard let report, let contact, contact < .milliseconds(2_500) else {
            return report == nil && isJoining ? .joining : .offline
        }
        if report.content.database == .rebuilding { return .rebuilding }
        if progress?.state == .needsProvision { return .needsProvision }
        if isJoining { return .joining }
        if member.role == .witness { return .active }
        return MemberHealthState(database: report.content.database, behind: cluster.committed - report.content.applied)
    }

    private func offlineProblem(of member: Member) -> Problem {
        let link: PeerLinkStatus? = peers.linkState(of: member.number)
        let reason: String = "its agent does not answer" + (link?.lastFailure.map { " (\($0))" } ?? "")
        switch link?.failureCause {
        case .ownCertificate:
            return Problem(.certificateRejected, reason: reason, advice: certificateAdvice("on \(identity.nodeID)"))
        case .peerCertificate: return Problem(.certificateRejected, reason: reason, advice: certificateAdvice("there"))
        case .refusal:
            let advice: String =
                "correct what its refusal names. For a certificate, " + certificateAdvice("on \(identity.nodeID)")
            return Problem(.linkRefused, reason: reason, advice: advice)
        case .other, nil:
            return cluster.capabilities.outlivesAgent
                ? offlineSiteProblem(of: member) : Problem(.agentOffline, reason: reason, advice: offlineAdvice)
        }
    }

    private func certificateAdvice(_ place: String) -> String {
        "run `wolfscale cert show` \(place); /usr/share/doc/wolfscale/docs/run/security.md says how a host gets a new certificate"
    }

    private var offlineAdvice: String {
        if cluster.membership.members.count > 2, cluster.answeringMembers.count == 1 {
            return "run `wolfscale status` there; if that shows a leader, check the network of \(identity.nodeID)"
        }
        return "run `systemctl status wolfscale` there if its host is up, and check the network; "
            + "if the host is lost for good, install a new one with the same name"
    }

    /// The condition that is shown for an offline member of a bridge.
    private func offlineSiteProblem(of member: Member) -> Problem {
        let leads = primaryMember.map { $0.number == member.number } ?? (member.role == .voter)
        var condition: Problem = Problem(
            .agentOffline, reason: "its agent does not answer",
            advice: "run `systemctl start wolfscale` there if its host is up")
        guard member.role.hasDatabase else { return condition }
        condition.reason += leads ? ", so nothing new comes from its site" : ", so its site receives nothing"
        // Automatic failover needs a majority.
        let voters = Set(cluster.membership.voters.map(\.number))
        let failsOver = voters.intersection(cluster.answeringMembers).count >= cluster.membership.quorum
        if leads, !failsOver, configuration.node.role.hasDatabase, let next = cluster.membership[identity.number] {
            condition.advice? += ", or let a new host join as \(member.id)"
            condition.advice? += "; if the whole site is lost, run `wolfscale switchover --force` on \(next.id)"
        }
        return condition
    }
}
