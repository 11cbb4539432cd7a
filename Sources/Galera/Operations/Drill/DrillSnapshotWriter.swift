import ClusterCore
import Config
import DataTransfer
import Foundation
import MariaDBClient
import Platform
import Synchronization

/// Saves a fenced node as a ``DrillSnapshot``, in several sessions that each write a file of their own.
///
/// It records the finished tables now and then. After a restart of the agent, it keeps them if the node has not changed.
final class DrillSnapshotWriter: Sendable {
    private struct Checkpoint: Codable {
        var site: FencedSiteVersion
        var tables: [DrillSnapshot.Table] = []
    }

    private enum Work: Sendable {
        case table(SiteDefinitions.CreatedTable)
        case slice(ResyncTableSlice, SiteDefinitions.CreatedTable)
    }

    private struct State {
        var checkpoint: Checkpoint
        /// The extents of the unfinished tables, by the numbers of their slices.
        var extents: [TableName: [Int: DrillSnapshot.Extent]] = [:]
        var savedBytes: UInt64 = 0
        /// The size of the finished tables that the checkpoint on disk lacks.
        var unrecordedBytes: UInt64 = 0
    }

    private let reader: SiteCopyReader
    private let folder: String
    private let keys: KeyRing
    /// A file for each session.
    private let parts: [(number: Int, file: RowFile)]
    private let tables: [SiteDefinitions.CreatedTable]
    /// All files together take at most half of the free space, because the log is on the same disk.
    private let bytesMax: UInt64
    private let queue: ParallelQueue<Work> = ParallelQueue()
    private let state: Mutex<State>
    /// The estimated size of the tables that this attempt has to read.
    let totalBytes: UInt64

    private static let frameBytes: Int = 256 << 10
    private static let checkpointsMax: UInt64 = 50

    /// - Parameter site: The node's version, from before `reader` was opened.
    init(_ reader: SiteCopyReader, at site: FencedSiteVersion, to folder: String, keys: KeyRing) throws {
        self.reader = reader
        self.folder = folder
        self.keys = keys
        var checkpoint: Checkpoint = Checkpoint(site: site)
        if let saved = try? Self.readCheckpoint(in: folder, keys: keys), saved.site == site {
            checkpoint = saved
        } else {
            try DurableFile.remove(folder)
            try DurableFile.makeDirectory(folder)
        }
        // An earlier file is never written again, because that would repeat its nonces.
        let kept: Set<Int> = Set(checkpoint.tables.flatMap(\.allExtents).map(\.part))
        let earlier: [Int] = try FileManager.default.contentsOfDirectory(atPath: folder).compactMap { Int($0) }
        for number in earlier where !kept.contains(number) { try DurableFile.remove("\(folder)/\(number)") }
        let (keptBytes, freeBytes): (UInt64, UInt64) = (
            DirectorySize.bytes(of: folder), try DiskSpace(of: folder).availableBytes
        )
        bytesMax = (freeBytes - min(freeBytes, keptBytes)) / 2
        parts = try reader.snapshots.indices.map { session in
            let number: Int = (kept.max() ?? 0) + 1 + session
            return (number, try RowFile(creating: "\(folder)/\(number)", key: keys.logKey()))
        }
        let finished: Set<TableName> = Set(checkpoint.tables.map(\.name))
        tables = reader.tablesInReadingOrder.filter { !finished.contains($0.entry.tableName) }
        totalBytes = tables.reduce(0) { $0 + $1.entry.bytes }
        state = Mutex(State(checkpoint: checkpoint))
    }

    var savedBytes: UInt64 { state.withLock { $0.savedBytes } }

    /// Returns when the whole snapshot is on disk, and closes the reader. Blocks.
    func run() throws {
        defer { reader.close() }
        let catalog: ResyncCatalog = try ResyncCatalog(reader)
        queue.append(tables.map(Work.table))
        queue.complete()
        try queue.run(workers: parts.count, interrupt: { [reader] in reader.interrupt() }) { [self] work, worker in
            switch work {
            case .table(let table): try split(table, reader.snapshots[worker])
            case .slice(let slice, let table): try save(slice, of: table, by: worker)
            }
        }
        let saved: [DrillSnapshot.Table] = state.withLock { $0.checkpoint.tables }
        try publish(DrillSnapshot.Index(catalog: catalog, tables: saved), as: DrillSnapshot.indexName)
    }

    private func split(_ created: SiteDefinitions.CreatedTable, _ session: SQLSession) throws {
        try reader.read(created, in: session, isLastRead: false) {
            let table: ResyncTable = try ResyncTable(created.entry.tableName, session)
            queue.prepend(
                try ResyncTableSlice.all(of: table, bytes: created.entry.bytes, session).map { .slice($0, created) })
        }
    }

    private func save(_ slice: ResyncTableSlice, of created: SiteDefinitions.CreatedTable, by worker: Int) throws {
        let (session, file): (SQLSession, RowFile) = (reader.snapshots[worker], parts[worker].file)
        let start: UInt64 = file.end
        try reader.read(created, in: session, isLastRead: false) { try write(slice, session, to: file) }
        let extent: DrillSnapshot.Extent = DrillSnapshot.Extent(part: parts[worker].number, records: start..<file.end)
        let name: TableName = slice.table.name
        state.withLock { state in
            state.extents[name, default: [:]][slice.number] = extent
            state.savedBytes += slice.bytes
        }
        guard slice.finish() else { return }
        try reader.read(created, in: session) {}
        try state.withLock { state in
            let extents: [Int: DrillSnapshot.Extent] = state.extents.removeValue(forKey: name) ?? [:]
            state.checkpoint.tables.append(
                DrillSnapshot.Table(name: name, extents: extents.sorted { $0.key < $1.key }.map(\.value)))
            state.unrecordedBytes += created.entry.bytes
            guard state.unrecordedBytes >= totalBytes / Self.checkpointsMax else { return }
            try publish(state.checkpoint, as: Self.checkpointName)
            state.unrecordedBytes = 0
        }
    }

    private func write(_ slice: ResyncTableSlice, _ session: SQLSession, to file: RowFile) throws {
        func append(_ frame: ResyncFrame) throws {
            try file.append(frame.encoded()[...])
            if parts.reduce(0, { $0 + $1.file.end }) <= bytesMax { return }
            throw DataTransferError(
                "the snapshot needs more than half of the free space of \(DurableFile.parent(of: folder)); free disk space there"
            )
        }
        try slice.table.forEachRange(in: slice.keys, session) { range, checksums in
            try append(.checksums(range, checksums))
            var (rows, bytes): ([ResyncRow], Int) = ([], 0)
            try slice.table.forEachRow(in: range, withBucketOf: checksums.count, session) { row in
                rows.append(row)
                bytes += row.values.reduce(0) { $0 + 8 + ($1?.count ?? 0) }
                guard bytes >= Self.frameBytes else { return }
                try append(.rows(rows))
                (rows, bytes) = ([], 0)
            }
            if !rows.isEmpty { try append(.rows(rows)) }
            try append(.end)
        }
    }

    // MARK: The checkpoint and the index

    private static let checkpointName: String = "checkpoint"

    private static func readCheckpoint(in folder: String, keys: KeyRing) throws -> Checkpoint {
        let file: RowFile = try RowFile(opening: "\(folder)/\(checkpointName)", keys: keys.all)
        return try JSONDecoder().decode(Checkpoint.self, from: Data(file.readLast()))
    }

    /// Replaces a file that refers to rows, after those are on disk.
    private func publish(_ value: some Encodable, as name: String) throws {
        for part in parts { try part.file.sync() }
        let draft: String = "\(folder)/draft"
        try RowFile(creating: draft, key: keys.logKey()).finish(with: Array(JSONEncoder().encode(value)))
        try DurableFile.publish(draft, as: "\(folder)/\(name)")
    }
}
