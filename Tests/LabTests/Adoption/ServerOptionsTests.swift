import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// Servers as companies run them: some options decide about files for good, and without others nobody can read them.
    @Suite struct ServerOptionsTests {
        @Test(arguments: [
            [
                "innodb_page_size=32k", "plugin_load_add=file_key_management", "file_key_management_filename=KEYS",
                "innodb_encrypt_tables=ON", "innodb_encrypt_log=ON", "encrypt_binlog=ON", "encrypt_tmp_files=ON",
                "plugin_load_add=server_audit", "server_audit_logging=ON", "server_audit_events=CONNECT",
            ],
            ["innodb_page_size=8k", "lower_case_table_names=1", "default_time_zone=Europe/Berlin"],
        ])
        func everyWayToADatabaseKeepsThem(options: [String]) throws {
            let folder = try Lab.makeFolder("options")
            defer { try? FileManager.default.removeItem(atPath: folder) }
            let keys = folder + "/keys"
            try "1;\(String(repeating: "0123456789abcdef", count: 4))\n"
                .write(toFile: keys, atomically: true, encoding: .utf8)
            try FileManager.default.createDirectory(atPath: folder + "/store", withIntermediateDirectories: true)
            let lines = options.map { "\"\($0.replacingOccurrences(of: "KEYS", with: keys))\"" }
            let settings = LabCluster.patientElections.merging([
                "database": ["server_options = [\(lines.joined(separator: ", "))]"],
                "backup": ["destination = \"\(folder)/store\"", "log_interval_seconds = 1"],
            ]) { $1 }
            // Hosts are installed, and join.
            try LabTests.withCluster("options", nodes: 2, settings: settings) { cluster in
                let leader = try cluster.leader()
                try leader.client().query(
                    "CREATE TABLE Orders (id INT PRIMARY KEY, placed TIMESTAMP, note VARCHAR(8000))")
                try leader.client().query(
                    "INSERT INTO Orders SELECT seq, '2026-07-01 12:00:00', REPEAT('x', 500) FROM seq_1_to_5000")
                try cluster.waitUntilApplied()
                try cluster.requireEqual()

                try cluster.command(leader, ["verify", "--table", "shop.Orders"])

                try cluster.command(leader, ["backup", "now"])
                let moment = try #require(try leader.client().query("SELECT @@gtid_binlog_pos").scalar)
                let check = try cluster.command(leader, ["backup", "check", "--directory", folder + "/check"])
                #expect(check.contains("compared with this host's"), "\(check)")
                try leader.client().query("DELETE FROM Orders WHERE id > 10")
                let mistake = try cluster.command(leader, ["wal", "inspect", "--find", "DELETE FROM orders"])
                #expect(mistake.lowercased().contains("delete shop.orders"), "\(mistake)")
                let inClear = try Lab.run(
                    "grep", ["-rl", "CREATE TABLE Orders", leader.dataDirectory + "/wal"], expecting: nil)
                #expect(inClear.status == (options.contains("encrypt_binlog=ON") ? 1 : 0), "\(inClear)")
                try cluster.command(leader, ["restore", "--schema", "shop", "--to-gtid", moment, "--as", "before"])
                #expect(try leader.administrator().query("SELECT COUNT(*) FROM `before`.Orders").scalar == "5000")
                let back = ["restore", "--table", "shop.Orders", "--to-gtid", moment, "--as", "shop.Orders_before"]
                let restored = try cluster.command(leader, back)
                #expect(restored.contains("has the 5000 rows"), "\(restored)")

                // A leader does not need its table of positions.
                let session = try leader.administrator()
                for statement in ["SET SESSION sql_log_bin = 0", "DROP TABLE mysql.gtid_slave_pos"] {
                    try session.query(statement)
                }
                // A follower with a write of its own exports it, and gets a copy.
                let follower = try #require(cluster.followers().first)
                try follower.administrator().query("INSERT INTO shop.Orders (id, note) VALUES (-1, 'only here')")
                _ = try Lab.eventually("the write is exported", every: .milliseconds(200)) {
                    try Lab.run(
                        "grep", ["-rq", "--include=orphans.sql", "only here", follower.dataDirectory + "/orphans"])
                }
                try Lab.eventually("the write is gone") {
                    try follower.administrator().query("SELECT 1 FROM shop.Orders WHERE id < 0").rows.isEmpty
                }
                try cluster.waitUntilComplete()
                try cluster.requireEqual()

                // The server goes back to its administrator, and comes again. The agent may have written something when nobody else
                // was there to confirm it.
                for node in cluster.nodes.reversed() { node.endAgent(SIGTERM) }
                let old = cluster.folder + "/old"
                try cluster.command(leader, ["release", "--to", old + "/data", "--owner", NSUserName(), "--force"])
                let server = try OrdinaryServer(
                    old, options: ["log_bin=binlog"] + options.map { $0.replacingOccurrences(of: "KEYS", with: keys) })
                defer { server.end() }
                let adopted = try LabNode(id: "again", folder: cluster.folder + "/again")
                try adopted.writeConfiguration(LabCluster.patientElections)
                let taken = cluster.folder + "/taken.toml"
                try Lab.run(
                    Lab.agent,
                    [
                        "init", "--node-id", "again", "--output", taken, "--data-dir", adopted.dataDirectory,
                        "--adopt", old + "/data", "--socket", server.socket, "--owner", NSUserName(), "--yes",
                    ])
                // What it found, with the lab's ports.
                let found = try String(contentsOfFile: taken, encoding: .utf8).split(separator: "\n")
                    .filter { $0.hasPrefix("server_options = ") }.map(String.init)
                try adopted.writeConfiguration(LabCluster.patientElections.merging(["database": found]) { $0 + $1 })
                adopted.programs = adopted.folder + "/programs"
                try adopted.start(.again)
                defer { adopted.endAgent(SIGKILL); adopted.signalDatabase(SIGKILL) }
                try Lab.eventually("the adopted server takes writes") {
                    try adopted.client().query("INSERT INTO Orders (id) VALUES (0)").affectedRows == 1
                }
                let release = try NextRelease()
                try release.install(on: adopted)
                try cluster.command(adopted, ["upgrade", "next", "--yes"])
                #expect(try release.runs(on: adopted))
                #expect(try adopted.client().query("SELECT COUNT(*) FROM Orders").scalar == "11")
            }
        }
    }
}
