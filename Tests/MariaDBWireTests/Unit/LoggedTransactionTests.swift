import ClusterCore
import LabSupport
import NIOCore
import Testing

@testable import MariaDBWire

/// `OrphanApplierTests` decodes what a real server logs, in all column types.
@Suite struct LoggedTransactionTests {
    private typealias Event = (type: BinlogEventType, body: [UInt8])

    private static let tableID: [UInt8] = [7, 0, 0, 0, 0, 0, 1, 0]
    private static let begin: Event = (.gtid, [5, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 4, 0, 0, 0, 0, 0, 0])
    private static let commit: Event = (.xid, [0, 0, 0, 0, 0, 0, 0, 0])

    private static func map(_ types: [UInt8], metadata: [UInt8]) -> Event {
        let names: [UInt8] = [1, 0x64, 0, 1, 0x74, 0]
        let parts = [tableID, names, [UInt8(types.count)], types, [UInt8(metadata.count)], metadata, [0]]
        return (.tableMap, parts.flatMap { $0 })
    }

    /// `UPDATE d.t SET n = -2, s = NULL` of the row (1, 'ab').
    private static let update: [Event] = [
        begin, map([3, 15], metadata: [10, 0]),
        (.updateRowsV1, tableID + [2, 3, 3, 0, 1, 0, 0, 0, 2, 0x61, 0x62, 2, 0xFE, 0xFF, 0xFF, 0xFF]), commit,
    ]

    private static func bytes(_ events: [Event]) -> ByteBuffer {
        var bytes = ByteBuffer()
        for event in events {
            bytes.writeImmutableBuffer(
                ArtificialBinlogEvents(serverID: 9, serverVersion: "").event(event.type, flags: 0) {
                    $0.writeBytes(event.body)
                })
        }
        return bytes
    }

    @Test func aChangeIsDecodedInvertedAndEncoded() throws {
        let transaction = DecodedBinlogTransaction(Self.bytes(Self.update))
        #expect(transaction.gtid == GTID("1-9-5") && transaction.problem == nil)
        let change = try #require(transaction.changes.first)
        #expect(change.before == [.integer(signed: 1, unsigned: 1), .bytes([0x61, 0x62])])
        #expect(change.after == [.integer(signed: -2, unsigned: 0xFFFF_FFFE), .null])

        var undo = Self.bytes([Self.begin])
        undo.writeImmutableBuffer(change.inverse.events(serverID: 3))
        undo.writeImmutableBuffer(Self.bytes([Self.commit]))
        let inverse = DecodedBinlogTransaction(undo)
        #expect(inverse.changes.first?.before == change.after && inverse.changes.first?.after == change.before)
        #expect(inverse.digest != transaction.digest)
    }

    @Test func whatCannotBeDecodedIsReported() {
        func problem(_ events: [Event]) -> String { DecodedBinlogTransaction(Self.bytes(events)).problem ?? "" }
        #expect(problem(Self.update.dropLast()).contains("incomplete"))
        #expect(problem([Self.begin, Self.update[2], Self.commit]).contains("table map"))
        #expect(problem([Self.begin, Self.map([12], metadata: []), Self.commit]).contains("10.0 or earlier"))
        #expect(problem([Self.begin, (.partialRows, [0]), Self.commit]).contains("type 172"))
        #expect(problem([Self.begin, (.xaPrepare, [0])]).contains("XA"))
        #expect(problem([(.incident, [0])]).contains("outside"))
        var damaged = Self.bytes(Self.update)
        damaged.setInteger(UInt8(0x55), at: 70)
        #expect(DecodedBinlogTransaction(damaged).problem?.contains("checksum") == true)
    }

    @Test(arguments: [1, 7, 1_000]) func aStreamIsSplitWhereverItWasCut(pieceBytes: Int) throws {
        let pieces: [[Event]] = [Self.update, [(.incident, [0])], Self.update.dropLast(), Self.update, [Self.begin]]
        var stream = Self.bytes([(.rotate, [0])] + pieces.flatMap { $0 })
        var (splitter, found) = (BinlogTransactionSplitter(), [ByteBuffer]())
        while stream.readableBytes > 0, let piece = stream.readSlice(length: min(pieceBytes, stream.readableBytes)) {
            found += try splitter.append(piece)
        }
        if let rest = splitter.finish() { found.append(rest) }
        #expect(found == pieces.map(Self.bytes))
    }

    @Test func timestampsAreInUTC() {
        #expect(TableMapColumn.utc(1) == "1970-01-01 00:00:01")
        #expect(TableMapColumn.utc(951_868_799) == "2000-02-29 23:59:59")
        #expect(TableMapColumn.utc(4_294_967_295) == "2106-02-07 06:28:15")
    }

    @Test func randomColumnsNeverTrap() {
        let types: [UInt8] = [1, 2, 3, 4, 5, 8, 9, 10, 13, 14, 15, 16, 17, 18, 19, 246, 247, 248, 252, 254, 255]
        var random = SplitMix64(seed: 1)
        var decoded = 0
        for _ in 0..<Fuzz.rounds(100_000) {
            var metadata = random.bytes(2, mask: [0x07, 0x3F, 0xFF][Int(random.below(3))])[...]
            let type = types[Int(random.below(UInt64(types.count)))]
            var row = ByteBuffer(bytes: random.bytes(40))
            guard let column = try? TableMapColumn(type: type, metadata: &metadata),
                let field = column.readBytes(from: &row)
            else { continue }
            _ = column.value(of: field)
            decoded += 1
        }
        #expect(decoded > 0)
    }

    /// The checksums are right, so that the damage reaches the decoder.
    @Test func damagedEventsNeverTrap() {
        var random = SplitMix64(seed: 2)
        let rowTypes: [UInt8] = [2, 19, 23, 24, 25, 30, 31, 32, 162, 166, 167, 169, 171]
        for _ in 0..<Fuzz.rounds(30_000) {
            var events = Self.update
            for _ in 0...random.below(3) {
                let index = Int(random.below(4))
                let place = Int(random.below(UInt64(events[index].body.count + 1)))
                switch random.below(4) {
                case 0: events[index].type = BinlogEventType(rawValue: rowTypes[Int(random.below(13))])
                case 1: events[index].body.removeSubrange(place...)
                case 2: events[index].body.insert(contentsOf: random.bytes(3), at: place)
                default: if place > 0 { events[index].body[place - 1] = random.bytes(1)[0] }
                }
            }
            var stream = Self.bytes(events)
            if random.below(8) == 0 { stream.setInteger(random.bytes(1)[0], at: Int(random.below(80))) }
            var splitter = BinlogTransactionSplitter()
            let pieces = (try? splitter.append(stream)) ?? []
            for piece in pieces + [splitter.finish() ?? stream] {
                let transaction = DecodedBinlogTransaction(piece)
                _ = transaction.digest
                for change in transaction.changes { _ = (change.before, change.after, change.events(serverID: 1)) }
            }
        }
    }
}
