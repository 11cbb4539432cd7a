import Foundation
import MariaDBClient

/// The DBA after a power cut, who starts the nodes by the runbook, and otherwise does only what status advises.
public final class PowerOperator {
    private let bridge: BridgeLab
    /// Whether orphans are applied before the rest is discarded.
    var appliesOrphans: Bool = true
    /// Whether status may advise a full reload, as it does after one was interrupted.
    var acceptsReload: Bool = false
    /// How often each command or repair was needed.
    public private(set) var interventions: [String: Int] = [:]
    /// Each agent's current advice, and when it first appeared.
    private var advice: [String: (command: String?, since: ContinuousClock.Instant)] = [:]

    /// Advice that is withdrawn sooner would never reach a person.
    private static let reactionTime: Duration = .seconds(2)
    /// What MariaDB logs if a cut has damaged its system tables or InnoDB. Any other failure may be the agent's fault.
    private static let damageMessages: [String] = [
        "Incorrect information in file: './mysql/", "InnoDB: Plugin initialization aborted",
    ]

    init(bridge: BridgeLab) { self.bridge = bridge }

    /// Prints a step with the time, to be read beside the logs.
    static func record(_ step: String) {
        Lab.tell(Date().formatted(.iso8601.time(includingFractionalSeconds: true)) + " " + step)
    }

    private func count(_ intervention: String, at host: String) {
        Self.record("\(host): \(intervention)")
        interventions[intervention, default: 0] += 1
    }

    // MARK: Nodes

    /// Bootstraps the node with the highest seqno among those that start; the first of them, if several share it.
    ///
    /// - Returns: Nil if all nodes are damaged.
    func bootstrap(oneOf nodes: [GaleraNode], in cluster: GaleraCluster) throws -> GaleraNode? {
        let seqnos: [Int] = nodes.count == 1 ? [0] : nodes.map { (try? cluster.recoverPosition(of: $0))?.seqno ?? -1 }
        if nodes.count > 1 {
            Self.record("seqnos: " + zip(nodes, seqnos).map { "\($0.name) \($1)" }.joined(separator: ", "))
        }
        for (node, _) in zip(nodes, seqnos).sorted(by: { $0.1 > $1.1 }) {
            do {
                try bootstrap(node, of: cluster)
                return node
            } catch {
                let messages: String = "\(error)\n" + node.tail(lines: 200)
                guard Self.damageMessages.contains(where: { messages.contains($0) }) else { throw error }
                count("skipped damaged node", at: node.name)
                node.kill()
            }
        }
        return nil
    }

    private func bootstrap(_ node: GaleraNode, of cluster: GaleraCluster) throws {
        func attempt() throws {
            try cluster.setSafeToBootstrap(node, true)
            try boot(node, of: cluster, joining: [])
        }
        do { try attempt() } catch {
            deleteDamagedFiles(of: node, after: error)
            try attempt()
        }
    }

    /// Starts all nodes without a bootstrap. They re-form their last primary component (`pc.recovery`).
    public func startTogether(_ cluster: GaleraCluster) throws {
        for node in cluster.nodes {
            let position: String? = try cluster.recoverPosition(of: node)?.position
            Self.record("\(node.name) starts at \(position ?? "no position")")
            try node.start(joining: cluster.nodes, from: position)
        }
        for node in cluster.nodes { try node.waitUntilSynced() }
    }

    /// Starts a node of a running cluster.
    func rejoin(_ node: GaleraNode, to cluster: GaleraCluster) throws {
        func attempt() throws {
            try cluster.letGo(of: node)
            try boot(node, of: cluster, joining: cluster.nodes.filter(\.isRunning))
        }
        do { return try attempt() } catch { deleteDamagedFiles(of: node, after: error) }
        do { return try attempt() } catch { Self.record("\(error)") }
        count("emptied datadir", at: node.name)
        node.kill()
        try node.wipe()
        try cluster.restart(node)
    }

    /// Replaces a cluster whose nodes are all damaged with an empty one.
    func recreate(_ cluster: GaleraCluster) throws {
        count("recreated cluster", at: cluster.name)
        try cluster.nodes[0].wipe()
        try Lab.run("cp", ["-a", GaleraTemplate.bare() + "/.", cluster.nodes[0].data])
        try cluster.create()
    }

    /// Starts a node as Debian's unit does.
    private func boot(_ node: GaleraNode, of cluster: GaleraCluster, joining peers: [GaleraNode]) throws {
        let position: String? = try cluster.recoverPosition(of: node)?.position
        Self.record("\(node.name) \(peers.isEmpty ? "bootstraps" : "joins") at \(position ?? "no position")")
        try node.start(joining: peers, from: position)
        try node.waitUntilSynced()
    }

    /// Deletes the files that MariaDB does not sync, and whose remains can keep it from starting.
    private func deleteDamagedFiles(of node: GaleraNode, after failure: any Error) {
        Self.record("\(failure)")
        node.kill()
        let (kind, files): (String, [String]) =
            node.tail(lines: 60).contains("Failed to initialize multi master structures")
            ? ("channel files", ["master-wolfscale.info", "relay-log-wolfscale.info"])
            : ("gcache", ["galera.cache", "../galera.cache", "gvwstate.dat"])
        count("deleted \(kind)", at: node.name)
        for file in files { unlink("\(node.data)/\(file)") }
    }

    // MARK: Advice

    /// Runs the first command that the agent's status names for its own site. Throws if that is a reload or a manual repair.
    ///
    /// - Returns: The site's problem; nil if it has none.
    func followAdvice(of agent: LabNode) throws -> String? {
        let problem: String? = problem(of: agent)
        if problem != nil, let warnings = try? agent.warnings() {
            try repairTable(namedIn: warnings)
            try removeStrayTablespace(namedIn: warnings)
            if warnings.contains("mysql.proc is damaged") { try restoreRoutineTables() }
        }
        let command: String? = problem.flatMap(Self.advisedCommand)
        guard let command, let known = advice[agent.id], known.command == command else {
            advice[agent.id] = (command, .now)
            return problem
        }
        guard known.since.duration(to: .now) > Self.reactionTime else { return problem }
        advice[agent.id] = nil
        switch command {
        case "orphans": try resolveOrphans(at: agent)
        case "bridge resync":
            let isPrimary: Bool = (try? agent.status().raft.state) == "leader"
            let sites: [LabNode] = isPrimary ? bridge.siteAgents.filter { $0 !== agent } : [agent]
            for site in sites { try intervene("bridge resync --yes", at: site) }
        case "bridge reload" where acceptsReload: try intervene("bridge reload --yes", at: agent)
        case _ where command.hasPrefix("bridge retry"): try intervene(command, at: agent)
        case "bridge conflict": throw LabError("\(agent.id) asks for a manual repair: \(problem ?? "")")
        default: throw LabError("\(agent.id) advises a full reload: \(problem ?? "")")
        }
        return problem
    }

    /// The first command that a problem names. For `wolfscale repair`, it is the step that the advice announces, so that
    /// the lab can count the steps, and refuse a reload.
    private static func advisedCommand(in problem: String) -> String? {
        if problem.contains("`wolfscale bridge conflict`") { return "bridge conflict" }
        let pattern = /`wolfscale (?:(orphans|bridge (?:conflict|re(?:try|sync|load))[^`]*)|repair [^`]+` to (\w+))/
        guard let match = problem.firstMatch(of: pattern) else { return nil }
        if let command = match.1 { return String(command) }
        let steps: [Substring: String] = [
            "resume": "bridge retry", "export": "bridge retry", "review": "orphans", "resynchronise": "bridge resync",
            "reload": "bridge reload",
        ]
        return match.2.flatMap { steps[$0] }
    }

    /// A resynchronised site is healthy while status still lists its export.
    ///
    /// - Returns: Whether any site had such an export.
    func resolveOpenExports() throws -> Bool {
        let agents: [LabNode] = try bridge.agents.filter {
            try (bridge.status($0)["orphans"] as? [Any])?.isEmpty == false
        }
        for agent in agents { try resolveOrphans(at: agent) }
        return !agents.isEmpty
    }

    private func resolveOrphans(at agent: LabNode) throws {
        if appliesOrphans, try intervene("orphans apply", at: agent) { return }
        try intervene("orphans discard --yes", at: agent)
    }

    /// A cut inside DDL can leave the `.frm` file at odds with InnoDB. This follows "A table is damaged" in the runbook.
    private func repairTable(namedIn warnings: String) throws {
        guard let table = warnings.firstMatch(of: /(shop\.\w+) is damaged on/)?.1,
            let primary = try? bridge.primary().cluster
        else { return }
        let nodes: [GaleraNode] = primary.synced
        let damaged: [GaleraNode] = nodes.filter { node in
            do { try node.execute("SELECT 1 FROM \(table) LIMIT 0") } catch {
                return (error as? SQLError)?.isDamage == true
            }
            return false
        }
        if let node = damaged.first, damaged.count == nodes.count {
            count("dropped damaged table", at: node.name)
            return try node.dropDamagedTable(String(table))
        }
        // None of them may be a donor.
        for node in damaged { try node.stop() }
        for node in damaged { try rejoinBySST(node, to: primary) }
    }

    /// A cut inside `CREATE TABLE` can leave the `.ibd` file. This follows "A table is damaged" in the runbook.
    private func removeStrayTablespace(namedIn warnings: String) throws {
        guard let table = warnings.firstMatch(of: /Can't create table `(\w+)`\.`(\w+)` \(errno: 184/) else { return }
        for cluster in bridge.clusters {
            for node in cluster.synced {
                let path: String = "\(node.data)/\(table.1)/\(table.2)"
                guard access(path + ".ibd", F_OK) == 0, access(path + ".frm", F_OK) != 0 else { continue }
                count("removed stray tablespace", at: node.name)
                try node.stop()
                unlink(path + ".ibd")
                if cluster.synced.isEmpty { try bootstrap(node, of: cluster) } else { try rejoin(node, to: cluster) }
            }
        }
    }

    /// Starts a stopped node without its `grastate.dat`.
    public func rejoinBySST(_ node: GaleraNode, to cluster: GaleraCluster) throws {
        count("forced SST", at: node.name)
        unlink(node.data + "/grastate.dat")
        try rejoin(node, to: cluster)
    }

    /// A cut soon after an SST can empty `mysql.proc`, and the next SST passes that on.
    private func restoreRoutineTables() throws {
        let nodes: [GaleraNode] = bridge.clusters.flatMap(\.synced)
        func isIntact(_ node: GaleraNode) -> Bool { (try? node.execute("SELECT 1 FROM mysql.proc LIMIT 0")) != nil }
        guard let intact = nodes.first(where: isIntact) else { throw LabError("no node has an intact mysql.proc") }
        for node in nodes where !isIntact(node) {
            count("restored mysql.proc", at: node.name)
            try node.restoreSystemTable("proc", from: intact)
        }
    }

    private func problem(of agent: LabNode) -> String? {
        guard let body = try? agent.http("GET", "/cluster/nodes", timeout: 10).body,
            let members = try? JSONSerialization.jsonObject(with: body) as? [[String: Any]]
        else { return "no answer" }
        let condition: [String: Any]? =
            members.first { $0["id"] as? String == agent.id }?["condition"] as? [String: Any]
        return condition.map { fields in
            ["code", "advice", "reason", "action"].compactMap { fields[$0] as? String }.joined(separator: " | ")
        }
    }

    /// - Returns: Whether the command succeeded.
    @discardableResult
    public func intervene(_ command: String, at agent: LabNode) throws -> Bool {
        count(command.replacing(" --yes", with: ""), at: agent.id)
        let (status, output): (Int32, String) = try Lab.run(
            agent.agent, command.components(separatedBy: " ") + ["--config", agent.configuration], expecting: nil,
            within: .seconds(120))
        Self.record("exit \(status): " + output.split(separator: "\n").suffix(3).joined(separator: " "))
        if status != 0, !acceptsReload, output.contains("`wolfscale bridge reload"),
            !output.contains("bridge resync")
        {
            throw LabError("`\(command)` at \(agent.id) advises a full reload: \(output)")
        }
        return status == 0
    }
}
