import APIModel
import ArgumentParser
import Foundation

struct PauseCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "pause", abstract: "Stop automatic repairs in the whole cluster, for maintenance by hand.",
        discussion: """
            The agents still report what is wrong with a database, and leave it as it is. Commits still need a majority, and a dead \
            leader is still replaced. `wolfscale resume` ends the pause; it also ends by itself.
            """)

    @OptionGroup var options: ConfigurationOptions
    @Option(name: .customLong("for"), help: "For how long: 90s, 30m, 1h; at most 7d.") var duration = "1h"
    @Flag(help: "Print the API's JSON as it is.") var json = false

    func run() async throws {
        guard let seconds = DurationArgument.seconds(duration, atMost: 7 * 86_400) else {
            throw ValidationError("--for takes a time like 90s, 30m or 1h, at most 7d")
        }
        let api = try LocalAPI(options.load())
        let body = try await api.send(.post, "/cluster/pause", body: PauseRequest(seconds: seconds))
        if json { return body.printAsIs() }
        let result = try api.decode(PauseResult.self, from: body)
        print("repairs are paused until \(result.pausedUntil ?? "now"); `wolfscale resume` ends that")
    }
}

struct ResumeCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "resume", abstract: "Let the agents repair databases again, after `wolfscale pause`.")

    @OptionGroup var options: ConfigurationOptions
    @Flag(help: "Print the API's JSON as it is.") var json = false

    func run() async throws {
        let api = try LocalAPI(options.load())
        let body = try await api.send(.post, "/cluster/pause", body: PauseRequest(seconds: 0))
        if json { return body.printAsIs() }
        print("the agents repair databases again")
    }
}
