import ClusterCore
import Cryptography
import Foundation
import Synchronization
import Testing

@testable import Backups
@testable import Config
@testable import DataTransfer
@testable import MariaDBServer

@Suite struct BackupTests {
    @Test func theLogGoesOnWithoutAGapFromTheOldestCopy() {
        func piece(_ first: UInt64, _ last: UInt64) -> ArchivedLogRange {
            ArchivedLogRange(era: 1, first: LSN(first), last: LSN(last))
        }
        let pieces = [piece(11, 20), piece(31, 40)]
        func next(_ copies: [UInt64], log: UInt64) -> UInt64? {
            ArchivedLogRange.continuation(of: pieces, from: copies.map { LSN($0) }, log: LSN(log))?.rawValue
        }
        #expect(next([10, 25], log: 1) == 20, "a new copy begins behind what is stored")
        #expect(next([10, 30], log: 22) == 40, "what is missing after the first copy was purged")
        #expect(next([10], log: 22) == 20)
        #expect(next([], log: 1) == nil)
    }

    private func time(_ text: String) throws -> Date { try Date.ISO8601FormatStyle().parse(text) }

    @Test(arguments: [
        ("12h", "2026-01-01T11:59:00Z", false), ("12h", "2026-01-01T12:00:00Z", true),
        ("2d", "2026-01-02T23:00:00Z", false), ("02:30", "2026-01-01T02:29:00Z", false),
        ("02:30", "2026-01-01T02:30:00Z", true),
    ])
    func aCopyIsDue(schedule: String, now: String, isDue: Bool) throws {
        var calendar = Calendar(identifier: .gregorian)
        calendar.timeZone = .gmt
        let schedule = try #require(BackupSchedule(schedule))
        #expect(schedule.isDue(last: try time("2026-01-01T00:00:00Z"), now: try time(now), calendar: calendar) == isDue)
        #expect(schedule.isDue(last: nil, now: try time(now), calendar: calendar))
    }

    @Test(arguments: ["", "h", "0h", "24", "25:00", "2:5", "-1d", "1w"])
    func nonsenseIsNoSchedule(text: String) { #expect(BackupSchedule(text) == nil) }

    @Test func theLogReachesToTheFirstGap() {
        let pieces = [(1, 5), (11, 20), (4, 10), (22, 30)].map {
            ArchivedLogRange(era: 0, first: LSN(UInt64($0.0)), last: LSN(UInt64($0.1)))
        }
        #expect(ArchivedLogRange.end(of: pieces, from: LSN(0)) == LSN(20))
        #expect(ArchivedLogRange.end(of: pieces, from: LSN(21)) == LSN(30))
        #expect(ArchivedLogRange.end(of: [], from: LSN(7)) == LSN(7))
        for piece in pieces { #expect(ArchivedLogRange(name: piece.name) == piece) }
        #expect(ArchivedLogRange(name: "log/1-2") == nil && ArchivedLogRange(name: "log/0-9-3") == nil)
    }

    @Test func aMomentOfAbsenceChangesNobodysTurn() {
        func number(_ value: UInt16) -> NodeNumber { NodeNumber(rawValue: value)! }
        let leader = BackupMemberSelector.Candidate(number: number(1), isPrimary: true)
        let follower = BackupMemberSelector.Candidate(number: number(2), isPrimary: false)
        #expect(BackupMemberSelector.choose([leader, follower], current: nil) == number(2))
        #expect(BackupMemberSelector.choose([leader], current: number(2)) == number(2))
        #expect(BackupMemberSelector.choose([leader], current: nil) == number(1))
        #expect(BackupMemberSelector.choose([leader, follower], current: number(1)) == number(2))
        let keyless = BackupMemberSelector.Candidate(number: number(2), isPrimary: false, hasKey: false)
        #expect(BackupMemberSelector.choose([leader, keyless], current: number(2)) == number(1))
        #expect(BackupMemberSelector.choose([], current: nil) == nil)
    }

    private func withStore(_ body: (FolderBackupStore) throws -> Void) throws {
        let folder = FileManager.default.temporaryDirectory.path + "/wolfscale-store-\(UUID().uuidString)"
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(atPath: folder) }
        try body(FolderBackupStore(folder))
    }

    @Test(.enabled(if: geteuid() == 0, "needs root")) func whatRootStoresBelongsToTheOwnerOfTheDestination() throws {
        try withStore { store in
            try #require(chown(store.folder, 4_242, 4_242) == 0)
            try store.put("copies/new", [1])
            for name in ["copies", "copies/new"] {
                let owner = try FileManager.default.attributesOfItem(atPath: "\(store.folder)/\(name)")[.ownerAccountID]
                #expect((owner as? NSNumber)?.intValue == 4_242, "\(name)")
            }
        }
    }

    @Test func objectsAreReadBackAndDamageIsFound() throws {
        try withStore { folder in
            let secret = MasterKey(secret: "one")
            for key in [nil, secret] {
                let store = EncryptingBackupStore(store: folder, keys: [secret], writeKey: key)
                try store.put("a/b", [1, 2, 3])
                #expect(try store.get("a/b") == [1, 2, 3])
                #expect(try store.list("a/") == ["a/b"])
                var object = try folder.get("a/b")
                if key != nil { #expect(!object.indices.contains { Array(object[$0...].prefix(3)) == [1, 2, 3] }) }
                // Under another name it is another object.
                try folder.put("a/c", object)
                #expect(throws: BackupError.self) { try store.get("a/c") }
                object[object.count - 1] ^= 1
                try folder.put("a/b", object)
                #expect(throws: BackupError.self) { try store.get("a/b") }
                try store.delete("a/b")
                try store.delete("a/b")
                try store.delete("a/c")
            }
        }
    }

    @Test func twoClustersDoNotShareAStore() throws {
        try withStore { folder in
            var catalog = try BackupCatalog(folder)
            try catalog.claim(for: BackupCatalog.OwningCluster(id: "a", name: "shop"))
            try catalog.claim(for: BackupCatalog.OwningCluster(id: "a", name: "shop"))
            #expect(throws: BackupError.self) {
                try catalog.claim(for: BackupCatalog.OwningCluster(id: "b", name: "shop"))
            }
        }
    }

    /// The folder below a mount point is on the host's own disk.
    @Test func nothingIsWrittenWhereTheDiskIsNotMounted() throws {
        let files = FileManager.default
        let folder = files.temporaryDirectory.path + "/wolfscale-store-\(UUID().uuidString)"
        defer { for path in [folder, folder + ".away"] { try? files.removeItem(atPath: path) } }
        func open() throws -> BackupCatalog {
            try BackupCatalog(FolderBackupStore(folder, marker: BackupCatalog.ownerName))
        }
        let owner = BackupCatalog.OwningCluster(id: "a", name: "shop")
        #expect(throws: BackupError.self) { try open() }
        #expect(!files.fileExists(atPath: folder))

        try files.createDirectory(atPath: folder, withIntermediateDirectories: true)
        var catalog = try open()
        try catalog.claim(for: owner)
        let piece = ArchivedLogRange(era: 0, first: LSN(1), last: LSN(2))
        try catalog.put(piece, [1])
        try files.moveItem(atPath: folder, toPath: folder + ".away")
        try files.createDirectory(atPath: folder, withIntermediateDirectories: true)
        #expect(throws: BackupError.self) { try catalog.put(piece, [1]) }
        catalog = try open()
        #expect(throws: BackupError.self) { try catalog.claim(for: owner, mayBeEmpty: false) }
        #expect(try files.contentsOfDirectory(atPath: folder) == [])
    }

    /// Answers only each third request.
    private final class FlakyStore: BackupStore {
        let objects = Mutex<[String: [UInt8]]>([:])
        private let calls = Mutex(0)

        func put(_ name: String, _ bytes: [UInt8]) throws {
            let call = calls.withLock { calls in
                calls += 1
                return calls
            }
            guard call % 3 == 0 else { throw BackupError("no answer") }
            objects.withLock { $0[name] = bytes }
        }
        func get(_ name: String) throws -> [UInt8] { objects.withLock { $0[name] ?? [] } }
        func list(_ prefix: String) throws -> [String] { objects.withLock { $0.keys.sorted() } }
        func delete(_ name: String) throws { objects.withLock { $0[name] = nil } }
    }

    private final class Stream: BlockingByteReader {
        private var bytes: ArraySlice<UInt8>

        init(_ bytes: [UInt8]) { self.bytes = bytes[...] }

        func read(exactly count: Int) throws -> [UInt8] {
            defer { bytes = bytes.dropFirst(count) }
            return Array(bytes.prefix(count))
        }
    }

    @Test func anOutageOfTheStoreDoesNotEndACopy() throws {
        // Pieces are compressed.
        let piece = (0..<1 << 20).map { _ in UInt8.random(in: 0 ... .max) }
        var bytes = try PhysicalCopyCodec.encode(.begin(PhysicalCopyHeader(dataBytes: 5, version: "")))
        for _ in 0..<40 { bytes += try PhysicalCopyCodec.encode(.data(piece)) }
        bytes += try PhysicalCopyCodec.encode(.end(PhysicalCopyTrailer(wasPrimary: false)))
        let store = FlakyStore()
        func receive(_ retry: BackupStoreRetry) throws -> StoredBaseBackup.Size {
            try StoredBaseBackup(store: store, folder: "copy/").receive(from: Stream(bytes), retry: retry) { _ in }
        }
        let content = try receive(BackupStoreRetry(for: .seconds(60), firstPause: .milliseconds(1)))
        #expect(content.parts > 1 && store.objects.withLock { $0.values.map(\.count).reduce(0, +) } == bytes.count)
        #expect(throws: BackupError.self) { try receive(BackupStoreRetry(for: .zero)) }
        let cancelled = BackupStoreRetry(for: .seconds(60))
        cancelled.cancel()
        #expect(throws: CancellationError.self) { try receive(cancelled) }
    }

    @Test func whatAKilledWriterHasLeftIsRemoved() throws {
        try withStore { folder in
            try folder.put("copies/a/000001", [1])
            try folder.put("copies/a/000002.77.new", [1])
            try folder.put("copies/a/000003.78.new", [1])
            let path = try #require(FileManager.default.enumerator(atPath: folder.folder)).compactMap { $0 as? String }
                .first { $0.hasSuffix("77.new") }
            try FileManager.default.setAttributes(
                [.modificationDate: Date(timeIntervalSinceNow: -7_200)],
                ofItemAtPath: folder.folder + "/" + (path ?? ""))
            try folder.removeUnfinished()
            let left = FileManager.default.subpaths(atPath: folder.folder + "/copies/a")?.sorted()
            // The other one may still be written.
            #expect(left == ["000001", "000003.78.new"])
        }
    }

    @Test func aFolderThatCannotBeReadIsNoShortListing() throws {
        try withStore { folder in
            try folder.put("copies/a/record", [1])
            try FileManager.default.createSymbolicLink(atPath: folder.folder + "/copies/b", withDestinationPath: "b")
            #expect(throws: BackupError.self) { try folder.list("copies/") }
            #expect(throws: BackupError.self) { try folder.has("copies/b/record") }
        }
    }

    @Test func twoCopiesOfOneSecondHaveTwoNames() throws {
        try withStore { folder in
            let (catalog, time) = (try BackupCatalog(folder), Date(timeIntervalSince1970: 0))
            try folder.put("copies/\(try catalog.unusedID(at: time))/000001", [1])
            #expect(try catalog.unusedID(at: time) == "19700101-000001")
        }
    }

    @Test func theLastBackupIsNotDeletedByMistake() throws {
        try withStore { folder in
            let catalog = try BackupCatalog(folder)
            for id in ["20260101-000000", "20260102-000000"] {
                try folder.put("copies/\(id)/000001", [1])
                var content = StoredBaseBackup.Size()
                content.parts = 1
                try catalog.finish(
                    BaseBackupMetadata(
                        id: id, position: RaftLogPosition(lsn: LSN(1), term: Term(1)), state: GTIDState(), end: LSN(2),
                        endState: GTIDState(), finishedAt: try time("2026-01-02T03:00:00Z"),
                        dataBytes: content.dataBytes, storedBytes: content.storedBytes, parts: content.parts,
                        version: "",
                        node: "db1"))
            }
            // It was begun three hours earlier, and may hold anything that was written until then.
            #expect(try catalog.inventory().copies.last?.sinceTime.formatted(.iso8601) == "2026-01-02T03:00:01Z")
            for id in ["", ".", "..", "../copies", "20260101-000000/", "20260103-000000"] {
                #expect(throws: BackupError.self) { try catalog.delete(id, evenTheLast: true) }
            }
            #expect(try catalog.inventory().copies.count == 2)
            // Without its log, the other one is no backup.
            #expect(throws: BackupError.self) { try catalog.delete("20260102-000000", evenTheLast: false) }
            try catalog.put(ArchivedLogRange(era: 0, first: LSN(2), last: LSN(2)), [])
            try catalog.delete("20260102-000000", evenTheLast: false)
            #expect(throws: BackupError.self) { try catalog.delete("20260101-000000", evenTheLast: false) }
            try catalog.delete("20260101-000000", evenTheLast: true)
            #expect(try catalog.inventory().copies.isEmpty)
        }
    }
}
