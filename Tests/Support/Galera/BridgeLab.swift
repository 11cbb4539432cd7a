import Foundation
import Glibc
import MariaDBClient

/// Two Galera clusters on this machine with an agent each, and a third agent as the witness if wanted.
public final class BridgeLab: @unchecked Sendable {
    public let folder: String
    public let a: GaleraCluster
    public let b: GaleraCluster
    public let agentA: LabNode
    public let agentB: LabNode
    public private(set) var witness: LabNode?
    /// The way between the sites, each way one: what A dials to reach B, and B to reach A. Nil without a WAN.
    public private(set) var lines: [TCPRelay] = []

    public var agents: [LabNode] { siteAgents + (witness.map { [$0] } ?? []) }
    /// The agents of ``clusters``, in the same order.
    var siteAgents: [LabNode] { [agentA, agentB] + moreSites.map(\.agent) }
    public var clusters: [GaleraCluster] { [a, b] + moreSites.map(\.cluster) }
    private var moreSites: [(agent: LabNode, cluster: GaleraCluster)] = []
    private let scenario: InstallationScenario?
    /// The agent that nobody can dial, and the address that it advertises.
    private var firewall: (agent: LabNode, port: DroppingPort)?

    /// The site whose firewall drops incoming connections. `WOLFSCALE_LAB_FIREWALL=a` or `b` sets it for all labs.
    public enum Firewall: String, CaseIterable, Sendable {
        case a, b

        public static let standard = ProcessInfo.processInfo.environment["WOLFSCALE_LAB_FIREWALL"].flatMap(Self.init)
    }

    /// - Parameters:
    ///   - settings: for the agents' configuration, section → lines.
    ///   - timeouts: of the clusters' group communication.
    ///   - peerPorts: of the two agents; free ones if nil.
    ///   - program: that the two agents run.
    ///   - scenario: replaces `nodes` and the settings of both clusters. ``InstallationLab`` starts such a lab.
    ///   - ordinary: the sites, "a" or "b", that are one server without Galera.
    ///   - place: of each cluster's nodes, counted from 0.
    public init(
        name: String, nodes: Int = 3, witness wantsWitness: Bool = false, settings: [String: [String]] = [:],
        serverOptions: [String] = [], timeouts: String = GaleraCluster.quick, wan line: Line? = nil,
        peerPorts: (a: Int, b: Int)? = nil, program: String = Lab.agent, scenario: InstallationScenario? = nil,
        firewall closed: Firewall? = .standard, ordinary: Set<String> = [],
        place: (Int) -> GaleraNode.Place = { _ in .loopback }
    ) throws {
        folder = try Lab.makeFolder(name)
        self.scenario = scenario
        a = try GaleraCluster(
            name: "a", number: 1, folder: folder, nodes: scenario?.a.nodes ?? nodes, options: serverOptions,
            timeouts: timeouts, existing: scenario?.a, isOrdinaryServer: ordinary.contains("a"), place: place)
        b = try GaleraCluster(
            name: "b", number: 2, folder: folder, nodes: scenario?.b.nodes ?? nodes, options: serverOptions,
            timeouts: timeouts, existing: scenario?.b, isOrdinaryServer: ordinary.contains("b"), place: place)
        agentA = try LabNode(id: "agent-a", folder: folder + "/agent-a", peerPort: peerPorts?.a)
        agentB = try LabNode(id: "agent-b", folder: folder + "/agent-b", peerPort: peerPorts?.b)
        (agentA.agent, agentB.agent) = (program, program)
        witness = wantsWitness ? try LabNode(id: "witness", folder: folder + "/witness") : nil
        if let line {
            for agent in [agentA, agentB] {
                lines.append(try TCPRelay(to: ("127.0.0.1", agent.peerPort), line: line))
            }
        }
        firewall = try closed.map { ($0 == .a ? agentA : agentB, try DroppingPort()) }
        try configure(agentA, "voter", a, settings)
        try configure(agentB, wantsWitness ? "voter" : "learner", b, settings)
        if let witness { try configure(witness, "witness", nil, settings) }
    }

    func configure(
        _ agent: LabNode, _ role: String, _ cluster: GaleraCluster?, _ settings: [String: [String]]
    ) throws {
        var node = ["site = \"\(cluster?.name ?? "w")\""]
        if scenario?.configuresRoles != false || cluster == nil { node.insert("role = \"\(role)\"", at: 0) }
        var link: [String] = []
        if let firewall, firewall.agent === agent {
            node.append("advertise_address = \"\(firewall.port.address)\"")
            let joiners = [lines.last.map { "127.0.0.1:\($0.port)" } ?? agentB.address, witness?.address]
            if agent === agentA { link = ["invite = \(joiners.compactMap(\.self))"] }
        } else if let line = [agentA, agentB].firstIndex(where: { $0 === agent }).flatMap({
            $0 < lines.count ? lines[$0] : nil
        }) {
            node.append("advertise_address = \"127.0.0.1:\(line.port)\"")
        }
        let base: [String: [String]] = [
            "node": node, "link": link,
            "replication": ["mode = \"async\""],
            "database": [
                "user = \"\(GaleraTemplate.user)\"", "password = \"\(GaleraTemplate.password)\"", "managed = false",
            ],
            "cluster": LabCluster.quickElections["cluster"] ?? [],
            "galera": ["probe_interval_ms = 300"],
            "log": ["level = \"debug\""],
        ]
        try agent.writeConfiguration(base.merging(settings) { Self.override($0, with: $1) })
        guard let cluster else { return }
        var text = try String(contentsOfFile: agent.configuration, encoding: .utf8)
        if cluster.existing != nil, scenario?.usesPasswordFile == true {
            text.replace(
                "password = \"\(GaleraTemplate.password)\"", with: "password_file = \"\(agent.folder)/password\"")
        }
        for node in cluster.nodes {
            text += "\n[[galera.endpoint]]\nhost = \"\(node.place.host)\"\nport = \(node.port)\n"
        }
        try text.write(toFile: agent.configuration, atomically: true, encoding: .utf8)
    }

    /// A key may be given once only.
    private static func override(_ lines: [String], with others: [String]) -> [String] {
        func key(_ line: String) -> Substring { line.prefix { $0 != " " && $0 != "=" } }
        return lines.filter { line in !others.contains { key($0) == key(line) } } + others
    }

    public func start() throws {
        try startClusters()
        try startAgents()
    }

    public func startClusters() throws {
        for cluster in clusters { try cluster.start() }
        for (agent, cluster) in [(agentA, a), (agentB, b)] where cluster.isOrdinaryServer && cluster.existing == nil {
            let password: String = agent.folder + "/admin-password"
            try GaleraTemplate.password.write(toFile: password, atomically: true, encoding: .utf8)
            let administrator: [String] = ["--admin", GaleraTemplate.user, "--admin-password-file", password]
            try Lab.run(
                agent.agent,
                ["bridge", "prepare", "--account-host", "%", "--config", agent.configuration] + administrator)
        }
    }

    public func startAgents() throws {
        try agentA.start(.bootstrap)
        try waitUntil(agentA, is: "primary")
        try agentB.start(.join(joinAddress))
        try waitUntil(agentB, is: "replica")
        try startWitness()
    }

    func startWitness() throws {
        if let witness {
            try witness.start(.join(joinAddress))
            try Lab.eventually("three members vote") {
                let answer = try agentA.http("GET", "/cluster/nodes")
                let list = try JSONSerialization.jsonObject(with: answer.body) as? [[String: Any]] ?? []
                return list.count == 3 && list.allSatisfy { ($0["role"] as? String) != "learner" }
            }
        }
    }

    /// A witness joins the running bridge.
    public func addWitness(settings: [String: [String]]) throws {
        let node = try LabNode(id: "witness", folder: folder + "/witness")
        witness = node
        try configure(node, "witness", nil, settings)
        try node.start(.join(joinAddress))
    }

    /// An empty cluster of one node joins, and follows.
    public func addSite(_ name: String, settings: [String: [String]] = [:]) throws -> (
        agent: LabNode, cluster: GaleraCluster
    ) {
        let cluster = try GaleraCluster(name: name, number: clusters.count + 1, folder: folder, nodes: 1)
        let agent = try LabNode(id: "agent-" + name, folder: folder + "/agent-" + name)
        moreSites.append((agent, cluster))
        try cluster.start()
        try configure(agent, "learner", cluster, settings)
        try agent.start(.join(joinAddress))
        try waitUntil(agent, is: "replica")
        return (agent, cluster)
    }

    /// Resets and refuses all connections between the sites, or allows them again.
    public func setLink(isUp: Bool) {
        for line in lines {
            line.setRefusing(!isUp)
            if !isUp { line.cut() }
        }
    }

    public var joinAddress: String {
        if let firewall, firewall.agent === agentA { return firewall.port.address }
        return lines.first.map { "127.0.0.1:\($0.port)" } ?? agentA.address
    }

    public func waitUntil(_ agent: LabNode, is state: String, within limit: Duration = .seconds(120)) throws {
        try Lab.eventually("\(agent.id) is \(state)", within: limit) {
            guard agent.agentIsRunning else { throw LabError("\(agent.id) has ended: \(tail(agent))") }
            let now = try agent.status().database.state
            if now == state { return true }
            throw LabError("it is \(now)")
        }
    }

    /// Waits until the node enforces a lease.
    public func waitUntilLeased(_ node: GaleraNode) throws {
        let session = try node.administrator()
        defer { session.close() }
        try Lab.eventually("\(node.name) has a lease") { try Self.isLeased(session) }
    }

    public static func isLeased(_ session: SQLSession) throws -> Bool {
        try session.query("SELECT 1 FROM information_schema.PROCESSLIST WHERE INFO LIKE 'DO ''wolfscale lease%'").scalar
            != nil
    }

    /// The agent whose site takes writes, and its cluster.
    public func primary() throws -> (agent: LabNode, cluster: GaleraCluster) {
        for (agent, cluster) in [(agentA, a), (agentB, b)] + moreSites.map({ ($0.agent, $0.cluster) })
        where agent.agentIsRunning {
            if let status = try? agent.status(timeout: 3), status.raft.state == "leader", status.database.writable {
                return (agent, cluster)
            }
        }
        throw LabError("no site is primary")
    }

    /// Moves the primary site to the one of `target`, asked at `agent`. It is refused, with the reason, as long as the other site has
    /// not said that it is ready.
    public func switchOver(to target: LabNode, at agent: LabNode) throws {
        try Lab.eventually("\(target.id) takes over", every: .milliseconds(200)) {
            // An earlier request may have been carried out although its answer came too late.
            if (try? primary())?.agent === target { return true }
            let answer = try agent.http(
                "POST", "/cluster/switchover", body: "{\"to\":\"\(target.id)\"}", timeout: 60)
            guard answer.status == 200 else { throw LabError(String(decoding: answer.body, as: UTF8.self)) }
            return true
        }
        try waitUntilNodesAreWritable(at: target)
    }

    /// Runs `switchover --force` at `target`, which refuses it until the primary site counts as lost.
    public func forceFailover(to target: LabNode) throws {
        try Lab.eventually("\(target.id) takes over", every: .milliseconds(300)) {
            let command: [String] = ["switchover", "--force", "--yes", "--config", target.configuration]
            let output: String = try Lab.run(target.agent, command, expecting: nil).output
            guard try target.status().database.writable else { throw LabError(output) }
            return true
        }
        try waitUntilNodesAreWritable(at: target)
    }

    /// A site is the primary as soon as one node takes writes. A node that has just missed its probes follows with the
    /// next one. This does not wait for a node that is offline, or that the agent keeps fenced.
    private func waitUntilNodesAreWritable(at agent: LabNode) throws {
        let fenced: Set<String> = ["rejecting", "mismatched", "non-primary"]
        try Lab.eventually("all nodes of \(agent.id) are writable") {
            let listed = try site(agent)["nodes"] as? [[String: Any]] ?? []
            let expected = listed.filter { !fenced.contains($0["verdict"] as? String ?? "") }.map {
                $0["endpoint"] as? String
            }
            for node in clusters.flatMap(\.nodes) where expected.contains(node.address) && node.isReadOnly == true {
                throw LabError("\(node.name) is read-only")
            }
            return true
        }
    }

    /// The first line of `wolfscale members`, which begins with "Healthy" if all is well.
    func summary(at agent: LabNode) -> String {
        do {
            let arguments: [String] = ["members", "--config", agent.configuration]
            return String(try Lab.run(agent.agent, arguments, within: .seconds(30)).output.prefix { $0 != "\n" })
        } catch { return "\(error)" }
    }

    /// The whole of `GET /status`.
    public func status(_ agent: LabNode) throws -> [String: Any] {
        let answer = try agent.http("GET", "/status", timeout: 30)
        return try JSONSerialization.jsonObject(with: answer.body) as? [String: Any] ?? [:]
    }

    /// The agent's own site in `GET /status`.
    public func site(_ agent: LabNode) throws -> [String: Any] {
        let bridge = try status(agent)["bridge"] as? [String: Any] ?? [:]
        return (bridge["sites"] as? [[String: Any]])?.first ?? [:]
    }

    /// The node that the agent captures from or feeds.
    public func nodeInUse(_ agent: LabNode) throws -> GaleraNode? {
        let nodes = try site(agent)["nodes"] as? [[String: Any]] ?? []
        let endpoint = nodes.first { $0["in_use"] as? Bool == true }?["endpoint"] as? String
        return clusters.flatMap(\.nodes).first { $0.address == endpoint }
    }

    func otherAgent(than agent: LabNode) -> LabNode { agent === agentA ? agentB : agentA }

    /// How many resynchronisations the agents have logged as complete.
    public var resynchronisations: Int { resynchronisations(at: nil) }
    func resynchronisations(at agent: LabNode?) -> Int { timesLogged("this site is resynchronised", by: agent) }
    /// How often a primary site has begun to send its rows, for a reload or a resynchronisation.
    var transfersBegun: Int { timesLogged("sending this site's data to") }
    /// How often a resynchronisation has begun to change rows.
    var replacementsBegun: Int { timesLogged("that will be replaced are saved") }

    /// How often the agents have logged that a table differs. Unlike their metrics, this survives restarts.
    var differencesLogged: Int { timesLogged("`wolfscale status` shows what happens next") }

    /// - Parameter agent: Nil for all agents.
    private func timesLogged(_ text: String, by agent: LabNode? = nil) -> Int {
        let logs: [String] = agent.map { [$0.log] } ?? agents.map(\.log)
        let counts: String? = try? Lab.run("grep", ["-achF", text] + logs, expecting: nil).output
        return counts?.split(separator: "\n").compactMap { Int($0) }.reduce(0, +) ?? 0
    }

    // MARK: The end

    public func tail(_ agent: LabNode, lines: Int = 25) -> String {
        guard let data = FileManager.default.contents(atPath: agent.log) else { return "" }
        return String(decoding: data, as: UTF8.self).split(separator: "\n").suffix(lines).joined(separator: "\n")
    }

    /// Prints the log and the status of each agent and server.
    public func printLogs() { Lab.printDiagnostics(of: folder) }

    public func remove(keep: Bool = false) {
        for agent in agents {
            agent.signalAgent(SIGCONT)
            agent.endAgent(SIGKILL)
        }
        for cluster in clusters { cluster.remove() }
        for line in lines { line.close() }
        if !keep && ProcessInfo.processInfo.environment["WOLFSCALE_LAB_KEEP"] == nil {
            _ = try? FileManager.default.removeItem(atPath: folder)
        }
    }
}
