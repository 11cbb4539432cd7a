import APIModel
import ArgumentParser
import Foundation
import Platform

/// Leads an administrator through a site's orphans: shows them, tries them at the primary site, and asks what to do.
struct OrphanRecovery {
    enum Decision: String, CaseIterable, ExpressibleByArgument { case apply, discard }

    let api: LocalAgentClient
    let sites: BridgeSites
    let options: PlanOptions
    /// The answer that `--orphans` gives. `--yes` gives none, because applying changes the primary site.
    var decision: Decision?
    /// The exports that were applied only in part, and what to do about them.
    private var partial: [String: String] = [:]

    private static let shownTransactionsMax: Int = 5
    private static let shownLinesMax: Int = 40

    init(api: LocalAgentClient, sites: BridgeSites, options: PlanOptions) {
        self.api = api
        self.sites = sites
        self.options = options
    }

    /// What is left to do about orphans; nil if nothing is.
    var unresolved: String? { partial.isEmpty ? nil : partial.values.sorted().joined(separator: " ") }

    private var primary: String { sites.primary?.siteLabel ?? "the primary site" }

    mutating func run(for plan: SiteRepairPlan) async throws -> RepairStep.Result {
        let site: String = sites.label(of: plan.member)
        let all: [OrphanExportSummary] = try await api.call(
            .get, LocalAgentClient.path("/orphans", at: plan.member), timeout: .seconds(60))
        var exports: [OrphanExportSummary] = all.filter { $0.state.isPending && partial[$0.name] == nil }
        // A command that was interrupted may have resolved the export, and left the site diverged.
        if exports.isEmpty, plan.problem != nil { exports = all.suffix(1) }
        for export in exports {
            let path: (String) -> String = { LocalAgentClient.path(export.path + $0, at: plan.member) }
            try await show(export, at: site, path: path(""))
            let forecast: String = await forecast(export, path: path("/apply"))
            let choices: [String] = [
                "apply: write them to \(primary), except those that conflict. \(forecast)",
                "discard: give up those that are not applied. They stay in the folder.",
            ]
            let lines: [String] =
                self.decision.map { ["You have chosen:"] + [choices[$0 == .apply ? 0 : 1]].bulleted }
                ?? ["You have two choices:"] + choices.bulleted
            options.say(lines.joined(separator: "\n"))
            if options.dryRun { continue }
            let decision: Decision = try decide(export, at: site)
            let report: OrphanResolutionReport = try await api.call(
                .post, path("/\(decision.rawValue)"), body: DryRunRequest(), timeout: .seconds(86_400))
            note(report, of: export, decision, at: site)
        }
        return options.dryRun ? .planned : .done
    }

    private func show(_ export: OrphanExportSummary, at site: String, path: String) async throws {
        let count: String = export.transactions.map { $0 == 1 ? "1 transaction" : "\($0) transactions" } ?? "writes"
        options.say("\(site) has \(count) that \(primary) lacks. These orphans are saved in \(export.directory).")
        // An export without binlog files can only be read as a file.
        guard let page: OrphanTransactionPage = try? await api.call(.get, path, timeout: .seconds(600)) else { return }
        let lines: [Substring] = page.transactions.prefix(Self.shownTransactionsMax)
            .flatMap { OrphanTransactionFormatter.render($0).split(separator: "\n") }
        for line in lines.prefix(Self.shownLinesMax) { options.say("  " + line) }
        if page.next != nil || page.transactions.count > Self.shownTransactionsMax || lines.count > Self.shownLinesMax {
            options.say("  … `wolfscale orphans show` on the host of \(site) prints them all.")
        }
    }

    /// What applying the export would do.
    private func forecast(_ export: OrphanExportSummary, path: String) async -> String {
        do {
            let trial: OrphanResolutionReport = try await api.call(
                .post, path, body: DryRunRequest(dryRun: true), timeout: .seconds(86_400))
            return "Now that would be: \(Self.counts(trial))." + (export.caution.map { " " + $0.asSentence } ?? "")
        } catch { return error.description.asSentence }
    }

    private static func counts(_ report: OrphanResolutionReport) -> String {
        let others: [(count: Int, label: String)] = [
            (report.alreadyApplied, "applied before"), (report.unsupported, "unsupported"),
        ]
        return
            (["\(report.applied) applied", "\(report.conflicts) in conflict"]
            + others.filter { $0.count > 0 }.map { "\($0.count) \($0.label)" }).joined(separator: ", ")
    }

    private func decide(_ export: OrphanExportSummary, at site: String) throws(CLIError) -> Decision {
        if let decision { return decision }
        if !options.yes || isatty(STDIN_FILENO) == 1,
            let answer = ConfirmationPrompt.answer(to: "\nType apply or discard: ").flatMap(Decision.init(rawValue:))
        {
            return answer
        }
        throw CLIError(
            "its orphans wait for your decision. Run `wolfscale repair \(site) --orphans apply`, or `--orphans discard`"
        )
    }

    private mutating func note(
        _ report: OrphanResolutionReport, of export: OrphanExportSummary, _ decision: Decision, at site: String
    ) {
        guard decision == .apply else { return options.say("  discarded; the folder is kept") }
        for line in report.unapplied.flatMap(OrphanTransactionFormatter.lines(of:)) { options.say("  " + line) }
        options.say("  " + Self.counts(report))
        guard report.conflicts + report.unsupported > 0 else { return }
        partial[export.name] =
            "Some orphans in \(export.directory) could not be applied. Enter what you still need at \(primary), and "
            + "then run `wolfscale repair \(site) --orphans discard`. That gives up only the rest, and what was applied stays."
    }
}
