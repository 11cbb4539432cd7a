import Foundation
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// Real power cuts and hung disks. (I18, I20) `scripts/chaos.sh --power` does the same at random moments.
    @Suite(.needs(.loopDevices)) struct PowerTests {
        private func withDisks(_ name: String, nodes: Int = 3, _ body: (LabCluster) throws -> Void) throws {
            let settings = LabCluster.distantElections.merging(LabCluster.proxy) { $1 }.merging(LabCluster.smallServers)
            { $1 }
            try LabTests.withCluster(name, nodes: 0, settings: settings) { cluster in
                try cluster.addNodesWithDisks(nodes)
                try cluster.start(nodes)
                try body(cluster)
            }
        }

        /// With one member, no copy can hide what was lost.
        @Test func aNewDatabaseAndItsConfirmedDDLSurviveACut() throws {
            try withDisks("power-ddl", nodes: 1) { cluster in
                let node = cluster.nodes[0]
                let session = try node.administrator(database: LabNode.schema)
                try session.query(
                    "CREATE TABLE log (id INT PRIMARY KEY) PARTITION BY RANGE (id) (PARTITION a VALUES LESS THAN (10))")
                try session.query("INSERT INTO log VALUES (1)")
                try session.query("ALTER TABLE log ADD PARTITION (PARTITION b VALUES LESS THAN (20))")
                try session.query("CREATE DATABASE other CHARACTER SET latin2")
                try session.query("CREATE TABLE other.plain (id INT) ENGINE = MyISAM")
                try cluster.cutPower(of: [node])
                try node.start(.again)
                let after = try cluster.waitUntilWritable().administrator(database: "other")
                #expect(
                    try after.query("SELECT COUNT(*), @@character_set_database FROM shop.log").rows == [
                        ["1", "latin2"]
                    ])
                #expect(try after.query("SELECT COUNT(*) FROM plain").scalar == "0")
            }
        }

        @Test func aFollowerKeepsItsPartitionedTableThroughACut() throws {
            try withDisks("power-follower") { cluster in
                let follower = try cluster.followers()[0]
                let session = try cluster.leader().client()
                try session.query("CREATE TABLE log (id INT PRIMARY KEY) PARTITION BY HASH (id) PARTITIONS 2")
                try session.query("INSERT INTO log VALUES (1)")
                try cluster.waitUntilComplete()
                try cluster.cutPower(of: [follower])
                try follower.start(.again)
                try cluster.waitUntilComplete()
                #expect(try follower.client().query("SELECT COUNT(*) FROM log").scalar == "1")
                #expect(!cluster.tail(follower, lines: .max).contains("is damaged"))
            }
        }

        /// The cut takes the log's committed mark away, so the host cannot tell that these entries were committed.
        @Test func aLostHostKeepsItsDatabaseUntilAnAdministratorReplacesIt() throws {
            try withDisks("power-lost") { cluster in
                let lost = try cluster.leader()
                let (other, survivor) = (try cluster.followers()[0], try cluster.followers()[1])
                let session = try lost.client()
                try session.query("CREATE TABLE t (id INT PRIMARY KEY)")
                try cluster.waitUntilApplied()
                survivor.endAgent()
                try session.query("INSERT INTO t VALUES (1)")
                try session.query("INSERT INTO t VALUES (2)")
                try cluster.cutPower(of: [lost, other])
                try survivor.start(.again)
                try Lab.eventually("the survivor recovers") {
                    try cluster.command(survivor, ["recover", "--lost", "\(lost.id),\(other.id)", "--yes"])
                    return true
                }
                try cluster.waitUntilWritable()
                for _ in 0..<2 {
                    try lost.start(.again)
                    try Lab.eventually("it waits for an administrator") {
                        try lost.warnings().contains("look at them first")
                    }
                    #expect(try lost.client().query("SELECT COUNT(*) FROM t WHERE id = 1").scalar == "1")
                    try cluster.cutPower(of: [lost])
                    let exported = try Lab.run("sh", ["-c", "cat \(lost.dataDirectory)/orphans/*/orphans.sql"]).output
                    #expect(exported.contains("@1=1") && exported.contains("@1=2"), "the export survives the cut")
                }
            }
        }

        @Test func aLeaderWhoseDiskHangsIsReplacedAndItsProxyKeepsWorking() throws {
            try withDisks("hung-leader") { cluster in
                let leader = try cluster.leader()
                try leader.client().query("CREATE TABLE t (id INT PRIMARY KEY)")
                try leader.disk?.freeze()
                try Lab.eventually("another member leads") { try cluster.leader() !== leader }
                try Lab.eventually("the old leader's proxy takes a write") {
                    try leader.proxyClient(readTimeout: .seconds(5)).query("REPLACE INTO t VALUES (1)").affectedRows > 0
                }
                #expect(try leader.http("GET", "/health").status == 503)
                #expect(try leader.http("GET", "/events").status == 200)
                let members = try cluster.command(cluster.leader(), ["members"], expecting: nil)
                #expect(members.contains("\(leader.id): the disk of"), "\(members)")
                leader.disk?.thaw()
                try cluster.waitUntilComplete()
                try cluster.requireEqual()
            }
        }

        /// The probes see nothing of this disk.
        @Test func commitsThatStallInsideTheServerMoveTheLeadership() throws {
            try withDisks("hung-redo") { cluster in
                let node = try cluster.followers()[0]
                let redo = try PowerDisk(at: node.folder + "/redo")
                defer {
                    redo.thaw()
                    node.endAgent(SIGKILL)
                    node.signalDatabase(SIGKILL)
                    redo.remove()
                }
                node.endAgent()
                let file = node.dataDirectory + "/mariadb/ib_logfile0"
                try Lab.run("mv", [file, redo.mountPoint])
                symlink(redo.mountPoint + "/ib_logfile0", file)
                try node.start(.again)
                try cluster.switchOver(to: node)
                let session = try node.client()
                try session.query("CREATE TABLE t (id INT PRIMARY KEY)")
                try redo.freeze()
                Thread { _ = try? session.query("INSERT INTO t VALUES (1)") }.start()
                try Lab.eventually("another member leads") { try cluster.leader() !== node }
                #expect(cluster.tail(node, lines: .max).contains("commits are stalled"))
            }
        }
    }
}
