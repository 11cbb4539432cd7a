import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// Repairs that could go on for ever.
    @Suite struct RepairTests {
        /// One stops a little later than the other, and neither can give the other a copy.
        @Test func followersThatStopAtOneStatementGetTheLeadersCopy() throws {
            try LabTests.withCluster("stalled") { cluster in
                try cluster.waitUntilComplete()
                let leader = try cluster.leader()
                let late = try #require(try cluster.followers().last)
                let lock = try late.administrator()
                try lock.query("FLUSH TABLES WITH READ LOCK")
                let administrator = try leader.administrator()
                for statement in [
                    "SET sql_log_bin = 0", "CREATE USER only_here", "SET sql_log_bin = 1",
                    "ALTER USER only_here IDENTIFIED BY 'x'",
                ] { try administrator.query(statement) }
                let early = try #require(try cluster.followers().first)
                try Lab.eventually("the first follower asks for a copy") {
                    cluster.tail(early, lines: .max).contains("replacing the database by a copy")
                }
                lock.close()
                for node in [early, late] {
                    try Lab.eventually("\(node.id) has the account") {
                        try node.administrator().query("SELECT 1 FROM mysql.user WHERE User = 'only_here'").scalar
                            == "1"
                    }
                }
                try cluster.waitUntilComplete()
            }
        }

        /// No copy has these rows.
        @Test func aMemoryTableThatWasEmptiedCostsNoDatabase() throws {
            try LabTests.withCluster("memory") { cluster in
                let client = try cluster.leader().client()
                try client.query("CREATE TABLE carts (id INT PRIMARY KEY, v INT) ENGINE=MEMORY")
                try client.query("CREATE TABLE t (id INT PRIMARY KEY)")
                try client.query("INSERT INTO carts VALUES (1, 1), (2, 1)")
                try cluster.waitUntilComplete()
                try cluster.waitUntilApplied()
                let follower = try #require(try cluster.followers().first)
                follower.signalDatabase(SIGKILL)
                try Lab.eventually("the server is back") {
                    try follower.administrator().query("SELECT COUNT(*) FROM shop.carts").scalar == "0"
                }
                try cluster.waitUntilComplete()
                for id in 1...2 {
                    try client.query("UPDATE carts SET v = v + 1 WHERE id = \(id)")
                    try client.query("INSERT INTO t VALUES (\(id))")
                    try Lab.eventually("the follower goes on") {
                        try follower.administrator().query("SELECT COUNT(*) FROM shop.t").scalar == "\(id)"
                    }
                }
                try client.query("TRUNCATE carts")
                try client.query("INSERT INTO carts VALUES (3, 1)")
                try cluster.requireEqual()
                #expect(!cluster.tail(follower, lines: .max).contains("replacing the database"))
            }
        }

        /// A recovery that is interrupted begins again. The server listens only when it is over.
        @Test func aServerThatRecoversForLongIsLeftAlone() throws {
            try LabTests.withCluster("recovery", nodes: 0, settings: LabCluster.quickElections) { cluster in
                let node = try cluster.addNode()
                let folder = cluster.folder + "/programs"
                try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
                let script = """
                    #!/bin/sh
                    case "$*" in *--version* | *--help*) ;; *)
                        if [ -e \(folder)/slow ]; then
                            echo >>\(folder)/starts
                            while [ -e \(folder)/slow ]; do sleep 0.1; done
                        fi ;;
                    esac
                    exec \(node.programs ?? "/usr/sbin")/mariadbd "$@"

                    """
                try Lab.writeScript(script, to: folder + "/mariadbd")
                node.programs = folder
                try node.start(.bootstrap)
                // The agent's GRANT may still wait for its quorum. It is confirmed once a later write is.
                try cluster.waitUntilWritable().client().query("CREATE TABLE t (id INT PRIMARY KEY)")
                try "".write(toFile: folder + "/slow", atomically: true, encoding: .utf8)
                node.signalDatabase(SIGKILL)
                func starts() -> Int { FileManager.default.contents(atPath: folder + "/starts")?.count ?? 0 }
                try Lab.eventually("the server starts again") { starts() == 1 }
                try Lab.eventually("the agent says that it waits") {
                    cluster.tail(node, lines: .max).contains("mariadbd is still starting")
                }
                try FileManager.default.removeItem(atPath: folder + "/slow")
                try cluster.waitUntilWritable()
                #expect(starts() == 1)
            }
        }
    }
}
