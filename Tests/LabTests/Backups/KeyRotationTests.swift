import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    @Suite struct KeyRotationTests {
        private static let old = "3f9c1e7a5b2d8046c7e1a9f35d0b6284e8a2c4f6019b7d35a6c80e2f4b1d9357"
        private static let new = "b84e2a6c0d9f1375e2c6a08b4f7d1935c0a7e3b95d1f68247e9b3c5a1f0d8264"

        private func write(_ keys: [String], at node: LabNode) throws {
            try keys.joined(separator: "\n").write(toFile: node.folder + "/keys", atomically: true, encoding: .utf8)
        }

        private func reload(_ keys: [String], at node: LabNode) throws {
            let attempts = {
                try String(contentsOfFile: node.log, encoding: .utf8).ranges(of: "new encryption keys").count
            }
            let before = try attempts()
            try write(keys, at: node)
            node.signalAgent(SIGHUP)
            try Lab.eventually("\(node.id) has read its keys") { try attempts() > before }
        }

        @Test func aKeyIsAddedRotatedAndRetiredHostByHost() throws {
            try LabTests.withCluster("keys", nodes: 0) { cluster in
                try Lab.run("mkdir", [cluster.folder + "/backups"])
                var settings = [
                    "backup": ["destination = \"\(cluster.folder)/backups\"", "log_interval_seconds = 1", "keep = 2"]
                ]
                for _ in 0..<3 { try cluster.addNode(more: settings) }
                try cluster.start(3)
                try cluster.leader().client().query("CREATE TABLE t (id SERIAL)")
                var rows = 0
                func writeAndListEverywhere() throws {
                    try cluster.leader().client().query("INSERT INTO t VALUES ()")
                    rows += 1
                    try cluster.waitUntilApplied()
                    try cluster.waitUntilBackedUp()
                    for node in cluster.nodes {
                        #expect(try cluster.command(node, ["backup", "list"]).contains("You can restore"))
                    }
                }
                func states(_ node: LabNode) throws -> [String?] {
                    try cluster.objects(node, ["keys"]).map { $0["state"] as? String }
                }
                func waitForBackupKey() throws {
                    try Lab.eventually("the first key encrypts the backups", every: .milliseconds(200)) {
                        try cluster.objects(cluster.nodes[0], ["keys"])[0]["encrypts"] as? [String] == [
                            "log", "backups",
                        ]
                    }
                    try writeAndListEverywhere()
                }
                try writeAndListEverywhere()

                settings.merge(LabCluster.patientElections) { $1 }
                settings["node"] = ["encryption_key_file = \"keys\""]
                for node in [1, 0, 2].map({ cluster.nodes[$0] }) {
                    try write([Self.old], at: node)
                    try node.writeConfiguration(settings)
                    try cluster.restart(node)
                    try writeAndListEverywhere()
                }
                try waitForBackupKey()

                for node in cluster.nodes.reversed() {
                    if node === cluster.nodes[0] {
                        try Lab.eventually("the last host is named") {
                            try node.warnings().contains("is missing on node-1, so")
                        }
                    }
                    try reload([Self.new, Self.old], at: node)
                    try writeAndListEverywhere()
                }
                try waitForBackupKey()
                let node = cluster.nodes[2]
                #expect(try states(node) == ["active", "needed", "unencrypted"])
                #expect(try cluster.restore(at: node, query: "SELECT COUNT(*) FROM shop.t").value == "\(rows)")

                // Too early.
                try reload([Self.new], at: node)
                #expect(try node.warnings().contains("the old ones stay in use"))
                for command in ["keys", "validate"] {
                    #expect(try cluster.command(node, [command], expecting: 1).contains("missing"))
                }
                try write([Self.new, Self.old], at: node)

                settings["wal"] = ["retention_hours = 0"]
                try node.writeConfiguration(settings)
                try cluster.restart(node)
                for _ in 0..<2 { try cluster.command(node, ["backup", "now"]) }
                try Lab.eventually("nothing needs the old key", every: .milliseconds(200)) {
                    try states(node) == ["active", "unused"]
                }
                try write([Self.new], at: node)
                try cluster.restart(node)
                try writeAndListEverywhere()
                #expect(try cluster.command(node, ["backup", "check"]).contains("the backup is good"))
                #expect(FileManager.default.fileExists(atPath: node.dataDirectory + "/check"))
                #expect(!FileManager.default.fileExists(atPath: node.dataDirectory + ".check"))
            }
        }

        @Test func theLogSurvivesNewKeysBesideAnEncryptedServer() throws {
            try LabTests.withCluster("server-keys", nodes: 0) { cluster in
                let file = cluster.folder + "/keys.enc"
                func encrypt(_ text: String) throws {
                    try Lab.run(
                        "openssl", ["enc", "-aes-256-cbc", "-md", "sha1", "-k", "secret", "-out", file], input: text)
                }
                let options = [
                    "plugin_load_add=file_key_management", "file_key_management_filename=\(file)",
                    "file_key_management_filekey=secret", "innodb_encrypt_tables=ON",
                ]
                var settings = ["database": ["server_options = \(options)"]]
                try encrypt("1;\(Self.old)\n")
                let node = try cluster.addNode(more: settings)
                try cluster.start(1)
                try node.client().query("CREATE TABLE first (id SERIAL)")
                try encrypt("2;\(Self.new)\n1;\(Self.old)\n")
                try write([Self.new], at: node)
                settings["node"] = ["encryption_key_file = \"keys\""]
                try node.writeConfiguration(settings)
                try cluster.restart(node)
                #expect(
                    try cluster.command(node, ["wal", "inspect", "--find", "CREATE TABLE first"]).contains("--to-gtid"))
            }
        }

        @Test func aBridgeShipsABacklogThatSpansARotation() throws {
            let lab = try BridgeLab(
                name: "keys", nodes: 1, settings: ["node": ["encryption_key_file = \"keys\""]],
                timeouts: GaleraCluster.patient)
            try BridgeTests.run(lab) {
                for agent in lab.agents { try write([Self.old], at: agent) }
                try lab.start()
                lab.agentB.endAgent()
                for (id, keys) in [[Self.old], [Self.new, Self.old]].enumerated() {
                    try reload(keys, at: lab.agentA)
                    let before = try lab.agentA.status().log.durableLsn
                    try lab.a.nodes[0].client().query("CREATE TABLE t\(id) (id INT PRIMARY KEY)")
                    try Lab.eventually("the write is in the log") { try lab.agentA.status().log.durableLsn > before }
                }
                try Lab.eventually("the outage is in the event history") {
                    String(decoding: try lab.agentA.http("GET", "/events").body, as: UTF8.self).contains(
                        "stopped answering")
                }
                lab.agentA.endAgent()
                for agent in lab.agents { try agent.start(.again) }
                try lab.waitUntilEqualPositions(from: lab.a)
                #expect(try lab.b.nodes[0].client().query("SHOW TABLES LIKE 't_'").rows.count == 2)
                let keys = try Lab.run(Lab.agent, ["keys", "--config", lab.agentA.configuration]).output
                #expect(keys.ranges(of: "log segments: 1").count == 2, "\(keys)")
            }
        }
    }
}
