import Foundation
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// What an ordinary account can do causes no repair, and hides none that is due. (I25)
    @Suite struct MisleadingApplicationTests {
        private static let settings = LabCluster.patientElections.merging([
            "database": [#"server_options = ["innodb_print_all_deadlocks=ON"]"#],
            "replication": ["max_apply_block_seconds = 1"],
        ]) { $1 }

        @Test func onlyTheServersAnswerStartsARepair() throws {
            try LabTests.withCluster("misleading", settings: Self.settings) { cluster in
                let (leader, followers) = (try cluster.leader(), try cluster.followers())
                try forgeLogLines(leader, cluster)
                try blockAppliers(leader, followers[0], cluster)
                try compareTablesWithoutKeys(leader, followers[0], cluster)
                try exceedTheLimits(leader)
                #expect(try cluster.leader() === leader)

                // The forged lines are still in the log when this agent starts again.
                leader.endAgent()
                try leader.start(.again)
                try cluster.waitUntilComplete()
                #expect(cluster.logLines(with: "is damaged").isEmpty && cluster.logLines(with: "by a copy").isEmpty)
                try deleteFiles(cluster)
            }
        }

        private func forgeLogLines(_ leader: LabNode, _ cluster: LabCluster) throws {
            try leader.client().query("CREATE TABLE tickets (id INT PRIMARY KEY, body TEXT)")
            let lines = HostileApplication.forgedLogLines.filter { $0.hasPrefix("[ERROR]") }.joined(separator: "\n")
            try HostileApplication.deadlock(at: leader.client().configuration, quoting: lines)
            try Lab.eventually("the agent has read the table") {
                cluster.count(ofLogLines: "damage in the file of shop.tickets, but the server can read that table") == 1
            }
        }

        private func blockAppliers(_ leader: LabNode, _ follower: LabNode, _ cluster: LabCluster) throws {
            try leader.client().query("CREATE TABLE other (id INT PRIMARY KEY)")
            try cluster.waitUntilApplied()
            let bystander = try follower.client()
            for statement in ["BEGIN", "SELECT * FROM other LOCK IN SHARE MODE"] { try bystander.query(statement) }
            for (lock, write) in [
                ("SELECT * FROM tickets", "ALTER TABLE tickets ADD size INT"),
                ("SELECT * FROM tickets LOCK IN SHARE MODE", "UPDATE tickets SET size = 1"),
                ("LOCK TABLES tickets READ", "UPDATE tickets SET size = 2"),
            ] {
                let blocker = try follower.client()
                for statement in ["BEGIN", lock] { try blocker.query(statement) }
                try leader.client().query(write)
                try cluster.waitUntilApplied()
                #expect(throws: SQLError.self, "\(lock)") { try blocker.query("SELECT 1") }
                try bystander.query("SELECT * FROM other")
            }
            let backup = try SQLSession(
                SQLConfiguration(address: .unix(follower.socket), user: NSUserName(), password: nil))
            try backup.query("FLUSH TABLES WITH READ LOCK")
            try leader.client().query("UPDATE tickets SET size = 3")
            try cluster.waitUntilApplied()
            #expect(throws: SQLError.self) { try backup.query("SELECT 1") }
            try bystander.query("COMMIT")
        }

        private func compareTablesWithoutKeys(_ leader: LabNode, _ follower: LabNode, _ cluster: LabCluster) throws {
            try leader.client().query("CREATE TABLE `log\u{1B}[2J` (n INT) SELECT 1 AS n FROM seq_1_to_2")
            try leader.client().query("CREATE TABLE busy (n INT)")
            let writer = try Child([
                "sh", "-c",
                "yes 'INSERT INTO busy VALUES (1);' | mariadb --no-defaults -h127.0.0.1 -P\(leader.databasePort) -u\(LabNode.user) -p\(LabNode.password) shop",
            ])
            defer { writer.endGroup() }
            #expect(try cluster.command(leader, ["verify"]).contains("all members hold the same rows (4 tables)"))
            writer.endGroup()
            // Two equal rows are replaced by two other equal rows.
            let local = try follower.administrator(database: LabNode.schema)
            for statement in ["SET sql_log_bin = 0", "UPDATE `log\u{1B}[2J` SET n = 2"] { try local.query(statement) }
            let output = try cluster.command(leader, ["verify"], expecting: 1)
            #expect(
                output.contains(#"\#(follower.id) differs in shop.log\u001b[2J"#) && !output.contains("\u{1B}"),
                "\(output)")
        }

        private func exceedTheLimits(_ leader: LabNode) throws {
            let login = try leader.client().configuration
            try leader.client().query("DROP TABLE tickets")
            var application = try HostileApplication(seed: 1, writers: [login], readers: [login], agents: [leader])
            try application.perform(.largeRequests)
            #expect(try leader.peakMegabytes <= 150)
            try application.perform(.idleConnections)
        }

        private func deleteFiles(_ cluster: LabCluster) throws {
            // The leader writes some of its files again when it hands over.
            for (node, folder) in try [(cluster.leader(), "wal"), (cluster.followers()[0], "mariadb")] {
                try Lab.run("find", ["\(node.dataDirectory)/\(folder)", "-mindepth", "1", "-delete"])
                try Lab.eventually("\(node.id) reports its empty folder") {
                    try node.warnings().contains("/\(folder) have been deleted")
                }
                try Lab.eventually("another member leads") { try cluster.leader() !== node }
                #expect(try node.http("GET", "/health").status == 503)
                // The advice of the warning.
                if folder == "wal" {
                    node.endAgent()
                    try FileManager.default.removeItem(atPath: node.dataDirectory + "/wal")
                    try node.start(.join(cluster.leader().address))
                } else {
                    try cluster.command(node, ["rebuild", node.id, "--yes"])
                }
                try cluster.waitUntilComplete()
            }
        }
    }
}
