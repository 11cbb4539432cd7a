import ClusterCore
import Foundation
import Platform
import Probes
import Testing

@testable import Backups

@Suite struct TableRestoreTests {
    @Test func namesAreReadAsPeopleWriteThem() {
        #expect(TableName("shop.orders") == TableName(schema: "shop", name: "orders"))
        #expect(TableName("`a.b`.`c``d`") == TableName(schema: "a.b", name: "c`d"))
        #expect(TableName("orders", in: "shop") == TableName(schema: "shop", name: "orders"))
        for text in ["orders", "a.b.c", "shop.", ".orders", "`shop.orders", ""] { #expect(TableName(text) == nil) }
    }

    private let orders = TableName(schema: "shop", name: "orders")
    private let items = TableName(schema: "shop", name: "items")

    @Test func copiesGetNewNames() throws {
        func new(_ tables: [TableName], _ name: String?) throws -> String {
            try TableRestoreRequest(.tables(tables), as: name).newName(of: orders).description
        }
        #expect(try new([orders], nil) == "shop.orders")
        #expect(try new([orders], "orders_1405") == "shop.orders_1405")
        #expect(try new([orders], "old.orders_1405") == "old.orders_1405")
        #expect(try new([orders, items], "old") == "old.orders")
        #expect(throws: CLIError.self) { try new([orders, items], "old.orders") }
        #expect(throws: CLIError.self) { try new([orders], "a.b.c") }
        #expect(throws: CLIError.self) { try new([orders], String(repeating: "x", count: 65)) }
        #expect(throws: CLIError.self) { try TableRestoreRequest(.schema("shop"), as: "") }
        #expect(try TableRestoreRequest(.schema("shop"), as: "shop_1405").newName(of: orders).schema == "shop_1405")
    }

    private func copy(_ id: String, _ position: UInt64, _ end: UInt64, era: UInt64 = 0) -> BaseBackupMetadata {
        BaseBackupMetadata(
            id: id, position: RaftLogPosition(lsn: LSN(position), term: Term(era << 20 + 1)), state: GTIDState(),
            end: LSN(end), endState: GTIDState(), finishedAt: Date(timeIntervalSince1970: 100), dataBytes: 0,
            storedBytes: 0, parts: 0,
            version: "", node: "")
    }

    @Test func theLogConnectsCopies() {
        func piece(_ first: UInt64, _ last: UInt64, era: UInt64 = 0) -> ArchivedLogRange {
            ArchivedLogRange(era: era, first: LSN(first), last: LSN(last))
        }
        let chains = BackupInventory(
            copies: [
                copy("a", 0, 5), copy("b", 8, 9), copy("c", 30, 31), copy("d", 35, 60), copy("e", 40, 40, era: 1),
            ],
            log: [piece(1, 6), piece(5, 20), piece(31, 50), piece(41, 44, era: 1)]
        ).chains
        // The log after `d` does not reach to its end.
        #expect(chains.map { $0.copies.map(\.id) } == [["a", "b"], ["c"], ["e"]])
        #expect(chains.map(\.end) == [LSN(20), LSN(50), LSN(44)])
    }

    @Test func aBackupIsTriedWeekly() throws {
        let now = Date(timeIntervalSince1970: 10_000_000)
        func isDue(_ proven: Double?, _ copied: Double, days: Int = 7) -> Bool {
            TrialRestore.isDue(
                everyDays: days, lastSuccess: proven.map { now.addingTimeInterval(-$0 * 86_400) },
                firstBackup: now.addingTimeInterval(-copied * 86_400), now: now)
        }
        #expect(isDue(nil, 0.5) && !isDue(nil, 0.01) && !isDue(nil, 1, days: 0))
        #expect(isDue(7.1, 0.01) && !isDue(6.9, 1))
        var disk = try DiskSpace(of: ".")
        (disk.availableBytes, disk.totalBytes) = (200, 400)
        #expect(disk.fitsSecondDatabase(ofBytes: 100))
        disk.availableBytes = 180
        #expect(!disk.fitsSecondDatabase(ofBytes: 100))
    }
}
