import APIModel
import AccessControl
import ClusterCore
import Config
import Foundation
import Galera
import Platform
import ReplicatedLog
import Replication
import WANLink

/// Runs `wolfscale bridge create` and `wolfscale bridge join`. Each step first checks whether it is done, so a run
/// continues where an interrupted one has stopped. (Decision 80)
struct SiteSetup {
    enum Mode {
        case create
        case join(JoinToken, at: String, asWitness: Bool)
    }

    private let mode: Mode
    private let node: PeerAddress?
    private let options: SiteSetupOptions
    private let plan: PlanOptions
    var waitsForData: Bool = true

    /// Long enough for a rolling restart of the other site's nodes.
    private static let tokenLifetime: TimeInterval = 86_400

    private struct Result: Encodable {
        var dryRun: Bool
        var site: String
        var plan: [String]
        var warnings: [String]
        var configuration: String
        var gtidDomain: UInt32?
        var optionFile: String?
        /// The nodes that need a restart with the option file, before this command can continue.
        var restarts: [String] = []
        var token: String?
        /// The agent's process, unless it is a service.
        var pid: pid_t?
    }

    init(_ mode: Mode, node: String?, options: SiteSetupOptions, plan: PlanOptions) throws(CLIError) {
        self.mode = mode
        self.options = options
        self.plan = plan
        self.node = node.flatMap(PeerAddressArgument.mariaDB)
        if let node, self.node == nil { throw CLIError("\(node) is not a valid address; give HOST or HOST:PORT") }
    }

    func run() async throws {
        let setup: SiteSetupPlan = try await SiteSetupPlan(mode, node: node, options: options)
        let launcher: AgentLauncher = launcher(for: setup)
        let startsAgent: Bool = !options.noStart && !launcher.isRunning && setup.restarts.isEmpty
        let steps: [String] = setup.steps + (startsAgent ? [launcher.summary] : []) + setup.dataSteps
        var result: Result = Result(
            dryRun: plan.dryRun, site: setup.site, plan: steps, warnings: setup.warnings, configuration: setup.path,
            gtidDomain: setup.preview?.domain, restarts: setup.restarts)
        let warnings: [String] = setup.warnings.isEmpty ? [] : ["Warnings:"] + setup.warnings.bulleted
        if steps.isEmpty {
            plan.say("\(setup.site) is set up already.")
            if plan.dryRun { return try plan.finish([], result: result) }
        } else if try !plan.confirm([setup.title] + steps.bulleted + warnings, needs: setup.consent) {
            return try plan.finish([], result: result)
        }

        result.optionFile = try setup.carryOut()
        guard setup.restarts.isEmpty else {
            try plan.finish(restartAdvice(setup), result: result)
            throw CLIError("the agent is not started, because nodes must restart first")
        }
        if case .create = mode { try createCertificates(setup.configuration) }
        var lines: [String] = [""]
        if options.noStart {
            lines.append("The agent is not started. To start it, run: \(launcher.manualCommand)")
        } else if case .create = mode, steps.isEmpty {
            // A token is also needed while the bridge is in trouble.
            lines = []
        } else {
            result.pid = try await launcher.start(plan.follower)
            lines.append(try await awaitRole(setup) + (result.pid.map { " Its agent is the process \($0)." } ?? ""))
        }
        if case .create = mode { result.token = try token(setup.configuration)?.text }
        try plan.finish(lines + nextSteps(setup, result, isRepeated: steps.isEmpty), result: result)
    }

    private func launcher(for setup: SiteSetupPlan) -> AgentLauncher {
        let configuration: Configuration = setup.configuration
        guard setup.isFirstStart, !configuration.cluster.autoBootstrap else {
            return AgentLauncher(configuration: configuration, file: setup.path, command: ["start"], token: nil)
        }
        guard case .join(let token, let address, _) = mode else {
            return AgentLauncher(
                configuration: configuration, file: setup.path, command: ["start", "--bootstrap"], token: nil)
        }
        return AgentLauncher(configuration: configuration, file: setup.path, command: ["join", address], token: token)
    }

    // MARK: Certificates and tokens

    /// A configuration with a shared secret, or with another CA's files, needs none.
    private func createCertificates(_ configuration: Configuration) throws {
        guard !configuration.usesTLS, !configuration.hasLog else { return }
        try CertificateFiles.createAuthority(configuration, replacing: true) { _ in }
    }

    /// Nil unless this host has the CA's key.
    private func token(_ configuration: Configuration) throws -> JoinToken? {
        guard FileManager.default.fileExists(atPath: configuration.tlsFiles.caKey) else { return nil }
        return try CertificateFiles.issueToken(
            configuration, expires: Date().addingTimeInterval(Self.tokenLifetime), node: nil)
    }

    // MARK: After the start

    /// Waits until the agent does its job, and describes that.
    private func awaitRole(_ setup: SiteSetupPlan) async throws -> String {
        let api: LocalAgentClient = try LocalAgentClient(setup.configuration)
        let id: String = setup.configuration.node.id
        let sites: BridgeSites = try await plan.follower.follow {
            try await api.cluster()
        } assess: { cluster in
            guard cluster.bridge == true, cluster.leaderID != nil, cluster.members.contains(where: { $0.id == id })
            else {
                return .missing(CLIError("the agent runs, but has not found the primary site; see `wolfscale status`"))
            }
            return .ended(BridgeSites(cluster, local: id))
        }
        let own: MemberStatus = try sites.agent(named: id)
        // A witness joins as a learner, and gets its role later.
        guard setup.configuration.node.role.hasDatabase else { return "\(setup.site) is a witness of the bridge." }
        var confirmed: PlanOptions = plan
        // On a terminal, an adoption asks again, because only the running agent can list the channels that it removes.
        confirmed.yes = plan.yes || setup.dataSource == .adoption && isatty(STDIN_FILENO) == 0
        var repair: SiteRepair = SiteRepair(api: api, sites: sites, member: own, options: confirmed)
        repair.permitted = []
        repair.comparesSoundSite = false
        if id == sites.primary?.id {
            let problem: String? = await repair.run().failure
            return "\(setup.site) is the primary site"
                + (problem.map { ", but has a problem: \($0.asSentence)" } ?? ".")
        }
        guard case .join = mode else { return "\(setup.site) is a standby site." }
        if setup.dataSource == .otherData {
            return "\(setup.site) has joined, and still has its own data. To replace that with the primary site's, run "
                + "`wolfscale repair \(setup.site)`."
        }
        guard waitsForData else { return "\(setup.site) has joined. `wolfscale status` shows its progress." }
        if [nil, .adoption].contains(setup.dataSource) { repair.permitted = [.adopt] }
        // The agent surveys both sites for a few seconds before it starts a copy.
        repair.problemTime = .seconds(setup.dataSource == .adoption ? 2 : 30)
        if let failure = await repair.run().failure {
            plan.say(nextSteps(setup, nil, isRepeated: false).joined(separator: "\n"))
            throw CLIError(
                "\(setup.site) has joined, but is not a standby site yet: \(failure.asSentence)\n"
                    + "`wolfscale repair \(setup.site)` continues from here, and can replace what differs")
        }
        // Another agent leads while it admits the replacement of the primary site's agent.
        if try await api.cluster().primarySite?.id == id { return "\(setup.site) is the primary site." }
        return "\(setup.site) is a standby site, and has the primary site's data."
    }

    private func restartAdvice(_ setup: SiteSetupPlan) -> [String] {
        ["", "The nodes need binary logs, which takes a restart:"]
            + [
                "Copy \(setup.optionFile) to \(LinuxFamily.current.optionFile) on every node of \(setup.site).",
                "Restart MariaDB on these nodes, one at a time: \(setup.restarts.joined(separator: ", ")).",
                "Run this command again.",
            ].bulleted
    }

    private func nextSteps(_ setup: SiteSetupPlan, _ result: Result?, isRepeated: Bool) -> [String] {
        var steps: [String] = []
        // An interrupted run may not have come this far.
        if setup.preview != nil {
            let verb: String =
                options.noStart ? "Once the agent runs, copy" : isRepeated ? "Unless you have done so, copy" : "Copy"
            steps.append(
                "\(verb) \(setup.optionFile) to \(LinuxFamily.current.optionFile) on every node of \(setup.site). No "
                    + "restart is needed. Without that file, a node loses the bridge's settings when it restarts.")
        }
        if let token = result?.token {
            if !isRepeated {
                steps.append(
                    "Keep a copy of \(setup.configuration.tlsFiles.caKey) in a safe place. Without it, no agent can join "
                        + "after this host is lost.")
            }
            steps.append(
                "Within a day, run this at the other site, with one of its nodes as NODE. For a witness, give --witness "
                    + "instead.\n\n    sudo wolfscale bridge join \(token) NODE")
        } else if case .create = mode, setup.configuration.cluster.secretFile == nil {
            steps.append(
                "For a token, run this command on the host on which the bridge was created. If that host is lost, put your "
                    + "copy of its ca.key at \(setup.configuration.tlsFiles.caKey), owned by the agent's user, and run this "
                    + "command again. Without a copy, make a new key with `wolfscale cert init --rotate`.")
        }
        return steps.isEmpty ? [] : ["", "Next:"] + steps.bulleted
    }
}
