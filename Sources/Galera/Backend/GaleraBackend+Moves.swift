import APIModel
import ClusterCore
import Foundation
import Logging
import NIOCore
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication

/// `wolfscale switchover` on a bridge: the writes move to another site. ``SiteMove`` decides whether, and how.
extension GaleraBackend {
    /// - Returns: nil when the leader has to be asked.
    package func switchover(_ request: SwitchoverRequest) async throws(AdministrationError) -> SwitchoverResult? {
        var request = request
        // A bridge has one agent at each site.
        if let site = request.site {
            guard let member = cluster.membership.members.first(where: { $0.site == site }) else {
                throw .notFound(reason: "no member has node.site = \"\(site)\"")
            }
            request.to = member.id
        }
        await cluster.awaitFirstReports()
        let leads = cluster.isLeader
        if !leads, let leader = cluster.leader, cluster.recentReport(of: leader) != nil { return nil }
        let isForced = request.force == true
        let target = try moveTarget(request.to, leads: leads, isForced: isForced)
        let move = siteMove(to: target)
        if isForced, move.source == .running, move.target == .silent {
            throw .refused(
                reason: "the site of \(move.from) is the primary already, and takes writes; nothing has to move")
        }
        let decision = isForced ? move.forced : move.planned
        switch decision {
        case .refuse(let reason): throw .refused(reason: reason)
        case .takeOver: return try takeOver(from: move.from, dryRun: request.dryRun == true)
        case .drain, .abandon: break
        }
        let isAbandoned = decision == .abandon
        if !isAbandoned { try await awaitReadiness(of: target, requiresHealth: move.source == .running) }
        if request.dryRun == true {
            return SwitchoverResult(
                leaderID: target.id, term: cluster.term,
                risk: isAbandoned
                    ? "What was written last at the site of \(move.from) may not be in the log. It will be missing at the site of "
                        + "\(target.id), and is exported when the old site comes back." : nil)
        }
        return try await leadership.move(to: target.number, abandoning: isAbandoned)
    }

    private func moveTarget(_ id: String?, leads: Bool, isForced: Bool) throws(AdministrationError) -> Member {
        let membership = cluster.membership
        let own = membership[identity.number]
        guard let target = id.map({ membership[id: $0] }) ?? (leads ? cluster.succession.nextSite : own) else {
            throw id.map { .notFound(reason: "there is no member \($0)") } ?? .refused(reason: "there is no other site")
        }
        guard target.role.hasDatabase else { throw .refused(reason: "\(target.id) has no Galera cluster") }
        let isOwn = target.number == identity.number
        if leads, isOwn {
            let other =
                cluster.succession.nextSite.map {
                    ". To move to the other site, run `wolfscale switchover --to \($0.id)`"
                } ?? ""
            throw .refused(reason: "\(target.id) leads already" + other)
        }
        if !leads, !isOwn, isForced {
            throw .refused(
                reason: "nobody leads, so \(target.id) must be told itself: run `wolfscale switchover --force` there")
        }
        return target
    }

    /// As this node sees it now.
    private func siteMove(to target: Member) -> SiteMove {
        if cluster.isLeader {
            return SiteMove(
                source: bridge.asSource, target: targetSite(target), from: identity.nodeID, to: target.id)
        }
        // Nobody who leads answers.
        let from = cluster.sourceSite
        let isOwn = target.number == identity.number
        return SiteMove(
            source: .silent, target: isOwn ? bridge.asTarget : targetSite(target),
            from: from?.id ?? "the leader",
            to: target.id)
    }

    /// Writes pause until the target has applied the rest. So a move starts only if the target applies the present backlog
    /// within seconds. (I9)
    ///
    /// - Parameter requiresHealth: Refuses a target with an alarm, such as a filter: its data may differ.
    private func awaitReadiness(of target: Member, requiresHealth: Bool) async throws(AdministrationError) {
        let goal = cluster.committed
        let deadline = ContinuousClock.now + Self.catchUpTimeMax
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
        while obstacle() != nil || cluster.last - position(of: target) > 200, ContinuousClock.now < deadline {
            do { try await Task.sleep(for: .milliseconds(50)) } catch {
                throw .refused(reason: "the request was cancelled")
            }
        }
        if let reason = obstacle() { throw .refused(reason: reason) }
    }

    private static let catchUpTimeMax = Duration.seconds(10)

    /// The last entry that the member's agent has stored, and its site has applied.
    private func position(of member: Member) -> LSN {
        let applied = cluster.reports[member.number]?.content.applied ?? .zero
        return min(cluster.progress(of: member.number)?.match ?? .zero, applied)
    }

    private func targetSite(_ member: Member) -> SiteMove.Target {
        guard let report = cluster.recentReport(of: member.number) else { return .silent }
        guard report.database == .replica else {
            return .troubled(
                reason: (report.site?.trouble ?? "it is \(report.database)") + ". `wolfscale status` says what to do")
        }
        return .ready(behind: cluster.last - position(of: member))
    }

    /// Makes this node the cluster by itself: the other site is lost. What it confirmed and this log has not is lost with it, or will be
    /// exported there as orphans. It is fenced by the later term when it comes back.
    private func takeOver(from other: String, dryRun: Bool) throws(AdministrationError) -> SwitchoverResult {
        guard let own = cluster.membership[identity.number] else { throw .refused(reason: "this node is not a member") }
        guard cluster.divergedAt == nil else {
            throw .refused(
                reason:
                    "this site has none of the writes that \(other) accepted since its forced failover. To take over without "
                    + "them, restart this agent and run the command again")
        }
        if let ahead = cluster.memberAhead(among: cluster.otherSites.filter { $0 != cluster.sourceSite }) {
            throw .refused(
                reason:
                    "\(ahead.id) has writes that this site lacks: run `wolfscale switchover --force` there, or stop its agent"
            )
        }
        if dryRun {
            let contact = cluster.sourceSite.flatMap { cluster.lastHeard[$0.number] }.map {
                clock.now.duration(since: $0)
            }
            let heard =
                contact.map { "last heard of \(Int($0 / .seconds(1))) s ago" }
                ?? "not heard of since this agent started"
            let trouble = bridge.bridge.state.trouble.map {
                "\nThis site takes no writes until you fix this (`wolfscale status` has the steps): \(bridge.named($0))"
            }
            return SwitchoverResult(
                leaderID: identity.nodeID, term: cluster.term.nextEra,
                risk: "This makes the site of \(identity.nodeID) the primary without asking \(other), \(heard).\n"
                    + "What that site wrote after LSN \(cluster.committed) is not here: it will be missing, and is exported there as "
                    + "orphans when it comes back. Writes that clients still make there now belong to it."
                    + (needsRepair ? trouble ?? "" : ""))
        }
        let membership = cluster.membership.takenOver(by: own)
        history.record("switchover", "forced: this node alone is the cluster from now on, after LSN \(cluster.last)")
        logger.critical(
            "this site takes the writes by force: what only the other one has is missing here until you bring it over",
            metadata: ["last": "\(cluster.last)", "committed": "\(cluster.committed)"])
        do {
            try consensus.forceMembership(membership)
        } catch { throw .unavailable(reason: "\(error)", retryAfterSeconds: 1) }
        return SwitchoverResult(leaderID: identity.nodeID, term: cluster.term)
    }

    private var needsRepair: Bool { [.diverged, .faulted].contains(state) }

    // MARK: Who votes

    /// Two voters give no automatic failover, and the loss of either one fences the primary site.
    var voteWarning: String? {
        let membership = cluster.membership
        let isSettled = membership.members.allSatisfy { $0.voteIsLent != true && $0.promoteTo == nil }
        guard membership.voters.count == 2, isSettled, let leader = cluster.leader,
            let standby = membership.members.first(where: { $0.role.hasDatabase && $0.number != leader })
        else { return nil }
        guard membership.voters.contains(where: { $0.role == .witness }) else {
            return
                "two agents vote without a witness, so a link failure fences the primary site. Add a witness, or run "
                + "`wolfscale members role \(standby.id) learner`"
        }
        return "\(standby.id) has no vote, so its site cannot take over automatically. Run "
            + "`wolfscale members role \(standby.id) voter`"
    }

    /// Without a witness the other site's agent gets its vote at the last moment, so that its loss never stops the log.
    package func handOver(to wanted: NodeNumber?) {
        guard let target = wanted ?? cluster.succession.nextSite?.number else {
            bridge.handle(.handOverFailed(reason: "there is no other site"))
            return leadership.transferEnded(.noCandidate)
        }
        switching = Task {
            do {
                if bridge.isHandingOver, !bridge.bridge.isAbandoned, let released = bridge.lease.released() {
                    do { try await consensus.members.change(to: released) } catch {
                        logger.warning(
                            "cannot release the lease, so the next site waits until it expires",
                            metadata: ["error": "\(error)"])
                    }
                }
                let membership = cluster.membership
                if var member = membership[target], member.role == .learner {
                    member.role = .voter
                    member.promoteTo = nil
                    member.voteIsLent = true
                    try await consensus.members.change(to: membership.setting(member))
                }
                consensus.transferLeadership(to: target)
            } catch {
                bridge.handle(.handOverFailed(reason: "the other site got no vote: \(error)"))
                leadership.transferEnded(.noCandidate)
            }
        }
    }

    /// Takes the other site's vote away again after a switchover, or after one that failed. Called now and then by the leader.
    func settleVotes() {
        guard !bridge.isHandingOver, !leadership.isSwitchingOver, cluster.isLeader, cluster.noOpCommitted,
            cluster.transferTarget == nil,
            var own = cluster.membership[identity.number],
            var other = cluster.membership.voters.first(where: {
                $0.number != identity.number && $0.role == .voter && ($0.voteIsLent == true || own.voteIsLent == true)
            })
        else { return }
        own.voteIsLent = nil
        other.role = .learner
        other.promoteTo = nil
        other.voteIsLent = nil
        do {
            _ = try consensus.propose(cluster.membership.setting(other).setting(own))
            logger.notice("this site now decides alone which site is the primary", metadata: ["id": "\(other.id)"])
        } catch { logger.debug("the other site keeps its vote for now", metadata: ["reason": "\(error)"]) }
    }
}

extension Membership {
    /// `own` votes alone. With a witness, the others vote again once they have caught up.
    func takenOver(by own: Member) -> Membership {
        let hasWitness = members.contains { ($0.promoteTo ?? $0.role) == .witness }
        return Membership(
            members.map { member in
                var member = member
                let isOwn = member.number == own.number
                let role = member.promoteTo ?? member.role
                member.role = isOwn ? .voter : .learner
                member.promoteTo = isOwn || !hasWitness ? nil : role.hasDatabase ? .voter : role
                member.voteIsLent = nil
                return member
            })
    }
}

extension BridgeDriver {
    /// As the site that takes the writes.
    fileprivate var asSource: SiteMove.Source {
        switch bridge.state {
        case .needsCopy: return .closed
        case .sourcing(.running, _) where problem == nil:
            return site.unreachableMembers.first.map { .troubled(reason: $0) } ?? .running
        case .waiting, .following, .promoting, .sourcing, .draining, .fenced, .diverged, .stopped:
            return problem.map { .troubled(reason: $0.reason) } ?? .busy(state: bridge.state.name)
        }
    }

    /// As the one that is to take them although nobody leads.
    fileprivate var asTarget: SiteMove.Target {
        switch bridge.state {
        case .needsCopy(let reason): .troubled(reason: named(reason))
        case .stopped: .troubled(reason: "its agent is stopping")
        // A faulted or diverged site can be repaired only with a leader, so it must be able to become that itself.
        case .waiting, .following, .promoting, .sourcing, .draining, .fenced, .diverged:
            site.choice.id == nil ? .troubled(reason: named(site.choice.reason)) : .ready(behind: 0)
        }
    }
}
