import ClusterCore
import Foundation
import Glibc
import MariaDBClient

/// One power cut of a bridge: which hosts it hits, what they are doing, and how they return.
public struct BridgePowerCut: Sendable, CustomStringConvertible {
    public enum Target: String, CaseIterable, Sendable {
        case primaryNode, standbyNode, primaryAgent, standbyAgent
        /// All nodes of a site, while its agent keeps running.
        case primaryCluster, standbyCluster
        case primarySite, standbySite
        /// With the witness, if there is one.
        case bothSites
    }

    public enum Activity: String, CaseIterable, Sendable {
        case load, ddl
        /// The link is down, so writes wait in the primary agent's log.
        case linkBacklog
        /// The primary site's agent is stopped, so writes wait in the binlogs.
        case binlogBacklog
        /// The standby site is being reloaded.
        case copy
        /// A resynchronisation is comparing or replacing thousands of rows.
        case resync
        case switchover
        /// The same hosts have just returned from another cut, and the sites may be resynchronising.
        case recovery
    }

    /// When a client runs `CREATE TABLE … SELECT`.
    private enum CreateSelectMoment: CaseIterable {
        case never, beforeActivity, duringActivity, beforeCut
    }

    private let target: Target
    private let activity: Activity
    private let startsAgentsFirst: Bool
    /// Whether the standby site takes over before the primary site returns.
    private let failsOver: Bool
    /// Decides the details, such as the node and the moment.
    private let seed: UInt64

    /// Each target and each activity comes once before any is repeated.
    public static func plan(_ count: Int, targets: [Target], activities: [Activity], using generator: inout SplitMix64)
        -> [BridgePowerCut]
    {
        var (nextTargets, nextActivities): ([Target], [Activity]) = ([], [])
        return (0..<count).map { _ in
            if nextTargets.isEmpty { nextTargets = targets.shuffled(using: &generator) }
            if nextActivities.isEmpty { nextActivities = activities.shuffled(using: &generator) }
            let (target, activity): (Target, Activity) = (nextTargets.removeLast(), nextActivities.removeLast())
            let canFailOver: Bool =
                target == .primarySite && ![.copy, .resync, .switchover, .recovery].contains(activity)
            return BridgePowerCut(
                target: target, activity: activity, startsAgentsFirst: generator.pick([false, true]),
                failsOver: generator.pick([false, true, true]) && canFailOver, seed: generator.next())
        }
    }

    public var description: String {
        "\(target) during \(activity)\(failsOver ? ", failover" : ""), \(startsAgentsFirst ? "agents" : "nodes") first"
    }

    /// Returns when the bridge is healthy again, and has passed its audit.
    public func inflict(on lab: BridgePowerLab) throws {
        var generator: SplitMix64 = SplitMix64(seed: seed)
        func wait(ms range: ClosedRange<UInt32>) { usleep(.random(in: range, using: &generator) * 1_000) }
        let bridge: BridgeLab = lab.bridge
        lab.dba.appliesOrphans = generator.pick([false, true, true])
        if generator.pick([false, true]) { try lab.syncDisks() }
        try lab.load.waitForWrites(2, remote: true)
        let (primary, cluster): (LabNode, GaleraCluster) = try Lab.eventually("a site is primary") {
            try bridge.primary()
        }
        let standby: LabNode = bridge.otherAgent(than: primary)
        let (nodes, agents): ([GaleraNode], [LabNode]) = try hosts(of: bridge, primary: primary, using: &generator)
        let clusters: [GaleraCluster] = bridge.clusters.shuffled(using: &generator)
        var choices: SplitMix64 = SplitMix64(seed: ~seed)
        let createSelect: CreateSelectMoment = choices.pick(CreateSelectMoment.allCases)
        let wasRunningDDL: Bool =
            activity == .ddl || createSelect != .never && lab.load.features.contains(.createSelect)
        /// - Parameter mayLeaveOutNode: Whether one host of a site may return only after the bootstrap.
        func restart(mayLeaveOutNode: Bool) throws {
            if startsAgentsFirst { try lab.startAgents() }
            var late: [(node: GaleraNode, cluster: GaleraCluster)] = []
            for cluster in clusters {
                let order: [GaleraNode] = cluster.nodes.shuffled(using: &choices)
                let leavesOutNode: Bool =
                    choices.pick([false, false, false, true]) && mayLeaveOutNode && order.count > 1
                    && !order.contains(where: \.isRunning)
                if leavesOutNode {
                    PowerOperator.record("\(order[0].name) is left out of the bootstrap")
                    late.append((order[0], cluster))
                }
                try lab.startNodes(
                    of: cluster, without: leavesOutNode ? order[0] : nil, order: order, wasRunningDDL: wasRunningDDL)
            }
            try lab.startAgents()
            for (node, cluster) in late { try lab.startLateNode(node, of: cluster) }
            try lab.rebuildLostSite()
        }

        let transfers: Int = bridge.transfersBegun
        var command: Child?
        defer { command?.end() }
        func beginTransfer(_ name: String) throws {
            try Lab.eventually("the \(name) begins", every: .milliseconds(50)) {
                // It is refused until the agents have seen every node that has just returned.
                if command?.isRunning != true { command = try Self.start(["bridge", name, "--yes"], at: standby) }
                return bridge.transfersBegun > transfers
            }
        }
        if createSelect == .beforeActivity { lab.load.requestCreateSelect() }
        switch activity {
        case .load: break
        case .ddl: command = try startDDL(on: generator.pick(cluster.nodes))
        case .linkBacklog: bridge.setLink(isUp: false)
        case .binlogBacklog: primary.endAgent()
        case .copy: try beginTransfer("reload")
        case .resync:
            try makeSitesDiffer(primary: cluster, lab)
            let replacements: Int = bridge.replacementsBegun
            try beginTransfer("resync")
            if generator.pick([false, true, true]) {
                try Lab.eventually("rows are being replaced", within: .seconds(90), every: .milliseconds(20)) {
                    bridge.replacementsBegun > replacements
                }
            }
            wait(ms: 0...300)
        case .switchover: command = try Self.start(["switchover", "--to", standby.id], at: primary)
        case .recovery:
            try lab.cutPower(nodes: nodes, agents: agents)
            try restart(mayLeaveOutNode: false)
            wait(ms: 0...2_000)
            if (try? standby.warnings())?.contains("resynchronis") == true {
                // The transfer may wait for the DBA, and the cut then comes before it.
                try? Lab.eventually("the resynchronisation begins", within: .seconds(10), every: .milliseconds(50)) {
                    bridge.transfersBegun > transfers
                }
            }
        }
        if createSelect == .duringActivity { lab.load.requestCreateSelect() }
        if activity != .resync {
            wait(ms: [.switchover, .copy].contains(activity) ? 0...400 : 0...1_200)
            try lab.load.setPace(.burst)
            wait(ms: 100...300)
            if createSelect == .beforeCut { lab.load.requestCreateSelect() }
            usleep(50_000)
        }
        try lab.cutPower(nodes: nodes, agents: agents)
        command?.end()
        bridge.setLink(isUp: true)
        if failsOver { try lab.failOver(to: standby) }
        try restart(mayLeaveOutNode: true)
        try lab.recover()
        if let node = clusters.flatMap(\.nodes).first(where: { !$0.isRunning }) {
            throw LabError("\(node.name) has exited: \(node.tail())")
        }
    }

    private func hosts(of bridge: BridgeLab, primary: LabNode, using generator: inout SplitMix64) throws -> (
        nodes: [GaleraNode], agents: [LabNode]
    ) {
        let standby: LabNode = bridge.otherAgent(than: primary)
        func nodes(_ agent: LabNode) -> [GaleraNode] { (agent === bridge.agentA ? bridge.a : bridge.b).nodes }
        /// The node in use is twice as likely as each other one.
        func oneNode(_ agent: LabNode) throws -> [GaleraNode] {
            [generator.pick(nodes(agent) + [try bridge.nodeInUse(agent) ?? nodes(agent)[0]])]
        }
        switch target {
        case .primaryNode: return (try oneNode(primary), [])
        case .standbyNode: return (try oneNode(standby), [])
        case .primaryAgent: return ([], [primary])
        case .standbyAgent: return ([], [standby])
        case .primaryCluster: return (nodes(primary), [])
        case .standbyCluster: return (nodes(standby), [])
        case .primarySite: return (nodes(primary), [primary])
        case .standbySite: return (nodes(standby), [standby])
        case .bothSites: return (nodes(primary) + nodes(standby), bridge.agents)
        }
    }

    private static func start(_ arguments: [String], at agent: LabNode) throws -> Child {
        PowerOperator.record("\(agent.id): " + arguments.joined(separator: " "))
        return try Child(
            [agent.agent] + arguments + ["--config", agent.configuration], output: .file(agent.folder + "/commands.log")
        )
    }

    /// Fills a table at the primary site, and changes its rows on each standby node without a trace in the binlog.
    private func makeSitesDiffer(primary: GaleraCluster, _ lab: BridgePowerLab) throws {
        try primary.nodes[0].execute(
            "CREATE TABLE IF NOT EXISTS shop.drift (id INT PRIMARY KEY, version BIGINT UNSIGNED)",
            "REPLACE INTO shop.drift SELECT seq, \(seed) FROM shop.seq_1_to_10000")
        for node in lab.bridge.clusters.filter({ $0 !== primary }).flatMap(\.nodes) {
            try Lab.eventually("\(node.name) has the rows") {
                try node.execute("SELECT version FROM shop.drift LIMIT 1").scalar == "\(seed)"
            }
            try node.execute(
                "SET SESSION wsrep_on = OFF, sql_log_bin = 0", "UPDATE shop.drift SET version = 0",
                "FLUSH LOCAL ENGINE LOGS")
        }
    }

    /// Creates, fills, alters, renames and drops tables until the client is ended.
    private func startDDL(on node: GaleraNode) throws -> Child {
        let prefix: String = "t\(seed % 10_000)_"
        let statements: [String] = (1...100).flatMap { round -> [String] in
            let table: String = prefix + "\(round)"
            return [
                "CREATE TABLE \(table)_new (id INT PRIMARY KEY)", "INSERT INTO \(table)_new VALUES (1), (2)",
                "ALTER TABLE \(table)_new ADD amount INT DEFAULT 7, ADD KEY (amount)",
                "RENAME TABLE \(table)_new TO \(table)", "DROP TABLE IF EXISTS \(prefix)\(round - 1)",
                "ALTER TABLE items COMMENT '\(table)'", "DO SLEEP(0.1)",
            ]
        }
        return try Child([
            "mariadb", "--no-defaults", "--skip-ssl", "-h\(node.place.host)", "-P\(node.port)", "-u\(LabNode.user)",
            "-p\(LabNode.password)", LabNode.schema, "-e", statements.joined(separator: ";"),
        ])
    }
}
