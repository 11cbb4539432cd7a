import APIModel
import ClusterCore
import ControlPlaneSupport
import Galera
import GaleraModel
import Platform
import Reconciler
import Replication

/// What goes wrong in a simulated bridge.
enum BridgeFault: CaseIterable {
    case nodeKilled, nodeRestarted, nodeFrozen, nodePartitioned, nodeCutOffFromAgent, nodeRebuilt
    case nodeLags, diskHangs, applierSlow, channelStopped, captureKilled, binlogsPurged, siteKilled
    case agentKilled, agentRestarted, agentFrozen, agentLosesPower, agentIsolated, linkCutOneWay
    case strayWrite, maintenance, failedDDL, disabledNodeDamaged
    case nodeLosesPower, nodesLosePower, siteLosesPower, allSitesLosePower

    static let ofAgents: [BridgeFault] = [
        .agentKilled, .agentRestarted, .agentFrozen, .agentLosesPower, .agentIsolated, .linkCutOneWay,
    ]
    static let powerCuts: [BridgeFault] = [
        .nodeLosesPower, .nodesLosePower, .agentLosesPower, .siteLosesPower, .allSitesLosePower,
    ]
}

/// Causes one ``BridgeFault``, and ends it after a while.
@NodeLoop
struct BridgeFaultInjector {
    private let bridge: ModelBridge
    private let clients: BridgeClients
    private let commands: BridgeCommandRunner
    private let site: ModelSite
    private let node: ModelGaleraNode
    private let agent: ModelAgent
    private let duration: Duration

    init(_ scenario: BridgeScenario, at target: BridgeTarget) {
        bridge = scenario.bridge
        clients = scenario.clients
        commands = scenario.commands
        site = target.site
        node = target.node
        agent = target.agent
        duration = target.duration
    }

    /// Returns when the fault has ended; false if it cannot happen at the moment.
    func inject(_ fault: BridgeFault) async throws -> Bool {
        guard isPossible(fault) else { return false }
        switch fault {
        case .nodeKilled: try await hold(fault, at: node.name, node.kill, until: node.start)
        case .nodeRestarted: try await hold(fault, at: node.name, node.shutDown, until: node.start)
        case .nodeFrozen: try await hold(fault, at: node.name, node.freeze, until: node.thaw)
        case .nodePartitioned: try await hold(fault, \.isPartitioned, at: true)
        case .nodeCutOffFromAgent: try await hold(fault, \.isCutOffFromAgent, at: true)
        case .diskHangs: try await hold(fault, \.isDiskHung, at: true)
        case .nodeLags: try await hold(fault, \.applyDelay, at: .seconds(2))
        case .applierSlow: try await hold(fault, \.channelDelay, at: .milliseconds(900))
        case .nodeRebuilt:
            node.shutDown()
            try await hold(fault, at: node.name, node.forgetState, until: node.start)
        case .siteKilled:
            try await hold(
                fault, at: site.id, { for node in site.nodes { node.kill() } }, until: { site.galera.bootstrap() })
        case .nodeLosesPower: try await hold(fault, at: node.name, { cutPower(of: node) }, until: node.start)
        case .nodesLosePower: try await cutPower(fault, of: [site], withAgents: false)
        case .siteLosesPower: try await cutPower(fault, of: [site], withAgents: true)
        case .allSitesLosePower: try await cutPower(fault, of: bridge.sites, withAgents: true)
        case .agentKilled: try await hold(fault, at: agent.id, agent.kill, until: agent.start)
        case .agentLosesPower: try await hold(fault, at: agent.id, agent.cutPower, until: agent.start)
        case .agentRestarted: try await hold(fault, at: agent.id, agent.shutDown, until: agent.start)
        case .agentFrozen:
            let process = agent.node.process
            try await hold(fault, at: agent.id, { process.isFrozen = true }, until: { process.isFrozen = false })
        case .agentIsolated: try await hold(fault, at: agent.id, until: bridge.isolate(agent))
        case .linkCutOneWay:
            let peer = bridge.world.pick(bridge.agents.filter { $0 !== agent })
            let repair = bridge.network.cutLink(from: agent.number, to: peer.number)
            try await hold(fault, at: "\(agent.id) → \(peer.id)", until: repair)
        case .channelStopped: await once(fault, at: node.name) { for channel in node.channels { channel.stop() } }
        case .captureKilled: await once(fault, at: node.name) { node.server?.killBinlogReaders() }
        case .binlogsPurged: await once(fault, at: node.name, node.purgeBinlogs)
        case .strayWrite: await once(fault, at: node.name) { clients.writeIgnoringFence(at: node) }
        case .maintenance:
            await once(fault, at: node.name) { try node.commit(ModelWriteSet(statement: "ANALYZE TABLE shop.t")) }
        case .failedDDL:
            let statement = ModelWriteSet(statement: "CREATE TABLE shop.t", failsAt: Set(site.nodes.map(\.name)))
            await once(fault, at: node.name) { try node.commit(statement) }
        case .disabledNodeDamaged: return await damageDisabledNode()
        }
        return true
    }

    private func isPossible(_ fault: BridgeFault) -> Bool {
        switch fault {
        case .nodeKilled, .nodeRestarted, .nodeFrozen, .captureKilled, .siteKilled: node.server != nil
        case .nodeLosesPower, .nodesLosePower, .siteLosesPower, .allSitesLosePower: node.server != nil
        case .nodePartitioned: !node.isPartitioned && site.nodes.count > 1
        case .nodeCutOffFromAgent: !node.isCutOffFromAgent
        case .diskHangs: !node.isDiskHung
        case .nodeLags: node.applyDelay < .milliseconds(100)
        case .applierSlow: node.channelDelay < .milliseconds(100)
        case .channelStopped: node.canCommit && !node.channels.isEmpty
        // One node always keeps its data and its binlogs. Without that, nobody could ship or export the rows.
        case .nodeRebuilt, .binlogsPurged:
            node !== site.nodes[0] && site.nodes.allSatisfy { $0.canCommit && $0.catchUp() }
        case .agentKilled, .agentRestarted, .agentFrozen, .agentLosesPower: agent.isResponsive
        case .agentIsolated, .linkCutOneWay: true
        case .maintenance, .failedDDL: node.canCommit
        case .strayWrite: node.canCommit && site.state == .replica
        case .disabledNodeDamaged: site.isResponsive && site.nodes.count > 1 && site.nodes.allSatisfy(\.canCommit)
        }
    }

    private func cutPower(of node: ModelGaleraNode) {
        let wasRunning = node.server != nil
        node.cutPower()
        if wasRunning, bridge.world.happens(percent: 30) { node.tearBinlog() }
        if wasRunning, bridge.world.happens(percent: 30) { node.loseGTIDCounter() }
    }

    /// The agents return before their clusters are bootstrapped, or afterwards. No cluster gets a new UUID before the
    /// adoption, because a lost host would then leave nothing but to set the bridge up again.
    private func cutPower(_ fault: BridgeFault, of sites: [ModelSite], withAgents: Bool) async throws {
        var steps: [@NodeLoop () throws -> Void] = []
        for site in sites {
            let mayRunDDL = site.isRunning && site.backend.health == .ok && site.nodes.allSatisfy(\.canCommit)
            for node in site.nodes { cutPower(of: node) }
            steps.append {
                if !site.nodes.contains(where: \.isMember) {
                    site.galera.bootstrap(
                        withNewUUID: mayRunDDL && bridge.world.happens(percent: 20) && !bridge.awaitsAdoption,
                        withoutCache: duration < .milliseconds(500))
                }
            }
            guard withAgents, site.isRunning else { continue }
            site.cutPower()
            steps.append(site.start)
        }
        try await hold(fault, at: sites.map(\.id).joined(separator: " and "), until: {})
        while !steps.isEmpty {
            try steps.remove(at: bridge.world.pick(Array(steps.indices)))()
            try await bridge.clock.sleep(for: bridge.world.duration(upTo: .seconds(1)))
        }
    }

    /// Takes a node out of service, and changes its rows. It stays like that until it is enabled.
    private func damageDisabledNode() async -> Bool {
        var target = BridgeTarget(site)
        target.node = node
        guard await commands.run(.disable, at: target) == .accepted, site.isResponsive, node.canCommit,
            commands.disabled.contains(where: { $0 === node }),
            let status = site.backend.details.bridge?.sites[0].nodes.first(where: { $0.name == node.name }),
            status.verdict == "rejecting", !status.inUse
        else { return false }
        bridge.world.transcript.record("FAULT", "the disabled node \(node.name) is damaged")
        node.isDamaged = true
        return true
    }

    private func hold(
        _ fault: BridgeFault, at place: String, _ begin: @NodeLoop () async -> Void = {},
        until end: @NodeLoop () throws -> Void
    ) async throws {
        // With a witness, any outage may let the other site take over.
        if bridge.witness != nil { clients.expectsFailover = true }
        bridge.world.transcript.record("FAULT", "\(fault) at \(place)")
        await begin()
        try await bridge.clock.sleep(for: duration)
        bridge.world.transcript.record("FAULT", "\(fault) at \(place) ends")
        try end()
    }

    private func hold<Value: Sendable>(
        _ fault: BridgeFault, _ property: ReferenceWritableKeyPath<ModelGaleraNode, Value>, at value: Value
    ) async throws {
        let normal = exchange(&node[keyPath: property], with: value)
        try await hold(fault, at: node.name, until: { node[keyPath: property] = normal })
    }

    /// Causes a fault that takes no time, and that the node may reject.
    private func once(_ fault: BridgeFault, at place: String, _ body: @NodeLoop () async throws -> Void) async {
        bridge.world.transcript.record("FAULT", "\(fault) at \(place)")
        do { try await body() } catch {
            bridge.world.transcript.record("FAULT", "\(fault) at \(place) fails: \(error)")
        }
    }
}
