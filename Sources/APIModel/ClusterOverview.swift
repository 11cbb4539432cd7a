import ClusterCore

/// What status and the console lead with: a few answers, and what to do about the root cause. It is computed from what
/// the members report, so all agents that reach the same members give the same advice.
public struct ClusterOverview: Sendable, Hashable, Codable {
    /// Where applications can write.
    public var writes: String
    /// What would be lost if the primary died now.
    public var atRisk: String
    /// How long a takeover would take.
    public var takeover: String
    /// The latest moment that a backup can restore.
    public var restorable: String
    /// Up to when the standby sites' rows are checked. Only a bridge has it.
    public var checked: String?
    /// The problem to solve first; nil if there is none.
    @ExplicitJSONNull public var cause: Cause?

    public struct Cause: Sendable, Hashable, Codable {
        /// The `node.id` of the member that has the problem.
        public var member: String
        public var code: ProblemCode?
        public var reason: String
        public var nextStep: String

        enum CodingKeys: String, CodingKey {
            case member, code, reason
            case nextStep = "next_step"
        }
    }

    /// What a member has reported beyond its ``MemberStatus``.
    public struct MemberDetails: Sendable {
        var site: BridgeSiteStatus?
        var lagSeconds: Double?
        var atRiskSeconds: Double?
        var warning: Problem?
        var hasOrphans: Bool
        /// The writes that keep the member's site from taking over automatically.
        var excessiveLoss: String?

        public init(
            site: BridgeSiteStatus? = nil, lagSeconds: Double? = nil, atRiskSeconds: Double? = nil,
            warning: Problem? = nil, hasOrphans: Bool = false, excessiveLoss: String? = nil
        ) {
            (self.site, self.lagSeconds, self.atRiskSeconds) = (site, lagSeconds, atRiskSeconds)
            (self.warning, self.hasOrphans) = (warning, hasOrphans)
            self.excessiveLoss = excessiveLoss
        }
    }

    enum CodingKeys: String, CodingKey {
        case writes, takeover, restorable, checked, cause
        case atRisk = "at_risk"
    }

    /// - Parameters:
    ///   - details: By `node.id`.
    ///   - failoverTime: How long an automatic failover takes without a backlog.
    public init(
        _ cluster: ClusterStatus, details: [String: MemberDetails], backup: BackupStatus?,
        hasBackupDestination: Bool = false, failoverTime: Duration
    ) {
        let answers: any OverviewAnswers =
            cluster.bridge == true
            ? BridgeAnswers(cluster: cluster, details: details, failoverTime: failoverTime)
            : QuorumAnswers(cluster: cluster, details: details, failoverTime: failoverTime)
        (writes, atRisk, takeover) = (answers.writes, answers.atRisk, answers.takeover)
        checked = answers.checked
        restorable = Self.restorable(backup, hasDestination: hasBackupDestination)
        cause = RootCauseFinder(cluster: cluster, details: details, primary: answers.primary?.id).cause
    }

    static func restorable(_ backup: BackupStatus?, hasDestination: Bool) -> String {
        guard let backup else {
            return hasDestination
                ? "Unknown, until a member reports on the backups. `wolfscale backup list` shows those that exist."
                : "Nothing, because no member makes backups (backup.destination)."
        }
        guard let until = backup.restorableUntil else {
            if backup.failure != nil {
                return "Unknown, because backups are failing. `wolfscale backup list` shows those that exist."
            }
            return backup.lastCopy == nil
                ? "Nothing new, until the next full backup is complete. `wolfscale backup list` shows any earlier ones."
                : "Nothing new yet. A full backup is complete, and waits for the log to be archived."
        }
        let failing: String = backup.failure == nil ? "" : " Backups are failing."
        if let obstacle = backup.restoreObstacle {
            return "Not at \(backup.member): \(obstacle). The backups are stored up to \(until)." + failing
        }
        guard backup.proofFailure == nil else {
            return "In doubt, because the last trial restore failed. The backups are stored up to \(until)." + failing
        }
        return "Up to \(until)." + failing
    }
}

/// Chooses the one problem that the others follow from, or that matters most.
private struct RootCauseFinder {
    let cluster: ClusterStatus
    let details: [String: ClusterOverview.MemberDetails]
    let primary: String?

    /// Problems that a member has because of another one, or that end without help.
    private static let symptoms: Set<ProblemCode> = [
        .siteFenced, .logFull, .roleChanging, .awaitingLease, .applierSlow, .catchingUp, .databaseStarting,
    ]

    var cause: ClusterOverview.Cause? {
        // The primary comes first, and a witness last.
        let members: [MemberStatus] = cluster.members.sorted {
            ($0.id == primary ? 0 : 1, $0.role.hasDatabase ? 0 : 1, $0.id)
                < ($1.id == primary ? 0 : 1, $1.role.hasDatabase ? 0 : 1, $1.id)
        }
        let online: [MemberStatus] = members.filter { $0.state != .offline }
        let conditions: [(member: String, problem: MemberHealthProblem)] = members.compactMap { member in
            member.condition.map { (member.id, $0) }
        }
        let isPrimaryTroubled: Bool = conditions.contains { $0.member == primary && !$0.problem.isDifference }
        let causes: [(member: String, problem: MemberHealthProblem)] = conditions.filter { member, problem in
            // Only a comparison of two working sites can settle a difference.
            let waitsForOtherSite: Bool = problem.isDifference && (member == primary || isPrimaryTroubled)
            return !waitsForOtherSite && !(problem.code.map(Self.symptoms.contains) ?? false)
        }
        if let (member, problem) = causes.first(where: { $0.problem.code == .majorityLost }) {
            return cause(problem, at: member)
        }
        // An offline primary site is expected to be replaced automatically, so its own advice names no failover.
        if !online.contains(where: { $0.id == primary }),
            let (member, problem) = causes.first(where: { $0.problem.code == .failoverLossLimit })
        {
            return cause(problem, at: member)
        }
        // Most other steps need a leader.
        let voters: [String] = members.filter(\.role.votes).map(\.id)
        if cluster.leaderID == nil,
            let (member, problem) = causes.first(where: {
                $0.problem.code == .agentOffline && voters.contains($0.member)
            })
        {
            return cause(problem, at: member)
        }
        // A step that a person must take comes before a problem that the agent is working on.
        if let (member, problem) = causes.first(where: { $0.problem.advice != nil }) ?? causes.first ?? conditions.first
        {
            return cause(problem, at: member)
        }
        return online.lazy.compactMap(warning).first
    }

    private func warning(of member: MemberStatus) -> ClusterOverview.Cause? {
        guard let details = details[member.id] else { return nil }
        if details.hasOrphans {
            return ClusterOverview.Cause(
                member: member.id, reason: "it has set aside writes that the primary lacks",
                nextStep: "Run `wolfscale orphans show` on \(member.id), and then apply or discard them.")
        }
        let lost: GaleraNodeStatus? = details.site?.nodes.first { ["unreachable", "non-primary"].contains($0.verdict) }
        if let lost, details.warning?.code != .nodeOutOfService, details.warning?.code != .nodeUnreachable {
            return ClusterOverview.Cause(
                member: member.id, reason: "the Galera node \(lost.label) is \(lost.verdict)",
                nextStep: """
                    Start MariaDB on \(lost.label), or restore its network, unless it is already joining. Its error log \
                    says why it left. If it was down when the cluster was bootstrapped, or its log says Inconsistent, \
                    it needs an SST instead: see \
                    /usr/share/doc/wolfscale/docs/bridge/runbook.md#a-node-was-left-out-of-the-bootstrap.
                    """)
        }
        return details.warning.map { cause(MemberHealthProblem($0, since: ""), at: member.id) }
    }

    private func cause(_ problem: MemberHealthProblem, at member: String) -> ClusterOverview.Cause {
        let step: String =
            if let advice = problem.advice {
                advice.prefix(1).uppercased() + advice.dropFirst().replacing("` there", with: "` on \(member)")
            } else if let action = problem.action {
                "Wait. The agent of \(member) is \(action)"
            } else if problem.code.map(Self.symptoms.contains) == true {
                "Wait a few seconds. If this lasts, read the log of \(member)"
            } else if let explanation = problem.code.flatMap(ProblemExplanation.of) {
                "On \(member): \(explanation.remedyWithManual)"
            } else {
                "Run `wolfscale status` on \(member), and read its agent's log with `journalctl -u wolfscale`"
            }
        return ClusterOverview.Cause(member: member, code: problem.code, reason: problem.reason, nextStep: step + ".")
    }
}

extension GaleraNodeStatus {
    var label: String { name.isEmpty ? endpoint : name }
}
