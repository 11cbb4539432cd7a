import ClusterCore
import LabSupport
import NIOCore
import Testing

@testable import MariaDBWire

/// Changes of tables that are each server's own do not reach followers.
@Suite struct FollowerEventFilterTests {
    /// GTID, then for each table a map and a row event, then XID. Checksums are not looked at.
    private func transaction(_ tables: [(schema: String, name: String)]) -> ByteBuffer {
        var events = EventFactory.event(162) { body in
            body.writeMultipleIntegers(UInt64(42), UInt32(0), UInt8(4), endianness: .little)
            body.writeRepeatingByte(0, count: 6)
        }
        for (index, table) in tables.enumerated() {
            let id = (UInt32(index + 7), UInt16(0))
            events.writeImmutableBuffer(
                EventFactory.event(19) { body in
                    body.writeMultipleIntegers(id.0, id.1, UInt16(1), endianness: .little)
                    for name in [table.schema, table.name] {
                        body.writeInteger(UInt8(name.utf8.count))
                        body.writeString(name)
                        body.writeInteger(UInt8(0))
                    }
                })
            events.writeImmutableBuffer(
                EventFactory.event(25) { body in body.writeMultipleIntegers(id.0, id.1, UInt16(1), endianness: .little)
                })
        }
        events.writeImmutableBuffer(EventFactory.event(16) { $0.writeInteger(UInt64(1)) })
        return events
    }

    private func query(_ statement: String, in schema: String) -> ByteBuffer {
        EventFactory.event(2) { body in
            body.writeMultipleIntegers(
                UInt32(1), UInt32(0), UInt8(schema.utf8.count), UInt16(0), UInt16(0), endianness: .little)
            body.writeString(schema + "\0" + statement)
        }
    }

    private func types(_ events: ByteBuffer) -> [UInt8] {
        var (rest, types) = (events, [UInt8]())
        while let header = BinlogEventHeader(rest, at: rest.readerIndex) {
            types.append(header.type.rawValue)
            rest.moveReaderIndex(forwardBy: Int(header.length))
        }
        return types
    }

    @Test func anOrdinaryTransactionStaysAsItIs() {
        #expect(FollowerBinlogFilter.filter(transaction([("shop", "orders"), ("mysql", "global_priv")])) == nil)
    }

    @Test func onlyTheirRowsAreLeftOut() throws {
        let rest = try #require(
            FollowerBinlogFilter.filter(transaction([("mysql", "innodb_table_stats"), ("shop", "orders")])))
        #expect(types(rest) == [162, 19, 25, 16])
    }

    @Test func rowsInSeveralPartsGoWithTheirMap() throws {
        var (rest, events) = (transaction([("shop", "carts"), ("shop", "orders")]), ByteBuffer())
        while let header = BinlogEventHeader(rest, at: rest.readerIndex),
            let event = rest.readSlice(length: Int(header.length))
        {
            guard header.type.hasRows else {
                events.writeImmutableBuffer(event)
                continue
            }
            events.writeImmutableBuffer(
                EventFactory.event(172) { body in
                    body.writeMultipleIntegers(UInt32(2), UInt32(1), UInt8(1), UInt64(2_000), endianness: .little)
                    body.writeImmutableBuffer(event)
                })
            events.writeImmutableBuffer(
                EventFactory.event(172) {
                    $0.writeMultipleIntegers(UInt32(2), UInt32(2), UInt8(0), endianness: .little)
                })
        }
        #expect(FollowerBinlogFilter.filter(events) == nil)
        let carts: Set = [TableName(schema: "shop", name: "carts")]
        #expect(types(try #require(FollowerBinlogFilter.filter(events, without: carts))) == [162, 19, 172, 172, 16])
        #expect(types(try #require(RowsEventExtractor.of(carts, in: events)).events) == [19, 172, 172])
    }

    /// MEMORY tables are empty after a restart.
    @Test func rowsThatTheServerHasLostAreLeftOut() throws {
        let events = transaction([("shop", "carts"), ("shop", "orders")])
        let lost: Set = [TableName(schema: "shop", name: "carts")]
        #expect(types(try #require(FollowerBinlogFilter.filter(events, without: lost))) == [162, 19, 25, 16])
        #expect(FollowerBinlogFilter.filter(transaction([("old", "carts")]), without: lost) == nil)
    }

    @Test(arguments: [("FLUSH GLOBAL STATUS", true), ("FLUSH PRIVILEGES", false)])
    func statementsThatOlderReleasesDoNotKnowAreLeftOut(statement: String, isLeftOut: Bool) {
        var events = EventFactory.gtid("0-1-7", flags: [.standalone])
        events.writeImmutableBuffer(query(statement, in: "shop"))
        #expect((FollowerBinlogFilter.filter(events) != nil) == isLeftOut)
    }

    @Test func whatRemainsOfNothingKeepsItsGTID() throws {
        let rest = try #require(FollowerBinlogFilter.filter(transaction([("mysql", "column_stats")])))
        #expect(types(rest) == [162, 2])
        let header = try #require(BinlogEventHeader(rest, at: rest.readerIndex))
        let body = try #require(rest.getSlice(at: 19, length: Int(header.length) - 23))
        let gtid = try #require(GTIDEvent(header: header, body: body))
        #expect(gtid.gtid == GTID(domain: 0, server: 1, sequence: 42))
        #expect(gtid.flags.contains(.standalone))
    }

    /// As after `BEGIN; INSERT INTO t VALUES (nextval(s)); ROLLBACK`.
    @Test func whatARolledBackStatementHasLeftIsLeftOut() throws {
        let whole = transaction([("shop", "orders")])
        let gtid = try #require(BinlogEventHeader(whole, at: whole.readerIndex))
        var rest = whole
        let head = rest.readSlice(length: Int(gtid.length))
        var events = try #require(head)
        for _ in 1...2 {
            events.writeImmutableBuffer(
                EventFactory.event(160) { $0.writeString("INSERT INTO gone VALUES (nextval(s))") })
            events.writeImmutableBuffer(
                EventFactory.event(19) { $0.writeMultipleIntegers(UInt32(3), UInt32(0), endianness: .little) })
        }
        let left = events
        events.writeImmutableBuffer(EventFactory.event(160) { $0.writeString("INSERT INTO orders VALUES (1)") })
        events.writeImmutableBuffer(rest)
        #expect(try types(#require(FollowerBinlogFilter.filter(events))) == [162, 160, 19, 25, 16])
        #expect(try types(#require(FollowerBinlogFilter.filter(left))) == [162, 2])
    }

    /// As after `BEGIN; CREATE TEMPORARY TABLE …; INSERT …; ROLLBACK`.
    @Test func aTransactionThatWasRolledBackOnlyKeepsItsGTID() throws {
        let whole = transaction([("shop", "orders")])
        let xid = 19 + 8 + 4
        func ended(by statements: String...) throws -> ByteBuffer {
            var events = try #require(whole.getSlice(at: 0, length: whole.readableBytes - xid))
            for statement in statements { events.writeImmutableBuffer(query(statement, in: "shop")) }
            return events
        }
        let rest = try FollowerBinlogFilter.filter(ended(by: "SAVEPOINT `a`", "ROLLBACK TO `a`", "ROLLBACK"))
        #expect(try types(#require(rest)) == [162, 2])
        // It may have changed a table that cannot roll back.
        #expect(try FollowerBinlogFilter.filter(ended(by: "INSERT INTO log VALUES (1)", "ROLLBACK")) == nil)
        #expect(try FollowerBinlogFilter.filter(ended(by: "ROLLBACK TO `a`", "COMMIT")) == nil)
    }

    /// Each server has its own table of positions. A replica that loses it while it applies other transactions stands still.
    @Test(arguments: [
        ("", "DROP TABLE `mysql`.`gtid_slave_pos` /* generated by server */", true),
        ("mysql", "DROP TABLE IF EXISTS `gtid_slave_pos` /* generated by server */", true),
        ("shop", "truncate table mysql.gtid_slave_pos", true),
        ("mysql", "ALTER TABLE gtid_slave_pos ENGINE=Aria", true),
        ("shop", "DROP TABLE `gtid_slave_pos`", false),
        ("", "DROP TABLE `mysql`.`gtid_slave_pos`,`shop`.`orders` /* generated by server */", false),
        ("shop", "CREATE TABLE t (note TEXT DEFAULT 'mysql.gtid_slave_pos')", false),
    ])
    func statementsOnTheTableOfPositionsAreLeftOut(schema: String, statement: String, isLeftOut: Bool) throws {
        var events = EventFactory.event(162) { body in
            body.writeMultipleIntegers(UInt64(42), UInt32(0), UInt8(9), endianness: .little)
            body.writeRepeatingByte(0, count: 6)
        }
        events.writeImmutableBuffer(query(statement, in: schema))
        let rest = FollowerBinlogFilter.filter(events)
        #expect((rest != nil) == isLeftOut)
        if let rest { #expect(types(rest) == [162, 2]) }
    }

    @Test func anyBytesAreTaken() {
        var random = SystemRandomNumberGenerator()
        let whole = transaction([("mysql", "column_stats"), ("shop", "orders")])
        for _ in 0..<Fuzz.rounds(2_000) {
            var damaged = whole
            for _ in 0..<4 {
                damaged.setInteger(UInt8.random(in: 0...255, using: &random), at: Int.random(in: 0..<whole.writerIndex))
            }
            _ = FollowerBinlogFilter.filter(damaged)
        }
    }
}
