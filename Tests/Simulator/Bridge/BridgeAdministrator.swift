import APIModel
import ClusterCore
import ControlPlaneSupport
import Galera
import GaleraModel
import Platform
import Replication

/// Repairs a bridge by reading status at one agent after the other, and doing only what its next step says. (I21)
///
/// It starts what has stopped, and runs `repair`, `switchover` and `failover`. Other commands only take back its own orders,
/// such as a pause, or lift a delay.
@NodeLoop
final class BridgeAdministrator {
    private let bridge: ModelBridge
    private let clients: BridgeClients
    private let commands: BridgeCommandRunner
    private var readings = 0
    /// How often status was read while a new host has waited for other members.
    private var joinReadings: Int = 0
    private static let joinReadingsMax: Int = 15
    /// The advice that was read last, for a failure's message.
    private(set) var lastStatus = ""

    init(_ bridge: ModelBridge, _ clients: BridgeClients, _ commands: BridgeCommandRunner) {
        self.bridge = bridge
        self.clients = clients
        self.commands = commands
    }

    private var world: ModelWorld { bridge.world }

    /// Whether no pause, drill, disabled node, hold or suspension remains.
    var hasUndoneOrders: Bool { bridge.sites.allSatisfy { commandsThatUndoOrders(at: $0).isEmpty } }

    private func commandsThatUndoOrders(at site: ModelSite) -> [BridgeCommand] {
        var undoing: [BridgeCommand] = []
        if site.cluster.isPaused { undoing.append(.resume) }
        if [.preparing, .open].contains(site.backend.drillStatus.state) { undoing.append(.drillEnd) }
        if commands.disabled.contains(where: { $0.cluster === site.galera }) { undoing.append(.enable) }
        if [.held, .suspended].contains(site.node.applyDelay.state) { undoing.append(.delayResume) }
        return undoing
    }

    /// Takes each order back after a while, so that the repairs meet it first.
    private func undoOrders(at site: ModelSite) async {
        for command in commandsThatUndoOrders(at: site) where world.happens(percent: 30) {
            if command == .delayResume, !mayResumeDelay(at: site) { continue }
            await commands.run(command, at: site)
        }
    }

    /// A suspension lasts until its repair is done, and a hold until the site has rolled forward.
    private func mayResumeDelay(at site: ModelSite) -> Bool {
        guard site.node.applyDelay.isHeld else { return bridge.isHealthy }
        return commands.delay?.hasReachedTarget == true || site.backend.problem != nil
    }

    /// Stands in for the comparison with which `wolfscale bridge adopt` ends, because the model has no SQL.
    private func repairAdoptedSite() async {
        guard bridge.isHealthy, !bridge.hasEqualRows,
            let site = bridge.sites.first(where: { $0.galera === clients.spoiltByNativeReplication }),
            await commands.run(.resync, at: site) == .accepted
        else { return }
        clients.spoiltByNativeReplication = nil
    }

    func takeNextStep() async throws {
        for site in bridge.sites where site.isResponsive { await undoOrders(at: site) }
        await repairAdoptedSite()

        let running = bridge.agents.filter(\.isResponsive)
        readings += 1
        // Without any agent, `wolfscale status` itself says to start one.
        guard !running.isEmpty else { return try bridge.agents[readings % bridge.agents.count].start() }
        let status = running[readings % running.count].status
        guard let cause = status.overview?.cause, let agent = bridge.agents.first(where: { $0.id == cause.member })
        else { return lastStatus = status.summary }
        lastStatus = "\(status.summary) \(cause.member): \(cause.reason). Next step: \(cause.nextStep)"
        if cause.nextStep.hasPrefix("Wait") { return }
        world.transcript.record("ADMIN", cause.nextStep)
        defer { commands.refusals.noteDisturbance() }
        do { try await follow(cause, at: agent) } catch let violation as Violation { throw violation } catch {
            world.transcript.record("ADMIN", "the command at \(agent.id) fails: \(error)")
        }
    }

    private func follow(_ cause: ClusterOverview.Cause, at agent: ModelAgent) async throws {
        let step = cause.nextStep.hasPrefix("On \(cause.member): ") ? cause.reason : cause.nextStep
        let command = step.split(separator: "`").dropFirst().first ?? ""
        if ["systemctl start wolfscale", "systemctl status wolfscale"].contains(command) {
            try agent.start()
            return try await helpToJoin(agent, step)
        }
        guard let site = agent as? ModelSite, site.isResponsive else { return }
        let nodes = site.nodes.filter { step.contains(" \($0.name)") || step.contains("\($0.address)") }
        switch command {
        case "" where step.hasPrefix("Start MariaDB on this site's server"): site.nodes[0].start()
        case "" where step.contains("may have a native channel. Start it"):
            for node in bridge.sites.flatMap(\.nodes) where step.contains("\(node.address)") { node.start() }
        case _ where step.hasPrefix("Start MariaDB"): for node in nodes { node.start() }
        case "" where step.contains("If the disk hangs, kill mariadbd"):
            for node in nodes where node.isDiskHung {
                node.kill()
                node.isDiskHung = false
            }
        case _ where step.hasPrefix("Bootstrap the cluster") || step.hasPrefix("Start the nodes that are missing"):
            startCluster(of: site)
        case _ where step.hasPrefix("Start it, or restore the link"): for other in bridge.sites { try other.start() }
        case _ where step.hasPrefix("Bring the site of"): try named(in: step, after: "Bring the site of ")?.start()
        case _ where step.hasPrefix("Choose the site whose data you keep"):
            let others: [ModelSite] = bridge.sites.filter { $0 !== site }
            for other in others.dropFirst() { other.kill() }
            try await forceTakeover(from: others[0])
        case _ where step.contains("`wolfscale bridge conflict`"):
            throw Violation("I10: the applier of \(site.id) has stopped: \(cause.reason)")
        case _
        where command.hasPrefix("wolfscale repair")
            || [.needsCopy, .awaitingAdoption].contains(cause.code)
                && !command.hasPrefix("wolfscale switchover"):
            try await repair(site)
        case "wolfscale delay suspend": await commands.run(.delaySuspend, at: commands.delay?.site ?? site)
        case _ where command.hasPrefix("wolfscale switchover "): try await handOver(from: site)
        default: break
        }
    }

    private func named(in step: String, after words: String) -> ModelSite? {
        bridge.sites.first { step.contains(words + $0.id) }
    }

    private func startCluster(of site: ModelSite) {
        if site.nodes.contains(where: { $0.server == nil }), site.nodes.contains(where: { $0.server != nil }) {
            for node in site.nodes { node.start() }
        } else if !site.galera.hasQuorum {
            site.galera.bootstrap()
        }
    }

    /// Reads why a new host is not admitted. If that lasts, or if nobody leads although the agent runs, the only way left
    /// is the forced failover that status offers.
    private func helpToJoin(_ agent: ModelAgent, _ step: String) async throws {
        let obstacles: [String] = agent.admission?.obstacles ?? []
        let hasLeader: Bool = bridge.agents.contains { $0.isResponsive && $0.cluster.isLeader }
        guard let site = agent as? ModelSite, site.admission != nil || !hasLeader else { return joinReadings = 0 }
        if obstacles.contains(where: { $0.contains("no healthy Galera node") }) {
            for node in site.nodes where node.isDiskHung {
                node.kill()
                node.isDiskHung = false
            }
            return startCluster(of: site)
        }
        // Status lists the other stopped agents below its first cause.
        if obstacles.contains(where: { $0.contains("no leader") || $0.hasSuffix("start it") }) {
            for other in bridge.agents { try other.start() }
        }
        // The member that would admit the host may lack its database, which status lists below its first cause.
        for other in bridge.sites where other.isResponsive && other.backend.problem?.code == .noUsableNode {
            startCluster(of: other)
        }
        var steps: [String] = obstacles + [step]
        if obstacles.contains(where: { $0.contains("repair another") }) {
            for other in bridge.sites where other.isResponsive && other.state == .diverged {
                try await repair(other)
            }
            steps += bridge.sites.filter(\.isResponsive).compactMap(\.backend.problem?.advice)
        }
        joinReadings += 1

        let advice: String = steps.joined(separator: " ")
        guard joinReadings > Self.joinReadingsMax,
            let other = named(in: advice, after: "`wolfscale failover` on ")
        else { return }
        joinReadings = 0
        if advice.contains("restart the agent"), other.cluster.divergedAt != nil {
            other.kill()
            return try other.start()
        }
        if other.node.applyDelay.isInForce { await commands.run(.delaySuspend, at: other) }
        try await commands.takeOver(at: other, whileOldSiteRuns: true)
    }

    /// Runs `wolfscale repair`: takes the first of the agent's alternatives that is not refused.
    private func repair(_ site: ModelSite) async throws {
        let plan: SiteRepairPlan = site.backend.repairPlan(hasPendingOrphans: false)
        guard let target = bridge.sites.first(where: { $0.id == plan.member }) else { return }
        // The problem may name the source of a native channel, or a node that does not answer.
        var reasons: [String] = [plan.problem?.reason ?? ""]
        for action in plan.actions {
            guard let command = BridgeCommand(action),
                case .refused(let reason) = await commands.run(command, at: target)
            else { return }
            reasons.append(reason)
        }
        let refusals: String = reasons.joined(separator: " ")
        if target.cluster.isLeader, refusals.contains("must not be the primary site") {
            return try await forceTakeover(from: target)
        }
        startWhatIsNamed(in: refusals, at: target)
    }

    /// A refusal may name a node to start, or have the statement that removes a native channel.
    private func startWhatIsNamed(in reason: String, at site: ModelSite) {
        let nodes: [ModelGaleraNode] = bridge.sites.flatMap(\.nodes)
        for node in nodes where reason.contains("\(node.address)") { node.start() }
        if reason.contains("does not answer") { for agent in bridge.agents { try? agent.start() } }
        if reason.contains("STOP SLAVE") { for node in nodes { node.removeNativeChannel() } }
        guard reason.contains("All are needed") else { return }
        for node in site.nodes where node.isDiskHung {
            node.kill()
            node.isDiskHung = false
        }
        for node in site.nodes { node.start() }
    }

    /// The step first asks for the stopped nodes, which may be enough.
    private func handOver(from site: ModelSite) async throws {
        let problem = site.backend.problem
        for node in site.nodes { node.start() }
        try await bridge.clock.sleep(for: .seconds(3))
        guard site.backend.problem == problem, site.nodes.allSatisfy(\.canCommit) else { return }
        // Without those binlogs, a crashed site looks like a restored one, and its unshipped writes are exported.
        if !site.nodes.contains(where: \.hasBinlogOfBootstrap) { clients.expectsFailover = true }
        guard case .refused(let reason) = await commands.run(.switchover, at: site) else { return }
        if reason.contains("wolfscale delay suspend"), let delayed = commands.delay?.site {
            await commands.run(.delaySuspend, at: delayed)
        } else if reason.contains("If neither site can be repaired") {
            try await forceTakeover(from: site)
        }
    }

    /// Gives up a primary site that cannot be repaired, as its refusal advises. Its unshipped writes become orphans.
    private func forceTakeover(from site: ModelSite) async throws {
        let others: [ModelSite] = bridge.sites.filter { $0 !== site && $0.isResponsive }
        guard let other = others.first(where: { !$0.node.applyDelay.isInForce }) ?? others.first else { return }
        if other.node.applyDelay.isInForce { await commands.run(.delaySuspend, at: other) }
        world.transcript.record("ADMIN", "stops \(site.id), and runs failover at \(other.id)")
        clients.expectsFailover = true
        site.kill()
        // The command refuses at a site whose log has diverged, until its agent is restarted.
        if other.cluster.divergedAt != nil {
            other.kill()
            try other.start()
        }
        try await bridge.clock.sleep(for: .seconds(15))
        do { try await commands.takeOver(at: other, whileOldSiteRuns: false) } catch {
            world.transcript.record("ADMIN", "the command at \(other.id) fails: \(error)")
        }
        try site.start()
    }
}

extension BridgeCommand {
    /// Nil for a repair of tables, because the model has no SQL.
    fileprivate init?(_ action: SiteRepairPlan.Action) {
        switch action {
        case .retry: self = .retry
        case .keepOwnWrites: self = .acceptOrphans
        case .resolveOrphans: self = .discardOrphans
        case .adopt: self = .adopt
        case .resync: self = .resync
        case .reload: self = .reload
        case .repairTables: return nil
        }
    }
}
