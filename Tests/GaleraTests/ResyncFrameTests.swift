import ClusterCore
import LabSupport
import MariaDBClient
import MariaDBWire
import NIOCore
import Testing

@testable import DataTransfer
@testable import Galera

@Suite struct ResyncFrameTests {
    private struct AnyKind: RawRepresentable { let rawValue: UInt8 }

    private static let table: TableName = TableName(schema: "a", name: "b")
    private static let format: DataTransferFraming<AnyKind> = DataTransferFraming(
        payloadBytesMax: 1_000, unreadable: "")
    private static let seven: [UInt8] = [0, 0, 0, 0, 0, 0, 0, 7]

    /// Each frame with its kind and its uncompressed payload.
    private static let pinned: [(frame: ResyncFrame, kind: UInt8, payload: [UInt8])] = [
        (
            .signature(ResyncTableSignature(name: table, layout: ["c"], definition: "d")), 97,
            json(#"{"name":{"schema":"a","name":"b"},"layout":["c"],"definition":"d"}"#)
        ),
        (
            .checksums(ResyncKeyRange(after: [[49]], through: [[50]]), [7]), 98,
            json(#"{"after":[[49]],"through":[[50]]}"#) + seven
        ),
        (
            .table(ResyncTableHeader(name: table, method: .patch, isInnoDB: true)), 100,
            json(#"{"name":{"schema":"a","name":"b"},"method":"patch","isInnoDB":true}"#)
        ),
        (.buckets(ResyncBuckets(), total: 7), 101, json(#"{"range":{},"count":1,"selected":[0]}"#) + seven),
        (.rows([ResyncRow(digest: 7, values: [nil, [], [9]])]), 102, seven + [0, 3, 0, 1, 2, 9]),
        (.insert([1]), 103, [1]), (.history([1]), 104, [1]), (.historyIsComplete, 105, []), (.end, 106, []),
        (.tableEnd(table), 107, json(#"{"schema":"a","name":"b"}"#)), (.resume(7), 108, json("7")),
        (
            .order(
                ResyncReadingOrder(
                    tables: [table], unchanged: [], origin: ResyncOrigin(position: GTIDState(), node: "n", history: "h")
                )),
            109,
            json(
                #"{"tables":[{"schema":"a","name":"b"}],"unchanged":[],"origin":{"position":"","node":"n","history":"h"}}"#
            )
        ),
        (.rangeCompared, 110, []), (.equalTable(table), 111, json(#"{"schema":"a","name":"b"}"#)),
    ]

    private static func json(_ text: String) -> [UInt8] { [UInt8(text.utf8.count)] + text.utf8 }

    private static func decode(_ kind: UInt8, _ payload: [UInt8]) throws -> ResyncFrame {
        try ResyncFrame(decoding: format.frame(AnyKind(rawValue: kind), payload, level: 1))
    }

    private static func damage(_ bytes: [UInt8], _ random: inout SplitMix64) -> [UInt8] {
        var bytes: [UInt8] = bytes + [0]
        bytes[Int.random(in: bytes.indices, using: &random)] = UInt8.random(in: 0...255, using: &random)
        return bytes.dropLast(Int.random(in: 0...2, using: &random))
    }

    /// Sites with different releases must understand each other.
    @Test func theBytesOfFramesDoNotChange() throws {
        for (frame, kind, payload) in Self.pinned {
            #expect(try Self.decode(kind, payload) == frame)
            #expect(try ResyncFrame(decoding: frame.encoded()) == frame)
        }
        #expect(try ResyncFrame(decoding: SiteCopyFrame.failed("no").encoded()) == .failed("no"))
    }

    @Test func aFullCopyIsNotTakenForADifference() throws {
        let copy: [UInt8] = try SiteCopyFrame.beginning(SiteCopyHeader(position: GTIDState(), bytes: 0)).encoded()
        #expect(throws: ResyncFrame.unreadable) { try ResyncFrame(decoding: copy) }
    }

    @Test func aDamagedFrameIsRefusedOrWellFormed() {
        for seed in Fuzz.seeds(5_000) {
            var random: SplitMix64 = SplitMix64(seed: seed)
            for (_, kind, payload) in Self.pinned {
                do {
                    let frame: ResyncFrame = try Self.decode(kind, Self.damage(payload, &random))
                    #expect(try ResyncFrame(decoding: frame.encoded()) == frame, "seed \(seed)")
                } catch { #expect(error as? DataTransferError == ResyncFrame.unreadable, "seed \(seed)") }
            }
        }
    }

    @Test func theHistoryIsReadInAnyPiecesAndDamageNeverTraps() throws {
        let columns: [RowImageColumnEncoder] = ["int", "varchar(9)", "decimal(4,1)"].map {
            .lossless(quotedName: "c", columnType: $0, octets: 9)
        }
        let encoder: RowEventEncoder = RowEventEncoder(table: Self.table, columns: columns, key: [0])
        let row: [UInt8] = try #require(encoder.image(of: ["1", "text", "2.5"].map { Array($0.utf8) }))
        let changes: [RowEventEncoder.Images] = [
            .init(before: nil, after: row), .init(before: row, after: row), .init(before: row, after: nil),
        ]
        let events: [UInt8] = Array(
            buffer: encoder.transaction(changes, as: GTID(domain: 1, server: 1, sequence: 1), at: 1))
        func scan(_ bytes: [UInt8], cutAt cut: Int) throws -> [[BinlogColumnValue]?] {
            var scanner: BinlogChangeScanner = BinlogChangeScanner()
            var rows: [[BinlogColumnValue]?] = []
            for piece in [bytes.prefix(cut), bytes.dropFirst(cut)] {
                try scanner.scan(ByteBuffer(bytes: piece)) { item, _ in
                    if case .row(let change) = item {
                        rows.append(encoder.images(of: change)?.after.map(encoder.values))
                    }
                }
            }
            return rows
        }
        let values: [BinlogColumnValue] = [
            .integer(signed: 1, unsigned: 1), .bytes(Array("text".utf8)), .decimal("2.5"),
        ]
        for cut in events.indices { #expect(try scan(events, cutAt: cut) == [values, values, nil]) }
        for seed in Fuzz.seeds(20_000) {
            var random: SplitMix64 = SplitMix64(seed: seed)
            do { _ = try scan(Self.damage(events, &random), cutAt: 0) } catch {
                #expect(error is BinlogDecodingError, "seed \(seed)")
            }
        }
    }
}
