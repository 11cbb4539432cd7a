import ArgumentParser
import Foundation
import Testing

@testable import CLI
@testable import Config
@testable import Platform

@Suite struct CommandLineTests {
    private func refusal(_ arguments: [String]) -> String? {
        do {
            _ = try WolfscaleCommand.parseAsRoot(arguments)
            return nil
        } catch {
            return WolfscaleCommand.message(for: error)
        }
    }

    @Test func theDocumentedCommandsParse() {
        let lines = [
            "init --node-id a", "start", "start --bootstrap", "start --log-level debug", "join db1:7654", "status",
            "status --json", "info", "validate --json", "validate --proxy", "members", "members remove db3",
            "switchover --to db2",
            "switchover --force", "start --config /etc/w.toml", "members remove db3 --yes --json",
            "rebuild db3 --yes --json", "pause --json", "resume --json", "backup now --json", "backup check --json",
            "backup delete 20261217-140500 --json", "import start --from a:3306 --user mover --json",
            "import finish --yes --json", "import abort --yes --json", "upgrade", "upgrade plan --json",
            "upgrade next --yes --json", "restore --table shop.orders --to 14:05 --as shop.orders_1405 --json",
            "restore --table a.b --table a.c --to-gtid 0-1-42 --as old", "restore --schema shop",
        ]
        for line in lines { #expect(refusal(line.split(separator: " ").map(String.init)) == nil, "\(line)") }
    }

    @Test func mistakesAreExplained() {
        #expect(refusal(["join", "db1"]) == "db1 is not HOST:PORT, such as db1:7654")
        #expect(refusal(["start", "--log-level", "degub"])?.contains("did you mean debug?") == true)
    }

    @Test func aMissingConfigurationSaysHowToMakeOne() throws {
        let options = try ConfigFileOption.parse(["--config", "/nonexistent/w.toml"])
        #expect(
            throws: CLIError(
                "/nonexistent/w.toml does not exist; "
                    + "`wolfscale init --node-id ID --output /nonexistent/w.toml` makes one for a cluster, and "
                    + "`wolfscale bridge create` or `bridge join` for a bridge"
            )
        ) { try options.load() }
    }

    @Test func aConfigurationThatTheUserMayNotSeeIsNotMissing() {
        let errors = ["here": ENOENT, "readable": 0, "hidden": EACCES]
        func hidden(_ paths: String...) -> String? {
            ConfigFileOption.firstInaccessible(paths) { errors[$0] ?? ENOENT }
        }
        #expect(hidden("here", "hidden") == "hidden")
        #expect(hidden("readable", "hidden") == nil)
        #expect(hidden("here") == nil)
    }

    @Test func anAgentThatDoesNotRunIsNamed() async throws {
        let configuration = try ConfigurationReader.read(
            text: "[node]\nid = \"a\"\n[api]\nbind_address = \"127.0.0.1:1\"\n")
        let api = try LocalAgentClient(configuration)
        let failure = await #expect(throws: CLIError.self) { try await api.send(.get, "/status") }
        #expect(failure?.description.hasPrefix("no agent answers at http://127.0.0.1:1: is it running?") == true)
    }

    @Test func aSwitchedOffAPIIsNamed() throws {
        let configuration = try ConfigurationReader.read(
            text: "[node]\nid = \"a\"\n[api]\nenabled = false\n")
        #expect(throws: CLIError.self) { try LocalAgentClient(configuration) }
    }

    @Test(
        arguments: [
            ("90s", 90), ("30m", 1_800), ("1h", 3_600), ("7d", 604_800), ("8d", nil), ("0s", nil), ("-1h", nil),
            ("h", nil),
            ("", nil), ("1", nil), ("99999999999999999999s", nil), ("9223372036854775807d", nil),
        ] as [(String, Int?)])
    func timesAreRead(text: String, seconds: Int?) {
        #expect(DurationArgument.seconds(text, atMost: 7 * 86_400) == seconds)
    }
}
