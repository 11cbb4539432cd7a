import ClusterCore
import DataTransfer
import Foundation
import LabSupport
import MariaDBClient
import Platform
import Testing

@testable import Galera

@Suite struct SiteBackupTests {
    @Test func onlyARecentProbeShowsThatACommitIsRecent() {
        var tracker = CommitRecencyTracker(probeInterval: .milliseconds(500), flushInterval: .milliseconds(100))
        func isRecent(_ sequence: UInt64, atMs: Int) -> Bool {
            tracker.isRecent(GTID(domain: 1, server: 1, sequence: sequence), now: .zero + .milliseconds(atMs))
        }
        #expect(!isRecent(1, atMs: 0))
        tracker.probed(sequence: 10, at: .zero)
        tracker.probed(sequence: 20, at: .zero + .milliseconds(500))
        #expect(!isRecent(10, atMs: 500))
        #expect(isRecent(11, atMs: 1_100) && !isRecent(11, atMs: 1_101))
        #expect(isRecent(21, atMs: 1_600) && !isRecent(21, atMs: 1_601))
    }

    @Test func aBackupSetsOnlyKnownServerOptions() {
        let settings = ["time_zone": "Europe/Berlin", "init_file": "/x", "old_mode": "x\ninit_file=/x", "version": "1"]
        #expect(SiteServerSettings(settings).serverOptions == ["default_time_zone=Europe/Berlin"])
    }

    @Test func ddlIsNeverBlockedAndFailsACopyOnlyIfItsTableIsUnfinished() async throws {
        try await BlockingThread.run("test") {
            let folder = try Lab.makeFolder("copy-ddl")
            let cluster = try GaleraCluster(name: "a", number: 1, folder: folder, nodes: 1)
            defer {
                cluster.remove()
                try? FileManager.default.removeItem(atPath: folder)
            }
            try cluster.start()
            let session = try cluster.nodes[0].administrator()
            try session.query("USE shop")
            for table in ["a", "b", "c"] {
                try session.query("CREATE TABLE \(table) (id INT PRIMARY KEY) SELECT 1 AS id")
            }
            func copy(
                running statement: String, whileReading table: String, _ volatile: VolatileTables = VolatileTables()
            ) throws {
                var pending: String? = statement
                try SiteCopyReader(session.configuration, volatile: volatile).run { frame in
                    guard case .rows(let rows) = frame, rows.starts(with: "INSERT INTO `shop`.`\(table)`".utf8),
                        let statement = pending.take()
                    else { return }
                    #expect(throws: Never.self) { try session.query(statement) }
                }
                #expect(pending == nil)
            }
            try copy(running: "ALTER TABLE a ADD x INT", whileReading: "b")
            let volatile = VolatileTables()
            #expect(throws: TransientCopyError.self) {
                try copy(running: "ALTER TABLE c ADD x INT", whileReading: "b", volatile)
            }
            try copy(running: "ALTER TABLE c ADD y INT", whileReading: "b", volatile)
            #expect(throws: TransientCopyError.self) {
                try copy(running: "RENAME TABLE a TO t, c TO a, t TO c", whileReading: "b")
            }
            #expect(throws: TransientCopyError.self) { try copy(running: "TRUNCATE c", whileReading: "b") }

            // This table exceeds the socket's buffers, so the server waits for the reader when the DDL arrives.
            try session.query(
                "CREATE TABLE d (id INT PRIMARY KEY, v TEXT) SELECT seq AS id, REPEAT('x', 5000) AS v FROM seq_1_to_8000"
            )
            #expect(throws: TransientCopyError.self) { try copy(running: "ALTER TABLE d ADD x INT", whileReading: "d") }
        }
    }
}
