import APIModel
import Backups
import ClusterCore
import Foundation
import Keeper
import Logging
import NodeRuntime
import Probes
import ReplicatedLog
import Verification
import WANLink

/// What the node says of itself and of its cluster.
extension Node {
    var status: NodeStatus {
        let raft = consensus.raft
        let log = consensus.log
        let leader = raft.leader.flatMap { raft.membership[$0] }
        let applied = served.appliedLSN
        return NodeStatus(
            node: .init(
                id: identity.nodeID, number: identity.number, site: configuration.node.site,
                role: raft.ownRole ?? configuration.node.role),
            cluster: .init(name: identity.clusterName, id: identity.clusterID),
            raft: .init(state: raftState, term: raft.term, leaderID: leader?.id, leaderAPI: leader?.api),
            log: .init(
                first: log.first, last: raft.last, durable: raft.durable, committed: raft.committed, applied: applied),
            database: served.status,
            lag: .init(entries: raft.committed - applied, seconds: lagSeconds), version: AgentVersion.text,
            warnings: warnings,
            events: recentEvents,
            orphans: orphanRecords, links: linkRecords, catchUp: ownCatchUp,
            tls: credentials.certificates?.status() ?? .off, bridge: site?.bridgeStatus,
            backup: rota.status ?? rota.lastKnown,
            verification: served.comparison?.status)
    }

    /// A stopped applier reports no lag, so the log's timestamps stand in.
    var lagSeconds: Double? { served.lagSeconds ?? consensus.ageOfTransaction(after: served.appliedLSN) }

    /// What members say of elections. The cluster's story has their outcome, and `/events` has all of it.
    private static let elections: Set<String> = ["role", "leader"]

    /// The last five. Routine does not push the last lines of the cluster's story out.
    private var recentEvents: [EventRecord] {
        let all = context.history.recent.filter { !Self.elections.contains($0.kind) }.records
        let story = all.indices.filter { all[$0].kind == "cluster" }.prefix(3)
        return all.indices.filter { $0 < 5 || story.contains($0) }.map { all[$0] }
    }

    private var raftState: String {
        let raft = consensus.raft
        switch raft.role {
        case .leader: return "leader"
        case .candidate, .preCandidate: return "candidate"
        case .follower: return raft.ownRole == .learner ? "learner" : "follower"
        }
    }

    /// Until a person has dealt with them, by `wolfscale orphans` or by removing their folder.
    var orphanRecords: [OrphanRecord] {
        guard let orphans = served.orphans, FileManager.default.fileExists(atPath: orphans.directory) else { return [] }
        if [.applied, .discarded, .accepted].contains(OrphanFolder(directory: orphans.directory).summary.state) {
            return []
        }
        return [
            OrphanRecord(
                gtids: orphans.gtids, transactions: orphans.count, sqlFile: orphans.directory + "/orphans.sql",
                exportedAt: orphans.exportedAt)
        ]
    }

    var warnings: [String] {
        var warnings = served.warnings
        let raft = consensus.raft
        if raft.membership.voters.count == 2, site == nil {
            warnings.append(
                "a cluster of two has no automatic failover: both must run; add a third voter or a witness")
        }
        warnings += credentials.warnings
        // Of a full disk, the warning below says more.
        if flow.obstacle == nil, let condition { warnings.append(condition.sentence) }
        if context.pause.isOn {
            warnings.append("repairs are paused until \(context.pause.until); `wolfscale resume` ends that")
        }
        warnings += flowWarnings + settings.warnings
        for one in served.comparison?.status.differences ?? [] {
            warnings.append("\(one.node) has other rows in \(one.table) than the leader; see `wolfscale verify`")
        }
        if let failure = rota.status?.failure { warnings.append("the last backup failed: \(failure)") }
        warnings += rota.status?.warnings ?? []
        if let failure = rota.status?.proofFailure {
            warnings.append("a backup could not be restored for a trial: \(failure)")
        }
        if raft.leader == nil {
            warnings.append("no leader is known" + (leadership.lastElectionObstacle.map { ": \($0)" } ?? ""))
        }
        return warnings
    }

    var health: Health {
        let raft = consensus.raft
        guard raft.leader != nil else { return .failing(reason: "no leader is known") }
        if let obstacle = flow.obstacle ?? context.logDisk.fault { return .failing(reason: obstacle) }
        if context.isLeftBehind { return .failing(reason: "the log no longer reaches back to what this node has") }
        return served.health
    }

    /// Nil while the database does its job, and the node accepts data.
    var condition: MemberCondition? {
        guard let problem = findProblem() else {
            problemSince = nil
            return nil
        }
        if problemSince?.reason != problem.reason { problemSince = (problem.reason, Date()) }
        return MemberCondition(
            since: (problemSince?.since ?? Date()).formatted(.iso8601), reason: problem.reason,
            action: problem.action,
            advice: problem.advice, full: problem.refusesClients, logStalled: context.logDisk.fault == nil ? nil : true)
    }

    private func findProblem() -> MemberProblem? {
        if flow.obstacle != nil {
            let folder = configuration.node.dataDirectory
            return MemberProblem(
                reason: "the disk of \(folder) is nearly full, so this node accepts no more data",
                action: "waiting for room", advice: "free some space there")
        }
        if database == nil, let fault = context.logDisk.fault { return MemberProblem(stall: fault, leads: false) }
        return served.problem
    }

    // MARK: The cluster

    var clusterStatus: ClusterStatus {
        let raft = consensus.raft
        return ClusterStatus(
            leaderID: raft.leader.flatMap { raft.membership[$0]?.id }, term: raft.term,
            members: raft.membership.members.map(memberStatus), bridge: context.isInBridge ? true : nil,
            primaryID: context.isInBridge ? primaryMember?.id : nil,
            arbiter: raft.membership.arbiter.flatMap { raft.membership[$0]?.id })
    }

    /// The member of a bridge whose site is the primary. A site that holds the lease stays so, whoever leads meanwhile.
    private var primaryMember: Member? {
        let raft = consensus.raft
        return raft.membership.members.first { $0.lease != nil }
            ?? raft.membership.members.first { $0.number == raft.leader && $0.role.hasDatabase }
    }

    func memberStatus(_ member: Member) -> MemberStatus {
        var status = describe(member)
        guard context.isInBridge else {
            if status.state == .offline { status.condition = absence(of: member, status.lastContactMS) }
            return status
        }
        if status.state == .offline { status.condition = silence(of: member, status.lastContactMS) }
        if status.condition != nil, status.state == .active || status.state == .lagging { status.state = .stalled }
        return status
    }

    private func describe(_ member: Member) -> MemberStatus {
        if member.number == identity.number {
            var status = MemberStatus(
                member, state: ownState, matchLSN: consensus.raft.durable, appliedLSN: served.appliedLSN,
                lastContactMS: 0)
            let report = ownReport
            (status.condition, status.rebuild) = (report.condition, report.rebuild)
            (status.copiedAt, status.software) = (report.copiedAt, report.software)
            status.lagSeconds = secondsBehind(report)
            status.writable = site?.bridge.isWritable
            return status
        }
        let progress = consensus.raft.progress(of: member.number)
        let report = context.reports[member.number]
        let contact = context.lastHeard[member.number].map { Consensus.now.duration(since: $0) }
        var status = MemberStatus(
            member, state: state(of: member, progress, report, contact), matchLSN: progress?.match,
            appliedLSN: report?.content.applied, lastContactMS: contact.map { UInt64($0 / .milliseconds(1)) })
        (status.copiedAt, status.software) = (report?.content.copiedAt, report?.content.software)
        if status.state != .offline {
            (status.condition, status.rebuild) = (report?.content.condition, report?.content.rebuild)
            status.lagSeconds = report.flatMap { secondsBehind($0.content) }
            status.writable = report?.content.site?.writable
        }
        return status
    }

    /// What has not arrived there, and what is not applied.
    private func secondsBehind(_ report: PeerReport) -> Double? {
        report.logAgeSeconds.map { max($0, report.lagSeconds ?? 0) }
    }

    private var ownState: MemberState {
        if context.isLeftBehind, served.state != .rebuilding { return .needsProvision }
        return state(ofDatabase: served.state, behind: consensus.raft.committed - served.appliedLSN)
    }

    private func state(
        of member: Member, _ progress: PeerProgress?, _ report: ReceivedReport?, _ contact: Duration?
    ) -> MemberState {
        // Whoever stands by waits for another site's loss, not for its own data.
        let isJoining = member.promoteTo != nil && !consensus.raft.membership.standsBy(member.site)
        guard let report, let contact, contact < .milliseconds(2_500) else {
            return report == nil && isJoining ? .joining : .offline
        }
        if report.content.database == .rebuilding { return .rebuilding }
        if progress?.state == .needsProvision { return .needsProvision }
        if isJoining { return .joining }
        if member.role == .witness { return .active }
        return state(ofDatabase: report.content.database, behind: consensus.raft.committed - report.content.applied)
    }

    private func state(ofDatabase state: ServingState, behind: UInt64) -> MemberState {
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

    /// For a member that does not answer.
    private func absence(of member: Member, _ contactMS: UInt64?) -> MemberCondition {
        let reason = context.network.linkState(of: member.number)?.lastFailure.map { " (\($0))" } ?? ""
        return MemberCondition(
            since: Date(timeIntervalSinceNow: -Double(contactMS ?? 0) / 1_000).formatted(.iso8601),
            reason: "its agent does not answer\(reason)", action: nil,
            advice: adviceOnAbsence(reason))
    }

    private func adviceOnAbsence(_ reason: String) -> String {
        if reason.contains("certificate") {
            let place = reason.contains("this node's certificate") ? "on \(identity.nodeID)" : "there"
            return
                "run `wolfscale cert show` \(place); /usr/share/doc/wolfscale/docs/secure.md says how a host gets a new certificate"
        }
        if consensus.raft.membership.members.count > 2, context.answeringMembers.count == 1 {
            return "run `wolfscale status` there; if that shows a leader, check the network of \(identity.nodeID)"
        }
        return "run `systemctl status wolfscale` there if its host is up, and check the network; "
            + "if the host is lost for good, install a new one with the same name"
    }

    /// What it means that a member's agent does not answer.
    private func silence(of member: Member, _ contactMS: UInt64?) -> MemberCondition {
        let raft = consensus.raft
        let leads = primaryMember.map { $0.number == member.number } ?? (member.role == .voter)
        let since = Date(timeIntervalSinceNow: -Double(contactMS ?? 0) / 1_000).formatted(.iso8601)
        var condition = MemberCondition(
            since: since, reason: "its agent does not answer", action: nil,
            advice: "run `systemctl start wolfscale` there if its host is up")
        guard member.role.hasDatabase else { return condition }
        condition.reason += leads ? ", so nothing new comes from its site" : ", so its site receives nothing"
        // Without a majority, nobody takes over by itself.
        let voters = Set(raft.membership.voters.map(\.number))
        let movesByItself = voters.intersection(context.answeringMembers).count >= raft.membership.quorum
        if leads, !movesByItself, site != nil, let next = raft.membership[identity.number] {
            condition.advice? += "; if the whole site is lost, run `wolfscale switchover --force` on \(next.id)"
        }
        return condition
    }
}

extension [Event] {
    /// The newest first.
    var records: [EventRecord] {
        reversed().sorted { $0.time > $1.time }.map { event in
            EventRecord(
                time: event.time.formatted(Date.ISO8601FormatStyle(includingFractionalSeconds: true)),
                kind: event.kind, message: event.reason, term: event.term, lsn: event.lsn)
        }
    }
}
