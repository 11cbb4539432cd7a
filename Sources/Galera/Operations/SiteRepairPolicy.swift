import APIModel
import ClusterCore

/// Chooses the cheapest safe way to make a site right, for `wolfscale repair`. It performs no I/O. (Decision 80)
///
/// A site whose nodes, settings or channels need an administrator gets no action. Its problem has the advice.
struct SiteRepairPolicy {
    let facts: SiteFacts
    let problem: Problem?
    var hasPendingOrphans: Bool = false
    /// Whether the site's own writes are an administrator's corrections for a stopped applier.
    var hasCorrections: Bool = false
    var differingTables: [String] = []
    /// The standby site whose resynchronisation would let this primary site ship again, after it has lost binlogs.
    var standbyForGap: String?
    var lagSeconds: Double = 0
    /// The step of the running operation.
    var progress: String = ""

    /// A comparison needs a standby site that is at most a few seconds behind.
    private static let lagSecondsMax: Double = 5

    private var isPrimary: Bool { facts.authority.leadsForOwnSite || facts.state.serving == .primary }

    var plan: SiteRepairPlan {
        var plan: SiteRepairPlan = SiteRepairPlan(member: facts.id, isPrimary: isPrimary, problem: problem)
        if let work = workInProgress {
            plan.progress = work
        } else if let standbyForGap, problem?.code == .captureInterrupted {
            plan.member = standbyForGap
            plan.isPrimary = false
            plan.actions = [.resync]
            plan.caution =
                "This gives up the binlogs that the primary site lacks. If a node there is down, start it first."
        } else {
            plan.actions = isPrimary ? actionsAtPrimary : actionsAtStandby
            plan.tables = plan.actions.contains(.repairTables) ? differingTables : []
            plan.caution = plan.actions.isEmpty || plan.actions == [.resolveOrphans] ? nil : caution
        }
        return plan
    }

    private var workInProgress: String? {
        // A blocked operation would wait without end.
        if let problem, problem.code.blocksOperations { return nil }
        switch facts.running {
        case .reload?, .resync?, .adoption?:
            return SiteOperationPolicy(facts).continuation == .proceed ? progress : nil
        case .drill(.discarding)?, .drill(.finishing)?: return progress
        case .drill(.testing)?, .drill(.stuck)?: return nil
        case nil:
            // A problem is reported only after it has lasted a moment.
            if problem == nil, !facts.state.isRunning, facts.state != .drilling { return SiteRepairPlan.settling }
            let hasBacklog: Bool = facts.state.serving == .replica && lagSeconds > Self.lagSecondsMax
            guard hasBacklog, problem == nil, facts.delay == .off, case .answers = facts.primary else { return nil }
            return "applying the backlog, \(Duration.seconds(lagSeconds.rounded()).inWords) behind"
        }
    }

    private var actionsAtPrimary: [SiteRepairPlan.Action] {
        if problem?.code == .clusterUUIDChanged { return [.retry, .keepOwnWrites] }
        switch facts.state.serving {
        case .diverged: return facts.hasLeftoverOrphans ? [] : actionsForOwnWrites
        case .faulted: return [.retry]
        case .primary: return hasPendingOrphans ? [.resolveOrphans] : []
        case .replica, .recovering, .promoting, .draining, .fencing, .provisioning, .down, .absent, .starting,
            .rebuilding, .stalled, .repairing:
            return []
        }
    }

    private var actionsForOwnWrites: [SiteRepairPlan.Action] { hasCorrections ? [.keepOwnWrites] : [.resolveOrphans] }

    private var actionsAtStandby: [SiteRepairPlan.Action] {
        guard let problem else {
            guard facts.state.serving == .replica else { return [] }
            return hasPendingOrphans ? [.resolveOrphans] : facts.delay == .off ? [.repairTables] : []
        }
        if problem.code == .clusterUUIDChanged { return [.retry, .resync] }
        if facts.running == .drill(.stuck) { return [.resync] }
        // The agent is dealing with the problem, or waits for something that no repair can bring.
        guard facts.running == nil, facts.hasUsableNode, problem.advice != nil || problem.action == nil else {
            return []
        }
        if facts.state.serving == .diverged { return facts.hasLeftoverOrphans ? [.resync] : actionsForOwnWrites }
        if problem.code == .standbyWrite { return [.retry] }
        guard SiteOperationPolicy(facts).sourceObstacle == nil else { return [] }
        if facts.state.serving == .faulted { return [.retry, .resync] }
        if facts.awaitsAdoption { return facts.isPrimaryUnproven ? [.resync] : [.adopt, .resync] }
        if case .needsCopy(let need) = facts.state {
            // Only a part of a copy has no rows that are worth saving.
            return need == .partlyLoaded && facts.unfinishedResync == nil ? [.reload] : [.resync]
        }
        if problem.code == .rowsDiffer, facts.delay == .off { return [.repairTables, .resync] }
        return [.needsResync, .rowsDiffer, .definitionsDiffer].contains(problem.code) ? [.resync] : []
    }

    private var caution: String? {
        if isPrimary { return "This changes the primary site." }
        if facts.awaitsAdoption { return "This site has data or channels of its own, and becomes a read-only standby." }
        if facts.delay != .off { return "This site is delayed. A resynchronisation gives up its older data." }
        guard !facts.tablesInDoubtAtPrimary.isEmpty else { return nil }
        return
            "The primary site may have lost rows in \(SiteDifferences.list(facts.tablesInDoubtAtPrimary)). If so, this site "
            + "has the only good copy of them, which is saved before it is replaced."
    }
}
