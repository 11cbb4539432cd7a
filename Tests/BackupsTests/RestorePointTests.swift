import ClusterCore
import Config
import Foundation
import NIOCore
import ReplicatedLog
import Restore
import Testing

@testable import Backups
@testable import Platform

/// The log has one transaction each ten seconds: 0-1-5 is entry 5, written at 00:00:50.
@Suite struct RestorePointTests {
    private static let begin = Date(timeIntervalSince1970: 1_800_000_000)

    private func time(_ seconds: Double) -> Date { Self.begin.addingTimeInterval(seconds) }

    private func withCatalog(_ body: (BackupCatalog) throws -> Void) throws {
        let folder = FileManager.default.temporaryDirectory.path + "/wolfscale-restore-\(UUID().uuidString)"
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(atPath: folder) }
        var catalog = try BackupCatalog(FolderBackupStore(folder))
        try catalog.claim(for: BackupCatalog.OwningCluster(id: "a", name: "shop"))
        try body(catalog)
    }

    private func store(_ range: ClosedRange<UInt64>, in catalog: BackupCatalog) throws {
        var bytes: [UInt8] = []
        for lsn in range {
            let entry = RaftLogEntry.transaction(
                GTID(domain: 0, server: 1, sequence: lsn),
                source: SourceBinlogPosition(file: "binlog.000001", offset: lsn),
                events: ByteBuffer(string: "events"))
            let batch = try LogBatch.encode(
                [entry], first: LSN(lsn), term: Term(1), codec: .none,
                appendedMs: UInt64(time(Double(lsn) * 10).timeIntervalSince1970 * 1_000))
            bytes += Array(batch.bytes.readableBytesView)
        }
        try catalog.put(ArchivedLogRange(era: 0, first: LSN(range.lowerBound), last: LSN(range.upperBound)), bytes)
    }

    /// A copy that was begun at entry `position`, and may hold what came until `end`.
    private func store(copy position: UInt64, _ end: UInt64, in catalog: BackupCatalog) throws {
        func state(_ lsn: UInt64) -> GTIDState { GTIDState([GTID(domain: 0, server: 1, sequence: lsn)]) }
        let record = BaseBackupMetadata(
            id: BaseBackupMetadata.id(at: time(Double(position) * 10)),
            position: RaftLogPosition(lsn: LSN(position), term: Term(1)),
            state: state(position), end: LSN(end), endState: state(end), finishedAt: time(Double(end) * 10 + 5),
            endTime: time(Double(end) * 10), dataBytes: 0, storedBytes: 0, parts: 0, version: "", node: "db1")
        try catalog.finish(record)
    }

    @Test func aSkippedTransactionIsInNeitherTheCopyNorTheLog() throws {
        try withCatalog { catalog in
            try store(copy: 3, 5, in: catalog)
            try store(4...12, in: catalog)
            try store(copy: 15, 15, in: catalog)
            try store(13...30, in: catalog)
            func point(without sequence: UInt64) throws -> BackupRestorePlan {
                try BackupRestorePlan.find(
                    .latest, without: [GTID(domain: 0, server: 1, sequence: sequence)], in: catalog)
            }
            #expect(try point(without: 16).copy.end == LSN(15))
            #expect(try point(without: 15).copy.end == LSN(5) && point(without: 15).end == LSN(30))
            for sequence: UInt64 in [5, 31] { #expect(throws: (any Error).self) { try point(without: sequence) } }
        }
    }

    @Test func aMomentIsFoundExactly() throws {
        try withCatalog { catalog in
            try store(copy: 3, 5, in: catalog)
            try store(4...12, in: catalog)
            try store(copy: 15, 15, in: catalog)
            try store(13...30, in: catalog)
            func point(_ seconds: Double) throws -> (UInt64, UInt64) {
                let point = try BackupRestorePlan.find(.time(time(seconds)), in: catalog)
                return (point.copy.position.lsn.rawValue, point.end.rawValue)
            }
            for lsn in UInt64(5)...30 {
                let copy: UInt64 = lsn < 15 ? 3 : 15
                for wait in [0.0, 9.0] where lsn < 30 || wait == 0 {
                    #expect(try point(Double(lsn) * 10 + wait) == (copy, lsn))
                }
                let gtid = GTID(domain: 0, server: 1, sequence: lsn)
                let found = try BackupRestorePlan.find(.gtid(gtid), in: catalog)
                #expect(found.end == LSN(lsn) && found.copy.position.lsn.rawValue == copy && found.gtid == gtid)
            }
            #expect(try BackupRestorePlan.find(.latest, in: catalog).end == LSN(30))
            // Before the end of the first copy, and after the last write.
            for seconds in [49.0, 301] { #expect(throws: BackupRestorePlan.NotRestorable.self) { try point(seconds) } }
            // While nobody writes, the member that makes the backups says so.
            try catalog.put(ArchivedLogEnd(era: 0, lsn: LSN(30), time: time(400)))
            #expect(try point(399) == (15, 30))
        }
    }

    @Test func aMomentInAGapIsRefusedWithTheNearestOnes() throws {
        try withCatalog { catalog in
            try store(copy: 3, 3, in: catalog)
            try store(4...12, in: catalog)
            try store(copy: 20, 22, in: catalog)
            try store(21...30, in: catalog)
            let intervals = try RestorableInterval.all(catalog.inventory(), in: catalog)
            #expect(intervals.map(\.since) == [time(30), time(220)])
            #expect(intervals.map(\.until) == [time(120), time(300)])
            let error = #expect(throws: BackupRestorePlan.NotRestorable.self) {
                try BackupRestorePlan.find(.time(time(150)), in: catalog)
            }
            #expect(error?.isNewer == false)
            for near in [120.0, 220] {
                #expect(error?.description.contains(RestoreTimeFormat.show(time(near))) == true, "\(error as Any)")
            }
            #expect(throws: BackupRestorePlan.NotRestorable.self) {
                try BackupRestorePlan.find(.gtid(GTID(domain: 0, server: 1, sequence: 15)), in: catalog)
            }
            #expect(try BackupRestorePlan.find(.time(time(90)), in: catalog).end == LSN(9))
        }
    }

    @Test func aMissingEndOfTheLogNeedsConsent() throws {
        try withCatalog { catalog in
            try store(copy: 3, 3, in: catalog)
            try store(4...12, in: catalog)
            try catalog.put(ArchivedLogEnd(era: 0, lsn: LSN(20), time: time(200)))
            let error = #expect(throws: BackupRestorePlan.NotRestorable.self) {
                try BackupRestorePlan.find(.latest, in: catalog)
            }
            #expect(error?.description.contains("--allow-incomplete") == true)
            #expect(try BackupRestorePlan.find(.latestAvailable, in: catalog).end == LSN(12))
        }
    }

    @Test func timesAreReadAsPeopleWriteThem() throws {
        let zone = try #require(TimeZone(identifier: "Europe/Berlin"))
        let now = try #require(Date(iso8601: "2026-07-17T15:00:00Z"))
        func read(_ text: String) throws -> String {
            try RestoreTimeFormat.read(text, now: now, zone: zone).formatted(.iso8601)
        }
        #expect(try read("14:05") == "2026-07-17T12:05:00Z")
        #expect(try read("9:05:07") == "2026-07-17T07:05:07Z")
        #expect(try read("2026-01-17 14:05") == "2026-01-17T13:05:00Z")
        #expect(try read("2026-01-17T14:05:30") == "2026-01-17T13:05:30Z")
        #expect(try read("2026-07-17T14:05:00Z") == "2026-07-17T14:05:00Z")
        // Still to come, an hour that the clocks skip, and nonsense.
        for text in ["17:01", "2026-03-29 02:30", "25:00", "2026-02-30 10:00", "14", "yesterday", ""] {
            #expect(throws: CLIError.self) { try read(text) }
        }
        #expect(RestoreTimeFormat.show(now, zone: zone).hasSuffix("(2026-07-17T15:00:00Z)"))
        #expect(RestoreTimeFormat.show(now, zone: .gmt) == "2026-07-17T15:00:00Z")
    }

    @Test func aScratchServerLeavesTheMemoryAndTheFoldersToTheLiveOne() {
        let options = ScratchServerOptions.make(
            from: [
                "innodb_page_size=8K", "innodb-buffer-pool-size=100G", "loose_innodb_buffer_pool_chunk_size=1G",
                "large-pages",
            ],
            availableBytes: 2 << 30)
        #expect(options == ["innodb_page_size=8K", "innodb_buffer_pool_size=512M", "event_scheduler=OFF"])
        let confined = ScratchServerOptions.confine(["innodb_page_size=8K", "innodb_undo_directory=/undo"])
        #expect(confined == ["innodb_page_size=8K", "symbolic_links=0"])
    }

    @Test func aScratchServerPrefetchesOnlyIfTheLiveOneDoes() throws {
        var live = Configuration()
        live.replication.prefetchConnections = 0
        #expect(try Configuration.scratch("/scratch", like: live).replication.prefetchConnections == 0)
    }
}
