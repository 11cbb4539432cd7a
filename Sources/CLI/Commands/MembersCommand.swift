import APIModel
import ArgumentParser
import ClusterCore
import Foundation
import MariaDBServer

struct MembersCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "members", abstract: "List the cluster's members, change their roles, or remove one.",
        subcommands: [List.self, ChangeRole.self, Remove.self], defaultSubcommand: List.self)

    struct List: AsyncParsableCommand {
        static let configuration = CommandConfiguration(commandName: "list", abstract: "List the members.")

        @OptionGroup var options: CLIRequestOptions

        func run() async throws {
            try await options.show(.get, "/cluster", render: MemberListFormatter.render)
        }
    }

    struct ChangeRole: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "role", abstract: "Make a learner a voter, or a voter a learner.",
            discussion: "A new voter votes when it has caught up. Its database and its data stay as they are.")

        @OptionGroup var options: CLIRequestOptions
        @Argument(help: "The member's node.id.") var id: String
        @Argument(help: "voter or learner.") var role: String

        func run() async throws {
            guard let role = Role(rawValue: role) else {
                throw ValidationError("\(role) is not a role; give voter or learner")
            }
            let path = LocalAgentClient.path(ofMember: id) + "/role"
            try await options.show(.post, path, body: MemberRoleChangeRequest(role: role)) {
                (change: MembershipChangeResult) in
                let member = change.member
                return member.promoteTo == nil
                    ? "\(member.id) is a \(member.role.rawValue) now" : "\(member.id) votes as soon as it has caught up"
            }
        }
    }

    struct Remove: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "remove", abstract: "Remove a member from the cluster.",
            discussion: "Its data stays where it is. To come back it must join again with an empty data directory.")

        @OptionGroup var options: ConfigFileOption
        @Argument(help: "The member's node.id.") var id: String
        @Flag(help: "Do not ask for confirmation.") var yes = false
        @Flag(help: "Print the API's JSON response.") var json = false

        func run() async throws {
            let api = try LocalAgentClient(options.load())
            if !yes { try ConfirmationPrompt.askAtTerminal("\(id) will be removed, and its certificate be invalid.") }
            let body = try await api.send(.delete, LocalAgentClient.path(ofMember: id))
            if json { return body.printAsIs() }
            let change = try api.decode(MembershipChangeResult.self, from: body)
            print("removed \(change.member.id) (member \(change.member.number)), as entry \(change.lsn)")
        }
    }
}

enum MemberListFormatter {
    static func render(_ cluster: ClusterStatus) -> String {
        headline(cluster) + "\n\n" + conditions(cluster) + table(cluster) + "\n" + leader(cluster)
    }

    static func headline(_ cluster: ClusterStatus) -> String {
        cluster.summary + (cluster.sites.map { "\n" + $0 } ?? "")
    }

    static func leader(_ cluster: ClusterStatus) -> String {
        (cluster.leaderID.map { "leader \($0)" } ?? "no leader known") + ", term \(cluster.term)"
    }

    static func table(_ cluster: ClusterStatus) -> String {
        var table = TextTable(
            ["MEMBER", "NO", "ROLE", "STATE", "SITE", "ADDRESS", "API", "MATCH", "APPLIED", "LAST CONTACT"],
            rightAligned: [1, 7, 8, 9])
        for member in cluster.members {
            let leads = member.id == cluster.leaderID
            table.add([
                member.id, "\(member.number)", leads ? "leader" : member.isDelayed ? "delayed" : member.role.rawValue,
                member.state.rawValue,
                member.site.isEmpty ? "-" : member.site, member.address, member.api.isEmpty ? "-" : member.api,
                member.matchLSN.map { "\($0)" } ?? "-", member.appliedLSN.map { "\($0)" } ?? "-",
                member.lastContactMS.map { "\($0) ms" } ?? "-",
            ])
        }
        return table.render()
    }

    /// One line for each member that is not well.
    ///
    /// - Parameter withAdvice: False if one next step has been given already.
    static func conditions(_ cluster: ClusterStatus, withAdvice: Bool = true) -> String {
        cluster.members.compactMap { member in
            let copy = member.rebuild.map { (member.condition.map { $0.reason + "; " } ?? "") + $0.description }
            let isCause: Bool = !withAdvice && member.id == cluster.overview?.cause?.member
            let condition: String? = isCause ? nil : withAdvice ? member.condition?.sentence : member.condition?.reason
            return (copy ?? condition).map { "\(member.id): \($0)\n" }
        }.joined()
    }
}
