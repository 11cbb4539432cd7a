import ClusterCore
import Config
import DataTransfer
import Foundation

/// A site's definitions and rows from before a drill, in the form in which a resynchronisation compares them. Blocks.
///
/// It is a folder with an index and several numbered parts, each a ``RowFile``. Each key range of a table is a
/// `checksums` frame, followed by `rows` frames and an `end` frame. Earlier releases write a single file, whose last
/// record is the index.
struct DrillSnapshot {
    /// Consecutive records of one part.
    struct Extent: Codable {
        var part: Int
        /// The offsets of the first record, and of the record after the last.
        var records: Range<UInt64>
    }

    struct Table: Codable {
        var name: TableName
        /// In the order of the table's keys.
        var extents: [Extent]?
        /// The table's place in the single file of an earlier release.
        var records: Range<UInt64>?

        var allExtents: [Extent] { extents ?? records.map { [Extent(part: 0, records: $0)] } ?? [] }
    }

    struct Index: Codable {
        var catalog: ResyncCatalog
        var tables: [Table]
    }

    private var parts: [Int: RowFile] = [:]
    let catalog: ResyncCatalog
    let tables: [Table]

    static let indexName: String = "index"

    init(at path: String, keys: KeyRing) throws {
        let isFolder: Bool = (try? FileManager.default.contentsOfDirectory(atPath: path)) != nil
        let file: RowFile = try RowFile(opening: isFolder ? "\(path)/\(Self.indexName)" : path, keys: keys.all)
        let index: Index
        do { index = try JSONDecoder().decode(Index.self, from: Data(file.readLast())) } catch is DecodingError {
            throw file.damage
        }
        catalog = index.catalog
        tables = index.tables
        for number in Set(tables.flatMap(\.allExtents).map(\.part)) {
            parts[number] = isFolder ? try RowFile(opening: "\(path)/\(number)", keys: keys.all) : file
        }
    }

    /// Reads a table range by range.
    ///
    /// - Parameters:
    ///   - select: Gets a range with the checksums of its buckets, and returns the buckets whose rows are wanted.
    ///   - take: Gets those rows, in groups.
    func read(
        _ table: Table, select: (ResyncKeyRange, [Int64]) throws -> [Int], take: ([ResyncRow]) throws -> Void
    ) throws {
        for extent in table.allExtents {
            guard let file = parts[extent.part] else { preconditionFailure("part \(extent.part) was not opened") }
            try read(extent.records, of: file, select: select, take: take)
        }
    }

    private func read(
        _ records: Range<UInt64>, of file: RowFile, select: (ResyncKeyRange, [Int64]) throws -> [Int],
        take: ([ResyncRow]) throws -> Void
    ) throws {
        let end: [UInt8] = try ResyncFrame.end.encoded()
        var position: UInt64 = records.lowerBound
        while position < records.upperBound {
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
