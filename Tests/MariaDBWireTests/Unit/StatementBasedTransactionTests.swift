import MariaDBWire
import NIOCore
import Testing

/// A follower may run a transaction without logging it only if it has no rows.
@Suite struct StatementBasedTransactionTests {
    private func transaction(_ types: [BinlogEventType]) -> ByteBuffer {
        var events = ByteBuffer()
        for type in types {
            // The header of 19 bytes, and the checksum.
            events.writeMultipleIntegers(
                UInt32(0), type.rawValue, UInt32(1), UInt32(23), UInt32(0), UInt16(0), UInt32(0), endianness: .little)
        }
        return events
    }

    @Test func statementsMayLeaveNoTrace() {
        #expect(StatementBasedTransaction.isWhole(transaction([.gtid, .query])))
        #expect(StatementBasedTransaction.isWhole(transaction([.gtid, .intvar, .query, .query])))
    }

    @Test func rowsAreLogged() {
        #expect(!StatementBasedTransaction.isWhole(transaction([.gtid, .tableMap, .writeRowsV1, .xid])))
        #expect(!StatementBasedTransaction.isWhole(transaction([.gtid, .query, .tableMap, .writeRowsV1, .xid])))
    }

    @Test func whatCannotBeReadCountsAsLogged() {
        #expect(!StatementBasedTransaction.isWhole(ByteBuffer(string: "no event")))
        #expect(!StatementBasedTransaction.isWhole(ByteBuffer()))
    }
}
