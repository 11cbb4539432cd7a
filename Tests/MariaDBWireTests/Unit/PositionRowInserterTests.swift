import ClusterCore
import LabSupport
import NIOCore
import Testing

@testable import MariaDBWire

@Suite struct PositionRowInserterTests {
    private static let rows = PositionRowEvents(bridge: "bridge", domain: 2)
    private static let own = GTID(domain: 2_999, server: 7, sequence: 50)
    private static let parallel: GTIDEvent.Flags = [.transactional, .allowParallel]
    private static let sequenceColumns: [UInt8] = [8, 8, 8, 8, 8, 8, 1, 8]

    private func position(_ sequence: UInt64) -> GTIDPosition {
        GTIDPosition([GTID(domain: 1, server: 101, sequence: sequence)])
    }

    private func inserter(at sequence: UInt64 = 0) -> PositionRowInserter {
        let start = position(sequence)
        var inserter = PositionRowInserter(Self.rows, stored: start, held: start, firstGTID: Self.own, timestamp: 1)
        #expect(inserter.begin(at: start).isEmpty)
        return inserter
    }

    /// - Parameter tables: The column types of each table that the transaction maps.
    private func transaction(
        _ sequence: UInt64, flags: GTIDEvent.Flags = parallel, statement: String? = nil, tables: [[UInt8]] = [[8]],
        endsWithXID: Bool = true
    ) -> ByteBuffer {
        let maps = tables.map { types in
            EventFactory.event(19) {
                $0.writeBytes([9, 0, 0, 0, 0, 0, 0, 0, 1, 100, 0, 1, 116, 0, UInt8(types.count)] + types + [0, 0])
            }
        }
        let statements = statement.map { [EventFactory.query($0)] } ?? []
        return EventFactory.concatenated(
            [EventFactory.gtid("1-101-\(sequence)", flags: flags)] + statements + maps + [
                endsWithXID ? EventFactory.xid() : EventFactory.query("COMMIT")
            ])
    }

    /// The sequence numbers that a transaction inserts, and the generations that it prunes.
    private func effect(of events: ByteBuffer) throws -> (inserted: [UInt64], pruned: [UInt64]) {
        let decoded = DecodedBinlogTransaction(events)
        try #require(decoded.problem == nil)
        func last(_ image: ByteBuffer?, skipping count: Int) -> UInt64? {
            image.flatMap { $0.getInteger(at: $0.writerIndex - 8 - count, endianness: .little) }
        }
        let positions = decoded.changes.filter { $0.table.name == PositionRowEvents.positions }
        let generations = decoded.changes.filter { $0.table.name == PositionRowEvents.generations }
        let pruned = generations.compactMap { last($0.beforeImage?.bytes, skipping: 0) }
        #expect(generations.compactMap { last($0.afterImage?.bytes, skipping: 0) } == pruned)
        #expect(positions.allSatisfy { $0.beforeImage == nil }, "a replica may lack any earlier row")
        return (positions.compactMap { last($0.afterImage?.bytes, skipping: 4) }, pruned)
    }

    @Test func theRowIsTheFirstRowEventAndCanBeRemovedAgain() throws {
        var inserter = inserter(at: 8_191)
        for original in [transaction(8_192, flags: .transactional), transaction(8_193)] {
            var sent = inserter.adding(to: original)
            #expect(try effect(of: sent).inserted == [GTIDEvent(original)?.gtid.sequence])
            #expect(DecodedBinlogTransaction(PositionRowEvents.removing(from: sent)).changes.isEmpty)
            #expect(PositionRowEvents.removing(from: original) == original)
            #expect(GTIDEvent(sent) == GTIDEvent(original))
            _ = sent.readEvent()
            #expect(TableMapEvent(sent)?.table == PositionRowEvents.positions)
        }
    }

    @Test func whatCannotCommitWithARowIsUnchanged() {
        var inserter = inserter()
        for original in [
            transaction(1, flags: [.standalone, .ddl], statement: "DROP TABLE t", tables: []),
            transaction(3, flags: [.transactional, .preparedXA]),
            transaction(4, flags: .allowParallel, endsWithXID: false),
        ] {
            #expect(inserter.adding(to: original) == original)
        }
    }

    @Test func sequencesAndOddlyFlaggedTransactionsAreNeitherParallelNorDDL() throws {
        var inserter = inserter()
        for original in [
            transaction(1, tables: [[8], Self.sequenceColumns]),
            transaction(2, flags: .allowParallel, tables: [Self.sequenceColumns], endsWithXID: false),
            transaction(3, flags: .allowParallel), transaction(3, flags: .ddl),
            transaction(3, flags: [.ddl, .allowParallel], statement: "CREATE TABLE t (id BIGINT)"),
            transaction(3, statement: "CREATE TABLE t (id BIGINT)"),
        ] {
            let sent = inserter.adding(to: original)
            #expect(try effect(of: sent).inserted.count == 1 && GTIDEvent(sent)?.flags == .transactional)
        }
        #expect(GTIDEvent(inserter.adding(to: transaction(4), isWhole: false))?.flags == .transactional)
    }

    @Test(arguments: [GTIDEvent.Flags.ddl, parallel]) func createTableSelectKeepsItsGTID(flags: GTIDEvent.Flags) throws
    {
        var inserter = inserter()
        let replacing = "CREATE OR REPLACE TABLE t (id INT)"
        for statement in ["CREATE TABLE t (id INT)", "CREATE TABLE IF NOT EXISTS t (id INT)", replacing] {
            let original = transaction(1, flags: flags, statement: statement)
            #expect(BinlogDDLStatement.isDDL(original))
            var sent = inserter.adding(to: original)
            let events = Array(AnyIterator { sent.readEvent() })
            #expect(events.prefix(5).map(\.header.type) == [.gtid, .query, .tableMap, .writeRowsV1, .query])
            #expect(events.compactMap { QueryEvent($0.bytes)?.text } == ["DO SLEEP(0.05)", replacing])

            let empty = inserter.adding(to: transaction(2, flags: flags, statement: statement, tables: []))
            #expect(BinlogDDLStatement(empty)?.text == statement && GTIDEvent(empty)?.gtid.sequence == 2)
        }
        #expect(CreateTableSelect(transaction(3, statement: "SAVEPOINT `a`")) == nil)
    }

    /// The GTIDs jump as in batches and renumberings, and DDL is among them.
    @Test(arguments: Fuzz.seeds(20)) func theTableKeepsTheNewestRowAndStaysSmall(_ seed: UInt64) throws {
        var random = SplitMix64(seed: seed)
        var inserter = inserter()
        var sequence: UInt64 = 0
        var generations: Set<UInt64> = []
        for _ in 0..<500 {
            var reconnected = self.inserter(at: sequence)
            sequence += random.below(50) == 0 ? 1_000_000 : 1 + random.below(1_000)
            let isDDL = random.below(5) == 0
            let original = transaction(sequence, flags: isDDL ? [.standalone, .ddl] : Self.parallel)
            let sent = inserter.adding(to: original)
            if isDDL { continue }
            let (inserted, pruned) = try effect(of: sent)
            #expect(try effect(of: reconnected.adding(to: original)).pruned.isEmpty == pruned.isEmpty)
            let current = PositionRowEvents.generation(of: sequence)
            generations.insert(current)
            generations.subtract(pruned)
            try #require(inserted == [sequence] && generations.contains(current))
            guard !pruned.isEmpty else { continue }
            try #require(generations.isSubset(of: [current - 1, current]) && GTIDEvent(sent)?.flags == .transactional)
        }
        #expect(generations.count < 10)
    }

    @Test func thePreambleCreatesMissingTablesAndRenewsAStaleRow() throws {
        var fresh = PositionRowInserter(Self.rows, stored: nil, held: position(9), firstGTID: Self.own, timestamp: 1)
        let preamble = fresh.begin(at: position(9))
        #expect(preamble.flatMap { DecodedBinlogTransaction($0).statements } == PositionRowEvents.definitions)
        #expect(preamble.map { GTIDEvent($0)?.gtid.sequence } == [50, 51, 52, 53])
        #expect(try effect(of: preamble[3]).inserted == [9] && fresh.endOfPreamble?.sequence == 53)
        #expect(fresh.begin(at: GTIDPosition([Self.own])) == Array(preamble.dropFirst()))

        var stale = PositionRowInserter(
            Self.rows, stored: position(5_000), held: position(50_000), firstGTID: Self.own, timestamp: 1)
        let renewals = try stale.begin(at: position(50_000)).map(effect)
        #expect(renewals.map(\.inserted) == [[50_000]] && renewals.map(\.pruned) == [[0, 1, 10]])
    }

    @Test(arguments: Fuzz.seeds(20)) func damagedEventsNeverTrap(_ seed: UInt64) {
        var random = SplitMix64(seed: seed)
        var inserter = inserter()
        let sent = Array(buffer: inserter.adding(to: transaction(9_000, tables: [[8], Self.sequenceColumns])))
        for _ in 0..<200 {
            var bytes = Array(sent.prefix(1 + Int(random.below(UInt64(sent.count)))))
            bytes[Int(random.below(UInt64(bytes.count)))] = UInt8(random.below(256))
            #expect(PositionRowEvents.removing(from: ByteBuffer(bytes: bytes)).readableBytes <= bytes.count)
            _ = inserter.adding(to: ByteBuffer(bytes: bytes))
        }
    }
}
