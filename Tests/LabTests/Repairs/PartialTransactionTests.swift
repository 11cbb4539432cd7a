import Foundation
import LabSupport
import MariaDBClient
import Testing

private let createOld = ["CREATE DATABASE old", "CREATE TABLE old.t (id INT PRIMARY KEY)"]
private let partial = "was applied only in part"

extension LabTests {
    /// A transaction that fails halfway on a replica is never skipped. (I10)
    @Suite struct PartialTransactionTests {
        @Test func aFollowerThatAppliedPartOfATransactionIsRebuilt() throws {
            try LabTests.withCluster("partial") { cluster in
                let session = try cluster.leader().administrator(database: LabNode.schema)
                let followers = try cluster.followers()
                func awaitRebuild(of node: LabNode, after error: Int) throws {
                    try Lab.eventually("\(node.id) reports error \(error)") {
                        cluster.tail(node, lines: .max).contains("\(partial), and cannot be repeated (error \(error):")
                    }
                    try cluster.waitUntilComplete()
                }
                for statement in createOld + [
                    "CREATE USER a, b", "CREATE SEQUENCE numbers NOCACHE",
                    "CREATE TABLE t (id INT PRIMARY KEY) SELECT seq AS id FROM seq_1_to_3",
                ] { try session.query(statement) }
                try cluster.waitUntilApplied()

                try Lab.run("touch", [followers[0].dataDirectory + "/mariadb/old/notes.txt"])
                try session.query("DROP DATABASE old")
                try awaitRebuild(of: followers[0], after: 1010)

                try followers[1].administrator().query("SET STATEMENT sql_log_bin = 0 FOR DROP USER b")
                try session.query("RENAME USER a TO c, b TO d")
                try awaitRebuild(of: followers[1], after: 1396)

                // Each follower logs the advance of its own sequence under the statement's GTID.
                try session.query("ALTER TABLE t ADD n BIGINT DEFAULT NEXT VALUE FOR numbers")
                for follower in followers { try awaitRebuild(of: follower, after: 1950) }

                try cluster.requireEqual()
                for node in followers {
                    #expect(try node.administrator().query("SHOW DATABASES LIKE 'old'").rows == [])
                }
            }
        }

        /// The replica channel's error is the only evidence. Neither a copy nor a restarted server has it.
        @Test func neitherACopyNorARestartHidesIt() throws {
            try LabTests.withCluster("partial-paused") { cluster in
                let (leader, followers) = (try cluster.leader(), try cluster.followers())
                let (follower, other) = (followers[0], followers[1])
                let session = try leader.administrator()
                for statement in createOld { try session.query(statement) }
                try cluster.command(leader, ["pause"])
                try Lab.eventually("the follower knows of the pause") { try follower.warnings().contains("paused") }
                try cluster.waitUntilApplied()
                try Lab.run("touch", [follower.dataDirectory + "/mariadb/old/notes.txt"])

                // Only one session at a time may hold this lock, so `mariadb-backup` waits for it.
                let blocker = try follower.administrator()
                try blocker.query("BACKUP STAGE START")
                try cluster.command(leader, ["rebuild", other.id, "--from", follower.id, "--no-wait", "--yes"])
                try Lab.eventually("the copy has begun") { cluster.count(ofLogLines: "sending a copy") > 0 }
                try session.query("DROP DATABASE old")
                try Lab.eventually("its applier has stopped") { try follower.warnings().contains("error 1010") }
                try blocker.query("BACKUP STAGE END")
                try Lab.eventually("the donor fails the copy") {
                    cluster.logLines(with: "could not send a copy").contains { $0.contains(partial) }
                }
                follower.endAgent()
                try follower.start(.again)
                try Lab.eventually("it waits for a copy") { try follower.status().database.state == "provisioning" }
                try cluster.command(leader, ["resume"])
                try cluster.waitUntilComplete()
                for node in followers {
                    #expect(try node.administrator().query("SHOW DATABASES LIKE 'old'").rows == [])
                }
            }
        }

        /// A kill during CREATE TABLE or ALTER TABLE of a partitioned table leaves these files.
        @Test func aCrashLeavesNothingThatKeepsADatabaseFromBeingDropped() throws {
            try LabTests.withCluster("leftover", nodes: 1) { cluster in
                let node = cluster.nodes[0]
                for statement in createOld + ["ALTER TABLE old.t PARTITION BY HASH (id) PARTITIONS 2"] {
                    try node.administrator().query(statement)
                }
                let folder = node.dataDirectory + "/mariadb/old/"
                for name in ["#sql-alter-36d3-4.par", "p.par"] { try Lab.run("cp", [folder + "t.par", folder + name]) }
                let killed = node.databasePID
                node.signalDatabase(SIGKILL)
                try Lab.eventually("the database has restarted") { ![killed, nil].contains(node.databasePID) }
                let session = try cluster.waitUntilWritable().administrator()
                try session.query("INSERT INTO old.t VALUES (1)")
                try session.query("DROP DATABASE old")
                #expect(!FileManager.default.fileExists(atPath: folder))
            }
        }
    }
}

@Suite struct BridgePartialTransactionTests {
    @Test func theStandbySiteWaitsUntilAnAdministratorHasCompletedIt() throws {
        try BridgeTests.withBridge("bridge-partial", nodes: 2) { lab in
            func bridge(_ arguments: String...) throws -> String {
                try Lab.run(Lab.agent, ["bridge"] + arguments + ["--config", lab.agentB.configuration]).output
            }
            func awaitFault() throws {
                try Lab.eventually("the applier has stopped") {
                    try lab.site(lab.agentB)["state"] as? String == "faulted"
                }
                #expect(try bridge("conflict").contains(partial))
            }
            let session = try lab.a.nodes[0].administrator()
            for statement in createOld { try session.query(statement) }
            try lab.waitUntilEqualPositions(from: lab.a)
            let strays = lab.b.nodes.map { $0.data + "/old/notes.txt" }
            try Lab.run("touch", strays)
            try session.query("DROP DATABASE old")
            try session.query("CREATE TABLE \(LabNode.schema).later (id INT PRIMARY KEY)")
            try awaitFault()
            lab.agentB.endAgent()
            try lab.agentB.start(.again)
            try awaitFault()

            try Lab.run("rm", strays)
            try lab.b.nodes[0].administrator().query("DROP DATABASE old")
            _ = try bridge("retry", "--accept-orphans")
            try lab.waitUntilEqualPositions(from: lab.a)
            try lab.requireEqual()
        }
    }
}
