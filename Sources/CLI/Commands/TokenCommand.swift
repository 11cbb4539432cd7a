import API
import AccessControl
import ArgumentParser
import Config
import Foundation

struct TokenCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "token", abstract: "Make, list and revoke the HTTP API's bearer tokens.",
        discussion: """
            All members know within seconds when you make or revoke a token on one of them. Run it as root or as the agent's user. \
            (To let a new node join, use `wolfscale cert token` instead.)
            """,
        subcommands: [Create.self, List.self, Revoke.self], defaultSubcommand: List.self)

    struct Create: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "create", abstract: "Create a token. It is printed only once.")

        @OptionGroup var options: ConfigFileOption
        @Option(
            help:
                "monitor: see status and metrics. read: also run queries. write: also change rows and tables. admin: also manage the cluster."
        )
        var role: String
        @Option(help: "Its name, for logs and for `revoke`; made from the role if not given.") var name: String?
        @Option(help: "How long it is valid: 12h, 90d; at most ten years. It never expires if not given.") var expires:
            String?
        @Flag(help: "Print it as JSON.") var json = false

        private static let secondsMax = 3_660 * 86_400

        func validate() throws {
            guard APIRole(rawValue: role) != nil else {
                throw ValidationError(
                    "--role \(role): wanted: \(APIRole.allCases.map(\.rawValue).joined(separator: ", "))")
            }
            if let expires, DurationArgument.seconds(expires, atMost: Self.secondsMax) == nil {
                throw ValidationError("--expires \(expires) is not valid: give a number and s, m, h or d, up to 3660d")
            }
        }

        func run() throws {
            let file = APITokenFile(dataDirectory: try options.load().node.dataDirectory)
            let now = Date()
            let end = expires.flatMap { DurationArgument.seconds($0, atMost: Self.secondsMax) }
                .map { now.addingTimeInterval(Double($0)) }
            guard let role = APIRole(rawValue: role) else { return }
            let name = name ?? "\(role.rawValue)-\(String(UInt32.random(in: 0 ... .max), radix: 16))"
            let made = try file.update { try $0.create(name: name, role: role, expires: end, now: now) }.value
            if json {
                var shown = APITokenListEntry(made.record, now: now)
                shown.token = made.token.text
                return try shown.printAsJSON(pretty: true)
            }
            let until = made.record.expires.map { "until \($0.formatted(.iso8601))" } ?? "until it is revoked"
            printError("\(name), role \(role.rawValue), valid \(until); it is shown only once:")
            print(made.token.text)
        }
    }

    struct List: ParsableCommand {
        static let configuration = CommandConfiguration(commandName: "list", abstract: "List the tokens.")

        @OptionGroup var options: ConfigFileOption
        @Flag(help: "Print them as JSON.") var json = false

        func run() throws {
            let file = APITokenFile(dataDirectory: try options.load().node.dataDirectory)
            let now = Date()
            let tokens = try file.read(now: now).records.map { APITokenListEntry($0, now: now) }
            if json { return try tokens.printAsJSON(pretty: true) }
            if tokens.isEmpty { return print("no tokens; `wolfscale token create --role write` makes one") }
            var table = TextTable(["NAME", "ROLE", "STATE", "CREATED", "EXPIRES", "ID"])
            for token in tokens {
                table.add([token.name, token.role, token.state, token.created, token.expires ?? "never", token.id])
            }
            print(table.render())
        }
    }

    struct Revoke: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "revoke", abstract: "Revoke a token on all members. This cannot be undone.")

        @OptionGroup var options: ConfigFileOption
        @Argument(help: "The token's name or ID.") var name: String
        @Flag(help: "Print what was revoked as JSON.") var json = false

        func run() throws {
            let file = APITokenFile(dataDirectory: try options.load().node.dataDirectory)
            let now = Date()
            let revoked = try file.update { try $0.revoke(name, now: now) }.value
            if json { return try revoked.map { APITokenListEntry($0, now: now) }.printAsJSON(pretty: true) }
            for record in revoked { print("revoked \(record.name) (\(record.id))") }
        }
    }

}

/// A token as `--json` prints it: never its digest.
private struct APITokenListEntry: Encodable {
    var name: String
    var id: String
    var role: String
    var state: String
    var created: String
    var expires: String?
    var revoked: String?
    /// The token's secret, which is only available when it is created.
    var token: String?

    init(_ record: APITokenRecord, now: Date) {
        name = record.name
        id = record.id
        role = record.role.rawValue
        state = record.state(at: now).rawValue
        created = record.created.formatted(.iso8601)
        expires = record.expires?.formatted(.iso8601)
        revoked = record.revoked?.formatted(.iso8601)
    }

}
