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
package final class ClusterStatusReporter: NodeComponent {
    package let environment: NodeEnvironment
    /// Whether this node's address has changed, and the other members do not know that yet.
    private let hasMoved: @NodeLoop () -> Bool
    private let backup: @NodeLoop () -> BackupStatus?

    package init(
        _ environment: NodeEnvironment, hasMoved: @escaping @NodeLoop () -> Bool = { false },
        backup: @escaping @NodeLoop () -> BackupStatus? = { nil }
    ) {
        (self.environment, self.hasMoved, self.backup) = (environment, hasMoved, backup)
    }

    /// A member that has just joined knows the others before its log does.
    private var membership: Membership {
        cluster.membership.members.isEmpty ? cluster.knownMembership : cluster.membership
    }

    package var members: [MemberStatus] { membership.members.map(memberStatus) }

    package var status: ClusterStatus {
        var status: ClusterStatus = ClusterStatus(
            leaderID: cluster.leader.flatMap { membership[$0]?.id }, term: cluster.term,
            members: members, bridge: membership.isBridge ? true : nil,
            primaryID: cluster.capabilities.outlivesAgent ? primaryMember?.id : nil,
            arbiter: membership.arbiter.flatMap { membership[$0]?.id })
        var details: [String: ClusterOverview.MemberDetails] = [:]
        for member in membership.members {
            details[member.id] = report(of: member).map {
                ClusterOverview.MemberDetails(
                    site: $0.site, lagSeconds: $0.lagSeconds, atRiskSeconds: $0.atRiskSeconds, warning: $0.warning,
                    hasOrphans: $0.orphans != nil, excessiveLoss: $0.excessiveLoss)
            }
        }
        status.overview = ClusterOverview(
            status, details: details, backup: backup(), hasBackupDestination: configuration.backup.destination != nil,
            failoverTime: failoverTime)
        return status
    }

    /// The longest time from the loss of the primary's host or database until its successor may take writes.
    private var failoverTime: Duration {
        let election: Duration = .milliseconds(configuration.cluster.electionTimeoutMaxMs)
        guard membership.isBridge else { return election }
        let lease: SiteWriteLease = SiteWriteLease(
            electionTimeout: .milliseconds(configuration.cluster.electionTimeoutMinMs))
        // An agent that has lost all its nodes needs some probes to notice, and gives Galera 6 s to recover.
        let handover: Duration = .seconds(8) + .milliseconds(4 * configuration.galera.probeIntervalMs)
        return max(election, handover) + lease.duration + SiteWriteLease.fencingTime
    }

    /// The member's latest report, however old.
    private func report(of member: Member) -> PeerStatusReport? {
        member.number == identity.number ? cluster.report(of: member.number) : cluster.reports[member.number]?.content
    }

    /// The member of a bridge whose site is the primary. A site that holds the lease stays so, whoever leads meanwhile.
    private var primaryMember: Member? {
        return membership.members.first { $0.lease != nil }
            ?? membership.members.first { $0.number == cluster.leader && $0.role.hasDatabase }
    }

    package func memberStatus(_ member: Member) -> MemberStatus {
        let report: PeerStatusReport? = report(of: member)
        var status: MemberStatus
        if member.number == identity.number {
            let state: MemberHealthState = cluster.ownState(
                database: report?.database ?? .down, applied: report?.applied ?? .zero, released: applyDelay.released)
            status = MemberStatus(member, state: state, matchLSN: cluster.durable, lastContactMS: 0)
        } else {
            let progress = cluster.progress(of: member.number)
            let contact = cluster.timeSinceContact(with: member.number)
            status = MemberStatus(
                member, state: state(of: member, progress, cluster.reports[member.number], contact),
                matchLSN: progress?.match, lastContactMS: contact.map { UInt64($0 / .milliseconds(1)) })
        }
        (status.appliedLSN, status.copiedAt, status.software) = (report?.applied, report?.copiedAt, report?.software)
        status.delay = report?.delay
        if member.isWitness, member.role != .witness { status.witness = true }
        guard status.state != .offline else {
            let since = clock.date.addingTimeInterval(-Double(status.lastContactMS ?? 0) / 1_000).formatted(.iso8601)
            var condition: MemberHealthProblem = MemberHealthProblem(offlineProblem(of: member), since: since)
            if hasMoved(), let advice = condition.advice {
                condition.advice =
                    "add its new address to cluster.peers here and restart this agent, if it has moved too; "
                    + "otherwise, \(advice)"
            }
            status.condition = condition
            return status
        }
        (status.condition, status.rebuild) = (report?.condition, report?.rebuild)
        // A site in a drill does what it is meant to do: it stores the log.
        if report?.site?.state == BridgeRoleState.drillingName { status.state = .active }
        status.lagSeconds = report.flatMap(secondsBehind)
        (status.writable, status.mayBeWritable) = (report?.site?.writable, report?.site?.mayBeWritable)
        if !cluster.capabilities.holdsCommits, status.condition?.isDifference == false,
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

    /// A witness gets no vote while a delay leaves its bridge without a site that could take over.
    private func isIdleWitness(_ member: Member) -> Bool {
        let sites: [Member] = membership.members.filter { $0.galera != nil }
        return member.isWitness && sites.contains(where: \.isDelayed) && sites.count { !$0.isDelayed } < 2
    }

    private func state(
        of member: Member, _ progress: PeerProgress?, _ report: ReceivedPeerReport?, _ contact: Duration?
    ) -> MemberHealthState {
        // A member of a standby site stays a learner by design, so it does not count as joining.
        let isJoining =
            member.promoteTo != nil && !membership.isStandbySite(member.site) && !isIdleWitness(member)
        guard let report, let contact, contact < .milliseconds(2_500) else {
            // A bridge's witness also lacks its vote for a while after a takeover, long after it has joined.
            let hasJoined: Bool = report != nil || membership.isBridge && member.isWitness
            return isJoining && !hasJoined ? .joining : .offline
        }
        if report.content.database == .rebuilding { return .rebuilding }
        if progress?.state == .needsProvision { return .needsProvision }
        if isJoining { return .joining }
        if member.isWitness { return .active }
        let due: LSN = report.content.delay.flatMap { $0.state.isInForce ? $0.releasedLSN : nil } ?? cluster.committed
        return MemberHealthState(database: report.content.database, behind: due - report.content.applied)
    }

    private func offlineProblem(of member: Member) -> Problem {
        if let problem = cluster.emptyMemberProblems[member.number] { return problem }
        let link: PeerLinkStatus? = peers.linkState(of: member.number)
        let reason: String = "its agent does not answer" + (link?.lastFailure.map { " (\($0))" } ?? "")
        switch link?.failureCause {
        case .ownCertificate:
            return Problem(.certificateRejected, reason: reason, advice: certificateAdvice("on \(identity.nodeID)"))
        case .peerCertificate: return Problem(.certificateRejected, reason: reason, advice: certificateAdvice("there"))
        case .peerSecret:
            return Problem(
                .secretMismatch,
                reason: "its certificate comes from a cluster secret that \(identity.nodeID) lacks, so no link opens",
                advice: """
                    give all members the same cluster.secret_file, and restart the agents that started with another \
                    one. To change the secret without an outage, see \
                    /usr/share/doc/wolfscale/docs/cluster/formation.md#the-shared-secret
                    """)
        case .refusal:
            let advice: String =
                "wait if that agent is starting; otherwise its log says why it refuses. For a certificate, "
                + certificateAdvice("on \(identity.nodeID)")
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
        if membership.members.count > 2, cluster.answeringMembers.count == 1 {
            return "run `wolfscale status` there; if that shows a leader, check the network of \(identity.nodeID)"
        }
        return "run `systemctl status wolfscale` there if its host is up, and check the network; "
            + "if the host is lost for good, install a new one with the same name"
    }

    /// The condition that is shown for an offline member of a bridge. From here, a stopped agent and a closed firewall
    /// look alike.
    private func offlineSiteProblem(of member: Member) -> Problem {
        let leads = primaryMember.map { $0.number == member.number } ?? (member.role == .voter)
        var condition: Problem = Problem(
            .agentOffline, reason: "its agent does not answer",
            advice: "run `systemctl start wolfscale` there if that agent is stopped. If it runs, restore the link: a "
                + "firewall must allow connections to \(member.address), or from there to this agent")
        guard member.role.hasDatabase else { return condition }
        condition.reason += leads ? ", so nothing new comes from its site" : ", so its site receives nothing"
        // Automatic failover needs a majority.
        let voters = Set(membership.voters.map(\.number))
        let failsOver = voters.intersection(cluster.answeringMembers).count >= membership.quorum
        if !failsOver, primaryMember?.number == identity.number {
            // The other site may be reading its own status, and must not be matched by a second forced takeover.
            condition.advice? +=
                ". If all other members are lost for good, see /usr/share/doc/wolfscale/docs/bridge/failover.md"
        }
        guard leads, !failsOver, let next = forcedSuccessor else { return condition }
        // Only the sole voter's host can be replaced without a majority.
        let isReplaceable: Bool = voters == [member.number] || member.resumesAsPrimary == true
        if isReplaceable { condition.advice? += ". If only that host is lost, let a new one join as \(member.id)" }
        let loss: String = isReplaceable ? "the whole site" : "its host or the whole site"
        let suspension: String =
            cluster.report(of: next.number)?.delay?.state.isInForce == true ? "`wolfscale delay suspend` and then " : ""
        condition.advice? +=
            ". If \(loss) is lost, run \(suspension)`wolfscale failover` on \(next.id)"
        return condition
    }

    /// The answering site that has the most of the log; nil if none has data. All agents that reach it name the same one.
    private var forcedSuccessor: Member? {
        let baseline: GTIDPosition = membership.galeraBaseline.position
        let sites: [(member: Member, last: LSN)] = membership.members.compactMap { member in
            guard member.galera != nil, let report = cluster.report(of: member.number),
                report.database != .provisioning, report.applied > .zero,
                report.site?.nodes.contains(where: { GTIDPosition($0.gtid)?.covers(baseline) == true }) == true
            else { return nil }
            return (member, report.last)
        }
        // Among equals, a site without a delay takes over.
        return sites.max { ($0.last, $0.member.isDelayed ? 0 : 1) < ($1.last, $1.member.isDelayed ? 0 : 1) }?.member
    }
}

extension ClusterView {
    /// The state of this member, whose database is in the given state.
    package func ownState(database: DatabaseServingState, applied: LSN, released: LSN) -> MemberHealthState {
        if isLeftBehind, database != .rebuilding { return .needsProvision }
        return MemberHealthState(database: database, behind: released - applied)
    }
}

extension MemberHealthState {
    init(database: DatabaseServingState, behind: UInt64) {
        self =
            switch database {
            case .diverged, .faulted: .diverged
            case .provisioning: .needsProvision
            case .rebuilding: .rebuilding
            case .stalled: .stalled
            case .repairing: .repairing
            case .primary, .absent: .active
            case .replica: behind > 1_000 ? .lagging : .active
            case .promoting, .draining, .recovering, .starting, .fencing, .down: .syncing
            }
    }
}
