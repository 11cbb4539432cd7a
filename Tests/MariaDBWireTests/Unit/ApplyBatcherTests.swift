import ClusterCore
import LabSupport
import NIOCore
import Testing

@testable import MariaDBWire

@Suite struct ApplyBatcherTests {
    /// Inserts rows into a table with one BIGINT column.
    private func insert(
        _ sequence: UInt64, domain: UInt32 = 1, server: UInt32 = 1, rows: Int = 1,
        flags: GTIDEvent.Flags = [.transactional, .allowParallel], rowFlags: UInt8 = 1, statement: String? = nil,
        key: UInt64? = nil
    ) -> ByteBuffer {
        var events = ByteBuffer()
        func add(_ type: BinlogEventType, _ body: (inout ByteBuffer) -> Void) {
            let writer = ArtificialBinlogEvents(serverID: server, serverVersion: "")
            events.writeImmutableBuffer(writer.event(type, flags: 0, body: body))
        }
        add(.gtid) { $0.writeMultipleIntegers(sequence, domain, flags.rawValue, UInt64(0), endianness: .little) }
        if let statement { add(.query) { $0.writeBytes([UInt8](repeating: 0, count: 14) + Array(statement.utf8)) } }
        add(.tableMap) { $0.writeBytes([9, 0, 0, 0, 0, 0, 0, 0, 1, 100, 0, 1, 116, 0, 1, 8, 0, 0]) }
        add(.writeRowsV1) { body in
            body.writeBytes([9, 0, 0, 0, 0, 0, rowFlags, 0, 1, 1])
            for _ in 0..<rows { body.writeMultipleIntegers(UInt8(0), key ?? sequence) }
        }
        add(.xid) { $0.writeInteger(sequence) }
        return events
    }

    /// `NEXTVAL` alone, as an ordinary server logs it.
    private func nextValue(_ sequence: UInt64) -> ByteBuffer {
        let writer = ArtificialBinlogEvents(serverID: 1, serverVersion: "")
        let bodies: [(BinlogEventType, [UInt8])] = [
            (
                .gtid,
                Array(buffer: GTIDEvent.body(GTID(domain: 1, server: 1, sequence: sequence), flags: .allowParallel))
            ),
            (.tableMap, [7, 0, 0, 0, 0, 0, 0, 0, 1, 100, 0, 1, 115, 0, 8, 8, 8, 8, 8, 8, 8, 1, 8, 0, 0]),
            (.writeRowsV1, [7, 0, 0, 0, 0, 0, 1, 0, 8, 255, 0] + Array(repeating: UInt8(sequence), count: 57)),
            (.query, Array(repeating: 0, count: 14) + Array("COMMIT".utf8)),
        ]
        return ByteBuffer(
            bytes: bodies.flatMap { type, body in Array(buffer: writer.event(type, flags: 0) { $0.writeBytes(body) }) })
    }

    /// The number of rows in each batch, and whether it may run beside earlier ones.
    private func shapes(_ batches: some Sequence<ByteBuffer>) -> [(rows: Int, isParallel: Bool)] {
        batches.map { (RowOnlyTransaction($0)?.rowCount ?? 0, GTIDEvent($0)?.flags.contains(.allowParallel) == true) }
    }

    /// Transactions that each change one of `rows` rows at random.
    private func changes(among rows: UInt64) -> [ByteBuffer] {
        var random = SplitMix64(seed: rows)
        return (1...6_000).map { insert($0, key: .random(in: 0..<rows, using: &random)) }
    }

    private static let cold = ApplierLoad(threads: 32, pageReads: 4)

    private func batch(
        _ transactions: [ByteBuffer], rowsMax: Int = 0, bytesMax: Int = 1 << 30, isRetry: Bool = false,
        load: ApplierLoad = ApplierLoad(), sequences: Bool = true
    ) -> [ByteBuffer] {
        var batcher = RowTransactionMerger(
            limits: .init(writeSetRowsMax: rowsMax, writeSetBytesMax: bytesMax, includesSequences: sequences),
            load: load, isRetry: isRetry)
        var sent: [ByteBuffer] = []
        for events in transactions { batcher.append(events) { sent.append($0) } }
        batcher.flush { sent.append($0) }
        return sent
    }

    @Test func aBatchHasAllRowsInOrderAndTheLastGTID() throws {
        let parts = [insert(1, rowFlags: 5), insert(2, statement: "SAVEPOINT `a`"), insert(4, rows: 3, rowFlags: 3)]
        let sent = batch(parts)
        let joined = try #require(RowOnlyTransaction(sent[0]))
        #expect(sent.count == 1 && joined.gtid.sequence == 4 && joined.rowCount == 5)
        let changes = parts.compactMap { RowOnlyTransaction($0) }.flatMap { Array(buffer: $0.changes) }
        #expect(Array(buffer: joined.changes) == changes)
    }

    @Test func otherTransactionsGoAloneAndUnchanged() {
        for other in [
            insert(2, domain: 2), insert(2, server: 2), insert(2, rows: 3_000), insert(2, flags: []),
            insert(2, flags: [.transactional, .ddl]), insert(2, flags: [.transactional, .preparedXA]),
            insert(2, rowFlags: 7), insert(2, rowFlags: 0), insert(2, statement: "ROLLBACK TO `a`"),
            insert(2, statement: "DELETE FROM t"),
        ] {
            let transactions = [insert(1), other, insert(3)]
            #expect(batch(transactions) == transactions)
        }
    }

    @Test func batchesStayBelowTheWriteSetLimits() {
        let transactions = (1...20).map { insert($0, rows: 2) }
        #expect(batch(transactions, rowsMax: 20).map { RowOnlyTransaction($0)?.rowCount } == [10, 10, 10, 10])
        #expect(batch(transactions, bytesMax: 8_192).allSatisfy { $0.readableBytes <= 1_024 })
    }

    @Test func aRetrySendsOneBatchAsSingleTransactions() {
        let transactions = (1...300).map { insert($0) }
        #expect(batch(transactions).count == 2)
        #expect(Array(batch(transactions, isRetry: true).dropLast()) == Array(transactions.prefix(256)))
    }

    @Test(arguments: [(5_000, 3.0...7), (50_000, 10...22), (1 << 40, 25...32)] as [(UInt64, ClosedRange<Double>)])
    func coldRowsGetParallelBatchesThatGrowWithTheirIndependence(rows: UInt64, size: ClosedRange<Double>) {
        let batches = shapes(batch(changes(among: rows), load: Self.cold))
        #expect(batches.map(\.rows).reduce(0, +) == 6_000 && batches.allSatisfy(\.isParallel))
        #expect(size.contains(6_000 / Double(batches.count)), "\(batches.count) batches")
    }

    @Test(
        arguments: [
            (10, cold), (50_000, ApplierLoad(threads: 32)),
            (1 << 40, ApplierLoad(threads: 32, pageReads: 4, isSerial: true)),
            (1 << 40, ApplierLoad(pageReads: 4)),
        ] as [(UInt64, ApplierLoad)])
    func hotRowsWarmRowsAndSerialAppliersGetLargeBatchesThatWait(rows: UInt64, load: ApplierLoad) {
        let batches = shapes(batch(changes(among: rows), load: load)).dropLast().suffix(15)
        #expect(batches.count == 15 && batches.allSatisfy { $0 == (256, false) })
    }

    @Test func aRowThatTheNextTransactionChangesAgainIsNotHot() {
        let transactions = (1...6_000).map { insert($0, key: $0.isMultiple(of: 10) ? $0 - 1 : $0) }
        let batches = shapes(batch(transactions, load: Self.cold))
        #expect(batches.count > 150 && batches.allSatisfy(\.isParallel))
    }

    @Test func largeBatchesThatShareNoRowRunInParallel() {
        let batches = shapes(batch(changes(among: 1 << 40), load: ApplierLoad(threads: 32))).dropLast()
        #expect(batches.count == 23 && batches.allSatisfy { $0 == (256, true) })
    }

    @Test func aSmallBatchEndsAtASharedRowAndWaitsIfATransactionMust() {
        let transactions = (1...23).map {
            insert($0, flags: $0 == 22 ? .transactional : [.transactional, .allowParallel], key: $0 == 20 ? 3 : $0)
        }
        let batches = shapes(batch(transactions, load: Self.cold))
        #expect(batches.map(\.rows) == [16, 4, 2, 1] && batches.map(\.isParallel) == [true, true, false, true])
    }

    @Test func aRetryOnParallelAppliersIsSerial() {
        let batches = shapes(batch((1...256).map { insert($0) }, isRetry: true, load: Self.cold))
        #expect(batches.count == 256 && batches.allSatisfy { $0 == (1, false) })
    }

    @Test func sequencesJoinABatchThatWaitsUnlessTheSiteHasNoPositionRow() throws {
        let transactions = [insert(1), nextValue(2), insert(3), nextValue(4)]
        let sent = batch(transactions, load: ApplierLoad(threads: 32))
        let joined = try #require(RowOnlyTransaction(sent[0]))
        #expect(sent.count == 1 && joined.rowCount == 4 && joined.gtid.sequence == 4)
        #expect(GTIDEvent(sent[0])?.flags == .transactional)
        #expect(batch(transactions, sequences: false) == transactions)
    }

    @Test func damagedTransactionsAreJoinedWholeOrSentUnchanged() {
        for seed in Fuzz.seeds(5_000) {
            var random = SplitMix64(seed: seed)
            var damaged = insert(2, rows: 3, statement: "SAVEPOINT `a`")
            let index = Int.random(in: 0..<damaged.readableBytes, using: &random)
            damaged.setInteger(UInt8.random(in: 0...255, using: &random), at: index)
            _ = RowOnlyTransaction(damaged, findingKeys: true)
            let sent = batch([insert(1), damaged])
            let rows = RowOnlyTransaction(damaged).map { $0.rowCount + 1 }
            #expect(sent == [insert(1), damaged] || RowOnlyTransaction(sent[0])?.rowCount == rows, "seed \(seed)")
        }
    }
}
