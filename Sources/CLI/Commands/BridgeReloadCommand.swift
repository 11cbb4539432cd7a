import APIModel
import ArgumentParser
import Foundation
import Platform

extension BridgeCommand {
    struct Reload: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "reload", abstract: "Replace this site's data by a copy of the other site's.",
            discussion: """
                Run it at the site that needs the copy. Writes go on at the other site. What only this site has is exported first. \
                Interrupting this command does not stop the copy.
                """)

        @OptionGroup var options: ConfigurationOptions
        @Flag(help: "Only say whether it can be done.") var dryRun = false
        @Flag(help: "Do not wait until the copy is complete.") var noWait = false
        @Flag(help: "Do not ask.") var yes = false
        @Flag(help: "Print the result as JSON, and nothing else.") var json = false

        func run() async throws {
            let api = try LocalAPI(options.load())
            _ = try await api.send(.post, "/bridge/reload", body: SiteReloadRequest(dryRun: true))
            if dryRun { return print("this site can be loaded") }
            if !yes { try Confirmation.ask("All databases of this site will be replaced by those of the other site.") }
            let body = try await api.send(.post, "/bridge/reload")
            if noWait { return json ? body.printAsIs() : print("the copy has begun; see `wolfscale status`") }
            try await follow(api)
        }

        private func follow(_ api: LocalAPI) async throws {
            var said = ""
            while true {
                let body = try await api.send(.get, "/bridge/reload")
                let status = try api.decode(SiteReloadStatus.self, from: body)
                switch status.state {
                case .none: throw CommandFailure("the agent was restarted; see `wolfscale status`")
                case .failed: throw CommandFailure(status.failure ?? "the copy failed; see the agent's log")
                case .finished:
                    if json { return body.printAsIs() }
                    for item in status.leftOut { print("not taken over: \(item)") }
                    if let orphans = status.orphans { print("the writes that only this site had are in \(orphans)") }
                    return print("this site has the other site's data, and follows it")
                case .running:
                    let text = status.description + (status.failure.map { " (tried again: \($0))" } ?? "")
                    if !json, text != said { print(text) }
                    said = text
                }
                try await Task.sleep(for: .seconds(1))
            }
        }
    }
}
