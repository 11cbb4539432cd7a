import APIModel
import ClusterCore
import Foundation
import LabSupport
import MariaDBClient
import Platform
import Testing

@testable import Importer

/// An import from one real server into another, which stands in for the cluster's leader.
@Suite struct ImportWorkerTests {
    @Test(.timeLimit(.minutes(2))) func rowsAreCopiedExactlyAndCompared() async throws {
        try await MariaDBServer.withServer(id: 1, options: ["--log-bin=binlog"]) { old in
            try await MariaDBServer.withServer(id: 2, options: []) { new in
                let (port, cluster) = (old.port, new.login())
                try await BlockingThread.run("test") { try Self.runImport(fromPort: port, into: cluster) }
            }
        }
    }

    private static func runImport(fromPort port: Int, into cluster: SQLConfiguration) throws {
        let source = ImportSourceServer(
            host: "127.0.0.1", port: port, user: "root", usesTLS: false, scope: .init(databases: ["old"]),
            sealedPassword: "")
        let (there, here) = (try SQLSession(source.login(password: "")), try SQLSession(cluster))
        for statement in [
            "CREATE DATABASE old", "CREATE TABLE old.plain SELECT seq FROM old.seq_1_to_50000",
            """
            CREATE TABLE old.`größe#1` (id INT PRIMARY KEY, f FLOAT, t TEXT CHARACTER SET latin1, b BLOB, \
            e ENUM('ä', 'b'), n BIT(3), `à` TIMESTAMP NULL, g POINT, u UUID, twice INT AS (id * 2) STORED)
            """,
            """
            INSERT INTO old.`größe#1` VALUES (0, 16777216, 'ä''', x'00ff5c', 'ä', b'101', NOW(), POINT(1, 2), UUID(), \
            DEFAULT), (1, 0.1, '', '', NULL, NULL, NULL, NULL, NULL, DEFAULT)
            """,
            "CREATE TABLE old.history (f FLOAT) WITH SYSTEM VERSIONING", "INSERT INTO old.history VALUES (1.2345678)",
        ] { try there.query(statement) }
        try ImportStateTable.save(.init(record: ImportJobRecord(source: source, wantsFinish: true)), here)
        let worker = ImportWorker(
            .init(
                cluster: cluster, administration: cluster, source: source.login(password: ""),
                directory: NSTemporaryDirectory() + "/import-\(UUID())", commitsSingly: false))
        try worker.run()
        #expect(worker.progress.now.hasCompared)
        #expect(worker.progress.now.notes.contains { $0.contains("history of old.history") })
        #expect(try ImportStateTable.load(here)?.record.phase == .finished)
        #expect(try here.query("SELECT CAST(MAX(f) AS DOUBLE) FROM old.`größe#1`").scalar == "16777216")
    }
}
