import Foundation
import LabSupport
import MariaDBClient
import Testing

/// Adding a bridge never harms the clusters that are already there. (I22)
@Suite(.serialized) struct BridgeInstallationTests {
    private func withProduction(
        _ standby: InstallationScenario.Standby,
        a: ExistingCluster = ExistingCluster(.twoClusterGuide, serverID: 10, domain: 1),
        b: ExistingCluster = ExistingCluster(.twoClusterGuide, serverID: 20, domain: 2),
        _ body: (InstallationLab) throws -> Void
    ) throws {
        let lab = try InstallationLab(name: "install", scenario: InstallationScenario(a: a, b: b, standby: standby))
        defer { lab.remove() }
        try LabTests.run(onFailure: lab.printLogs) {
            try lab.startProduction()
            try body(lab)
        }
    }

    private func startAgents(_ lab: InstallationLab) throws {
        try lab.dba.prepare(.a)
        try lab.dba.startAgent(.a, .bootstrap)
        try lab.dba.prepare(.b)
        try lab.dba.startAgent(.b, .join(lab.bridge.joinAddress))
    }

    private func output(
        _ command: String, at site: BridgeOperator.Site?, in lab: InstallationLab, succeeds: Bool = true
    ) throws -> String {
        let result = try lab.dba.attempt(command.split(separator: " ").map(String.init), at: site)
        try #require(result.succeeded == succeeds, "\(command): \(result.output)")
        return result.output
    }

    private func waitForStatus(_ text: String, in lab: InstallationLab, at site: BridgeOperator.Site = .b) throws {
        try Lab.eventually("status has '\(text)'", within: .seconds(60), every: .milliseconds(500)) {
            try output("status", at: site, in: lab).contains(text)
        }
    }

    @Test func aReloadNeedsProofThatItCannotReachThePrimarySite() throws {
        try withProduction(.replicated(.circular, .gtid, .removed)) { lab in
            try lab.load.waitForWrites()
            try startAgents(lab)
            #expect(
                try output("bridge reload --yes", at: .b, in: lab, succeeds: false).contains("running native channel"))
            try lab.native.source.execute("STOP SLAVE")
            #expect(
                try output("bridge reload --yes", at: .b, in: lab, succeeds: false).contains("stopped native channel"))
            #expect(try lab.native.target.execute("SELECT @@read_only").scalar == "0", "a refusal changes nothing")

            // The site catches up through a temporary channel instead.
            try waitForStatus("bridge adopt --from", in: lab)
            try lab.dba.adopt()
            try lab.stopLoadAndCheck()
            let preview = try output("bridge reload --dry-run", at: .b, in: lab)
            #expect(preview.matches(of: /\d+ tables in shop, about \d+ KB/).count == 2, "\(preview)")

            // The standby site's data is not erased in favour of an empty site, unless it is named.
            try lab.native.source.execute("SET SESSION wsrep_on = OFF, sql_log_bin = 0", "DROP DATABASE shop")
            #expect(try output("bridge reload --yes", at: .b, in: lab, succeeds: false).contains("--replace agent-b"))
            _ = try output("bridge reload --yes --replace agent-a", at: .b, in: lab, succeeds: false)
            _ = try output("bridge reload --yes --replace agent-b", at: .b, in: lab)
            #expect(try lab.native.target.execute("SHOW DATABASES LIKE 'shop'").rows.isEmpty)
        }
    }

    @Test func theBridgeNeverAppliesBesideANativeChannel() throws {
        try withProduction(.replicated(.oneWay, .fileAndPosition, .running)) { lab in
            let (source, target) = (lab.native.source, lab.native.target)
            func channels() throws -> [String?] { try target.execute("SHOW ALL SLAVES STATUS").rows.map { $0[0] } }
            try startAgents(lab)
            try waitForStatus("wolfscale bridge adopt", in: lab)
            #expect(try channels() == [""])
            try lab.dba.adopt()
            try lab.stopLoadAndCheck()

            // A failover script creates the channel again. With a filter, it counts transactions without applying them.
            for filter in ["", ", IGNORE_DOMAIN_IDS = (1)"] {
                try target.execute(
                    "CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = \(source.port), MASTER_USE_GTID = slave_pos, "
                        + "MASTER_USER = '\(source.login.user)', MASTER_PASSWORD = '\(source.login.password)'\(filter)",
                    "START SLAVE")
                try Lab.eventually("the bridge has removed its own channel") { try channels() == [""] }
                let position = try target.execute("SELECT @@gtid_slave_pos").scalar
                try lab.load.start(at: lab.bridge.a)
                try Lab.eventually("the position moves") {
                    try target.execute("SELECT @@gtid_slave_pos").scalar != position
                }
                try waitForStatus("also receives the other site's writes", in: lab)
                try lab.dba.adopt()
                #expect(try channels() == ["wolfscale"])
                try lab.stopLoadAndCheck()
            }
        }
    }

    @Test func aStoppedChannelIsTakenOverAndTheSitesOwnWritesAreExported() throws {
        try withProduction(.replicated(.circular, .gtid, .stopped)) { lab in
            let (a, b) = (lab.native.source, lab.native.target)
            try b.execute("CREATE TABLE shop.late (id INT PRIMARY KEY)")
            _ = try Lab.eventually("site A has the table") { try a.execute("SELECT * FROM shop.late") }
            try a.execute("STOP SLAVE")
            try b.execute("INSERT INTO shop.late VALUES (42)")
            try lab.load.waitForWrites()
            try startAgents(lab)
            #expect(try output("bridge adopt --yes", at: .b, in: lab, succeeds: false).contains("wolfscale orphans"))
            #expect(try output("orphans show", at: .b, in: lab).contains("id=42"))
            #expect(try a.execute("SELECT * FROM shop.late").rows.isEmpty)
            _ = try output("orphans apply", at: .b, in: lab)
            try lab.dba.waitUntilHealthy()
            try lab.load.waitForWrites()
            try lab.stopLoadAndCheck()
            #expect(try a.execute("SELECT * FROM shop.late").scalar == "42")
        }
    }

    @Test func prepareKeepsWhatWorksAndCanBeUndone() throws {
        // Both sites have the default server id and GTID domain.
        var cluster = ExistingCluster(.twoClusterGuide)
        cluster.retentionDays = 35
        try withProduction(.empty, a: cluster, b: cluster) { lab in
            func state() throws -> [[String?]] {
                try lab.native.source.execute(
                    "SHOW GLOBAL VARIABLES WHERE Variable_name NOT RLIKE 'gtid_.*(pos|state)'"
                ).rows
                    + lab.native.source.execute("SELECT * FROM mysql.global_priv ORDER BY 1, 2").rows
            }
            let (before, login) = (try state(), lab.dba.adminOptions.joined(separator: " "))
            let change = "change wsrep_gtid_domain_id from 0 to 1"
            let report = try output("bridge check \(lab.native.source.address) \(login)", at: nil, in: lab)
            #expect(report.contains(change) && report.contains("tables without a primary key"), "\(report)")
            #expect(try output("bridge prepare --dry-run \(login)", at: .a, in: lab).contains("would " + change))
            #expect(try state() == before)
            #expect(!FileManager.default.fileExists(atPath: lab.bridge.agentA.dataDirectory))
            try lab.dba.prepare(.a)
            #expect(try state() != before)
            #expect(try output("bridge prepare --undo \(login)", at: .a, in: lab).contains("the changes are undone"))
            #expect(try state() == before)

            // The record on an agent's new host lacks the creation of the account.
            try lab.dba.prepare(.a)
            let record: URL = URL(filePath: lab.bridge.agentA.dataDirectory + "/prepared.json")
            try String(contentsOf: record, encoding: .utf8).replacing("DROP USER IF EXISTS", with: "SHOW GRANTS FOR")
                .write(to: record, atomically: true, encoding: .utf8)
            #expect(try output("bridge prepare --undo \(login)", at: .a, in: lab).contains("run: DROP USER"))

            try startAgents(lab)
            #expect(
                try output("bridge prepare --undo \(login)", at: .a, in: lab, succeeds: false).contains("is running"))
            try lab.switchOver()
            try lab.restartNodeAtA()
            try lab.load.waitForWrites()
            try lab.stopLoadAndCheck()
        }
    }

    @Test(arguments: [true, false]) func theFormerGTIDDomainEndsAlikeOnAllNodes(hasGTIDMode: Bool) throws {
        var cluster = ExistingCluster(.twoClusterGuide, nodes: 2)
        (cluster.hasGTIDMode, cluster.hasServerIDPerNode) = (hasGTIDMode, !hasGTIDMode)
        try withProduction(.empty, a: cluster) { lab in
            lab.load.stop()
            // Under load, one node logs a few more transactions in the old domain. A local statement does the same.
            try lab.native.source.execute("SET SESSION wsrep_on = OFF", "DROP TABLE IF EXISTS shop.nothing")
            try lab.dba.prepare(.a)
            let positions = try lab.bridge.a.nodes.map { try $0.execute("SELECT @@gtid_binlog_pos").scalar }
            #expect(positions[0] == positions[1])
        }
    }

    @Test(arguments: [false, true]) func prepareNeitherMixesServerIDsNorShiftsCounters(isMixed: Bool) throws {
        var cluster = ExistingCluster(.twoClusterGuide, nodes: 2)
        (cluster.hasGTIDMode, cluster.hasServerIDPerNode) = (false, true)
        try withProduction(.empty, a: cluster) { lab in
            lab.load.stop()
            let (site, login) = (lab.bridge.a, lab.dba.adminOptions.joined(separator: " "))
            func bootstrapFromSecondNode() throws {
                try site.nodes[0].stop()
                try site.nodes[1].execute("CREATE DATABASE ahead")
                try site.nodes[1].stop()
                try site.startAfterLoss()
            }
            func check() throws -> String {
                try output("bridge check \(site.nodes[0].address) \(login)", at: nil, in: lab)
            }
            if isMixed { try bootstrapFromSecondNode() }
            _ = try output("bridge prepare --output \(site.optionFolder)/99-wolfscale.cnf \(login)", at: .a, in: lab)
            if !isMixed { try bootstrapFromSecondNode() }
            let gtids: [[Substring]] = try site.nodes.map {
                try $0.execute("SET wsrep_sync_wait = 1", "SELECT WSREP_LAST_SEEN_GTID()").scalar?.split(separator: "-")
                    ?? []
            }
            #expect(isMixed ? gtids[0].last == gtids[1].last : gtids[0] == gtids[1], "\(gtids)")
            let report: String = try check()
            #expect(report.contains("different server ids") == isMixed && !report.contains("shifted"), "\(report)")

            // Numbered DDL moves the counter of its own node only.
            try site.nodes[0].execute("SET wsrep_gtid_seq_no = 5000000", "CREATE DATABASE numbered")
            #expect(try check().contains("counters are shifted"))
            try lab.dba.prepare(.a)
            #expect(try check().contains("counters are shifted") == isMixed)
        }
    }

    @Test func aLaggingNodeIsNotTakenForAShiftedCounter() throws {
        try withProduction(.empty, a: ExistingCluster(.twoClusterGuide, nodes: 2)) { lab in
            lab.load.stop()
            try lab.dba.prepare(.a)
            let (nodes, login) = (lab.bridge.a.nodes, lab.dba.adminOptions.joined(separator: " "))
            let blocker: SQLSession = try nodes[1].administrator()
            defer { blocker.close() }
            let hasPlugin: Bool = try !blocker.query("SHOW VARIABLES LIKE 'wsrep_provider_pc_weight'").rows.isEmpty
            try blocker.query(
                hasPlugin
                    ? "SET GLOBAL wsrep_provider_repl_causal_read_timeout = 1"
                    : "SET GLOBAL wsrep_provider_options = 'repl.causal_read_timeout=PT1S'")
            try blocker.query("FLUSH TABLES WITH READ LOCK")
            try nodes[0].execute("CREATE DATABASE pending")
            let report: String = try output("bridge check \(nodes[0].address) \(login)", at: nil, in: lab)
            #expect(report.contains("cannot compare the nodes' GTID counters"), "\(report)")
        }
    }

    @Test func aStretchedClusterIsSplitWithoutACopy() throws {
        let lab = try BridgeLab(name: "bridge-split", nodes: 2, timeouts: GaleraCluster.patient)
        try BridgeTests.run(lab) {
            let (staying, leaving) = (lab.a.nodes[0], lab.a.nodes[1])
            try lab.a.start()
            try BridgeWorkload.prepare(lab.a)
            try lab.agentA.start(.bootstrap)
            try lab.waitUntil(lab.agentA, is: "primary")
            try lab.a.splitOff(leaving, options: ["wsrep_cluster_name=b", "wsrep_gtid_domain_id=2", "read_only=ON"])
            try staying.client().query("INSERT INTO appends VALUES (1, 'a1', 'after the split')")
            let settings = try String(contentsOfFile: lab.agentB.configuration, encoding: .utf8).components(
                separatedBy: "[[galera.endpoint]]")[0]
            try (settings + "[[galera.endpoint]]\nhost = \"127.0.0.1\"\nport = \(leaving.port)\n")
                .write(toFile: lab.agentB.configuration, atomically: true, encoding: .utf8)
            try lab.agentB.start(.join(lab.joinAddress))
            try Lab.eventually("the sites are compared") {
                lab.tail(lab.agentA, lines: .max).contains("0 of 2 tables differ")
            }

            // The first site's agent still lists the node, and now keeps its own nodes read-only.
            try lab.switchOver(to: lab.agentB, at: lab.agentA)
            try lab.waitUntil(lab.agentA, is: "replica")
            let (writer, reader) = (try leaving.client(), try staying.client())
            for id in 2...40 {
                try writer.query("INSERT INTO appends VALUES (\(id), 'a2', '')")
                try Lab.eventually("row \(id) arrives") {
                    try reader.query("SELECT COUNT(*) FROM appends").scalar == "\(id)"
                }
            }
            try lab.requireEqual()
            let log = lab.tail(lab.agentB, lines: .max)
            #expect(!log.contains("no channel any more") && !log.contains("loading the other site's data"))
        }
    }
}
