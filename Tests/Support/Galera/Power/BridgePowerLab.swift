import Foundation
import Glibc
import MariaDBClient

/// A bridge that was installed by the manual, whose nodes and agents each have a disk that can lose its power.
public final class BridgePowerLab {
    public let bridge: BridgeLab
    public let load: LedgerLoad
    public let dba: PowerOperator
    public let installer: BridgeOperator
    private let scenario: PowerScenario
    private var audit: LedgerAudit
    private var coldLoad: ColdBridgeLoad?
    private var totals: LedgerAudit.Totals = LedgerAudit.Totals()
    /// By the name of the node or agent.
    private var disks: [String: PowerDisk] = [:]

    /// With cold data, a resynchronisation waits for the disk.
    private var recoveryTimeMax: Duration { .seconds(scenario.isCold ? 600 : 120) }
    /// For how long a write may fail to arrive while status says "Healthy". A busy machine needs most of it, and with
    /// cold data, a resynchronisation leaves a backlog.
    private var arrivalTimeMax: Duration { .seconds(scenario.isCold ? 120 : 20) }

    private init(name: String, scenario: PowerScenario) throws {
        self.scenario = scenario
        let settings: [String: [String]] = [
            "proxy": ["enabled = true", "tunnel = true", "durability_timeout_ms = 2000"],
            "cluster": [
                "election_timeout_min_ms = 4000", "election_timeout_max_ms = 5000", "heartbeat_interval_ms = 300",
            ],
        ]
        let gcache: String = ";gcache.size=16M" + (scenario.cutsGcache ? "" : ";gcache.name=../galera.cache")
        let installation: InstallationLab = try InstallationLab(
            name: name, scenario: scenario.installation, witness: scenario.hasWitness, settings: settings,
            timeouts: GaleraCluster.quick + gcache, wan: Line(delay: .milliseconds(10)))
        (bridge, installer) = (installation.bridge, installation.dba)
        load = LedgerLoad(bridge: bridge, features: scenario.features)
        dba = PowerOperator(bridge: bridge)
        audit = LedgerAudit(bridge: bridge, load: load)
    }

    /// Runs `body` on a healthy bridge under light load. After a failure, the logs are printed, and the files are kept.
    ///
    /// - Parameter program: The release of `wolfscale` that installs the bridge.
    public static func run(
        _ name: String, _ scenario: PowerScenario, installedBy program: String = Lab.agent,
        _ body: (BridgePowerLab) throws -> Void
    ) throws {
        let lab: BridgePowerLab = try BridgePowerLab(name: name, scenario: scenario)
        do {
            try lab.install(with: program)
            try body(lab)
            if let coldLoad = lab.coldLoad { PowerOperator.record(try coldLoad.stop()) }
        } catch {
            lab.bridge.printLogs()
            lab.remove(keepingFiles: true)
            throw LabError("\(error)\nThe logs and files are in \(lab.bridge.folder)")
        }
        lab.remove(keepingFiles: ProcessInfo.processInfo.environment["WOLFSCALE_LAB_KEEP"] != nil)
    }

    private var siteAgents: [LabNode] { [bridge.agentA, bridge.agentB] }
    private var nodes: [GaleraNode] { bridge.clusters.flatMap(\.nodes) }

    private func install(with program: String) throws {
        PowerOperator.record("installing in \(bridge.folder)")
        for node in nodes { disks[node.name] = try node.moveToDisk(scenario.fileSystem) }
        for agent in bridge.agents {
            disks[agent.id] = try PowerDisk(at: agent.dataDirectory, fileSystem: scenario.fileSystem)
        }
        for agent in bridge.agents { agent.agent = program }
        if scenario.isCold { try ColdData.slowDownDisks(in: bridge.folder) }
        for cluster in bridge.clusters { try cluster.create() }
        try LedgerLoad.createSchema(on: bridge.a.nodes[0])
        try load.createFeatureTables(on: bridge.a.nodes[0])
        try installer.install()
        try bridge.startWitness()
        if scenario.isCold { coldLoad = try ColdBridgeLoad(lab: bridge, withDDL: false) }
        load.start()
        try recover()
        try syncDisks()
    }

    private func remove(keepingFiles: Bool) {
        bridge.remove(keep: true)
        load.stop()
        coldLoad?.pauseRows()
        for disk in disks.values { if keepingFiles { disk.removeKeepingFiles() } else { disk.remove() } }
        if !keepingFiles { try? FileManager.default.removeItem(atPath: bridge.folder) }
    }

    // MARK: Power

    /// Writes all dirty pages, as the kernel does every half minute.
    public func syncDisks() throws { for disk in disks.values { try disk.settle() } }

    /// Cuts the power of these hosts in the same instant. They stay down.
    public func cutPower(nodes: [GaleraNode] = [], agents: [LabNode] = []) throws {
        let hosts: [String] = nodes.map(\.name) + agents.map(\.id)
        let affected: [PowerDisk] = hosts.compactMap { disks[$0] }
        coldLoad?.sample()
        try PowerDisk.cut(affected, killing: nodes.compactMap(\.pid) + agents.compactMap(\.agentPID))
        PowerOperator.record("power cut: " + hosts.joined(separator: ", "))
        try load.setPace(.light)
        for node in nodes { node.kill() }
        for agent in agents { agent.endAgent(SIGKILL) }
        for disk in affected { try disk.restorePower() }
    }

    /// Starts the site's stopped nodes, with a bootstrap if none runs. If all are damaged, they stay down.
    ///
    /// - Parameters:
    ///   - absent: A node whose host is still down.
    ///   - order: The site's nodes, in the order in which to prefer them if their seqnos are equal.
    ///   - wasRunningDDL: Whether the cut may have interrupted DDL. The nodes then join a bootstrapped one by SST, as
    ///     they do at a site with streaming replication.
    public func startNodes(
        of cluster: GaleraCluster, without absent: GaleraNode? = nil, order: [GaleraNode]? = nil,
        wasRunningDDL: Bool = false
    ) throws {
        let present: [GaleraNode] = (order ?? cluster.nodes).filter { $0 !== absent }
        if !cluster.nodes.contains(where: \.isRunning) {
            for site in bridge.clusters where !site.nodes.contains(where: \.isRunning) { audit.recordOutage(of: site) }
            for node in nodes where node.isSynced { try audit.recordSurvivors(on: node) }
            let needsSST: Bool = wasRunningDDL || (cluster === bridge.a ? scenario.a : scenario.b).fragment != nil
            // The cut takes the gcache too. One that is ahead of InnoDB would break a state transfer.
            if needsSST || absent != nil { for node in cluster.nodes { unlink(node.folder + "/galera.cache") } }
            guard let first = try dba.bootstrap(oneOf: present, in: cluster) else { return }
            try audit.recordSurvivors(on: first)
            if needsSST { for node in present where !node.isRunning { try startLateNode(node, of: cluster) } }
        }
        for node in present where !node.isRunning { try dba.rejoin(node, to: cluster) }
    }

    /// Follows "A node was left out of the bootstrap" in the runbook. If no other node has started, this one is tried.
    func startLateNode(_ node: GaleraNode, of cluster: GaleraCluster) throws {
        guard cluster.nodes.contains(where: \.isRunning) else { return try startNodes(of: cluster) }
        try dba.rejoinBySST(node, to: cluster)
        // An SST does not sync its files, and the next cut comes within seconds.
        try disks[node.name]?.settle()
    }

    public func startAgents() throws {
        for agent in bridge.agents where !agent.agentIsRunning {
            PowerOperator.record("\(agent.id) starts")
            try agent.start(.again)
        }
    }

    // MARK: Recovery

    /// Waits until the standby site has taken over from a lost primary site. Without a witness, the DBA forces that.
    public func failOver(to standby: LabNode) throws {
        if !scenario.hasWitness {
            try Lab.eventually("\(standby.id) takes over by force", within: .seconds(60), every: .seconds(1)) {
                try standby.status().raft.state == "leader" || dba.intervene("switchover --force --yes", at: standby)
            }
        }
        try bridge.waitUntil(standby, is: "primary")
        try load.waitForWrites(5)
    }

    /// Follows "No node of a site starts" in the runbook, if that applies to a site. The agents must be running.
    public func rebuildLostSite() throws {
        let lost: [BridgeOperator.Site] = [.a, .b].filter { !installer.cluster($0).nodes.contains(where: \.isRunning) }
        guard let site = lost.first else { return }
        guard lost.count == 1 else { throw LabError("no node of either site starts") }
        let agent: LabNode = installer.agent(site)
        try failOver(to: bridge.otherAgent(than: agent))
        try dba.recreate(installer.cluster(site))
        try installer.prepare(site)
        try Lab.eventually("\(agent.id) loads its site", within: .seconds(60), every: .seconds(1)) {
            try dba.intervene("bridge resync --yes", at: agent)
        }
    }

    /// Follows the advice of status until both agents say "Healthy". Throws if that is untrue, or if a write is lost.
    public func recover() throws {
        let deadline: ContinuousClock.Instant = .now + recoveryTimeMax
        var problems: [String] = []
        while true {
            if let agent = bridge.agents.first(where: { !$0.agentIsRunning }) {
                throw LabError("\(agent.id) has exited: \(bridge.tail(agent))")
            }
            let found: [String] = try siteAgents.compactMap { agent in
                try dba.followAdvice(of: agent).map { "\(agent.id): \($0)" }
            }
            for problem in found where !problems.contains(problem) { PowerOperator.record(problem) }
            problems = found
            if problems.isEmpty, isReportedHealthy, try auditHealthyBridge(), try !dba.resolveOpenExports() { break }
            guard .now < deadline else { throw LabError("the bridge does not become healthy: \(problems)") }
            usleep(300_000)
        }
        PowerOperator.record("healthy, and audited")
    }

    private var isReportedHealthy: Bool {
        siteAgents.allSatisfy { bridge.summary(at: $0).hasPrefix("Healthy") }
    }

    /// - Returns: False if status withdrew its "Healthy" before a new write had reached every node.
    private func auditHealthyBridge() throws -> Bool {
        try load.setPace(.paused)
        coldLoad?.pauseRows()
        defer {
            try? load.setPace(.light)
            coldLoad?.resumeRows()
        }
        var probe: Int?
        let hasArrived: Bool = try Lab.eventually(
            "status says Healthy, so a write reaches every node", within: arrivalTimeMax, every: .milliseconds(200)
        ) { () throws -> Bool? in
            do {
                let id: Int = try probe ?? load.write(on: bridge.primary().cluster.anyNode())
                probe = id
                for node in nodes where node.isRunning {
                    try Lab.eventually("\(node.name) has write \(id)", within: .seconds(1), every: .milliseconds(100)) {
                        try node.execute("SELECT 1 FROM shop.ledger WHERE id = \(id)").scalar != nil
                    }
                }
                return true
            } catch {
                if isReportedHealthy { throw error }
                PowerOperator.record("status is no longer Healthy: \(error)")
                return false
            }
        }
        guard hasArrived else { return false }
        // Transactions commit in order, so nothing is in flight after the probe.
        do { try audit.requireEqualNodes() } catch { throw LabError("status said Healthy, but \(error)") }
        totals = try audit.requireNothingLost(on: bridge.a.anyNode())
        return true
    }

    // MARK: Figures

    public var summary: String {
        let writes: [LedgerLoad.Write] = load.confirmed
        let figures: [String] = [
            "confirmed \(writes.count)", "remote \(writes.count(where: \.isRemote))", "exported \(totals.exported)",
            "never synced \(totals.unsynced)", "resyncs \(bridge.resynchronisations)",
            "keyless \(writes.count(where: \.isKeyless))", "tables from SELECT \(load.tablesCreated)",
        ]
        return (figures + dba.interventions.map { "\($0) \($1)" }.sorted()).joined(separator: ", ")
    }
}
