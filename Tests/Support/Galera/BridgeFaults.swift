import ClusterCore
import Foundation
import Glibc
import MariaDBClient

/// What may befall a bridge, and how it ends.
public enum BridgeFault: String, CaseIterable, Sendable {
    case sourceKilled, sourceFrozen, sourceStopped, sourceDesynced
    case targetKilled, targetFrozen, targetStopped, targetDesynced
    case bystanderKilled, donor
    case agentAKilled, agentBKilled, agentAFrozen, agentBFrozen
    case linkCut, linkHangs
    case sourceClusterLost, targetClusterLost
    /// A planned switchover.
    case moved
    /// Tables are made, altered and dropped, also the one that clients write to.
    case redefined
    /// The site that is fed gets the other one's data anew.
    case reloaded
    /// The primary site's agent is offline for longer than an election timeout and a lease.
    case primaryAgentLost, primaryAgentFrozen, primaryAgentCutOff
    /// It is stopped and started cleanly, which must not move the site.
    case primaryAgentRestarted
    /// A node that no configuration lists takes the place of another.
    case nodeReplaced
    /// A cluster is bootstrapped without `grastate.dat`.
    case newUUID
    /// The primary site's agent dies, and an administrator forces a failover while its nodes still take writes.
    case forcedMove
}

/// Inflicts faults on a bridge one after the other, and undoes each.
public struct BridgeFaultInjector {
    let lab: BridgeLab
    private var generator: SplitMix64
    /// When two sites were allowed to be writable, in the time of ``Workload/now``.
    public private(set) var forcedPeriods: [ClosedRange<Double>] = []

    public init(lab: BridgeLab, seed: UInt64) {
        self.lab = lab
        generator = SplitMix64(seed: seed)
    }

    /// The faults of a run, in a seeded order; each kind comes before any comes again.
    public mutating func plan(_ count: Int) -> [BridgeFault] {
        var plan: [BridgeFault] = []
        while plan.count < count { plan += BridgeFault.allCases.shuffled(using: &generator) }
        return Array(plan.prefix(count))
    }

    /// How long a fault that ends by itself lasts.
    private mutating func someTime(_ range: ClosedRange<UInt32> = 300_000...4_000_000) -> UInt32 {
        UInt32.random(in: range, using: &generator)
    }

    public mutating func inflict(_ fault: BridgeFault) throws {
        let begun = Workload.now
        // A site without Galera has no state transfers, members or UUID.
        let clusters: [GaleraCluster] = lab.clusters.filter { !$0.isOrdinaryServer }
        switch fault {
        case .sourceKilled: try killAndRestart(try source())
        case .targetKilled: try killAndRestart(try target())
        case .bystanderKilled:
            let busy = [try lab.nodeInUse(lab.agentA), try lab.nodeInUse(lab.agentB)].compactMap { $0 }
            let others = lab.clusters.flatMap(\.nodes).filter { node in !busy.contains { $0 === node } }
            if let node = others.randomElement(using: &generator) { try killAndRestart(node) }
        case .sourceFrozen: try freeze(try source())
        case .targetFrozen: try freeze(try target())
        case .sourceStopped: try stopAndRestart(try source())
        case .targetStopped: try stopAndRestart(try target())
        case .sourceDesynced: try desync(try source())
        case .targetDesynced: try desync(try target())
        case .donor:
            // A node that lost its data takes a whole copy from another, which is a donor meanwhile.
            guard let cluster = clusters.randomElement(using: &generator),
                let node = cluster.nodes.randomElement(using: &generator)
            else { return }
            node.kill()
            try node.wipe()
            try cluster.restart(node)
        case .agentAKilled: try restart(lab.agentA)
        case .agentBKilled: try restart(lab.agentB)
        case .agentAFrozen: freeze(lab.agentA)
        case .agentBFrozen: freeze(lab.agentB)
        case .sourceClusterLost: try lose(try cluster(of: source()))
        case .targetClusterLost: try lose(try cluster(of: target()))
        case .moved:
            let agent = try primaryAgent()
            try lab.switchOver(to: agent === lab.agentA ? lab.agentB : lab.agentA, at: agent)
        case .redefined:
            let session = try cluster(of: source()).anyNode().client()
            defer { session.close() }
            for statement in [
                "DROP TABLE IF EXISTS renamed", "CREATE TABLE made (id INT PRIMARY KEY)",
                "INSERT INTO made SELECT id FROM counters", "ALTER TABLE made ADD note INT DEFAULT 7",
                "RENAME TABLE made TO renamed", "ALTER TABLE counters FORCE",
            ] {
                // Galera ends a transaction that is in the way of another node's.
                _ = try Lab.eventually(statement) { try session.query(statement) }
            }
        case .reloaded:
            let agent = try cluster(of: target()) === lab.a ? lab.agentA : lab.agentB
            try Self.command(agent, "bridge", "reload", "--yes")
        case .primaryAgentLost:
            let agent = try primaryAgent()
            agent.endAgent(SIGKILL)
            try awaitTakeover(from: agent)
            try agent.start(.again)
        case .primaryAgentFrozen:
            let agent = try primaryAgent()
            agent.signalAgent(SIGSTOP)
            defer { agent.signalAgent(SIGCONT) }
            try awaitTakeover(from: agent)
        case .primaryAgentCutOff:
            let agent = try primaryAgent()
            let link = lab.lines[agent === lab.agentA ? 0 : 1]
            link.setBlackHole(true)
            usleep(someTime(8_000_000...20_000_000))
            link.setBlackHole(false)
            link.cut()
        case .primaryAgentRestarted:
            let agent = try primaryAgent()
            agent.endAgent(SIGTERM)
            usleep(someTime(100_000...12_000_000))
            try agent.start(.again)
            guard try primaryAgent() === agent else { throw LabError("a clean restart moved the primary site") }
        case .nodeReplaced:
            guard let cluster = clusters.randomElement(using: &generator),
                let node = cluster.nodes.randomElement(using: &generator)
            else { return }
            try cluster.replace(node)
        case .newUUID: try clusters.randomElement(using: &generator)?.startAnew()
        case .forcedMove:
            let agent = try primaryAgent()
            let other = agent === lab.agentA ? lab.agentB : lab.agentA
            agent.endAgent(SIGKILL)
            try Lab.eventually("\(other.id) takes over by force", every: .milliseconds(300)) {
                if try other.status().raft.state == "leader" { return true }
                return try Self.command(other, "switchover", "--force", "--yes")
            }
            try lab.waitUntil(other, is: "primary")
            usleep(someTime())
            try agent.start(.again)
        case .linkCut:
            lab.setLink(isUp: false)
            usleep(someTime())
            lab.setLink(isUp: true)
        case .linkHangs:
            for line in lab.lines { line.setBlackHole(true) }
            usleep(someTime())
            for line in lab.lines {
                line.setBlackHole(false)
                line.cut()
            }
        }
        // Without a witness, only a forced move can strand writes.
        try recover(mayHaveOrphans: lab.witness != nil || fault == .forcedMove)
        if fault == .forcedMove { forcedPeriods.append(begun...Workload.now) }
    }

    private func primaryAgent() throws -> LabNode {
        try Lab.eventually("a site is primary") { try lab.primary().agent }
    }

    /// Without a witness nobody takes over, and the outage just lasts a while.
    private mutating func awaitTakeover(from agent: LabNode) throws {
        if lab.witness != nil { try lab.waitUntil(agent === lab.agentA ? lab.agentB : lab.agentA, is: "primary") }
        usleep(someTime(1_000_000...6_000_000))
    }

    @discardableResult
    private static func command(_ agent: LabNode, _ words: String...) throws -> Bool {
        try Lab.run("timeout", ["600", Lab.agent] + words + ["--config", agent.configuration])
        return true
    }

    /// Does what the site's status tells an administrator to do.
    private func repair(_ agent: LabNode, mayHaveOrphans: Bool) throws {
        let site = try lab.site(agent)
        if (site["trouble"] as? String)?.contains("new UUID") == true {
            try Self.command(agent, "bridge", "retry")
        } else if site["state"] as? String == "diverged", mayHaveOrphans {
            // Conflicts make it fail, and stay in the export.
            let said = try Lab.run(Lab.agent, ["orphans", "apply", "--config", agent.configuration], expecting: nil)
                .output
            Lab.tell("\(agent.id): " + said.split(separator: "\n").suffix(3).joined(separator: " "))
            guard said.contains("cannot rejoin as it is") else { return }
            try Self.command(agent, "bridge", "resync", "--yes")
        }
    }

    private func source() throws -> GaleraNode {
        try inUse(try primaryAgent())
    }

    private func target() throws -> GaleraNode {
        let source = try primaryAgent()
        return try inUse(source === lab.agentA ? lab.agentB : lab.agentA)
    }

    private mutating func lose(_ cluster: GaleraCluster) throws {
        for node in cluster.nodes { node.kill() }
        usleep(someTime(1_000_000...9_000_000))
        try cluster.startAfterLoss()
    }

    private func inUse(_ agent: LabNode) throws -> GaleraNode {
        try Lab.eventually("\(agent.id) uses a node") { try lab.nodeInUse(agent) }
    }

    private func cluster(of node: GaleraNode) -> GaleraCluster { lab.a.nodes.contains { $0 === node } ? lab.a : lab.b }

    private mutating func killAndRestart(_ node: GaleraNode) throws {
        node.kill()
        usleep(someTime())
        try cluster(of: node).restart(node)
    }

    private mutating func stopAndRestart(_ node: GaleraNode) throws {
        try node.stop()
        usleep(someTime(100_000...1_500_000))
        try cluster(of: node).restart(node)
    }

    /// Short ones are over before the cluster notices; long ones end with the node outside, and it comes back by itself.
    private mutating func freeze(_ node: GaleraNode) throws {
        let pid = node.pid
        node.signal(SIGSTOP)
        usleep(someTime(200_000...7_000_000))
        if let pid { Glibc.kill(pid, SIGCONT) }
    }

    private mutating func desync(_ node: GaleraNode) throws {
        if node.isOrdinary { return try freeze(node) }
        let session = try node.administrator()
        defer { session.close() }
        try session.query("SET GLOBAL wsrep_desync = ON")
        usleep(someTime(500_000...3_000_000))
        try session.query("SET GLOBAL wsrep_desync = OFF")
    }

    private mutating func restart(_ agent: LabNode) throws {
        agent.endAgent(SIGKILL)
        usleep(someTime(100_000...2_000_000))
        try agent.start(.again)
    }

    private mutating func freeze(_ agent: LabNode) {
        agent.signalAgent(SIGSTOP)
        usleep(someTime())
        agent.signalAgent(SIGCONT)
    }

    /// Every node is synced, one site is captured from and the other is fed.
    private func recover(mayHaveOrphans: Bool) throws {
        for cluster in lab.clusters {
            for node in cluster.nodes {
                // One that was thrown out while it was frozen may give up: an administrator starts it again.
                if !node.isRunning { try cluster.restart(node, wait: false) }
            }
            for node in cluster.nodes {
                do { try node.waitUntilSynced() } catch {
                    Lab.tell("\(node.name) is started again: \(error)")
                    node.kill()
                    try cluster.restart(node)
                }
            }
            try cluster.waitUntilComplete()
        }
        try Lab.eventually("one site is primary, the other follows", within: .seconds(180), every: .milliseconds(200)) {
            for agent in [lab.agentA, lab.agentB] { try repair(agent, mayHaveOrphans: mayHaveOrphans) }
            let states = try [lab.agentA, lab.agentB].map { try $0.status().database.state }
            guard Set(states) == ["primary", "replica"] else { throw LabError("\(states)") }
            // A site's state outlasts the loss of its nodes by a moment.
            let summary = try Lab.run(Lab.agent, ["members", "--config", lab.agentA.configuration]).output
            guard summary.hasPrefix("Healthy") else { throw LabError(summary) }
            return true
        }
    }
}

extension GaleraNode {
    /// Takes its data away, so that it must be given all of it anew.
    public func wipe() throws {
        // The directory itself may be a mount point.
        for file in try FileManager.default.contentsOfDirectory(atPath: data) {
            try FileManager.default.removeItem(atPath: "\(data)/\(file)")
        }
    }
}
