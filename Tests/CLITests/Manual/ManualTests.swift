import ArgumentParser
import Foundation
import Testing

@testable import CLI
@testable import Config

/// What the manual says that can be computed.
@Suite struct ManualTests {
    @Test func linksLeadSomewhere() throws {
        let pages =
            ["README.md", "CONTRIBUTING.md", "CHANGELOG.md"] + ManualPages.files(in: "docs", ending: ".md")
            + ManualPages.files(in: "topologies", ending: ".md")
        #expect(pages.count > 50)
        for page in pages {
            let folder = page.split(separator: "/").dropLast().map { $0 + "/" }.joined()
            for match in ManualPages.withoutCode(try ManualPages.read(page)).matches(of: /\]\(([^)\s]+)\)/) {
                let link = String(match.1)
                if link.contains("://") { continue }
                #expect(ManualPages.exists(link.hasPrefix("#") ? page + link : folder + link), "\(page): \(link)")
            }
        }
    }

    @Test func messagesNamePagesThatThePackageHas() throws {
        var count = 0
        for file in ManualPages.files(in: "Sources", ending: ".swift") {
            for line in try ManualPages.read(file).split(separator: "\n")
            where line.contains("docs/") && !line.contains("//") {
                for match in line.matches(of: /([\w\/.-]*)(docs\/[\w-]+\.md)/) {
                    #expect(match.1 == ManualPages.installed && ManualPages.exists(String(match.2)), "\(file): \(line)")
                    count += 1
                }
            }
        }
        #expect(count > 3)
    }

    /// Each fact about MariaDB has a test that shows it.
    @Test func factsNameTestsThatThereAre() throws {
        let tests = try ManualPages.files(in: "Tests", ending: "Tests.swift").map(ManualPages.read).joined()
        let named = try ManualPages.read("docs/mariadb.md").matches(of: /\| `(\w+)`(?:, `(\w+)`)? \|/)
        #expect(named.count > 20)
        for match in named {
            for name in [match.1, match.2].compactMap(\.self) { #expect(tests.contains("func \(name)("), "\(name)") }
        }
    }

    @Test func theArchitectureNamesFilesThatThereAre() throws {
        let named = try ManualPages.read("docs/ARCHITECTURE.md").matches(of: /`([\w+]+\.swift)` in `([\w\/]+)`/)
        #expect(named.count > 20)
        for match in named { #expect(ManualPages.exists("Sources/\(match.2)/\(match.1)")) }
    }

    @Test func portsAreTheDefaults() throws {
        let page = try ManualPages.read("docs/install.md")
        let told = page.matches(of: /\| (\d+) \| `([a-z_.]+)` \|/).map { [String($0.2), String($0.1)] }
        let real = ["node.bind_address", "api.bind_address", "proxy.bind_address", "database.port"].map { key in
            let fallback = SettingDefinition.all.first { $0.key == key }?.defaultValue.map { "\($0)" } ?? ""
            return [key, String(fallback.split(separator: ":").last ?? "").filter(\.isNumber)]
        }
        #expect(told == real)
    }

    @Test func commandsWithoutJSONAreNamed() throws {
        let page = try ManualPages.read("docs/OPERATIONS.md").replacing("\n", with: " ")
        let sentence = try #require(page.firstMatch(of: /These have no `--json`: ([^.]+)\./)).1
        let told = sentence.matches(of: /`([a-z ]+)`/).map { String($0.1) }
        #expect(
            told == Self.commands(of: WolfscaleCommand.self).filter { !$0.help.contains("--json") }.map(\.name).sorted()
        )
    }

    /// `FeatureTableTests` runs what the table lists.
    @Test func theFeatureTableHasEveryCommand() throws {
        let rows = try ManualPages.read("docs/features.md").split(separator: "\n").filter { $0.contains("| yes |") }
            .joined()
        #expect(Self.commands(of: WolfscaleCommand.self).map(\.name).filter { !rows.contains("`\($0)`") } == [])
    }

    private static func commands(of parent: any ParsableCommand.Type) -> [(name: String, help: String)] {
        parent.configuration.subcommands.flatMap { command -> [(name: String, help: String)] in
            let name = command._commandName
            let nested = commands(of: command)
            if nested.isEmpty { return [(name, WolfscaleCommand.helpMessage(for: command))] }
            return nested.map { ("\(name) \($0.name)", $0.help) }
        }
    }
}
