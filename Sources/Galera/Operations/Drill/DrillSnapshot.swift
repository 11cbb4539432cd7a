import ClusterCore
import Config
import DataTransfer
import Foundation
import MariaDBClient
import Platform

/// A site's definitions and rows from before a drill, in the form in which a resynchronisation compares them. Blocks.
///
/// Each key range of a table is a `checksums` frame, followed by `rows` frames and an `end` frame. The last record
/// of the file is an index.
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

    private let file: RowFile
    let catalog: ResyncCatalog
    let tables: [Table]

    private static let frameBytes: Int = 256 << 10

    /// Reads all of a fenced node into a new file. That takes at most half of the free space, because the log is on the
    /// same disk.
    static func save(_ reader: SiteCopyReader, to path: String, keys: KeyRing) throws {
        defer { reader.close() }
        let file: RowFile = try RowFile(creating: path, key: keys.logKey())
        let bytesMax: UInt64 = try DiskSpace(of: path).availableBytes / 2
        func append(_ frame: ResyncFrame) throws {
            try file.append(frame.encoded()[...])
            if file.end <= bytesMax { return }
            throw DataTransferError(
                "the snapshot needs more than half of the free space of \(DurableFile.parent(of: path)); free disk space there"
            )
        }
        var index: Index = Index(catalog: try ResyncCatalog(reader), tables: [])
        try reader.forEachTable { entry, _, session in
            let (table, start): (ResyncTable, UInt64) = (try ResyncTable(entry.tableName, session), file.end)
            try table.forEachRange(session) { range, checksums in
                try append(.checksums(range, checksums))
                var (rows, bytes): ([ResyncRow], Int) = ([], 0)
                try table.forEachRow(in: range, withBucketOf: checksums.count, session) { row in
                    rows.append(row)
                    bytes += row.values.reduce(0) { $0 + 8 + ($1?.count ?? 0) }
                    guard bytes >= frameBytes else { return }
                    try append(.rows(rows))
                    (rows, bytes) = ([], 0)
                }
                if !rows.isEmpty { try append(.rows(rows)) }
                try append(.end)
            }
            index.tables.append(Table(name: table.name, records: start..<file.end))
        }
        try file.finish(with: Array(JSONEncoder().encode(index)))
    }

    init(at path: String, keys: KeyRing) throws {
        file = try RowFile(opening: path, keys: keys.all)
        let index: Index
        do { index = try JSONDecoder().decode(Index.self, from: Data(file.readLast())) } catch is DecodingError {
            throw file.damage
        }
        catalog = index.catalog
        tables = index.tables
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
        var position: UInt64 = table.records.lowerBound
        while position < table.records.upperBound {
            guard case .checksums(let range, let checksums) = try ResyncFrame(decoding: file.read(at: &position)) else {
                throw file.damage
            }
            let wanted: Set<[UInt8]?> = Set(try select(range, checksums).map { Array("\($0)".utf8) })
            while case let record = try file.read(at: &position), record != end {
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
