import Foundation
import LabSupport
import MariaDBClient
import Testing

/// Power cuts and restarts that make a node's binlog or GTIDs disagree with its rows. Each `recover()` fails unless the
/// bridge becomes healthy without a reload, all nodes are equal, and no confirmed write is lost.
@Suite(.serialized, .needs(.loopDevices))
struct BridgePowerTests {
    @Test func aPrimarySiteThatLostItsBinlogsTakesWritesWhileTheStandbyIsStillDown() throws {
        try BridgePowerLab.run("power-primary", PowerScenario()) { lab in
            let bridge: BridgeLab = lab.bridge
            try lab.load.waitForWrites(10, remote: true)
            try lab.cutPower(nodes: bridge.a.nodes + bridge.b.nodes, agents: bridge.agents)
            try lab.startNodes(of: bridge.a)
            try bridge.agentA.start(.again)
            try bridge.waitUntil(bridge.agentA, is: "primary", within: .seconds(60))
            try lab.load.waitForWrites(10)

            try lab.restart(bridge.b)
            #expect(lab.dba.interventions == [:])
        }
    }

    @Test(arguments: ["standby", "primary"])
    func aSiteWhoseBinlogIsAheadOfInnoDBGetsItsRowsBackFromTheLog(role: String) throws {
        let site: PowerScenario.Site = PowerScenario.Site(syncBinlog: 1, flushLog: 0)
        try BridgePowerLab.run("power-ahead", PowerScenario(a: site, b: site)) { lab in
            let (agent, cluster): (LabNode, GaleraCluster) =
                role == "primary" ? (lab.bridge.agentA, lab.bridge.a) : (lab.bridge.agentB, lab.bridge.b)
            try cluster.nodes[0].execute("SET GLOBAL innodb_flush_log_at_timeout = 600")
            try lab.load.waitForWrites(10, remote: true)
            try lab.cutPower(nodes: cluster.nodes, agents: [agent])
            try lab.startNodes(of: cluster)
            try cluster.nodes[0].execute("SET GLOBAL gtid_strict_mode = ON")

            try lab.restart(cluster)
            #expect(lab.dba.interventions == [:])
            #expect(lab.bridge.resynchronisations == 0)
            #expect(try cluster.nodes[0].execute("SELECT @@gtid_strict_mode").scalar == "1")
        }
    }

    @Test func aLostCommitIsReplayedAlthoughItCascades() throws {
        try BridgePowerLab.run("power-cascade", PowerScenario(a: .init(syncBinlog: 1, flushLog: 0))) { lab in
            let (bridge, node): (BridgeLab, GaleraNode) = (lab.bridge, lab.bridge.a.nodes[0])
            try lab.load.setPace(.paused)
            try node.execute(
                "SET GLOBAL innodb_flush_log_at_trx_commit = 1",
                "CREATE TABLE shop.author (id INT PRIMARY KEY)",
                "CREATE TABLE shop.book (id INT PRIMARY KEY, author INT REFERENCES shop.author (id) ON DELETE CASCADE)",
                "INSERT INTO shop.author VALUES (1), (2)", "INSERT INTO shop.book VALUES (1, 1), (2, 2)",
                "DELETE FROM shop.author WHERE id = 1",
                "SET GLOBAL innodb_flush_log_at_trx_commit = 0, innodb_flush_log_at_timeout = 600")
            try lab.syncDisks()
            try node.execute("DELETE FROM shop.author WHERE id = 2")
            try lab.cutPower(nodes: [node], agents: [bridge.agentA])

            try lab.restart(bridge.a)
            #expect(try node.execute("SELECT COUNT(*) FROM shop.book").scalar == "0")
            #expect(lab.dba.interventions == [:])
        }
    }

    @Test(arguments: [false, true])
    func lostCommitsComeBackAlthoughAPurgeHidesTheCrash(hasGap: Bool) throws {
        try BridgePowerLab.run("power-purge", PowerScenario(a: .init(syncBinlog: 1, flushLog: 0))) { lab in
            let bridge: BridgeLab = lab.bridge
            try bridge.a.nodes[0].execute("SET GLOBAL innodb_flush_log_at_timeout = 600")
            try lab.load.waitForWrites(10, remote: true)
            try lab.load.setPace(.paused)
            try bridge.waitUntilEqualPositions(from: bridge.a)
            bridge.agentA.endAgent()
            if hasGap { try lab.load.write(on: bridge.a.nodes[0]) }
            try lab.cutPower(nodes: bridge.a.nodes)
            try lab.startNodes(of: bridge.a)
            try bridge.a.expireBinlogs()

            try lab.restart(bridge.a)
            #expect(bridge.resynchronisations > 0)
        }
    }

    /// After the purge, only a new `wsrep_gcomm_uuid` shows that a node has restarted.
    @Test func aClusterThatReformsWithoutABootstrapGetsItsLostCommitsBack() throws {
        let site: PowerScenario.Site = PowerScenario.Site(nodes: 2, syncBinlog: 1, flushLog: 0)
        try BridgePowerLab.run("power-reform", PowerScenario(a: site)) { lab in
            let bridge: BridgeLab = lab.bridge
            func nodeIDs() throws -> Set<String?> {
                Set(try bridge.a.nodes.map { try $0.execute("SHOW STATUS LIKE 'wsrep_gcomm_uuid'").rows.first?[1] })
            }
            let oldIDs: Set<String?> = try nodeIDs()
            for node in bridge.a.nodes { try node.execute("SET GLOBAL innodb_flush_log_at_timeout = 600") }
            try lab.load.waitForWrites(10, remote: true)
            try lab.load.setPace(.paused)
            try bridge.waitUntilEqualPositions(from: bridge.a)
            try lab.cutPower(nodes: bridge.a.nodes, agents: [bridge.agentA])
            try lab.dba.startTogether(bridge.a)
            #expect(try nodeIDs().isDisjoint(with: oldIDs))
            try bridge.a.expireBinlogs()

            try lab.restart(bridge.a)
            #expect(bridge.resynchronisations > 0)
        }
    }

    @Test func aPrimarySiteThatComesBackEmptyDoesNotEraseTheStandby() throws {
        try BridgePowerLab.run("power-empty", PowerScenario()) { lab in
            let (bridge, node): (BridgeLab, GaleraNode) = (lab.bridge, lab.bridge.a.nodes[0])
            func expectRefusal(_ finding: String) throws {
                let retry: [String] = ["bridge", "retry", "--accept-orphans", "--config", bridge.agentA.configuration]
                #expect(try Lab.run(Lab.agent, retry, expecting: 1).output.contains(finding))
            }
            try lab.load.waitForWrites(10, remote: true)
            try lab.load.setPace(.paused)
            try bridge.waitUntilEqualPositions(from: bridge.a)
            bridge.agentA.endAgent()
            try node.execute("SET GLOBAL wsrep_on = OFF")
            try node.execute("DROP DATABASE shop")
            try LedgerLoad.createSchema(on: node)
            try node.execute("RESET MASTER")
            try bridge.a.startAnew()
            try lab.startAgents()
            try Lab.eventually("status reports the UUID") { try bridge.agentA.warnings().contains("new UUID") }

            try expectRefusal("has none of the log's last commits")
            let unlogged: String = "SET SESSION wsrep_on = OFF, sql_log_bin = 0"
            try node.execute(unlogged, "DROP DATABASE shop")
            try expectRefusal("is empty")
            try node.execute(unlogged, "CREATE DATABASE monitoring", "CREATE TABLE monitoring.t (id INT PRIMARY KEY)")
            try expectRefusal("far fewer tables")
            try lab.load.setPace(.light)
            try lab.failOver(to: bridge.agentB)
            try #require(try lab.dba.intervene("bridge resync --yes", at: bridge.agentA))
            try lab.recover()
        }
    }

    /// An agent that survives ships the rest of its log. One that returns after the failover exports it.
    @Test(arguments: [false, true])
    func aPrimarySiteWhoseNodesAreAllDamagedIsRebuiltAndKeepsWhatItsAgentHadRead(agentSurvives: Bool) throws {
        try BridgePowerLab.run("power-lost", PowerScenario(hasWitness: agentSurvives)) { lab in
            let (bridge, node): (BridgeLab, GaleraNode) = (lab.bridge, lab.bridge.a.nodes[0])
            try lab.load.waitForWrites(5, remote: true)
            try lab.load.setPace(.paused)
            try bridge.waitUntilEqualPositions(from: bridge.a)
            bridge.agentB.endAgent()
            let shippedLSN: UInt64 = try bridge.agentA.status().log.durableLsn
            let unshipped: Int = try lab.load.write(on: node)
            try lab.load.setPace(.light)
            try Lab.eventually("the log has that write and later ones") {
                try bridge.agentA.status().log.durableLsn > shippedLSN + 5
            }
            try lab.cutPower(nodes: [node], agents: agentSurvives ? [] : [bridge.agentA])
            try bridge.agentB.start(.again)
            try lab.failOver(to: bridge.agentB)
            try node.damageRedoLog()
            try lab.startNodes(of: bridge.a)
            try lab.startAgents()

            try lab.rebuildLostSite()
            try lab.recover()
            #expect(lab.dba.interventions["recreated cluster"] == 1)
            #expect(try node.execute("SELECT 1 FROM shop.ledger WHERE id = \(unshipped)").scalar == "1")
        }
    }

    @Test func aStandbySiteWhoseNodesAreAllDamagedServesItsClientsAndIsRebuilt() throws {
        try BridgePowerLab.run("power-lost-b", PowerScenario(b: .init(nodes: 2))) { lab in
            let site: GaleraCluster = lab.bridge.b
            try lab.load.waitForWrites(5, remote: true)
            try lab.cutPower(nodes: site.nodes, agents: [lab.bridge.agentB])
            for node in site.nodes { try node.damageRedoLog() }
            try lab.startNodes(of: site)
            try lab.startAgents()
            try Lab.eventually("the proxy, which has no cached accounts, lets a client in", within: .seconds(30)) {
                try lab.bridge.agentB.proxyClient().query("SELECT @@wsrep_cluster_name").scalar == lab.bridge.a.name
            }

            try lab.rebuildLostSite()
            try lab.recover()
            #expect(lab.dba.interventions["recreated cluster"] == 1)
        }
    }

    @Test func theNextNodeIsBootstrappedIfTheMostAdvancedOneIsDamaged() throws {
        try BridgePowerLab.run("power-next", PowerScenario(a: .init(nodes: 2))) { lab in
            let site: GaleraCluster = lab.bridge.a
            try site.nodes[1].execute(
                "SET GLOBAL innodb_flush_log_at_trx_commit = 0, innodb_flush_log_at_timeout = 600")
            try lab.load.waitForWrites(10, remote: true)
            try lab.cutPower(nodes: site.nodes)
            try site.nodes[0].damageRedoLog()

            try lab.restart(site)
            #expect(lab.dba.interventions["emptied datadir"] == 1)
        }
    }

    @Test func aNodeThatWasAheadOfTheBootstrappedOneIsQuarantinedUntilItHasHadAnSST() throws {
        try BridgePowerLab.run("power-late", PowerScenario(a: .init(nodes: 2, syncBinlog: 1))) { lab in
            let (bridge, site): (BridgeLab, GaleraCluster) = (lab.bridge, lab.bridge.a)
            let (first, late): (GaleraNode, GaleraNode) = (site.nodes[0], site.nodes[1])
            func rows(on node: GaleraNode) throws -> [[String?]] { try node.execute("SELECT * FROM shop.late").rows }
            func status() throws -> String { try lab.installer.attempt(["status"], at: .a).output }
            try lab.load.setPace(.paused)
            try late.execute("CREATE TABLE shop.late (id INT PRIMARY KEY)")
            try bridge.waitUntilEqualPositions(from: site)
            try lab.syncDisks()
            bridge.agentA.endAgent()
            try first.execute(
                "SET GLOBAL sync_binlog = 0, innodb_flush_log_at_trx_commit = 0, innodb_flush_log_at_timeout = 600")
            for id in 1...20 { try late.execute("INSERT INTO shop.late VALUES (\(id))") }
            try lab.cutPower(nodes: site.nodes)
            // Galera would expel the node if it had to update a row that it lacks.
            try lab.load.setPace(.paused)
            try lab.startNodes(of: site, without: late)
            try lab.startAgents()
            try Lab.eventually("the bridge has recovered", within: .seconds(60)) { try status().hasPrefix("Healthy") }
            for id in 21...40 { try first.execute("INSERT INTO shop.late VALUES (\(id))") }
            try lab.startNodes(of: site)
            try #require(try rows(on: late) != rows(on: first))

            try Lab.eventually("status names the node") {
                let text: String = try status()
                return !text.hasPrefix("Healthy")
                    && text.contains("\(late.port) rejoined after a bootstrap")
            }
            #expect(try late.execute("SELECT @@read_only").scalar == "1")
            try late.stop()
            try lab.dba.rejoinBySST(late, to: site)
            try lab.recover()
            try Lab.eventually("the node is writable") { try late.execute("SELECT @@read_only").scalar == "0" }
        }
    }

    @Test func aHoleInOneBinlogIsReadFromAnotherNode() throws {
        try BridgePowerLab.run("power-hole", PowerScenario(a: .init(nodes: 2))) { lab in
            lab.bridge.agentA.endAgent()
            // The hole begins after the log's end, so the node accepts the agent's position.
            try lab.syncDisks()
            try lab.load.waitForWrites(20)
            // An agent that starts prefers the first node.
            try lab.cutPower(nodes: [lab.bridge.a.nodes[0]])
            try lab.startNodes(of: lab.bridge.a)
            try lab.load.waitForWrites(10)

            try lab.restart(lab.bridge.a)
            #expect(lab.bridge.resynchronisations == 0)
        }
    }

    @Test func unshippedRowsThatNoBinlogHasAreExportedAfterAFailover() throws {
        try BridgePowerLab.run("power-orphans", PowerScenario()) { lab in
            let bridge: BridgeLab = lab.bridge
            try lab.load.waitForWrites(5, remote: true)
            try lab.cutPower(agents: [bridge.agentA])
            let unshipped: Int = try lab.load.write(on: bridge.a.nodes[0])
            try lab.load.waitForWrites(20)
            try lab.cutPower(nodes: bridge.a.nodes)
            try lab.failOver(to: bridge.agentB)

            try lab.restart(bridge.a)
            #expect(bridge.resynchronisations == 1)
            #expect(try bridge.b.nodes[0].execute("SELECT 1 FROM shop.ledger WHERE id = \(unshipped)").scalar == "1")
        }
    }

    /// With mixed server ids, a crash with prepared transactions once made the GTIDs start again at 1.
    @Test(.needs(.previousRelease)) func agentsOfAnEarlierReleaseLeaveMixedServerIDsThatCostNoWrite() throws {
        let previous: String = try #require(ProcessInfo.processInfo.environment["WOLFSCALE_LAB_PREVIOUS"])
        try BridgePowerLab.run("power-ids", PowerScenario(a: .init(syncBinlog: 1)), installedBy: previous) { lab in
            try lab.changeServerIDs()
            let node: GaleraNode = lab.bridge.a.nodes[0]
            let hasOwnID: String = "SELECT INSTR(@@gtid_binlog_state, CONCAT('1-', @@server_id, '-')) > 0"
            try #require(try node.execute(hasOwnID).scalar == "0")
            // InnoDB syncs a transaction's prepare but not its commit, so the recovery finds the last one prepared.
            try node.execute("SET GLOBAL innodb_flush_log_at_timeout = 600")
            try lab.load.setPace(.paused)
            try lab.load.write(on: node)
            try lab.cutPower(nodes: [node], agents: lab.bridge.agents)
            for agent in lab.bridge.agents { agent.agent = Lab.agent }

            try lab.restart(lab.bridge.a)
            try lab.load.waitForWrites(5, remote: true)
            try lab.recover()
        }
    }

    /// After a bootstrap, such nodes log under different ids, and only some of them follow a numbered transaction.
    @Test(.needs(.previousRelease)) func agentsOfAnEarlierReleaseLeaveMixedServerIDsThatShiftNoGTIDInAReload() throws {
        let previous: String = try #require(ProcessInfo.processInfo.environment["WOLFSCALE_LAB_PREVIOUS"])
        try BridgePowerLab.run("power-reload", PowerScenario(b: .init(nodes: 2)), installedBy: previous) { lab in
            try lab.changeServerIDs()
            let bridge: BridgeLab = lab.bridge
            for agent in bridge.agents {
                agent.endAgent()
                agent.agent = Lab.agent
            }
            for node in bridge.b.nodes.reversed() { try node.stop() }
            try lab.restart(bridge.b)
            // A cut during DDL can leave a file that makes DROP DATABASE fail.
            for node in bridge.b.nodes { try Data().write(to: URL(filePath: node.data + "/shop/stray")) }
            try #require(try lab.dba.intervene("bridge reload --yes", at: bridge.agentB))
            try lab.recover()
            try bridge.switchOver(to: bridge.agentB, at: bridge.agentA)
            try lab.recover()

            try lab.load.setPace(.paused)
            try Lab.eventually("both nodes have the same GTID sequence number", within: .seconds(20)) {
                let numbers: [Substring?] = try bridge.b.nodes.map {
                    try bridge.b.position($0).split(separator: ",").first { $0.hasPrefix("\(bridge.b.domain)-") }?
                        .split(separator: "-").last
                }
                guard numbers[0] != nil, numbers[0] == numbers[1] else { throw LabError("\(numbers)") }
                return true
            }
            try lab.load.setPace(.light)
            try #require(try bridge.nodeInUse(bridge.agentB)).stop()
            try lab.recover()
            #expect(bridge.resynchronisations == 0)
        }
    }

    @Test func writesOfNodesThatRestartedWithoutTheOptionFileReachTheStandby() throws {
        try BridgePowerLab.run("power-options", PowerScenario(a: .init(nodes: 2))) { lab in
            let site: GaleraCluster = lab.bridge.a
            try FileManager.default.removeItem(atPath: site.optionFolder + "/99-wolfscale.cnf")
            for node in site.nodes.reversed() { try site.stopAndRestart(node) }
            try Lab.eventually("status names the remedy") {
                try lab.bridge.agentA.warnings().contains("bridge prepare")
            }
            try lab.load.waitForWrites(10)
            let status: String = try lab.installer.attempt(["status"], at: .a).output
            #expect(!status.hasPrefix("Healthy") && !status.contains("cannot write"), "\(status)")

            try lab.installer.prepare(.a)
            try lab.recover()
        }
    }
}

extension GaleraNode {
    /// Makes InnoDB's crash recovery fail.
    fileprivate func damageRedoLog() throws {
        try Data(repeating: 0xFF, count: 16 << 20).write(to: URL(filePath: data + "/ib_logfile0"))
    }
}

extension BridgePowerLab {
    /// Does what `bridge prepare` did up to 152e3e66: it changed `server_id`, but the nodes kept logging under the old one.
    fileprivate func changeServerIDs() throws {
        try load.setPace(.paused)
        try bridge.waitUntilEqualPositions(from: bridge.a)
        for cluster in bridge.clusters {
            let setting: String = "server_id = \(cluster.domain * 100 + 1)"
            for node in cluster.nodes {
                try node.execute(
                    "SET GLOBAL wsrep_gtid_mode = OFF", "SET GLOBAL " + setting, "SET GLOBAL wsrep_gtid_mode = ON")
            }
            try "[mariadbd]\n\(setting)\n".write(
                toFile: cluster.optionFolder + "/zz-server-id.cnf", atomically: true, encoding: .utf8)
        }
        try recover()
        try syncDisks()
    }

    /// Starts the site's nodes, then the agents, and waits for the recovery.
    func restart(_ cluster: GaleraCluster) throws {
        try startNodes(of: cluster)
        try startAgents()
        try recover()
    }
}
