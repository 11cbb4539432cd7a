import Foundation
import MariaDBClient

/// Takes a bridge with trials through its life: a copy by SQL, a change of node at each site, a physical backup, a seed,
/// a switchover and a logical backup. All nodes, and the restores, must have equal dumps after each step.
struct TrialRun {
    private let bridge: TrialBridge
    private let report: (SettingRefusal) -> Void
    private var load: SweepLoad = SweepLoad()

    private var lab: BridgeLab { bridge.lab }
    private var dba: BridgeOperator { bridge.dba }

    /// - Parameter report: Receives the refusals of single features, without which the run continues.
    init(_ bridge: TrialBridge, report: @escaping (SettingRefusal) -> Void) {
        self.bridge = bridge
        self.report = report
    }

    /// Follows the manual's setup page, until site B has its copy by SQL.
    mutating func install() throws {
        dba.record("start both clusters")
        try bridge.atBothSites { try $0.create() }
        try bridge.check(.a)
        try bridge.check(.b)
        try load.run(on: lab.a.nodes[0])
        try bridge.setUp(.a)
        try bridge.setUp(.b)
        try waitForCopy()
        try loadAndCompare(at: lab.a)
    }

    mutating func operate() throws {
        try changeNodes()
        if try isAccepted({ [bridge] in try bridge.backUp(at: .b) }) { try restoreEverything() }
        try seed()
        try waitUntilComplete()
        try dba.run(["switchover"], at: .a)
        try dba.waitUntilHealthy()
        try loadAndCompare(at: lab.b)
        if try isAccepted({ [bridge] in try bridge.backUp(at: .a) }) { try restoreTable() }
        try dba.run(["verify"], at: .b)
        try lab.requireNoRowDifferenceReported()
    }

    /// An agent learns of a node's return only with its next probes, and needs two nodes for a physical copy.
    private func waitUntilComplete() throws {
        for agent in lab.siteAgents {
            try Lab.eventually("\(agent.id) has two healthy nodes", every: .milliseconds(300)) {
                let nodes: [[String: Any]] = try lab.site(agent)["nodes"] as? [[String: Any]] ?? []
                return nodes.count { $0["verdict"] as? String == "healthy" } == 2
            }
        }
        try dba.waitUntilHealthy()
    }

    /// The agent repeats a copy that fails, which would hide the failure.
    private func waitForCopy() throws {
        func failure() throws -> Substring? {
            try String(contentsOfFile: lab.agentB.log, encoding: .utf8).split(separator: "\n")
                .first { $0.contains("could not be loaded") }
        }
        try Lab.eventually("site B has its copy", every: .milliseconds(300)) {
            try failure() != nil || lab.agentB.status().database.state == "replica"
        }
        if let line = try failure() { throw LabError(String(line)) }
    }

    private func isAccepted(_ feature: () throws -> Void) throws -> Bool {
        do { try feature() } catch let refusal as SettingRefusal {
            report(refusal)
            return false
        }
        return true
    }

    /// Runs a round of the load, and compares all running nodes.
    ///
    /// - Returns: Their dump.
    @discardableResult
    private mutating func loadAndCompare(at primary: GaleraCluster) throws -> SchemaDump {
        let source: GaleraNode = try Lab.eventually("a node of \(primary.name) is writable") {
            primary.nodes.last { $0.isSynced && $0.isReadOnly == false }
        }
        let others: [GaleraNode] = lab.clusters.flatMap(\.nodes).filter { $0.isRunning && $0 !== source }
        dba.record("load on \(source.name)")
        try load.run(on: source)
        dba.record("wait for the other nodes")
        for node in others { try load.waitForLastRound(on: node) }
        dba.record("compare the dumps")
        // mariadb-dump would obey the server's sql_select_limit.
        let dump: SchemaDump = try SchemaDump(
            of: [SweepLoad.schema], at: source.administrator().configuration, to: lab.folder + "/source.sql",
            moreOptions: ["--where=1 LIMIT 1000000"])
        for node in others { try dump.requireEqual(node.administrator().configuration, as: node.name) }
        return dump
    }

    /// Stops the node that each agent uses. The agents must continue on the other nodes.
    private mutating func changeNodes() throws {
        let stopped: [GaleraNode] = try lab.siteAgents.map { agent in
            try Lab.eventually("\(agent.id) uses a node") { try lab.nodeInUse(agent) }
        }
        dba.record("stop \(stopped.map(\.name))")
        try bridge.atBothSites { site in
            for node in site.cluster.nodes where stopped.contains(where: { $0 === node }) { try node.stop() }
        }
        try loadAndCompare(at: lab.a)
        dba.record("start \(stopped.map(\.name))")
        try bridge.atBothSites { site in
            for node in site.cluster.nodes where !node.isRunning { try site.cluster.restart(node) }
        }
        try waitUntilComplete()
    }

    /// Replaces site B's data, as "Seed a site" in the manual does for a member of the bridge.
    private mutating func seed() throws {
        let first: GaleraNode = lab.b.nodes[0]
        dba.record("stop site b")
        for node in lab.b.nodes.reversed() { try node.stop() }
        let putBack: () throws -> Void = try bridge[.b].setAside(first)
        if try isAccepted({ [bridge] in try bridge.seed(first) }) {
            try bridge.matchFileOptions()
            for node in lab.b.nodes.dropFirst() { try bridge[.b].erase(node) }
            try lab.b.start()
            try dba.prepare(.b)
        } else {
            try putBack()
            try lab.b.start()
        }
        try loadAndCompare(at: lab.a)
    }

    // MARK: Restores

    /// Restores the newest backup, and a round of the archived log, into a scratch server.
    private mutating func restoreEverything() throws {
        let dump: SchemaDump = try loadAndCompare(at: lab.a)
        let gtid: String = try lab.agentA.archiveLog(of: lab.a.nodes[0])
        dba.record("b: wolfscale restore --inspect --to-gtid \(gtid)")
        _ = try lab.agentB.inspectBackup(["--to-gtid", gtid]) {
            try dump.requireEqual($0.configuration, as: "the restore")
        }
    }

    /// Restores the table with the large rows into the primary site, from where it must reach all nodes.
    private mutating func restoreTable() throws {
        try loadAndCompare(at: lab.b)
        let gtid: String = try lab.agentB.archiveLog(of: lab.b.nodes[0])
        let table: String = "\(SweepLoad.schema).\(SweepLoad.documents)"
        try dba.run(["restore", "--table", table, "--as", "restored", "--to-gtid", gtid], at: .b)
        let rows: [[[String?]]] = try [table, "\(SweepLoad.schema).restored"].map {
            try lab.b.nodes[0].execute(
                "SET SESSION wsrep_sync_wait = 1", "SELECT id, title, MD5(body) FROM \($0) ORDER BY id"
            ).rows
        }
        guard rows[0] == rows[1] else { throw LabError("the restored table has \(rows[1]) instead of \(rows[0])") }
        try loadAndCompare(at: lab.b)
    }
}
