import APIModel
import AccessControl
import Backups
import ClusterCore
import Config
import Foundation
import Importer
import Orphans
import Platform
import Reconciler
import ReplicatedLog
import Replication
import Verification
import WANLink

/// Builds the answers of `/status`, `/health` and `/cluster`.
extension Node {
    var status: NodeStatus {
        let log = cluster.log
        let leader = cluster.leader.flatMap { cluster.membership[$0] }
        let applied = backend.appliedLSN
        return NodeStatus(
            node: .init(
                id: identity.nodeID, number: identity.number, site: configuration.node.site,
                role: cluster.ownRole ?? configuration.node.role),
            cluster: .init(name: identity.clusterName, id: identity.clusterID),
            raft: .init(state: raftState, term: cluster.term, leaderID: leader?.id, leaderAPI: leader?.api),
            log: .init(
                first: log.first, last: cluster.last, durable: cluster.durable, committed: cluster.committed,
                applied: applied),
            database: backend.status,
            lag: .init(entries: cluster.committed - applied, seconds: lagSeconds), version: AgentVersion.text,
            warnings: warnings,
            events: recentEvents,
            orphans: orphanRecords, links: linkRecords, catchUp: ownCatchUp,
            tls: credentials.certificates?.status() ?? .off, bridge: backend.details.bridge,
            backup: backupCoordinator.status ?? backupCoordinator.lastKnown,
            verification: backend.comparison?.status)
    }

    /// A stopped applier reports no lag, so the log's timestamps stand in.
    var lagSeconds: Double? { backend.lagSeconds ?? cluster.ageOfTransaction(after: backend.appliedLSN) }

    /// The event kinds that `/status` omits. The timeline has each election's outcome, and `/events` has the details.
    private static let elections: Set<String> = ["role", "leader"]

    /// The five newest events, plus the three newest timeline entries.
    private var recentEvents: [ClusterEventRecord] {
        let all = history.recent.filter { !Self.elections.contains($0.kind) }.records
        let timeline = all.indices.filter { all[$0].kind == "cluster" }.prefix(3)
        return all.indices.filter { $0 < 5 || timeline.contains($0) }.map { all[$0] }
    }

    private var raftState: String {
        switch cluster.role {
        case .leader: return "leader"
        case .candidate, .preCandidate: return "candidate"
        case .follower: return cluster.ownRole == .learner ? "learner" : "follower"
        }
    }

    /// The unresolved export of orphans. It is listed until `wolfscale orphans` resolves it, or its folder is removed.
    var orphanRecords: [OrphanExportRecord] {
        guard let orphans = backend.orphans, FileManager.default.fileExists(atPath: orphans.directory) else {
            return []
        }
        if [.applied, .discarded, .accepted].contains(OrphanExportFolder(directory: orphans.directory).summary.state) {
            return []
        }
        return [
            OrphanExportRecord(
                gtids: orphans.gtids, transactions: orphans.count, sqlFile: orphans.directory + "/orphans.sql",
                exportedAt: orphans.exportedAt)
        ]
    }

    var warnings: [String] {
        var warnings = backend.warnings + [importer?.warning].compactMap(\.self)
        if cluster.membership.voters.count == 2, !backend.traits.outlivesAgent {
            warnings.append(
                "a cluster of two has no automatic failover: both must run; add a third voter or a witness")
        }
        warnings += consensus.members.warnings + credentials.warnings
        // A full disk gets a more detailed warning from flow control.
        if flow.obstacle == nil, let condition { warnings.append(condition.sentence) }
        if cluster.isPaused {
            warnings.append("repairs are paused until \(cluster.pause.until); `wolfscale resume` ends that")
        }
        warnings += flowWarnings + settings.warnings
        for one in backend.comparison?.status.differences ?? [] {
            warnings.append("\(one.node) has other rows in \(one.table) than the leader; see `wolfscale verify`")
        }
        if let failure = backupCoordinator.status?.failure { warnings.append("the last backup failed: \(failure)") }
        warnings += backupCoordinator.status?.warnings ?? []
        if let failure = backupCoordinator.status?.proofFailure {
            warnings.append("a backup could not be restored for a trial: \(failure)")
        }
        if cluster.leader == nil {
            warnings.append("no leader is known" + (raftLog.lastElectionObstacle.map { ": \($0)" } ?? ""))
        }
        return warnings + [locator.warning].compactMap(\.self)
    }

    /// Whether clients should be sent here, and a rolling restart may continue with the next member.
    var readiness: NodeRoleHealth {
        if cluster.isStopping { return .failing(reason: "the agent is stopping") }
        // A site has one agent, and its clients can read there while the link to the other site is down.
        if backend.traits.outlivesAgent {
            let isUsable = backend.details.endpoints.contains(where: \.healthy)
            return isUsable ? .ok : .failing(reason: "no Galera node of this site is healthy")
        }
        guard case .ok = health else { return health }
        guard let own = cluster.membership[identity.number],
            own.promoteTo == nil || (own.promoteTo != .witness && cluster.membership.isStandbySite(own.site))
        else { return .failing(reason: "this node is joining, and has no vote yet") }
        if own.role.votes, let leader = cluster.leader.flatMap(cluster.recentReport(of:)),
            leader.last - cluster.last > 1_000
        {
            return .failing(reason: "this node's log is catching up")
        }
        let state = ownState
        return state == .active || state == .lagging ? .ok : .failing(reason: "this node is \(state.rawValue)")
    }

    var health: NodeRoleHealth {
        guard cluster.leader != nil else { return .failing(reason: "no leader is known") }
        if let obstacle = flow.obstacle ?? environment.logDisk.fault { return .failing(reason: obstacle) }
        if cluster.isLeftBehind { return .failing(reason: "the log no longer reaches back to what this node has") }
        return backend.health
    }

    /// Why this node is unhealthy, and since when; nil while it is healthy.
    var condition: MemberHealthProblem? {
        guard let problem = findProblem() else {
            problemSince = nil
            return nil
        }
        if problemSince?.reason != problem.reason { problemSince = (problem.reason, clock.date) }
        return MemberHealthProblem(
            since: (problemSince?.since ?? clock.date).formatted(.iso8601), reason: problem.reason,
            action: problem.action,
            advice: problem.advice, full: problem.refusesClients,
            logStalled: environment.logDisk.fault == nil ? nil : true)
    }

    private func findProblem() -> MemberProblem? {
        if flow.obstacle != nil {
            let folder = configuration.node.dataDirectory
            return MemberProblem(
                reason: "the disk of \(folder) is nearly full, so this node accepts no more data",
                action: "waiting for room", advice: "free some space there")
        }
        return backend.problem
    }

    // MARK: The cluster

    var clusterStatus: ClusterStatus {
        return ClusterStatus(
            leaderID: cluster.leader.flatMap { cluster.membership[$0]?.id }, term: cluster.term,
            members: cluster.membership.members.map(memberStatus), bridge: cluster.isInBridge ? true : nil,
            primaryID: cluster.isInBridge ? primaryMember?.id : nil,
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
            status = MemberStatus(member, state: ownState, matchLSN: cluster.durable, lastContactMS: 0)
        } else {
            let progress = cluster.progress(of: member.number)
            let contact = cluster.timeSinceContact(with: member.number)
            status = MemberStatus(
                member, state: state(of: member, progress, cluster.reports[member.number], contact),
                matchLSN: progress?.match, lastContactMS: contact.map { UInt64($0 / .milliseconds(1)) })
        }
        let report = member.number == identity.number ? ownReport : cluster.reports[member.number]?.content
        (status.appliedLSN, status.copiedAt, status.software) = (report?.applied, report?.copiedAt, report?.software)
        guard status.state != .offline else {
            let since = clock.date.addingTimeInterval(-Double(status.lastContactMS ?? 0) / 1_000).formatted(.iso8601)
            var condition: MemberHealthProblem =
                cluster.isInBridge ? offlineSiteCondition(of: member, since) : offlineCondition(of: member, since)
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
        if cluster.isInBridge, status.condition != nil, status.state == .active || status.state == .lagging {
            status.state = .stalled
        }
        return status
    }

    /// A standby member's lag: the larger of its transfer lag and its apply lag.
    private func secondsBehind(_ report: PeerStatusReport) -> Double? {
        report.logAgeSeconds.map { max($0, report.lagSeconds ?? 0) }
    }

    private var ownState: MemberHealthState {
        if cluster.isLeftBehind, backend.state != .rebuilding { return .needsProvision }
        return state(ofDatabase: backend.state, behind: cluster.committed - backend.appliedLSN)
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
        return state(ofDatabase: report.content.database, behind: cluster.committed - report.content.applied)
    }

    private func state(ofDatabase state: DatabaseServingState, behind: UInt64) -> MemberHealthState {
        switch state {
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

    /// The condition that is shown for an offline member of a cluster.
    private func offlineCondition(of member: Member, _ since: String) -> MemberHealthProblem {
        let reason = peers.linkState(of: member.number)?.lastFailure.map { " (\($0))" } ?? ""
        return MemberHealthProblem(
            since: since, reason: "its agent does not answer\(reason)", action: nil, advice: offlineAdvice(reason))
    }

    private func offlineAdvice(_ reason: String) -> String {
        if reason.contains("certificate") {
            let place = reason.contains("this node's certificate") ? "on \(identity.nodeID)" : "there"
            return
                "run `wolfscale cert show` \(place); /usr/share/doc/wolfscale/docs/run/security.md says how a host gets a new certificate"
        }
        if cluster.membership.members.count > 2, cluster.answeringMembers.count == 1 {
            return "run `wolfscale status` there; if that shows a leader, check the network of \(identity.nodeID)"
        }
        return "run `systemctl status wolfscale` there if its host is up, and check the network; "
            + "if the host is lost for good, install a new one with the same name"
    }

    /// The condition that is shown for an offline member of a bridge.
    private func offlineSiteCondition(of member: Member, _ since: String) -> MemberHealthProblem {
        let leads = primaryMember.map { $0.number == member.number } ?? (member.role == .voter)
        var condition = MemberHealthProblem(
            since: since, reason: "its agent does not answer", action: nil,
            advice: "run `systemctl start wolfscale` there if its host is up")
        guard member.role.hasDatabase else { return condition }
        condition.reason += leads ? ", so nothing new comes from its site" : ", so its site receives nothing"
        // Automatic failover needs a majority.
        let voters = Set(cluster.membership.voters.map(\.number))
        let failsOver = voters.intersection(cluster.answeringMembers).count >= cluster.membership.quorum
        if leads, !failsOver, backend.state != .absent, let next = cluster.membership[identity.number] {
            if cluster.isInBridge { condition.advice? += ", or let a new host join as \(member.id)" }
            condition.advice? += "; if the whole site is lost, run `wolfscale switchover --force` on \(next.id)"
        }
        return condition
    }
}

extension [NodeHistoryEvent] {
    /// The events in the API's format, newest first.
    var records: [ClusterEventRecord] {
        reversed().sorted { $0.time > $1.time }.map { event in
            ClusterEventRecord(
                time: event.time.formatted(Date.ISO8601FormatStyle(includingFractionalSeconds: true)),
                kind: event.kind, message: event.reason, term: event.term, lsn: event.lsn)
        }
    }
}
