import APIModel
import ArgumentParser
import Foundation
import Platform

struct OrphansCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "orphans", abstract: "Bring back transactions that only this host or site had.",
        discussion: "Run it where `wolfscale status` reports the orphans. No subcommand deletes an export.",
        subcommands: [List.self, Show.self, Apply.self, Discard.self])

    /// The command-line arguments that select exports of orphaned transactions.
    struct Selection: ParsableArguments {
        @Argument(help: "An export from `wolfscale orphans list`. Default: all that are open or partial.")
        var export: String?
        @OptionGroup var options: ConfigurationOptions
        @Flag(help: "Print the result as JSON, and nothing else.") var json = false

        /// The chosen exports, the oldest first.
        func exports(_ api: LocalAPI) async throws -> [OrphanExportSummary] {
            let all = try api.decode([OrphanExportSummary].self, from: try await api.send(.get, "/orphans"))
            let chosen = all.filter { summary in export.map { $0 == summary.name } ?? summary.state.isPending }
            if let export, chosen.isEmpty {
                throw CommandFailure("there is no export \(export) here; see `wolfscale orphans list`")
            }
            if chosen.isEmpty, !json {
                print(all.isEmpty ? "there are no orphans here" : "no export is open; see `wolfscale orphans list`")
            }
            return chosen
        }

        /// Sends `action` for each export, and prints the reports. Fails if anything is left to do.
        func resolve(_ exports: [OrphanExportSummary], action: String, dryRun: Bool, _ api: LocalAPI) async throws {
            var reports: [OrphanReport] = []
            for export in exports {
                let body = try await api.send(
                    .post, "\(export.path)/\(action)", body: OrphanRequest(dryRun: dryRun), timeout: .seconds(86_400))
                let report = try api.decode(OrphanReport.self, from: body)
                reports.append(report)
                if !json { print(OrphanText.render(report, wasDiscarded: action == "discard")) }
            }
            if json { try reports.printAsJSON() }
            if reports.contains(where: { $0.conflicts + $0.unsupported > 0 || $0.rejoins == false }) {
                throw ExitCode.failure
            }
        }
    }

    struct List: AsyncParsableCommand {
        static let configuration = CommandConfiguration(abstract: "List this member's exports.")

        @OptionGroup var options: ConfigurationOptions
        @Flag(help: "Print the API's JSON as it is.") var json = false

        func run() async throws {
            let api = try LocalAPI(options.load())
            let body = try await api.send(.get, "/orphans")
            if json { return body.printAsIs() }
            print(OrphanText.render(try api.decode([OrphanExportSummary].self, from: body)))
        }
    }

    struct Show: AsyncParsableCommand {
        static let configuration = CommandConfiguration(abstract: "Print the exported changes as rows.")

        @OptionGroup var selection: Selection

        private struct Export: Encodable {
            var name: String
            var transactions: [DisplayedTransaction] = []
        }

        func run() async throws {
            let api = try LocalAPI(selection.options.load())
            var exports: [Export] = []
            for summary in try await selection.exports(api) {
                var export = Export(name: summary.name)
                if !selection.json { print("export \(summary.name) (\(summary.state.rawValue))") }
                var next: Int? = 0
                while let from = next {
                    let body = try await api.send(.get, "\(summary.path)?from=\(from)", timeout: .seconds(600))
                    let page = try api.decode(OrphanPage.self, from: body)
                    next = page.next
                    if selection.json {
                        export.transactions += page.transactions
                    } else {
                        for transaction in page.transactions { print(OrphanText.render(transaction)) }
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
                not applied, or if the site needs a reload.
                """)

        @OptionGroup var selection: Selection
        @Flag(help: "Only report what would happen.") var dryRun = false

        func run() async throws {
            let api = try LocalAPI(selection.options.load())
            // An export that is refused must not hold up the others.
            let exports = try await selection.exports(api)
            let ordered = exports.filter { $0.obstacle == nil } + exports.filter { $0.obstacle != nil }
            try await selection.resolve(ordered, action: "apply", dryRun: dryRun, api)
        }
    }

    struct Discard: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Give up the orphans that were not applied. The export is kept.",
            discussion: "A diverged site of a bridge undoes its orphans and rejoins.")

        @OptionGroup var selection: Selection
        @Flag(help: "Only report what would happen.") var dryRun = false
        @Flag(help: "Do not ask.") var yes = false

        func run() async throws {
            let api = try LocalAPI(selection.options.load())
            let exports = try await selection.exports(api)
            if !yes, !dryRun, !exports.isEmpty {
                try Confirmation.ask(
                    "The transactions in \(exports.map(\.name).joined(separator: ", ")) that the primary lacks will remain "
                        + "only in the export.")
            }
            try await selection.resolve(exports, action: "discard", dryRun: dryRun, api)
        }
    }
}

extension OrphanExportSummary {
    fileprivate var path: String {
        let unreserved = CharacterSet.alphanumerics.union(CharacterSet(charactersIn: "-._"))
        return "/orphans/" + (name.addingPercentEncoding(withAllowedCharacters: unreserved) ?? name)
    }
}
