import APIModel
import ArgumentParser
import Foundation

struct BridgeCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "bridge", abstract: "Administer this site of a bridge between Galera clusters.",
        subcommands: [Prepare.self, Reload.self, Retry.self, Conflict.self])

    struct Conflict: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "conflict", abstract: "Show the row at which this site's applier stopped.",
            discussion: "It prints row data, which logs and `wolfscale status` redact, so it needs the admin role.")

        @OptionGroup var options: ConfigurationOptions
        @Flag(help: "Print the API's JSON as it is.") var json = false

        func run() async throws {
            let api = try LocalAPI(options.load())
            let body = try await api.send(.get, "/bridge/conflict", timeout: .seconds(60))
            if json { return body.printAsIs() }
            print(OrphanText.render(try api.decode(BridgeConflict.self, from: body)))
        }
    }

    struct Retry: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "retry", abstract: "Continue after you have repaired this site.",
            discussion:
                "The agent checks the site's transactions again. If none is missing or extra, replication continues."
        )

        @OptionGroup var options: ConfigurationOptions
        @Flag(help: "Keep the transactions that only this site has. They are never sent to the other site.")
        var acceptOrphans = false
        @Flag(help: "Print the API's JSON as it is.") var json = false

        func run() async throws {
            let api = try LocalAPI(options.load())
            let body = try await api.send(
                .post, "/bridge/retry", body: BridgeRetryRequest(acceptOrphans: acceptOrphans ? true : nil),
                timeout: .seconds(acceptOrphans ? 3_600 : 30))
            if json { return body.printAsIs() }
            let result = try api.decode(BridgeRetry.self, from: body)
            print("the site was \(result.before); it tries again now, see `wolfscale status`")
        }
    }
}
