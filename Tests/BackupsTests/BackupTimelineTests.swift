import ClusterCore
import Foundation
import NIOCore
import ReplicatedLog
import Testing

@testable import Backups

/// The backups of a bridge. Each era writes in the GTID domain of its number, with the LSN as the sequence number.
@Suite final class BackupTimelineTests {
    private let folder = "/dev/shm/wolfscale-timeline-\(UUID())"
    private var catalog: BackupCatalog
    private var timeline = BackupTimeline(era: 0, after: LSN(1), baseline: GTIDState())

    init() throws {
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
        catalog = try BackupCatalog(FolderBackupStore(folder))
        try catalog.claim(for: BackupCatalog.OwningCluster(id: "a", name: "shop"))
        try storeCopy(at: 0)
    }

    deinit { try? FileManager.default.removeItem(atPath: folder) }

    @Test func timesAtWhichTheCaptureWasLateAreExcluded() throws {
        try archive([10, 20, nil])
        try archive([nil])
        try confirm(50)
        try archive([60, nil, 80, 90])
        #expect([10, 19, 20, 50, 59, 60, 80, 90].map(end) == [2, 2, 3, 5, 5, 6, 8, 9])
        #expect([9, 21, 49, 61, 79, 91].compactMap(end).isEmpty)
        #expect(try plan(.gtid(gtid(4))).end == LSN(4))
        let window = try #require(try windows().first)
        #expect(window.excluded.flatMap { [$0.after, $0.before] } == [20, 50, 60, 80].map(time))
    }

    @Test func aChangeOfLeaderExcludesTheTimeSinceTheLastEvidence() throws {
        try archive([10])
        try confirm(15)
        try archive([30], entry: .noOp)
        try archive([40])
        #expect([15, 16, 35, 40].map(end) == [2, nil, nil, 4])
    }

    @Test func theLogContinuesThroughAForcedFailoverWithoutTheAbandonedWrites() throws {
        try archive([10, 20, 30, 40])
        try storeCopy(at: 40)
        timeline = timeline.forked(at: LSN(3), era: 1)
        try archive([50], entry: .noOp)
        try archive([60, 70])
        let latest = try plan(.latest)
        let replayed = try latest.pieces.flatMap(catalog.batches).compactMap { $0.gtid(at: $0.last) }
        #expect(latest.copy.end == LSN(1))
        #expect(replayed == [gtid(2), gtid(3), gtid(5, era: 1), gtid(6, era: 1)])
        // Before the failover, the primary site did hold the abandoned writes.
        #expect(try plan(.time(time(30))).gtid == gtid(4))
        #expect(try windows().map { [$0.since, $0.until] } == [[time(10), time(70)]])
        #expect(try catalog.inventory().usable.count == 2)
    }

    @Test func noRestoreCrossesLostBinlogs() throws {
        try archive([10, 20])
        try archive([30], entry: try RaftLogEntry(membership: Membership([])))
        timeline.append(baseline: GTIDState([gtid(3)]), logged: GTIDState([gtid(3)]))
        #expect(timeline.gaps.isEmpty)
        timeline.append(baseline: GTIDState([gtid(4)]), logged: GTIDState([gtid(3)]))
        try archive([40])
        #expect([20, 30, 40].map(end) == [3, nil, nil])
        for target in [RestoreTargetPoint.latest, .gtid(gtid(5))] {
            #expect(throws: BackupRestorePlan.NotRestorable.self) { try plan(target) }
        }
        try storeCopy(at: 40)
        try archive([50])
        #expect(try end(at: 50) == 6 && windows().count == 2)
    }

    @Test func aMissingPieceEndsTheRestorableTime() throws {
        for second in [10, 20, 30, 40] { try archive([second]) }
        try catalog.store.delete(ArchivedLogRange(era: 0, first: LSN(4), last: LSN(4)).name)
        #expect([20, 30, 40].map(end) == [3, nil, nil])
    }

    private func time(_ second: Int) -> Date { Date(timeIntervalSince1970: 1_800_000_000 + Double(second)) }
    private func gtid(_ lsn: UInt64, era: UInt64 = 0) -> GTID { GTID(domain: UInt32(era), server: 1, sequence: lsn) }
    private func plan(_ target: RestoreTargetPoint) throws -> BackupRestorePlan { try .find(target, in: catalog) }
    private func end(at second: Int) -> UInt64? { try? plan(.time(time(second))).end.rawValue }
    private var term: Term { Term(timeline.era << 20 + 1) }

    private func windows() throws -> [RecoveryWindow] {
        RecoveryWindow.all(try RestorableInterval.all(catalog.inventory(), in: catalog))
    }

    private func confirm(_ second: Int) throws {
        timeline.confirm(time(second))
        try catalog.put(timeline, oldestEra: 0)
    }

    /// Stores one piece with an entry for each time; nil stands for a transaction that was captured late.
    private func archive(_ seconds: [Int?], entry: RaftLogEntry? = nil) throws {
        let first = timeline.end.next
        var bytes: [UInt8] = []
        for second in seconds {
            let lsn = timeline.end.next
            let batch = try LogBatch.encode(
                [entry ?? .transaction(gtid(lsn.rawValue, era: timeline.era), events: ByteBuffer(string: "events"))],
                first: lsn, term: term, codec: .none,
                appendedMs: second.map { UInt64(time($0).timeIntervalSince1970) * 1_000 })
            timeline.append(batch.header)
            bytes += batch.bytes.readableBytesView
        }
        try catalog.put(timeline, oldestEra: 0)
        try catalog.put(ArchivedLogRange(era: timeline.era, first: first, last: timeline.end), bytes)
    }

    private func storeCopy(at second: Int) throws {
        let state = GTIDState([gtid(timeline.end.rawValue)])
        try catalog.finish(
            BaseBackupMetadata(
                id: BaseBackupMetadata.id(at: time(second)), position: RaftLogPosition(lsn: timeline.end, term: term),
                state: state, end: timeline.end, endState: state, finishedAt: time(second), endTime: time(second),
                dataBytes: 0, storedBytes: 0, parts: 0, version: "", node: "b",
                site: .init(settings: [:], unloggedWrites: "")))
    }
}
