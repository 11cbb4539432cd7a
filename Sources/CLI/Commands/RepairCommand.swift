import APIModel
import ArgumentParser
import ClusterCore
import Platform

struct RepairCommand: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "repair", abstract: "Make a standby site right again, in the cheapest safe way.",
        discussion: """
            It restarts replication, recovers orphans, repairs tables, or replaces what differs from the primary site, as \
            the site needs. If nothing is known to be wrong, it compares all tables, and repairs those that differ. Rows are \
            saved before they are replaced. Writes continue at the primary site, which is never changed without asking.

            Orphans are writes that only one site has, as after a failover. The command shows them, and asks what to do. \
            It is safe to interrupt and to repeat. It exits with 1 if something is left to do.

            Examples:
              wolfscale repair --dry-run
              wolfscale repair paris
              wolfscale repair paris --orphans apply --yes
            """)

    @Argument(help: "The site to repair. By default, every site that needs it.") var site: String?
    @Option(help: "Write the site's orphans to the primary site, or give them up, without asking.")
    var orphans: OrphanRecovery.Decision?
    @OptionGroup var options: ConfigFileOption
    @OptionGroup var plan: PlanOptions

    private struct Result: Encodable {
        var dryRun: Bool
        var sites: [SiteRepair.Outcome]
    }

    func run() async throws {
        let api: LocalAgentClient = try LocalAgentClient(options.load())
        let sites: BridgeSites = try await BridgeSites(
            api, otherwise: "In a cluster, see `wolfscale verify --repair` and `wolfscale rebuild`")
        // No standby site can be repaired while the primary site is in trouble.
        let chosen: [MemberStatus] =
            try site.map { [try sites.site(named: $0)] } ?? [sites.primary].compactMap(\.self) + sites.standbys
        var outcomes: [SiteRepair.Outcome] = []
        for member in chosen {
            var repair: SiteRepair = SiteRepair(api: api, sites: sites, member: member, options: plan)
            repair.orphans.decision = orphans
            let outcome: SiteRepair.Outcome = await repair.run()
            outcomes.append(outcome)
            if let failure = outcome.failure {
                printError("\(member.siteLabel) needs more: \(failure.asSentence)")
            } else if site != nil || chosen.count == 1 || member.id != sites.primary?.id || !outcome.actions.isEmpty {
                if let text = conclusion(for: member, outcome, sites) { plan.say(text) }
            }
        }
        if plan.json || plan.dryRun { try plan.finish([], result: Result(dryRun: plan.dryRun, sites: outcomes)) }
        if outcomes.contains(where: { $0.failure != nil }) { throw ExitCode.failure }
    }

    private func conclusion(for member: MemberStatus, _ outcome: SiteRepair.Outcome, _ sites: BridgeSites) -> String? {
        guard member.id != sites.primary?.id else {
            return outcome.actions.isEmpty ? "\(member.siteLabel) is the primary site, and needs no repair." : nil
        }
        return plan.dryRun ? nil : "\(member.siteLabel) is a healthy standby site."
    }
}
