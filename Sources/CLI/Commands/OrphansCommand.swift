import APIModel
import ArgumentParser
import ClusterCore
import Foundation
import Platform

struct OrphansCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "orphans", abstract: "Recover transactions that only this host or site had.",
        discussion: "Run it where `wolfscale status` reports the orphans. No subcommand deletes an export.",
        subcommands: [List.self, Show.self, Apply.self, Discard.self])

    struct ExportSelection: ParsableArguments {
        @Argument(help: "An export from `wolfscale orphans list`. Default: all that are open or partial.")
        var export: String?
        @OptionGroup var options: ConfigFileOption
        @Flag(help: "Print the result as JSON, and nothing else.") var json = false

        /// The chosen exports, the oldest first.
        func exports(_ api: LocalAgentClient) async throws -> [OrphanExportSummary] {
            let all: [OrphanExportSummary] = try await api.call(.get, "/orphans")
            let chosen = all.filter { summary in export.map { $0 == summary.name } ?? summary.state.isPending }
            if let export, chosen.isEmpty {
                throw CLIError("there is no export \(export) here; see `wolfscale orphans list`")
            }
            if chosen.isEmpty { try await Self.requireNoneElsewhere(api) }
            if chosen.isEmpty, !json {
                print(all.isEmpty ? "there are no orphans here" : "no export is open; see `wolfscale orphans list`")
            }
            return chosen
        }

        /// Throws if another site of a bridge has open exports, because the command was meant for that one.
        private static func requireNoneElsewhere(_ api: LocalAgentClient) async throws {
            let cluster: ClusterStatus = try await api.cluster()
            for site in cluster.members where cluster.bridge == true && site.hasDatabase && site.state != .offline {
                // An agent of an earlier release does not answer for another site.
                let exports: [OrphanExportSummary]? = try? await api.call(
                    .get, LocalAgentClient.path("/orphans", at: site.id))
                guard exports?.contains(where: \.state.isPending) == true else { continue }
                throw CLIError(
                    "the orphans are at \(site.siteLabel), not here. Run `wolfscale repair \(site.siteLabel)`, or this "
                        + "command on its host")
            }
        }

        /// Sends `action` for each export, and prints the reports. Fails if anything is left to do.
        func resolve(_ exports: [OrphanExportSummary], action: String, dryRun: Bool, _ api: LocalAgentClient)
            async throws
        {
            var reports: [OrphanResolutionReport] = []
            for export in exports {
                let report: OrphanResolutionReport = try await api.call(
                    .post, "\(export.path)/\(action)", body: DryRunRequest(dryRun: dryRun),
                    timeout: .seconds(86_400))
                reports.append(report)
                if !json { print(OrphanTransactionFormatter.render(report, wasDiscarded: action == "discard")) }
            }
            if json { try reports.printAsJSON() }
            if reports.contains(where: { $0.conflicts + $0.unsupported > 0 || $0.rejoins == false }) {
                throw ExitCode.failure
            }
        }
    }

    struct List: AsyncParsableCommand {
        static let configuration = CommandConfiguration(abstract: "List this member's exports.")

        @OptionGroup var options: CLIRequestOptions

        func run() async throws {
            try await options.show(.get, "/orphans") { OrphanTransactionFormatter.render($0 as [OrphanExportSummary]) }
        }
    }

    struct Show: AsyncParsableCommand {
        static let configuration = CommandConfiguration(abstract: "Print the exported changes as rows.")

        @OptionGroup var selection: ExportSelection

        private struct Export: Encodable {
            var name: String
            var transactions: [DisplayedTransaction] = []
        }

        func run() async throws {
            let api = try LocalAgentClient(selection.options.load())
            var exports: [Export] = []
            for summary in try await selection.exports(api) {
                var export = Export(name: summary.name)
                if !selection.json { print("export \(summary.name) (\(summary.state.rawValue))") }
                var next: Int? = 0
                while let from = next {
                    let page: OrphanTransactionPage = try await api.call(
                        .get, "\(summary.path)?from=\(from)", timeout: .seconds(600))
                    next = page.next
                    if selection.json {
                        export.transactions += page.transactions
                    } else {
                        for transaction in page.transactions { print(OrphanTransactionFormatter.render(transaction)) }
                    }
                }
                exports.append(export)
            }
            if selection.json { try exports.printAsJSON() }
        }
    }

    struct Apply: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Write the orphans to the current primary, except those that conflict.",
            discussion: """
                A transaction is applied only if all its rows are still as it found them. A diverged site of a bridge then \
                undoes its orphans and rejoins. It is safe to repeat the command. The exit status is 1 if a transaction was \
                not applied, or if the site must be resynchronised.
                """)

        @OptionGroup var selection: ExportSelection
        @Flag(help: "Only report what would happen.") var dryRun = false
        @Flag(help: "Do not ask before applying rows that may be outdated.") var yes: Bool = false

        func run() async throws {
            let api = try LocalAgentClient(selection.options.load())
            // An export that is refused must not hold up the others.
            let exports = try await selection.exports(api)
            let ordered = exports.filter { $0.obstacle == nil } + exports.filter { $0.obstacle != nil }
            for export in ordered where !yes && !dryRun {
                if let caution = export.caution { try ConfirmationPrompt.ask("\(export.name): \(caution).") }
            }
            try await selection.resolve(ordered, action: "apply", dryRun: dryRun, api)
        }
    }

    struct Discard: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Give up the orphans that were not applied. The export is kept.",
            discussion: "A diverged site of a bridge undoes its orphans and rejoins.")

        @OptionGroup var selection: ExportSelection
        @Flag(help: "Only report what would happen.") var dryRun = false
        @Flag(help: "Do not ask for confirmation.") var yes = false

        func run() async throws {
            let api = try LocalAgentClient(selection.options.load())
            let exports = try await selection.exports(api)
            if !yes, !dryRun, !exports.isEmpty {
                try ConfirmationPrompt.ask(
                    "The transactions in \(exports.map(\.name).joined(separator: ", ")) that the primary lacks will remain "
                        + "only in the export.")
            }
            try await selection.resolve(exports, action: "discard", dryRun: dryRun, api)
        }
    }
}

extension OrphanExportSummary {
    var path: String {
        let unreserved = CharacterSet.alphanumerics.union(CharacterSet(charactersIn: "-._"))
        return "/orphans/" + (name.addingPercentEncoding(withAllowedCharacters: unreserved) ?? name)
    }
}
