import APIModel
import ArgumentParser
import ClusterCore
import Config
import Foundation
import Galera
import Platform
import ReplicatedLog
import WANLink

struct BridgeRemoveCommand: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "remove", abstract: "Remove a standby site, a witness, or the whole bridge.",
        discussion: """
            Each removed agent takes its channel, its account and its settings off its nodes, and stops for good. All data \
            stays, and the primary site keeps taking writes on its nodes. The command lists what is left for you to remove. \
            It is safe to repeat, also on a host whose agent has stopped. It exits with 1 if a step has failed.

            Examples:
              wolfscale bridge remove paris
              wolfscale bridge remove --dry-run
              wolfscale bridge remove --native repl@galera-a1
            """)

    @Argument(help: "The site or the witness to remove. By default, the whole bridge.") var site: String?
    @Option(
        help: ArgumentHelp(
            "Continue with native replication from this node of the primary site, with this replication account.",
            valueName: "user@host[:port]"))
    var native: String?
    @Option(help: "A file with the password for --native; asked for if not given.") var passwordFile: String?
    @Flag(help: "Encrypt the connection of --native.") var tls: Bool = false
    @OptionGroup var options: ConfigFileOption
    @OptionGroup var plan: PlanOptions

    private struct Result: Encodable {
        var dryRun: Bool
        var agents: [SiteRemovalReport]
    }

    func validate() throws {
        if native == nil, passwordFile != nil || tls {
            throw ValidationError("--password-file and --tls need --native; add --native USER@HOST, or leave them out")
        }
    }

    func run() async throws {
        let configuration: Configuration = try options.load()
        let source: SiteAdoptionRequest.Source? = try native.map {
            try SiteAdoptionRequest.Source($0, option: "--native", passwordFile: passwordFile, tls: tls)
        }
        let isStopped: Bool = AgentLockProbe.holder(dataDirectory: configuration.node.dataDirectory) == .free
        let removal: any BridgeRemoval =
            isStopped
            ? try StoppedAgentRemoval(configuration, site: site, source: source)
            : try await RunningBridgeRemoval(LocalAgentClient(configuration), site: site, source: source)

        var reports: [SiteRemovalReport] = try await removal.preview()
        let steps: [String] = reports.flatMap { report in
            report.steps.map { "\(report.member): \($0)" }
                + report.failures.map { "\(report.member): cannot finish: \($0)" }
        }
        guard try plan.confirm([removal.title] + (steps + removal.effects).bulleted, needs: .always) else {
            return try plan.finish([], result: Result(dryRun: true, agents: reports))
        }
        reports = try await removal.run { plan.say("  removed \($0)") }
        for index in reports.indices {
            let isLocal: Bool = reports[index].member == configuration.node.id
            guard isLocal, let service = configuration.file.flatMap({ AgentSystemdService(reading: $0) }) else {
                continue
            }
            do { try service.disable() } catch { reports[index].failures.append("\(error)") }
        }
        if reports.contains(where: { $0.member == configuration.node.id }) { try await awaitExit(configuration) }
        let left: [String] = reports.flatMap {
            ["", "Left for you at \($0.member):"] + ($0.failures + $0.remaining).bulleted
        }
        try plan.finish(left, result: Result(dryRun: false, agents: reports))
        if reports.contains(where: { !$0.failures.isEmpty }) { throw ExitCode.failure }
    }

    /// A removed agent exits after it has answered. The next command may need its ports.
    private func awaitExit(_ configuration: Configuration) async throws {
        let deadline: ContinuousClock.Instant = .now + .seconds(30)
        while .now < deadline, AgentLockProbe.holder(dataDirectory: configuration.node.dataDirectory) == .held {
            try await Task.sleep(for: .milliseconds(100))
        }
    }
}

private protocol BridgeRemoval {
    var title: String { get }
    /// What applications notice.
    var effects: [String] { get }
    func preview() async throws -> [SiteRemovalReport]
    /// - Parameter removed: Called with the name of each site that has been removed.
    func run(removed: (String) -> Void) async throws -> [SiteRemovalReport]
}

/// Cleans up this host's site without its agent: after an interrupted removal, or one that could not reach this host.
private struct StoppedAgentRemoval: BridgeRemoval {
    private let removal: SiteRemoval
    private let name: String

    init(_ configuration: Configuration, site: String?, source: SiteAdoptionRequest.Source?) throws(CLIError) {
        name = configuration.node.site.isEmpty ? configuration.node.id : configuration.node.site
        guard configuration.replication.mode == .async else {
            throw CLIError(
                "this host is not part of a Galera bridge; `wolfscale members remove` removes a cluster's member")
        }
        guard [nil, name, configuration.node.id].contains(site) else {
            throw CLIError("this host's agent is stopped; start it, or run the command on another agent's host")
        }
        removal = SiteRemoval(configuration, SiteRemovalRequest(source: source))
    }

    var title: String { "Remove the bridge from \(name) only, because its agent is stopped:" }
    var effects: [String] {
        [
            "The agent never starts again.",
            "Other agents are not told. Unless they are gone, run `wolfscale bridge remove` at one of them too. With a "
                + "witness, a standby site takes over from a primary site that is removed like this.",
        ]
    }

    func preview() throws -> [SiteRemovalReport] { [try removal.preview()] }

    func run(removed: (String) -> Void) throws -> [SiteRemovalReport] {
        try removal.begin()
        defer { removed(name) }
        return [try removal.finish()]
    }
}

/// Removes agents in an order in which the primary site never loses its lease, and no other site can take over.
private struct RunningBridgeRemoval: BridgeRemoval {
    private let api: LocalAgentClient
    private let sites: BridgeSites
    private let source: SiteAdoptionRequest.Source?
    private let members: [MemberStatus]
    private let isWhole: Bool

    init(_ api: LocalAgentClient, site: String?, source: SiteAdoptionRequest.Source?) async throws(CLIError) {
        self.api = api
        self.source = source
        sites = try await BridgeSites(api, otherwise: "`wolfscale members remove` removes a cluster's member")
        isWhole = site == nil || sites.cluster.members.count == 1
        guard let site else {
            members = sites.removalOrder
            return
        }
        let member: MemberStatus = try sites.agent(named: site)
        if member.id == sites.primary?.id, !isWhole {
            throw CLIError(
                "\(site) is the primary site. Move the writes first, with `wolfscale switchover SITE`, or with "
                    + "`wolfscale failover` if it is lost. To remove the whole bridge, name no site")
        }
        members = [member]
    }

    var title: String { isWhole ? "Remove the whole bridge:" : "Remove \(members[0].siteLabel) from the bridge:" }

    var effects: [String] {
        let names: String = members.map(\.siteLabel).joined(separator: ", ")
        var effects: [String] = ["The agents stop for good: \(names)."]
        if members.contains(where: \.hasDatabase) {
            effects.append(
                "Their proxies stop too, so first connect the applications that use them to the primary's nodes.")
            if source == nil, !sites.standbys.isEmpty {
                effects.append(
                    "A removed standby site keeps its data and stays read-only, but receives no more writes.")
            }
        }
        if !isWhole, !members[0].hasDatabase { effects.append("Failover is no longer automatic.") }
        return effects
    }

    private func leave(_ member: MemberStatus, isDryRun: Bool) async throws(CLIError) -> SiteRemovalReport {
        guard member.state != .offline else {
            var report: SiteRemovalReport = SiteRemovalReport(member: member.id)
            report.remaining = [
                "Its agent does not answer, so nothing was removed there. If that host still exists, stop its agent, and "
                    + "run `wolfscale bridge remove` there."
            ]
            if isDryRun { report.steps = ["forget it, although its agent does not answer"] }
            return report
        }
        let isStandby: Bool = sites.standbys.contains { $0.id == member.id }
        let request: SiteRemovalRequest = SiteRemovalRequest(
            dryRun: isDryRun, keepSettings: source != nil, source: isStandby ? source : nil)
        return try await api.call(
            .post, LocalAgentClient.path("/bridge/leave", at: member.id), body: request, timeout: .seconds(600))
    }

    func preview() async throws -> [SiteRemovalReport] {
        if let own = sites.primary, own.id == sites.local, sites.cluster.leaderID != own.id {
            throw CLIError(
                "the other agents do not answer, so nothing was removed. Start them. If they are lost for good, run "
                    + "`wolfscale failover \(own.siteLabel)` first")
        }
        guard let primary = sites.primary, primary.state != .offline, sites.cluster.leaderID == primary.id else {
            // A standby site that is removed unnoticed would leave a primary site with a witness without a majority.
            throw CLIError(
                "the primary site's agent does not answer, so nothing was removed. Start it, or run `wolfscale failover` "
                    + "first. To clean up only this site, stop its agent, and run this command again")
        }
        var reports: [SiteRemovalReport] = []
        for member in members { reports.append(try await leave(member, isDryRun: true)) }
        return reports
    }

    func run(removed: (String) -> Void) async throws -> [SiteRemovalReport] {
        var reports: [SiteRemovalReport] = []
        for member in members {
            // The local agent passes requests on only while it is a member, and the others only while they run.
            let isLocal: Bool = member.id == sites.local
            if isLocal, !isWhole { try await forget(member) }
            reports.append(try await leave(member, isDryRun: false))
            if !isLocal, member.id != sites.primary?.id { try await forget(member) }
            removed(member.siteLabel)
        }
        return reports
    }

    /// The votes may still be settling after the removal of another member.
    private func forget(_ member: MemberStatus) async throws {
        try await SwitchoverCommand.repeatingWhileUnavailable {
            _ = try await api.send(.delete, LocalAgentClient.path(ofMember: member.id))
        }
    }
}

extension BridgeSites {
    /// The order in which a whole bridge is removed. Offline agents come first, so that the others keep their majority.
    /// The local agent comes last, because it passes the requests on, and the primary site's just before it.
    var removalOrder: [MemberStatus] {
        func rank(_ member: MemberStatus) -> Int {
            if member.id == local { return 4 }
            if member.id == primary?.id { return 3 }
            return member.state == .offline ? 0 : member.hasDatabase ? 2 : 1
        }
        return cluster.members.sorted { rank($0) < rank($1) }
    }
}
