import ClusterCore
import LabSupport
import NIOCore
import Testing

@testable import MariaDBWire

@Suite struct ApplyBatcherTests {
    /// Inserts rows into a table with one BIGINT column.
    private func insert(
        _ sequence: UInt64, domain: UInt32 = 1, server: UInt32 = 1, rows: Int = 1,
        flags: GTIDEvent.Flags = [.transactional, .allowParallel], rowFlags: UInt8 = 1, statement: String? = nil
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
            for _ in 0..<rows { body.writeMultipleIntegers(UInt8(0), sequence) }
        }
        add(.xid) { $0.writeInteger(sequence) }
        return events
    }

    private func batch(
        _ transactions: [ByteBuffer], rowsMax: Int = 0, bytesMax: Int = 1 << 30, isRetry: Bool = false
    ) -> [ByteBuffer] {
        var batcher = RowTransactionMerger(
            limits: .init(writeSetRowsMax: rowsMax, writeSetBytesMax: bytesMax), isRetry: isRetry)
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

    @Test func damagedTransactionsAreJoinedWholeOrSentUnchanged() {
        for seed in Fuzz.seeds(5_000) {
            var random = SplitMix64(seed: seed)
            var damaged = insert(2, rows: 3, statement: "SAVEPOINT `a`")
            let index = Int.random(in: 0..<damaged.readableBytes, using: &random)
            damaged.setInteger(UInt8.random(in: 0...255, using: &random), at: index)
            let sent = batch([insert(1), damaged])
            let rows = RowOnlyTransaction(damaged).map { $0.rowCount + 1 }
            #expect(sent == [insert(1), damaged] || RowOnlyTransaction(sent[0])?.rowCount == rows, "seed \(seed)")
        }
    }
}
