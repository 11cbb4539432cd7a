import ClusterCore
import Config
import DataTransfer
import MariaDBClient

/// A site's definitions and rows from before a drill, in the form in which a resynchronisation compares them. Blocks.
///
/// Each key range of a table is a `checksums` frame, followed by `rows` frames and an `end` frame.
struct DrillSnapshot {
    struct Table: Codable {
        var name: TableName
        /// The offsets of the table's first record, and of the record after its last.
        var records: Range<UInt64>
    }

    private struct Index: Codable {
        var catalog: ResyncCatalog
        var tables: [Table]
    }

    private let file: DrillSnapshotFile
    let catalog: ResyncCatalog
    let tables: [Table]

    private static let frameBytes: Int = 256 << 10

    /// Reads all of a fenced node into a new file.
    static func save(_ reader: SiteCopyReader, to path: String, keys: KeyRing) throws {
        defer { reader.close() }
        let file: DrillSnapshotFile = try DrillSnapshotFile(creating: path, keys: keys)
        var index: Index = Index(catalog: try ResyncCatalog(reader), tables: [])
        try reader.forEachTable { entry, _, session in
            let (table, start): (ResyncTable, UInt64) = (try ResyncTable(entry.tableName, session), file.offset)
            try table.forEachRange(session) { range, checksums in
                try file.append(ResyncFrame.checksums(range, checksums).encoded())
                var (rows, bytes): ([ResyncRow], Int) = ([], 0)
                try table.forEachRow(in: range, withBucketOf: checksums.count, session) { row in
                    rows.append(row)
                    bytes += row.values.reduce(0) { $0 + 8 + ($1?.count ?? 0) }
                    guard bytes >= frameBytes else { return }
                    try file.append(ResyncFrame.rows(rows).encoded())
                    (rows, bytes) = ([], 0)
                }
                if !rows.isEmpty { try file.append(ResyncFrame.rows(rows).encoded()) }
                try file.append(ResyncFrame.end.encoded())
            }
            index.tables.append(Table(name: table.name, records: start..<file.offset))
        }
        try file.finish(index: index)
    }

    init(at path: String, keys: KeyRing) throws {
        file = try DrillSnapshotFile(opening: path, keys: keys)
        let index: Index = try file.readIndex()
        (catalog, tables) = (index.catalog, index.tables)
    }

    /// Reads a table range by range.
    ///
    /// - Parameters:
    ///   - select: Gets a range with the checksums of its buckets, and returns the buckets whose rows are wanted.
    ///   - take: Gets those rows, in groups.
    func read(
        _ table: Table, select: (ResyncKeyRange, [Int64]) throws -> [Int], take: ([ResyncRow]) throws -> Void
    ) throws {
        let end: [UInt8] = try ResyncFrame.end.encoded()
        file.offset = table.records.lowerBound
        while file.offset < table.records.upperBound {
            guard case .checksums(let range, let checksums) = try ResyncFrame(decoding: file.next()) else {
                throw file.damage
            }
            let wanted: Set<[UInt8]?> = Set(try select(range, checksums).map { Array("\($0)".utf8) })
            while case let record = try file.next(), record != end {
                if wanted.isEmpty { continue }
                guard case .rows(let rows) = try ResyncFrame(decoding: record) else { throw file.damage }
                try take(
                    rows.filter { wanted.contains($0.values.last ?? nil) }.map {
                        ResyncRow(digest: $0.digest, values: $0.values.dropLast())
                    })
            }
        }
    }
}
