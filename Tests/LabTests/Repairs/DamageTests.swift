import Foundation
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// Damaged files are replaced by a copy, wherever the damage shows.
    @Suite struct DamageTests {
        private func restart(_ node: LabNode, after change: (String) throws -> Void) throws {
            node.endAgent()
            try change(node.dataDirectory)
            try node.start(.again)
        }

        private func overwrite(_ path: String, at offset: UInt64) throws {
            let file = try #require(FileHandle(forUpdatingAtPath: path))
            try file.seek(toOffset: offset)
            try file.write(contentsOf: Data(repeating: 0xAB, count: 64))
            try file.close()
        }

        @Test(arguments: [true, false])
        func aLeaderWithADamagedPageHandsOverAndGetsACopy(isFoundByVerify: Bool) throws {
            try LabTests.withCluster("damaged-page", settings: LabCluster.patientProxied) { cluster in
                let (healthy, damaged) = (try cluster.leader(), try cluster.followers()[0])
                try healthy.client().query(
                    "CREATE TABLE note (id INT PRIMARY KEY, body CHAR(200)) AS SELECT seq AS id, 'old' AS body FROM seq_1_to_2000"
                )
                try cluster.waitUntilApplied()
                try restart(damaged) { folder in
                    try FileManager.default.removeItem(atPath: folder + "/mariadb/ib_buffer_pool")
                    try overwrite(folder + "/mariadb/shop/note.ibd", at: 16_384 * 12 + 4_000)
                }
                try cluster.switchOver(to: damaged)
                if isFoundByVerify {
                    let output = try cluster.command(damaged, ["verify"], expecting: 1)
                    #expect(output.contains("\(damaged.id) cannot read shop.note"), "\(output)")
                } else {
                    #expect(throws: SQLError.self) { try damaged.client().query("UPDATE note SET body = 'new'") }
                }
                try Lab.eventually("the database is replaced") {
                    cluster.tail(damaged, lines: .max).contains("replaced the database")
                }
                try cluster.waitUntilComplete()
                try healthy.proxyClient().query("UPDATE note SET body = 'new'")
                try cluster.requireEqual()
            }
        }

        @Test func aTableThatNoMemberCanReadFailsVerifyAndCostsNoCopy() throws {
            try LabTests.withCluster("unreadable", settings: LabCluster.distantElections) { cluster in
                try cluster.leader().client().query(
                    "CREATE TABLE log (id INT PRIMARY KEY) PARTITION BY HASH (id) PARTITIONS 2")
                try cluster.waitUntilApplied()
                for node in try cluster.followers() + [cluster.leader()] { node.endAgent() }
                for node in cluster.nodes {
                    truncate(node.dataDirectory + "/mariadb/shop/log.par", 0)
                    try node.start(.again)
                }
                try cluster.waitUntilComplete()
                let output = try cluster.command(cluster.waitUntilWritable(), ["verify"], expecting: 1)
                for node in cluster.nodes {
                    #expect(output.contains("\(node.id) cannot read shop.log"), "\(output)")
                    #expect(try node.warnings().contains("shop.log is damaged"))
                }
            }
        }

        @Test func missingServerFilesAndADamagedStateAreReplaced() throws {
            try LabTests.withCluster("missing-files") { cluster in
                try cluster.leader().client().query("CREATE TABLE t AS SELECT 1 AS id")
                let followers = try cluster.followers()
                try restart(followers[0]) { try FileManager.default.removeItem(atPath: $0 + "/mariadb/ib_logfile0") }
                try cluster.waitUntilComplete()
                try restart(followers[1]) { folder in
                    try overwrite(folder + "/state/state.sqlite", at: 0)
                    for file in ["-wal", "-shm"] { unlink(folder + "/state/state.sqlite" + file) }
                }
                try cluster.waitUntilComplete()
                try cluster.requireEqual()
                #expect(
                    FileManager.default.fileExists(atPath: followers[1].dataDirectory + "/state/state.sqlite.damaged"))
            }
        }
    }
}
