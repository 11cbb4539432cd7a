import APIModel
import ClusterCore
import Config
import Jobs
import Logging
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication
import Verification
import WANLink

/// Runs `wolfscale switchover` on a bridge, planned or forced. ``SiteSwitchoverPolicy`` decides whether the primary site may move,
/// and how. This type uses only consensus and the ``BridgeRoleMachine`` state machine, never SQL.
@NodeLoop
final class SiteSwitchover: GaleraSiteComponent {
    private let leadership: LeadershipCoordinator
    private let monitor: SiteMonitor
    private let runner: SiteOperationRunner
    private let drill: SiteDrill
    private let verification: CrossSiteDataCheck

    private static let catchUpTimeMax = Duration.seconds(10)
    /// A switchover waits until the target is at most this many entries behind, or for ``catchUpTimeMax``.
    private static let backlogGoal: UInt64 = 200

    init(
        _ leadership: LeadershipCoordinator, _ monitor: SiteMonitor, _ runner: SiteOperationRunner, _ drill: SiteDrill,
        _ verification: CrossSiteDataCheck
    ) {
        self.verification = verification
        self.runner = runner
        self.drill = drill
        self.leadership = leadership
        self.monitor = monitor
    }

    var site: GaleraSite { monitor.site }
    private var state: BridgeRoleState { site.state }

    /// Whether another member leads, and answers. An agent without a vote is not told when the leader steps down.
    private var hasLeaderToAsk: Bool {
        guard let report = cluster.leader.flatMap(cluster.recentReport) else { return false }
        return report.database != .fencing || cluster.leaderKnownUntil.map { clock.now < $0 } == true
    }

    /// Why a member of the Galera cluster cannot be fenced; nil if all can.
    private var fencingObstacle: String? {
        site.discovery.unreachableMembers.first
            ?? site.native.channelsFromOtherSites.first(where: \.isRunning).map {
                "\($0) would keep running beside the bridge; \($0.removalAdvice)"
            }
    }

    /// - Returns: Nil if the request must be forwarded to the leader.
    func run(_ request: SwitchoverRequest) async throws(AdministrationError) -> SwitchoverResult? {
        if request.raiseCounters == true, request.force == true, request.dryRun != true, try isOwn(request) {
            site.counters.request()
        }
        guard state == .drilling, request.force == true, try isOwn(request)
        else { return try await move(request) }
        var preview: SwitchoverRequest = request
        preview.dryRun = true
        if let result = try await move(preview) {
            if request.dryRun == true { return result }
            try await drill.yieldToTakeover(catchesUp: false)
        } else if cluster.leader.flatMap(cluster.recentReport)?.site?.trouble != nil {
            // The primary site's agent answers, and hands over only to a site that replicates.
            if request.dryRun == true {
                return SwitchoverResult(leaderID: identity.nodeID, term: cluster.term, risk: Self.drillRisk)
            }
            try await drill.yieldToTakeover(catchesUp: true)
        }
        return try await move(request)
    }

    private static let drillRisk: String =
        "This ends the drill, and discards its writes. What the primary site wrote last may not be in the log. It will be "
        + "missing here, and is exported when that site comes back."

    private func move(_ request: SwitchoverRequest) async throws(AdministrationError) -> SwitchoverResult? {
        guard !cluster.otherSites.isEmpty || !cluster.isLeader else {
            throw .refused(reason: "there is no other site to move the writes to; `wolfscale status` lists the sites")
        }
        let named: Member? = try namedTarget(of: request)
        await cluster.awaitFirstReports()
        let unnoticedNeed: CopyNeed? = request.force == true ? try await unnoticedNeed() : nil
        let leads = cluster.leadsForOwnSite && !runner.needsForcedTakeover
        if !leads, !runner.needsForcedTakeover, hasLeaderToAsk { return nil }
        let isForced = request.force == true
        let target = try moveTarget(named, leads: leads, isForced: isForced)
        if target.number == identity.number ? applyDelay.isInForce : cluster.isDelayed(target) {
            throw .refused(reason: target.delayObstacle)
        }
        var move = siteMove(to: target, leads: leads)
        if let unnoticedNeed, target.number == identity.number, case .ready = move.target {
            move.target = .troubled(reason: unnoticedNeed.description)
        }
        if isForced, move.source == .running, move.target == .silent {
            throw .refused(
                reason: "the site of \(move.from) is the primary already, and takes writes; nothing has to move")
        }
        if isForced, leads, state.serving == .promoting, move.target == .silent {
            throw .refused(
                reason: "the site of \(move.from) is taking over already; follow that with `wolfscale status --watch`")
        }
        let decision = isForced ? move.forced : move.planned
        switch decision {
        case .refuse(let reason): throw .refused(reason: reason)
        case .takeOver: return try takeOver(from: move.from, dryRun: request.dryRun == true)
        case .drain, .abandon: break
        }
        let isAbandoned = decision == .abandon
        if !isAbandoned { try await awaitReadiness(of: target, requiresHealth: move.source == .running) }
        if !isForced, request.acceptDifferences != true { try await requireEqualData(at: target) }
        if request.dryRun == true {
            return SwitchoverResult(
                leaderID: target.id, term: cluster.term,
                risk: isAbandoned
                    ? "What was written last at the site of \(move.from) may not be in the log. It will be missing at the site of "
                        + "\(target.id), and is exported when the old site comes back." + wrongDataRisk(at: target)
                    : nil)
        }
        return try await leadership.move(to: target.number, abandoning: isAbandoned)
    }

    /// Why this site's data is not complete. An agent that has had no leader since it started has not checked that yet.
    private func unnoticedNeed() async throws(AdministrationError) -> CopyNeed? {
        if site.awaitsAdoption { return .notAdopted }
        guard !cluster.isLeader, !state.isRunning, let node = site.chosen else { return nil }
        let facts: SiteFacts = runner.policy.facts
        switch facts.running {
        case .drill?, .reload(.optional)?, .resync(.optional)?, .resync(.required)?: return nil
        case .reload?, .resync?, .adoption?, nil: if facts.unfinishedResync == .required { return nil }
        }
        do { return try await node.connection.hasReloadMarker() ? .partlyLoaded : nil } catch {
            throw .unavailable(reason: "cannot check this site's data on \(node.name): \(error)", retryAfterSeconds: 1)
        }
    }

    /// The site that the request names. Without a name, a request that a standby site has forwarded is for that site.
    private func namedTarget(of request: SwitchoverRequest) throws(AdministrationError) -> Member? {
        guard let name = request.site ?? request.to else {
            return request.origin.flatMap { cluster.membership[id: $0] }.flatMap { $0.galera == nil ? nil : $0 }
        }
        guard let member = cluster.membership.agent(named: name) else {
            throw .notFound(reason: "there is no site \(name); `wolfscale status` lists the sites")
        }
        return member
    }

    private func isOwn(_ request: SwitchoverRequest) throws(AdministrationError) -> Bool {
        try [nil, identity.number].contains(namedTarget(of: request)?.number)
    }

    private func moveTarget(_ named: Member?, leads: Bool, isForced: Bool) throws(AdministrationError) -> Member {
        guard let target = named ?? (leads ? cluster.succession.nextSite : cluster.membership[identity.number]) else {
            throw .refused(reason: "there is no other site to switch over to; `wolfscale status` lists the sites")
        }
        guard target.galera != nil else {
            throw .refused(
                reason:
                    """
                    \(target.id) has no Galera cluster, so it cannot become the primary; name the agent of a site \
                    from `wolfscale status`
                    """)
        }
        let isOwn = target.number == identity.number
        if leads, isOwn {
            let other =
                cluster.succession.nextSite.map {
                    ". To move to the other site, run `wolfscale switchover \($0.id)`"
                } ?? ""
            throw .refused(reason: "the site of \(target.id) is the primary already" + other)
        }
        if !leads, !isOwn, isForced {
            throw .refused(
                reason:
                    "the primary site does not answer, so \(target.id) must take over itself: run `wolfscale failover` there, which can lose unshipped writes"
            )
        }
        return target
    }

    private func siteMove(to target: Member, leads: Bool) -> SiteSwitchoverPolicy {
        SiteSwitchoverPolicy(
            source: leads ? asSource : .silent,
            target: target.number == identity.number ? asTarget : targetSite(target),
            from: leads ? identity.nodeID : cluster.sourceSite?.id ?? "the leader", to: target.id)
    }

    /// This site's condition as the primary that gives up the writes.
    private var asSource: SiteSwitchoverPolicy.PrimarySiteCondition {
        if cluster.resumingPrimary != nil { return .busy(state: "changing its agent") }
        switch state {
        case .needsCopy: return .closed
        case .diverged where runner.policy.facts.hasLeftoverOrphans: return .closed

        case .sourcing where continuity.unproven != nil:
            return .troubled(reason: "the other site has yet to be resynchronised with it")
        case .sourcing(.running, _) where monitor.problem == nil:
            return fencingObstacle.map { .troubled(reason: $0) } ?? .running
        case .waiting, .following, .promoting, .sourcing, .draining, .fenced, .diverged, .drilling, .stopped:
            guard let problem = monitor.problem else { return .busy(state: state.name) }
            // The monitor may not have noticed yet that the promotion is over.
            let isOver: Bool = problem.code == .roleChanging && state.isRunning
            return isOver ? .busy(state: "finishing its promotion") : .troubled(reason: problem.reason)
        }
    }

    /// This site's condition as the target of a takeover while no leader answers.
    private var asTarget: SiteSwitchoverPolicy.TargetSiteCondition {
        let policy: SiteOperationPolicy = runner.policy
        if case .refuse(let reason) = policy.decide(.takeOver) { return .troubled(reason: reason) }
        return switch state {
        case .needsCopy where policy.facts.isWholeButUncompared, .drilling: .ready(behind: 0)
        case .needsCopy(let need): .troubled(reason: site.named(need.description))
        case .stopped: .troubled(reason: "its agent is stopping")
        // A faulted or diverged site can be repaired only under a leader, so it must be allowed to take over.
        case .waiting, .following, .promoting, .sourcing, .draining, .fenced, .diverged:
            site.chosen == nil ? .troubled(reason: site.named(site.choice.reason)) : .ready(behind: 0)
        }
    }

    private func targetSite(_ member: Member) -> SiteSwitchoverPolicy.TargetSiteCondition {
        guard let report = cluster.recentReport(of: member.number) else { return .silent }
        guard report.database == .replica else {
            return .troubled(
                reason: (report.site?.trouble ?? "it is \(report.database)") + ". `wolfscale status` says what to do")
        }
        return .ready(behind: cluster.last - position(of: member))
    }

    /// Writes pause until the target has applied the rest. So a move starts only if the target applies the present backlog
    /// within seconds. (I9)
    ///
    /// - Parameter requiresHealth: Refuses a target with an alarm, such as a filter: its data may differ.
    private func awaitReadiness(of target: Member, requiresHealth: Bool) async throws(AdministrationError) {
        let goal = cluster.committed
        func obstacle() -> String? {
            if position(of: target) < goal {
                return "writes would pause for too long: \(target.id) has not applied its backlog within "
                    + "\(Self.catchUpTimeMax.components.seconds) s. Try again when `wolfscale status` shows a smaller lag"
            }
            guard requiresHealth, let trouble = cluster.reports[target.number]?.content.site?.trouble else {
                return nil
            }
            return "the site of \(target.id) is not ready: \(trouble). `wolfscale status` says what to do"
        }
        do {
            try await clock.wait(upTo: Self.catchUpTimeMax, pollingEvery: .milliseconds(50)) {
                obstacle() == nil && cluster.last - position(of: target) <= Self.backlogGoal
            }
        } catch {
            throw .refused(reason: "the request was cancelled before the switchover began; run the command again")
        }
        if let reason = obstacle() { throw .refused(reason: reason) }
    }

    /// Refuses a target whose data is known to differ. It waits a moment for the verdict on a suspect table. (I27)
    private func requireEqualData(at target: Member) async throws(AdministrationError) {
        var suspect: String? { cluster.reports[target.number]?.content.site?.rows?.suspects.first }
        try await administer {
            _ = try await clock.wait(upTo: Self.catchUpTimeMax, pollingEvery: .milliseconds(50)) { suspect == nil }
        }
        guard let table = differingTables(at: target) ?? suspect else { return }
        let verb: String = differingTables(at: target) == nil ? "may differ" : "differs"
        throw .refused(
            reason:
                "the site of \(target.id) \(verb) from the primary site in \(table), so nothing was moved. `wolfscale status` "
                + "shows what to do. To promote the site with its data as it is, add --accept-differences")
    }

    /// The tables in which a site is known to differ, for a message; nil if there are none.
    private func differingTables(at member: Member) -> String? {
        let tables: [String] =
            if member.number == identity.number {
                site.memory.differences?.known.map(\.table) ?? []
            } else if let rows = cluster.reports[member.number]?.content.site?.rows {
                rows.differences.map(\.table)
            } else {
                // An earlier release keeps no record of its own.
                verification.status.differences.filter { $0.node == member.id }.map(\.table)
            }
        return tables.isEmpty ? nil : SiteDifferences.list(tables)
    }

    private func wrongDataRisk(at member: Member) -> String {
        differingTables(at: member).map {
            "\nThe site of \(member.id) is known to differ from the primary site in \($0.escapingControlCharacters())."
        } ?? ""
    }

    /// The last entry that the member's agent has stored, and its site has applied.
    private func position(of member: Member) -> LSN {
        let applied = cluster.reports[member.number]?.content.applied ?? .zero
        return min(cluster.progress(of: member.number)?.match ?? .zero, applied)
    }

    /// Makes this node the only voter, because the primary site is lost. When that site returns, the newer term fences
    /// it, and it exports the writes that this log lacks as orphans.
    private func takeOver(from other: String, dryRun: Bool) throws(AdministrationError) -> SwitchoverResult {
        guard let own = cluster.membership[identity.number] else {
            throw .refused(reason: "this node is not a member of the bridge; run `wolfscale join HOST:PORT` first")
        }
        guard cluster.divergedAt == nil else {
            throw .refused(
                reason:
                    "this site has none of the writes that \(other) accepted since its forced failover. To take over without "
                    + "them, restart this agent and run the command again")
        }
        if let ahead = cluster.memberAhead(among: cluster.otherSites.filter { $0 != cluster.sourceSite }) {
            throw .refused(
                reason:
                    "\(ahead.id) has writes that this site lacks: run `wolfscale failover` there, or stop its agent"
            )
        }
        if dryRun {
            let contact = cluster.sourceSite.flatMap { cluster.timeSinceContact(with: $0.number) }
            let heard =
                contact.map { "last seen \(Int($0 / .seconds(1))) s ago" }
                ?? "not seen since this agent started"
            let trouble = state.trouble.map {
                "\nThis site takes no writes until `wolfscale repair` has succeeded there: \(site.named($0).escapingControlCharacters())"
            }
            return SwitchoverResult(
                leaderID: identity.nodeID, term: cluster.term.forced(by: identity.number),
                risk: "This makes the site of \(identity.nodeID) the primary without asking \(other), \(heard).\n"
                    + "What that site wrote\(lastReceived) will be missing here, and so will any writes that it still takes. "
                    + "They are saved as orphans when it comes back."
                    + (site.lossLimit.excessiveLoss.map { "\nThis site will lack \($0)." } ?? "")
                    + (needsRepair ? trouble ?? "" : "") + (mayDiffer ? Self.differenceRisk : "")
                    + wrongDataRisk(at: own)
                    + (applyDelay.gap != nil && runner.policy.facts.running == nil ? Self.gapRisk : "")
                    + (state == .drilling
                        ? "\nThis ends the drill. Its writes are discarded before this site takes any others." : ""))
        }
        let membership = cluster.membership.takenOver(by: own)
        history.record("switchover", "failover: this site takes over without what \(other) wrote\(lastReceived)")
        logger.critical(
            """
            this site takes the writes by force: what only the other one has is missing here until you bring it \
            over. When that site is back, run `wolfscale orphans show` there
            """,
            metadata: ["last": "\(cluster.last)", "committed": "\(cluster.committed)"])
        do {
            try consensus.forceMembership(membership)
        } catch { throw .unavailable(reason: "\(error)", retryAfterSeconds: 1) }
        return SwitchoverResult(leaderID: identity.nodeID, term: cluster.term)
    }

    /// Where this agent's copy of the primary site's writes ends, such as " after GTID 1-101-7 (2027-01-04T17:42:16Z)".
    private var lastReceived: String {
        let (position, time): (GTIDPosition, String?) = cluster.log.lastTransaction
        guard let gtid = cluster.sourceSite?.galera.flatMap({ position[$0.domain] }) else { return " last" }
        return " after GTID \(gtid)" + (time.map { " (shipped by \($0))" } ?? "")
    }

    private var mayDiffer: Bool { state.serving == .provisioning || cluster.sourceSite?.galera?.unproven != nil }
    private static let gapRisk: String =
        "\nThis site lacks the writes that a crash of the primary site kept out of the log. It applies the later ones "
        + "nevertheless, and stops at one that needs a missing row; `wolfscale status` then has the steps."
    private static let differenceRisk: String =
        "\nThe sites may differ, because a resynchronisation is due or has not finished. If a crash has made that necessary, "
        + "this site may also lack all writes since that crash. See `wolfscale orphans list` at both sites afterwards."

    private var needsRepair: Bool { [.diverged, .faulted].contains(state.serving) }
}
