import ArgumentParser
import Testing

@testable import CLI

@Suite struct HelpTests {
    private func help(on host: HelpOverview.Host, _ arguments: String...) throws -> String {
        try #require(HelpOverview(arguments: arguments, host: host)).text
    }

    @Test func aHostSeesTheCommandsThatApplyToIt() throws {
        let bridge = try help(on: .bridge, "--help")
        for usage in [
            "bridge create NODE", "bridge join TOKEN NODE", "failover", "repair [SITE]", "Advanced:", "bridge resync",
        ] {
            #expect(bridge.contains(usage), "\(bridge)")
        }
        #expect(!bridge.contains("rebuild") && !bridge.contains("recover"))
        let cluster = try help(on: .cluster, "help")
        #expect(cluster.contains("rebuild") && !cluster.contains("failover") && !cluster.contains("bridge "))
        #expect(HelpOverview(arguments: ["help", "status"], host: .new) == nil)
    }

    @Test func theWholeListHasEveryCommandWithItsPurpose() throws {
        let text = try help(on: .bridge, "help", "--all")
        for path in CommandTree.paths where path.count == 1 ? path != ["bridge"] : path[0] == "bridge" {
            let purpose = try #require(CommandTree.command(at: path)).configuration.abstract
            #expect(text.contains("  " + path.joined(separator: " ")) && text.contains(purpose), "\(path)")
        }
    }

    @Test(arguments: [
        ("stauts", "status"), ("bridge jion x", "bridge join"), ("create db1", "bridge create"),
        ("failback", "switchover"),
        ("bridge status", "status"), ("help failovr", "failover"), ("members remov db1", "members remove"),
    ])
    func aMistypedCommandGetsASuggestion(_ typed: String, _ meant: String) {
        let mistake = CommandTree.mistake(in: typed.split(separator: " ").map(String.init))
        #expect(mistake?.contains("Did you mean `wolfscale \(meant)`?") == true, "\(mistake ?? "")")
    }

    @Test func argumentsAreNotMistakenForCommands() {
        for line in ["repair paris", "members --config x.toml", "--version", "help bridge join", "explain diverged"] {
            #expect(CommandTree.mistake(in: line.split(separator: " ").map(String.init)) == nil, "\(line)")
        }
    }
}
