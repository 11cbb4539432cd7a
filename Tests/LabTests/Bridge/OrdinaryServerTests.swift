import Foundation
import LabSupport
import MariaDBClient
import Testing

/// Sites that are one MariaDB server without Galera.
@Suite(.serialized) struct OrdinaryServerTests {
    private static func ordinary(serverID: Int = 1, hasBinlog: Bool = false) -> ExistingCluster {
        var server = ExistingCluster(serverID: serverID)
        server.removeGalera()
        if hasBinlog { server.enableBinlog() }
        return server
    }

    private func withProduction(_ scenario: InstallationScenario, _ body: (InstallationLab) throws -> Void) throws {
        let lab = try InstallationLab(name: "ordinary", scenario: scenario)
        defer { lab.remove() }
        try LabTests.run(onFailure: lab.printLogs) {
            try lab.startProduction()
            try body(lab)
        }
    }

    private func output(_ command: String, at site: BridgeOperator.Site, in lab: InstallationLab) throws -> String {
        try lab.dba.attempt(command.components(separatedBy: " "), at: site).output
    }

    private func moveThereAndBack(_ lab: InstallationLab) throws {
        try lab.switchOver()
        try lab.load.withAnnouncedOutage(resumingAt: lab.bridge.a) { try lab.dba.run(["switchover"], at: .b) }
        try lab.dba.waitUntilHealthy()
        try lab.dba.run(["verify"], at: .a)
        try lab.stopLoadAndCheck()
    }

    @Test func anEmptyServerWithDefaultSettingsBecomesTheStandbyOfAGaleraClusterAndTakesOver() throws {
        try withProduction(InstallationScenario(b: Self.ordinary())) { lab in
            try lab.dba.install()
            try moveThereAndBack(lab)
        }
    }

    @Test func theNativeChannelBetweenTwoServersIsAdopted() throws {
        let scenario = InstallationScenario(
            a: Self.ordinary(hasBinlog: true), b: Self.ordinary(serverID: 2, hasBinlog: true),
            standby: .replicated(.oneWay, .gtid, .running))
        try withProduction(scenario) { lab in
            try lab.dba.install()
            #expect(
                lab.dba.transcript.contains { $0.contains("former gtid_domain_id") && $0.contains("KILL") },
                "the application's session would have kept writing in domain 0")
            try moveThereAndBack(lab)
        }
    }

    /// Both servers have the default id, and a session of the standby outlives the change of that id.
    @Test func aSessionFromBeforeAChangeOfTheServerIDCannotWriteUnderTheOldOne() throws {
        let scenario = InstallationScenario(a: Self.ordinary(hasBinlog: true), b: Self.ordinary(hasBinlog: true))
        try withProduction(scenario) { lab in
            try lab.dba.prepare(.a)
            try lab.dba.startAgent(.a, .bootstrap)
            try lab.dba.prepare(.b)
            let early = try lab.bridge.b.nodes[0].administrator()
            defer { early.close() }
            try lab.dba.startAgent(.b, .join(lab.bridge.joinAddress))
            try lab.dba.waitUntilHealthy()
            #expect(throws: SQLError.self) { try early.query("SELECT @@SESSION.server_id") }
            try moveThereAndBack(lab)
        }
    }

    @Test func whatAGaleraStandbyCannotApplyIsNamedBeforehand() throws {
        try withProduction(InstallationScenario(a: Self.ordinary(hasBinlog: true))) { lab in
            let server = lab.bridge.a.nodes[0]
            try server.execute(
                "USE shop", "CREATE TABLE old (id INT PRIMARY KEY) ENGINE=MyISAM", "CREATE SEQUENCE numbers",
                "XA START 'x'", "INSERT INTO audit VALUES (NULL)", "XA END 'x'", "XA PREPARE 'x'", "XA ROLLBACK 'x'")
            let report = try lab.dba.attempt(["bridge", "check", server.address] + lab.dba.adminOptions, at: nil).output
            for text in ["Ordinary server", "changes to shop.old", "sequences shop.numbers", "XA transactions"] {
                #expect(report.contains(text), "\(report)")
            }
            #expect(!report.contains("wsrep_"), "\(report)")

            try server.execute("ALTER SEQUENCE shop.numbers NOCACHE")
            try lab.dba.install()
            #expect(try lab.bridge.agentA.warnings().contains("a Galera site cannot apply changes to shop.old"))
            try server.execute("ALTER TABLE shop.old ENGINE=InnoDB", "SELECT NEXTVAL(shop.numbers)")
            try moveThereAndBack(lab)
        }
    }

    /// The changes that follow the conversion would evict the node with the channel, if only that node had the rows.
    @Test func aTableThatIsConvertedToInnoDBHasItsRowsOnEveryStandbyNode() throws {
        let lab = try BridgeLab(name: "ordinary-engine", nodes: 2, timeouts: GaleraCluster.patient, ordinary: ["a"])
        try BridgeTests.run(lab) {
            try lab.start()
            let server = lab.a.nodes[0]
            try server.execute(
                "USE shop", "CREATE TABLE old (id INT PRIMARY KEY, n INT UNIQUE) ENGINE=MyISAM",
                "INSERT INTO old SELECT seq, seq FROM seq_1_to_5000", "ALTER TABLE old ENGINE=InnoDB",
                "UPDATE old SET n = -n WHERE id > 4990", "RENAME TABLE old TO converted",
                "CREATE TABLE keyless (n INT) ENGINE=Aria", "INSERT INTO keyless SELECT seq MOD 3 FROM seq_1_to_10",
                "ALTER TABLE keyless ENGINE=InnoDB", "UPDATE keyless SET n = 7 WHERE n = 1")
            try lab.waitUntilEqualPositions(from: lab.a, within: .seconds(30))
            #expect(try lab.requireEqual() == 5_010)
            try lab.requireNoRowDifferenceReported()
            for node in lab.b.nodes { #expect(try node.wsrep("cluster_size") == "2") }
        }
    }

    /// The first reset leaves the dump thread waiting in a deleted file of the same name, and the second ends it.
    @Test func writesAfterResetMasterReachTheStandbySite() throws {
        let lab = try BridgeLab(name: "ordinary-reset", ordinary: ["a", "b"])
        try BridgeTests.run(lab) {
            try lab.start()
            let server = lab.a.nodes[0]
            try server.execute("CREATE TABLE shop.t (id INT AUTO_INCREMENT PRIMARY KEY)")
            func insert(_ count: Int, expecting total: Int) throws {
                for _ in 0..<count { try server.execute("INSERT INTO shop.t VALUES (NULL)") }
                try Lab.eventually("the standby site has \(total) rows", within: .seconds(60)) {
                    try lab.b.nodes[0].execute("SELECT COUNT(*) FROM shop.t").scalar == "\(total)"
                }
                try lab.waitUntil(lab.agentB, is: "replica")
            }
            try insert(20, expecting: 20)
            for total in [25, 30] {
                try server.execute("RESET MASTER")
                try insert(5, expecting: total)
            }
            #expect(try server.execute("SELECT @@read_only IN (0, 'OFF')").scalar == "1")
        }
    }

    @Test func theLeaseEndsAWriteThatWouldKeepTheServerWritable() throws {
        let lab = try BridgeLab(name: "ordinary-lease", witness: true, ordinary: ["a", "b"])
        try BridgeTests.run(lab) {
            try lab.start()
            try BridgeWorkload.prepare(lab.a)
            try lab.waitUntilEqualPositions(from: lab.a)
            let server = lab.a.nodes[0]
            try lab.waitUntilLeased(server)
            let client = try server.client()
            defer { client.close() }
            try client.query("LOCK TABLES counters WRITE")

            lab.agentA.endAgent(SIGKILL)
            try lab.waitUntil(lab.agentB, is: "primary")
            #expect(try server.execute("SELECT @@read_only IN (1, 'ON')").scalar == "1")
            #expect(throws: SQLError.self) { try client.query("UPDATE counters SET value = 1") }
        }
    }

    /// `recover()` fails unless the bridge becomes healthy, both servers are equal, and no confirmed write is lost.
    @Test(.needs(.loopDevices), arguments: [0, 1])
    func onlyAPrimaryThatSyncsItsBinlogNeedsNoResynchronisationAfterAPowerCut(syncBinlog: Int) throws {
        let site = PowerScenario.Site(syncBinlog: syncBinlog, isOrdinary: true)
        try BridgePowerLab.run("ordinary-power", PowerScenario(a: site, b: site)) { lab in
            try lab.load.waitForWrites(10, remote: true)
            try lab.cutPower(nodes: lab.bridge.a.nodes, agents: [lab.bridge.agentA])
            try lab.startNodes(of: lab.bridge.a)
            try lab.startAgents()
            try lab.recover()
            #expect(lab.bridge.resynchronisations == (syncBinlog == 1 ? 0 : 1))
        }
    }
}
