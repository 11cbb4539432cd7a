import ArgumentParser
import Foundation
import Testing

@testable import CLI
@testable import Config

/// What the manual says that can be computed.
@Suite struct ManualTests {
    @Test func linksLeadSomewhere() throws {
        let pages = try ManualPages.markdownFiles()
        #expect(pages.count > 50)
        for page in pages {
            for target in try ManualPages.links(in: page) {
                #expect(ManualPages.exists(target), "\(page): \(target)")
            }
        }
    }

    /// A link to a folder, such as that of the decisions, reaches all its pages.
    @Test func everyPageIsReachableFromTheIndex() throws {
        let pages = ManualPages.files(in: "docs", ending: ".md")
        var unreached = Set(pages)
        var queue = ["docs/README.md"]
        while let page = queue.popLast() {
            if unreached.remove(page) == nil { continue }
            for target in try ManualPages.links(in: page) {
                let path: String = target.components(separatedBy: "#")[0]
                for other in pages where other == path || other.hasPrefix(path + "/") { queue.append(other) }
            }
        }
        #expect(unreached.isEmpty, "\(unreached.sorted())")
    }

    /// Covers messages, comments, alerts, units and example configurations.
    @Test func pagesThatOtherFilesNameExist() {
        var count = 0
        for folder in ["Sources", "dashboards", "deploy", "packaging", "scripts", "topologies"] {
            for file in ManualPages.files(in: folder, ending: "") {
                // Folders and binary files cannot be read as text.
                guard let text = try? ManualPages.read(file) else { continue }
                for line in text.components(separatedBy: "\n") where line.contains("docs/") {
                    for match in line.matches(of: /docs\/[\w\/-]+\.md(?:#[\w-]+)?/) {
                        let target = String(match.output)
                        #expect(ManualPages.exists(target), "\(file): \(target)")
                        count += 1
                    }
                }
            }
        }
        #expect(count > 50)
    }

    @Test func messagesNamePagesThatThePackageHas() throws {
        var count = 0
        for file in ManualPages.files(in: "Sources", ending: ".swift") {
            for line in try ManualPages.read(file).split(separator: "\n")
            where line.contains("docs/") && !line.contains("//") {
                for match in line.matches(of: /([\w\/.-]*)(docs\/[\w\/-]+\.md)/) {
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
        let named = try ManualPages.read("docs/internals/mariadb.md").matches(of: /\| `(\w+)`(?:, `(\w+)`)? \|/)
        #expect(named.count > 20)
        for match in named {
            for name in [match.1, match.2].compactMap(\.self) { #expect(tests.contains("func \(name)("), "\(name)") }
        }
    }

    @Test func theArchitectureNamesFilesThatThereAre() throws {
        let named = try ManualPages.read("docs/internals/architecture.md").matches(
            of: /`([\w+]+\.swift)` in `([\w\/]+)`/)
        #expect(named.count > 20)
        for match in named { #expect(ManualPages.exists("Sources/\(match.2)/\(match.1)")) }
    }

    @Test func theProblemCodesAreThoseThatTheAgentReports() throws {
        let declared = try ManualPages.read("Sources/APIModel/ProblemCode.swift").matches(
            of: /static let (\w+)[^"]+"(\w+)"/)
        let documented = try ManualPages.read("docs/reference/problems.md").matches(of: /\n\| `([a-z_]+)` \|/)
        #expect(!declared.isEmpty && declared.map(\.2) == documented.map(\.1))
        #expect(Set(declared.map(\.2)).count == declared.count)
        let reporters: [String] = [
            "APIModel", "AccessControl", "Agent", "Galera", "MariaDBServer", "Reconciler", "Replication",
        ].flatMap { ManualPages.files(in: "Sources/\($0)", ending: ".swift") }
        let code: Data = Data(try reporters.map(ManualPages.read).joined().utf8)
        #expect(declared.map(\.1).filter { code.range(of: Data(".\($0),".utf8)) == nil } == [])
    }

    @Test func portsAreTheDefaults() throws {
        let page = try ManualPages.read("docs/deploy/requirements.md")
        let told = page.matches(of: /\| (\d+) \| `([a-z_.]+)` \|/).map { [String($0.2), String($0.1)] }
        let real = ["node.bind_address", "api.bind_address", "proxy.bind_address", "database.port"].map { key in
            let fallback = SettingDefinition.all.first { $0.key == key }?.defaultValue.map { "\($0)" } ?? ""
            return [key, String(fallback.split(separator: ":").last ?? "").filter(\.isNumber)]
        }
        #expect(told == real)
    }

    @Test func commandsWithoutJSONAreNamed() throws {
        let page = try ManualPages.read("docs/README.md").replacing("\n", with: " ")
        let sentence = try #require(page.firstMatch(of: /These have no `--json`: ([^.]+)\./)).1
        let told = sentence.matches(of: /`([a-z ]+)`/).map { String($0.1) }
        #expect(
            told == Self.commands(of: WolfscaleCommand.self).filter { !$0.help.contains("--json") }.map(\.name).sorted()
        )
    }

    /// `FeatureTableTests` runs what the table lists.
    @Test func theFeatureTableHasEveryCommand() throws {
        let rows = try ManualPages.read("docs/reference/features.md").split(separator: "\n").filter {
            $0.contains("| yes |")
        }
        .joined()
        #expect(Self.commands(of: WolfscaleCommand.self).map(\.name).filter { !rows.contains("`\($0)`") } == [])
    }

    private static func commands(of parent: any ParsableCommand.Type) -> [(name: String, help: String)] {
        let shown: [any ParsableCommand.Type] = parent.configuration.subcommands.filter {
            $0.configuration.shouldDisplay
        }
        return shown.flatMap { command -> [(name: String, help: String)] in
            let name = command._commandName
            let nested = commands(of: command)
            if nested.isEmpty { return [(name, WolfscaleCommand.helpMessage(for: command))] }
            return nested.map { ("\(name) \($0.name)", $0.help) }
        }
    }
}
