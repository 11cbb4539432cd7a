import APIModel
import ClusterCore
import Probes
import ReplicatedLog
import Replication

/// Explains in status which operation a site needs, and why that has not finished. (I18)
extension SiteOperations {
    /// A survey fails for a few seconds while the nodes of either site are still joining.
    private static let quietSurveyFailures: Int = 20
    /// An attempt can fail because of DDL or a restart. An error that repeats usually needs an administrator.
    private static let quietAttemptFailures: Int = 3

    /// A problem that takes precedence over those of the site's role.
    var urgentProblem: Problem? { drill.problem ?? resyncProblem }

    /// Replaces the advice for a site that does not follow, if an operation is dealing with it or has failed to.
    func explain(_ problem: Problem) -> Problem {
        let policy: SiteOperationPolicy = runner.policy
        if reload.progress.outcome == .running {
            return Problem(problem.code, reason: problem.reason, action: "loading the other site's data")
        }
        guard case .needsCopy(let need) = site.state, site.chosen != nil else { return problem }
        if policy.facts.running == .adoption {
            return Problem(.awaitingAdoption, reason: "this site is being adopted", action: adoption.progress.step)
        }
        if policy.facts.hasTransferFailed, let failure = reload.progress.failure {
            return Problem(
                .needsCopy, reason: "the other site's data could not be loaded: \(failure)",
                advice: adviceToRepeat(reload.command == "reload" ? .reload : .resync))
        }
        if policy.transferObstacle == nil, let failure = automatic.failure(of: .load) {
            return Problem(.needsCopy, reason: "this site cannot be loaded yet: \(failure.replacing("\n", with: " "))")
        }
        // Without advice here, status names what keeps the other site from being the primary.
        if !cluster.isLeader, case .answers(let id, let state) = policy.facts.primary, state != .primary {
            return Problem(
                problem.code, reason: problem.reason, action: "waiting until the site of \(id) is the primary")
        }
        guard site.awaitsAdoption else { return problem }
        let reason: String = automatic.failure(of: .adopt) ?? adoption.progress.failure ?? need.description
        return Problem(
            .awaitingAdoption, reason: reason.replacing("\n", with: " "),
            advice: RepairAdvice.adopt.text(for: identity.nodeID))
    }

    var resyncProblem: Problem? {
        let policy: SiteOperationPolicy = runner.policy
        let facts: SiteFacts = policy.facts
        guard facts.hasUsableNode, facts.isReadyForResync || site.state.isRunning else { return nil }
        if !facts.needsResync, facts.hasLeftoverOrphans, !cluster.isLeader {
            return Problem(
                .diverged, reason: "this site cannot undo its orphans",
                advice: RepairAdvice.resync.text(for: identity.nodeID))
        }
        if facts.hasLeftoverOrphans, cluster.isLeader, let other = cluster.succession.nextSite {
            let reason: String = "this site cannot undo its orphans, and can be resynchronised only as a standby"
            let move: String = "run `wolfscale switchover \(other.id)`"
            guard cluster.recentReport(of: other.number) == nil else {
                return Problem(.diverged, reason: reason, advice: move)
            }
            return Problem(
                .diverged, reason: "\(reason), but \(other.id) does not answer",
                advice: "start it, or restore the link; then \(move)")
        }
        if runner.cannotBeCompared {
            return Problem(
                .needsResync, reason: "this site must be compared with the primary site, whose agent does not answer",
                action: "waiting for that agent",
                advice:
                    "start it, or restore the link; if that site is lost, run `wolfscale failover` on \(identity.nodeID)"
            )
        }
        guard let reason = reasonToResync(facts) else { return nil }
        if site.isSource {
            return Problem(
                .needsResync, reason: reason + ". It takes writes, but ships none yet",
                action: "waiting for the standby site to resynchronise", advice: adviceForStandby)
        }
        if cluster.isLeader, !hasNoSiteToFollow(policy) { return nil }
        let (action, advice): (String?, String?) = nextStepToResync(policy)
        return Problem(.needsResync, reason: reason + (lastingFailure(policy) ?? ""), action: action, advice: advice)
    }

    /// What to do if no other site would be resynchronised automatically; otherwise nil.
    private var adviceForStandby: String? {
        let others: [Member] = cluster.otherSites
        guard others.allSatisfy({ cluster.isDelayed($0) || $0.galera?.awaitsAdoption == true }),
            let other = others.first(where: { $0.galera?.awaitsAdoption == true })
        else { return nil }
        return "run `wolfscale bridge resync` on \(other.id), which can no longer be adopted without a comparison"
    }

    private func reasonToResync(_ facts: SiteFacts) -> String? {
        if facts.needsResync, let unproven = continuity.unproven {
            return "this site may differ from the others: \(unproven.reason)"
        }
        if facts.needsResync, let primary = cluster.sourceSite, let reason = primary.galera?.unproven {
            return "the site of \(primary.id) may differ from this one: \(reason)"
        }
        return facts.unfinishedResync != nil && !site.state.isRunning
            ? "this site is being compared with the primary site" : nil
    }

    private func adviceToRepeat(_ repair: RepairAdvice) -> String {
        repair.text(for: identity.nodeID)
            + ". The error logs of the nodes and `journalctl -u wolfscale` at both sites have the details"
    }

    /// The sentence that ends the reason, if the agent has given up or keeps failing.
    private func lastingFailure(_ policy: SiteOperationPolicy) -> String? {
        guard policy.transferObstacle == nil else { return nil }
        let failure: String? =
            if reload.progress.outcome == .running {
                reload.progress.consecutiveFailures >= Self.quietAttemptFailures ? reload.progress.failure : nil
            } else if policy.facts.hasTransferFailed {
                reload.progress.failure
            } else {
                automatic.failure(of: .resync, attempts: Self.quietSurveyFailures)
            }
        return failure.map { ". It cannot be resynchronised: \($0)" }
    }

    /// Whether all sites wait to be compared with a primary site. A leader that is not being resynchronised takes over.
    private func hasNoSiteToFollow(_ policy: SiteOperationPolicy) -> Bool {
        let isStuckLeader: Bool = policy.facts.authority == .elected && policy.facts.running != nil
        return (isStuckLeader || cluster.leaderMember?.isWitness == true) && cluster.doOtherSitesNeedCopies
            && policy.facts.isWholeButUncompared
    }

    private func nextStepToResync(_ policy: SiteOperationPolicy) -> (action: String?, advice: String?) {
        let id: String = identity.nodeID
        let isRunning: Bool = reload.progress.outcome == .running
        if isRunning, policy.continuation == .proceed {
            if lastingFailure(policy) != nil { return ("trying again", adviceToRepeat(.resync)) }
            return ("resynchronising" + (reload.progress.failure.map { " again, after: \($0)" } ?? ""), nil)
        }
        if policy.facts.delay == .held || policy.facts.delay == .scheduled && !isRunning {
            return (
                "keeping its older data, because \(id) is \(policy.facts.delay == .held ? "held" : "delayed")",
                "run `wolfscale delay suspend` on \(id) when you no longer need that data. The site is then "
                    + "resynchronised; run `wolfscale delay resume` afterwards"
            )
        }
        if hasNoSiteToFollow(policy) {
            return (
                "waiting, because no site can take over as it is",
                "choose the site whose data you keep. For this one, stop the other sites' agents, and run "
                    + "`wolfscale failover` on \(id)"
            )
        }
        if let obstacle = policy.sourceObstacle { return ("waiting, because \(obstacle)", nil) }
        if lastingFailure(policy) != nil { return (nil, adviceToRepeat(.resync)) }
        if case let tables = policy.facts.tablesInDoubtAtPrimary, !tables.isEmpty {
            return (
                "postponing the resynchronisation, because the primary site may have wrong rows",
                "save \(SiteDifferences.list(tables)) from a node of \(id) with mariadb-dump, because that site may have "
                    + "the only good copy of some rows. Then \(RepairAdvice.resync.text(for: id)), which replaces "
                    + "that site's rows with the primary site's. Finally, copy any rows that production needs from the "
                    + "dump to the primary site"
            )
        }
        guard policy.facts.isPaused else { return ("preparing to resynchronise", nil) }
        return (
            "waiting, because repairs are paused", "run `wolfscale resume`, or \(RepairAdvice.resync.text(for: id))"
        )
    }
}
