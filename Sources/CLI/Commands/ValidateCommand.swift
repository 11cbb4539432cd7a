import ArgumentParser
import Config
import Foundation
import Galera
import Platform

struct ValidateCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "validate", abstract: "Check the configuration and what it needs on this machine.",
        discussion: "Exits with 0 when the agent can start, with 1 when it cannot.")

    @OptionGroup var options: ConfigurationOptions
    @Flag(help: "Check a file for `wolfscale proxy`.") var proxy = false
    @Flag(help: "Also say what this host and its cluster lack for real data.") var production = false
    @Flag(help: "Print the checks as JSON.") var json = false

    func run() async throws {
        let path = try options.path()
        var checks: [Check]
        do {
            let configuration = try ConfigurationReader.read(path: path, for: proxy ? .proxy : .node)
            checks =
                (configuration.mistakes.isEmpty ? [Check("configuration", .ok, "\(path) is correct")] : [])
                + configuration.notices.map { Check("configuration", .warning, $0) }
            checks +=
                (proxy
                    ? MachineChecks(configuration).runForProxy()
                    : MachineChecks(configuration).run() + GaleraChecks(configuration).run())
            if production, !proxy { checks += await ProductionChecks(configuration).run() }
        } catch {
            checks = error.problems.map { Check("configuration", .failed, $0.description) }
        }
        let isValid = !checks.contains { $0.result == .failed }
        if json {
            let encoder = JSONEncoder()
            encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
            print(String(decoding: try encoder.encode(Report(valid: isValid, checks: checks)), as: UTF8.self))
        } else {
            for check in checks {
                print("\(check.result.rawValue.padding(toLength: 8, withPad: " ", startingAt: 0))\(check.message)")
            }
        }
        if !isValid { throw ExitCode.failure }
    }

    private struct Report: Encodable {
        var valid: Bool
        var checks: [Check]
    }
}
