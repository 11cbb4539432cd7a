import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// Data that earlier versions stored opens whole. `Tests/Fixtures/README.md` says how to add a version.
    @Suite(.needs(.recordedServer)) struct StoredFormatTests {
        private static let fixtures = Lab.repository + "/Tests/Fixtures"
        private static let formats = ["8163b80", "091b4ec", "653148e", "152e3e66", "0159ddb5"]
        /// The first format is older than backups.
        private static let formatsWithBackups = Array(formats.dropFirst())
        private static let formatsWithGaleraBackups: [String] = Array(formats.dropFirst(3))

        @Test(arguments: formats) func aDataDirectoryOpensWhole(format: String) throws {
            try LabTests.withCluster("format", nodes: 0) { cluster in
                let stored = try Self.unpack(format, into: cluster.folder)
                let node = try cluster.addNode()
                try FileManager.default.moveItem(atPath: cluster.folder + "/cluster", toPath: node.dataDirectory)
                try node.start(.again)
                try cluster.waitUntilWritable()
                try requireRows(stored.rows, at: node)
                let token = ["Authorization": "Bearer \(stored.token)"]
                #expect(try node.http("POST", "/query", body: #"{"sql": "SELECT 1"}"#, headers: token).status == 200)
                #expect(try node.http("POST", "/write/insert", body: "{}", headers: token).status == 403)

                // A new member replays the recorded log from its first entry.
                try node.client().query("INSERT INTO journal VALUES (\(stored.rows + 1), MD5(\(stored.rows + 1)))")
                let member = try cluster.addNode()
                try member.start(.join(node.address))
                try cluster.waitUntilComplete()
                try cluster.requireEqual()
                try requireRows(stored.rows + 1, at: member)
                #expect(!cluster.tail(member, lines: .max).contains("copy"), "the rows did not come from the log")
            }
        }

        @Test(arguments: formatsWithBackups) func aBackupRestoresExactly(format: String) throws {
            for toMiddle in [false, true] {
                try LabTests.withCluster("format", nodes: 0) { cluster in
                    let stored = try Self.unpack(format, into: cluster.folder)
                    let middle = try #require(stored.backup)
                    let (node, key) = (try cluster.addNode(), cluster.folder + "/key")
                    try stored.backupKey.write(toFile: key, atomically: true, encoding: .utf8)
                    let restore = ["restore", "--from", cluster.folder + "/backup", "--key-file", key]
                    try cluster.command(node, restore + (toMiddle ? ["--to-gtid", middle.gtid] : []))
                    try node.start(.again)
                    try cluster.waitUntilWritable()
                    try requireRows(toMiddle ? middle.rows : stored.rows, at: node)
                }
            }
        }

        @Test(arguments: formatsWithGaleraBackups) func aGaleraBackupRestoresExactly(format: String) throws {
            let lab: BridgeLab = try BridgeLab(name: "format", nodes: 1, timeouts: GaleraCluster.patient)
            try BridgeTests.run(lab) {
                let (recorded, key): (String, String) = (lab.folder + "/recorded", lab.folder + "/key")
                try FileManager.default.createDirectory(atPath: recorded, withIntermediateDirectories: false)
                let contents: StoredFormat = try Self.unpack(format, into: recorded)
                let stored: StoredFormat.GaleraBackup = try #require(contents.galeraBackup)
                try contents.backupKey.write(toFile: key, atomically: true, encoding: .utf8)
                try lab.startClusters()
                let restore: [String] = ["restore", "--from", recorded + "/galera-backup", "--key-file", key]
                try Lab.run(Lab.agent, restore + ["--config", lab.agentA.configuration])
                try Lab.run(
                    Lab.agent, restore + ["--config", lab.agentB.configuration, "--to-gtid", stored.middle.gtid])
                for (node, rows) in [(lab.a.nodes[0], stored.rows), (lab.b.nodes[0], stored.middle.rows)] {
                    let login: SQLConfiguration = SQLConfiguration(
                        address: .tcp(host: node.place.host, port: node.port), user: "reporter",
                        password: "reporter-secret", database: LabNode.schema, connectTimeout: .seconds(30))
                    try requireRows(rows, in: SQLSession(login), at: node.name)
                }
            }
        }

        @Test(arguments: formats) func aBridgeResumesWithItsBacklog(format: String) throws {
            // Another test run on this machine would use the same two ports.
            let lock = open("/tmp/wolfscale-recorded-bridge-\(getuid())", O_RDWR | O_CREAT | O_CLOEXEC, 0o600)
            defer { close(lock) }
            try #require(lockf(lock, F_LOCK, 0) == 0)

            let lab = try BridgeLab(
                name: "format", nodes: 1, timeouts: GaleraCluster.patient, peerPorts: StoredFormat.bridgePorts)
            try BridgeTests.run(lab) {
                let recorded = lab.folder + "/recorded"
                try FileManager.default.createDirectory(atPath: recorded, withIntermediateDirectories: false)
                let stored = try Self.unpack(format, into: recorded)
                for node in lab.clusters.flatMap(\.nodes) {
                    try FileManager.default.removeItem(atPath: node.data)
                    try FileManager.default.moveItem(atPath: "\(recorded)/\(node.name)", toPath: node.data)
                }
                try lab.startClusters()
                let standby = try lab.b.nodes[0].client()
                try #require(try standby.query("SELECT COUNT(*) FROM appends").scalar == "\(stored.bridgeRows / 2)")
                for agent in lab.agents {
                    try FileManager.default.moveItem(atPath: "\(recorded)/\(agent.id)", toPath: agent.dataDirectory)
                    try agent.start(.again)
                }
                try lab.waitUntil(lab.agentA, is: "primary")
                try lab.waitUntil(lab.agentB, is: "replica")
                try lab.waitUntilEqualPositions(from: lab.a)
                #expect(try standby.query("SELECT COUNT(*) FROM appends").scalar == "\(stored.bridgeRows)")
                #expect(!lab.tail(lab.agentB, lines: .max).contains("loading the other site's data"))

                try lab.switchOver(to: lab.agentB, at: lab.agentA)
                try lab.b.nodes[0].client().query("INSERT INTO appends VALUES (0, 'b1', 'after the upgrade')")
                try lab.waitUntilEqualPositions(from: lab.b)
                try lab.requireEqual()
            }
        }

        private static func unpack(_ format: String, into folder: String) throws -> StoredFormat {
            try StoredFormat.unpack("\(fixtures)/\(format).tar.xz", into: folder)
        }

        private func requireRows(_ count: Int, at node: LabNode) throws {
            try requireRows(count, in: node.client(), at: node.id)
        }

        private func requireRows(_ count: Int, in session: SQLSession, at name: String) throws {
            let found = try session.query("SELECT COUNT(*), MAX(id), SUM(BINARY note = MD5(id)) FROM journal").rows
            #expect(found == [["\(count)", "\(count)", "\(count)"]], "\(name)")
        }
    }
}
