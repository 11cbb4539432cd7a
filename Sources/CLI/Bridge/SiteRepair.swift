import APIModel
import ClusterCore
import Platform

/// Carries out the repair plans of one site's agent, until the site is sound or needs an administrator.
struct SiteRepair {
    struct Outcome: Encodable {
        var site: String
        /// The actions that were taken, or the first that would be in a dry run.
        var actions: [SiteRepairPlan.Action] = []
        /// What is left to do; nil if the site is sound.
        var failure: String?
    }

    let api: LocalAgentClient
    let sites: BridgeSites
    let member: MemberStatus
    let options: PlanOptions
    var orphans: OrphanRecovery
    /// The actions that may be taken.
    var permitted: Set<SiteRepairPlan.Action> = Set(SiteRepairPlan.Action.allCases)
    /// Whether to compare all tables of a site of which nothing is known to be wrong.
    var comparesSoundSite: Bool = true
    /// How long a problem must last unchanged before it counts. A site passes through others on its way.
    var problemTime: Duration = .seconds(2)

    /// An applier that is about to stop again runs for a moment.
    private static let soundTime: Duration = .seconds(2)
    /// How long an action may take to show in the site's status.
    private static let effectTime: Duration = .seconds(10)
    /// How long the agent may wait for something without any progress.
    private static let waitMax: Duration = .seconds(60)

    init(api: LocalAgentClient, sites: BridgeSites, member: MemberStatus, options: PlanOptions) {
        self.api = api
        self.sites = sites
        self.member = member
        self.options = options
        orphans = OrphanRecovery(api: api, sites: sites, options: options)
    }

    /// An action is taken once for each kind of problem, so that the repair ends.
    private struct Attempt: Hashable {
        var action: SiteRepairPlan.Action
        var problem: ProblemCode?
    }

    mutating func run() async -> Outcome {
        var outcome: Outcome = Outcome(site: member.siteLabel)
        do { try await repair(&outcome) } catch { outcome.failure = "\(error)" }
        return outcome
    }

    private mutating func repair(_ outcome: inout Outcome) async throws {
        if member.state == .offline {
            throw CLIError(member.condition?.sentence ?? "its agent does not answer; start it, or restore the link")
        }
        var attempts: Set<Attempt> = []
        var refusal: CLIError?
        var plan: SiteRepairPlan = try await settledPlan(after: nil)
        while true {
            if plan.isSound, !comparesSoundSite { break }
            let next: Attempt? = plan.actions.filter(permitted.contains)
                .map { Attempt(action: $0, problem: plan.problem?.code) }.first { !attempts.contains($0) }
            guard let attempt = next else {
                guard let problem = plan.problem else { break }
                throw refusal ?? CLIError(orphans.unresolved ?? problem.sentence)
            }
            attempts.insert(attempt)
            let step: RepairStep = RepairStep(attempt.action, of: plan, api: api, sites: sites, options: options)
            switch attempt.action == .resolveOrphans ? try await orphans.run(for: plan) : try await step.run() {
            case .done:
                outcome.actions.append(attempt.action)
                refusal = nil
                comparesSoundSite = false
                plan = try await settledPlan(after: plan)
            case .planned: return outcome.actions.append(attempt.action)
            case .failed(let error):
                refusal = error
                // A comparison may have found more than it could repair.
                if plan.isSound { plan.actions.append(.resync) }
                if plan.actions.last == attempt.action { throw error }
                options.say("That is not enough: \(error)")
            }
        }
        if let unresolved = orphans.unresolved { throw CLIError(unresolved) }
    }

    /// Waits while the agent is working on the site, and until its plan has stopped changing.
    ///
    /// - Parameter former: The plan on which an action has just been taken.
    private mutating func settledPlan(after former: SiteRepairPlan?) async throws -> SiteRepairPlan {
        var last: (plan: SiteRepairPlan, since: ContinuousClock.Instant)?
        var hasCopied: Bool = false
        let settled: SiteRepairPlan = try await options.follower.follow {
            try await api.call(.get, LocalAgentClient.path("/bridge/repair", at: member.id)) as SiteRepairPlan
        } assess: { plan in
            let isFirst: Bool = last == nil
            if last?.plan.kind != plan.kind || plan.progress != nil { last = (plan, .now) }
            let age: Duration = last.map { .now - $0.since } ?? .zero
            if plan.isWaiting {
                let work: String? = plan.progress ?? plan.problem?.action
                guard !options.dryRun || plan.progress == SiteRepairPlan.settling else {
                    options.say("\(member.siteLabel) needs no command now: \(work ?? plan.problem?.reason ?? "")")
                    return .ended(SiteRepairPlan(member: plan.member, isPrimary: plan.isPrimary, problem: nil))
                }
                guard age < Self.waitMax else {
                    throw CLIError(plan.problem?.sentence ?? "the agent makes no progress")
                }
                hasCopied = hasCopied || plan.problem != nil && plan.progress != nil
                return .running(plan.progress == SiteRepairPlan.settling ? nil : work)
            }
            if isFirst, former == nil, plan.isSound || options.dryRun { return .ended(plan) }
            let isUnchanged: Bool = plan.problem != nil && plan.kind == former?.kind
            let needed: Duration = plan.problem == nil ? Self.soundTime : isUnchanged ? Self.effectTime : problemTime
            return age < needed ? .running(nil) : .ended(plan)
        }
        // A resynchronisation has just compared everything.
        if hasCopied { comparesSoundSite = false }
        return settled
    }
}

extension SiteRepairPlan {
    /// The plan without the texts that change with time.
    fileprivate var kind: [String] { [member, problem?.code.rawValue ?? "", "\(isWaiting)"] + actions.map(\.rawValue) }
}
