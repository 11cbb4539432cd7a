import ClusterCore
import Cryptography
import Foundation
import LabSupport
import NIOCore
import ReplicatedLog
import Testing

@testable import Backups

/// Random histories of backups in a bucket that misbehaves. The argument of a failed test is its seed.
@Suite struct StorePropertyTests {
    @Test(arguments: Fuzz.seeds(60)) func noBackupIsLostAndNoRestoreEndsEarly(seed: UInt64) throws {
        var history = try BackupHistory(seed: seed)
        for _ in 0..<40 {
            history.injectFaults()
            try? history.step()
            history.injectFaults()
            // A restore may fail under faults, but must not succeed with less.
            let point = try? BackupRestorePlan.find(.latest, in: history.open())
            history.bucket.faults = .init()
            if let point { try history.verify(point, in: history.open()) }
            try history.verifyEverything()
        }
        try history.verifyPruning()
        try history.verifyRecoveryAfterAnAttack()
    }

    @Test func aCopyThatLacksAPartReplacesNoOlderOne() throws {
        var history = try BackupHistory(seed: 1)
        history.bucket.faults.refusesDeletes = true
        while try history.open().inventory().copies.count < 2 { try history.step() }
        history.bucket.faults = .init()
        let catalog = try history.open()
        let ids = try catalog.inventory().copies.map(\.id)
        try catalog.store.delete(catalog.copy(ids[1]).name(1))

        try catalog.prune(keep: 1, current: ids[1])
        let point = try BackupRestorePlan.find(.latest, in: catalog)
        #expect(point.copy.id == ids[0])
        try history.verify(point, in: catalog)
    }
}

private struct BackupHistory {
    let bucket: SimulatedBucket
    private var random: SplitMix64
    private let keep: Int
    private var keys: [MasterKey] = []
    /// The last entry that was reported as stored.
    private var stored: UInt64 = 1
    private var finishedCopies = 0
    private var seconds = 1_800_000_000.0

    init(seed: UInt64) throws {
        (bucket, random) = (SimulatedBucket(seed: seed), SplitMix64(seed: ~seed))
        keep = Int.random(in: 1...3, using: &random)
        try copy(into: claim())
    }

    func open() throws -> BackupCatalog { try BackupCatalog(S3BackupStore(client: bucket.client()), keys: keys) }

    private func claim() throws -> BackupCatalog {
        var catalog = try open()
        try catalog.claim(for: .init(id: "a", name: "shop"), policy: BackupKeyPolicy(own: keys))
        return catalog
    }

    private mutating func chance(_ percent: Int) -> Bool { Int.random(in: 0..<100, using: &random) < percent }

    mutating func injectFaults() {
        bucket.faults = SimulatedBucket.Faults(
            pageSize: chance(30) ? 3 : 30, hasEmptyPages: chance(50), refusesDeletes: chance(20),
            brokenPages: chance(40) ? 25 : 0, requestsLeft: chance(30) ? Int.random(in: 0...50, using: &random) : .max)
    }

    mutating func step() throws {
        if chance(8) { keys.insert(MasterKey(secret: "\(random.next())"), at: 0) }
        let catalog = try claim()
        try chance(50) ? storeLog(in: catalog) : copy(into: catalog)
    }

    private mutating func storeLog(in catalog: BackupCatalog) throws {
        let last = stored + UInt64.random(in: 1...4, using: &random)
        try put(stored + 1...last, in: catalog)
        // A member whose turn is over may store some of the same entries.
        if last > stored + 2, chance(40) { try put(stored + 2...last - 1, in: catalog) }
        try catalog.put(ArchivedLogEnd(era: 0, lsn: LSN(last), time: Date(timeIntervalSince1970: Double(last))))
        stored = last
    }

    private func put(_ range: ClosedRange<UInt64>, in catalog: BackupCatalog) throws {
        let batches = try range.map { lsn in
            let entry = RaftLogEntry.transaction(
                GTID(domain: 0, server: 1, sequence: lsn), source: nil, events: ByteBuffer(string: "row"))
            return try LogBatch.encode([entry], first: LSN(lsn), term: Term(1), codec: .none, appendedMs: lsn * 1_000)
        }
        try catalog.put(
            ArchivedLogRange(era: 0, first: LSN(range.lowerBound), last: LSN(range.upperBound)),
            batches.flatMap(\.bytes.readableBytesView))
    }

    /// The same steps as in `Backups`. Some members' clocks are an hour ahead.
    private mutating func copy(into catalog: BackupCatalog) throws {
        seconds += 1
        let (id, start) = (
            BaseBackupMetadata.id(at: Date(timeIntervalSince1970: seconds + (chance(15) ? 3_600 : 0))), stored
        )
        try? catalog.prune(keep: keep, current: id)
        var content = StoredBaseBackup.Size()
        content.parts = Int.random(in: 1...3, using: &random)
        for part in 1...content.parts { try catalog.store.put(catalog.copy(id).name(part), Array("\(start)".utf8)) }
        try storeLog(in: catalog)
        let end = Date(timeIntervalSince1970: Double(stored))
        try catalog.finish(
            BaseBackupMetadata(
                id: id, position: RaftLogPosition(lsn: LSN(start), term: Term(1)), state: GTIDState(), end: LSN(stored),
                endState: GTIDState(), finishedAt: end, endTime: end, dataBytes: content.dataBytes,
                storedBytes: content.storedBytes, parts: content.parts, version: "", node: "db1"))
        finishedCopies += 1
        try? catalog.prune(keep: keep, current: id)
    }

    /// Reads everything that a restore of `point` reads.
    func verify(_ point: BackupRestorePlan, in catalog: BackupCatalog, reaches goal: UInt64? = nil) throws {
        let start = point.copy.position.lsn.rawValue
        for part in 1...point.copy.parts {
            try #require(catalog.store.get(catalog.copy(point.copy.id).name(part)) == Array("\(start)".utf8))
        }
        let entries = Set(try point.pieces.flatMap(catalog.batches).map(\.first.rawValue))
        try #require(entries.isSuperset(of: start + 1...point.end.rawValue))
        try #require(point.end.rawValue >= goal ?? stored)
    }

    func verifyEverything() throws {
        let catalog = try open()
        let inventory = try catalog.inventory()
        try #require(inventory.chains.flatMap(\.copies).count >= min(keep, finishedCopies))
        try verify(BackupRestorePlan.find(.latest, in: catalog), in: catalog)
        for interval in try RestorableInterval.all(inventory, in: catalog) {
            let point = try BackupRestorePlan.find(.time(interval.since), in: catalog)
            try verify(point, in: catalog, reaches: UInt64(interval.since.timeIntervalSince1970))
        }
    }

    /// Without faults, nothing is kept but the wanted copies and their log.
    mutating func verifyPruning() throws {
        seconds += 7_200
        while finishedCopies < keep { try copy(into: claim()) }
        try copy(into: claim())
        let inventory = try open().inventory()
        #expect(inventory.copies.count == keep && inventory.unfinished.isEmpty)
        #expect(inventory.log.allSatisfy { $0.last > inventory.copies[0].position.lsn })
    }

    mutating func verifyRecoveryAfterAnAttack() throws {
        let before = bucket.now
        for key in bucket.keys where key.contains("/") && chance(30) { bucket.store(key, nil) }
        if let point = try? BackupRestorePlan.find(.latest, in: open()) { try verify(point, in: open()) }
        bucket.faults = .init(pageSize: 20, hasEmptyPages: true)
        let names = bucket.keys
        for (content, cutoff) in [(nil, Date.distantFuture), ([UInt8(0)], before)] {
            for key in names { bucket.store(key, content) }
            let versions = try BackupCatalog(S3PointInTimeView(client: bucket.client(), cutoff: cutoff), keys: keys)
            try verify(BackupRestorePlan.find(.latest, in: versions), in: versions)
        }
    }
}
