import DataTransfer
import Foundation
import Platform
import Replication

/// Temporary storage for everything in a resynchronisation that grows with the data.
///
/// Rows, keys and statements are in a ``RowFile``. An unlinked SQLite file indexes them, and is not encrypted, so it
/// holds only table names, the positions of records, and hashes whose key exists only in memory. It has one user at a
/// time.
final class ResyncScratchFile: @unchecked Sendable {
    private let records: RowFile
    private let database: SQLite
    private let directory: String
    /// Both files together take at most half of the free space, because the log is on the same disk.
    private let bytesMax: UInt64
    /// The size to which ``records`` may grow before the free space is divided again.
    private var reservedBytes: UInt64 = 0

    private static let pageBytes: UInt64 = 4_096
    private static let reserveStepBytes: UInt64 = 1 << 20

    init(in directory: String) throws {
        let path: String = "\(directory)/resync-\(UUID()).scratch"
        self.directory = directory
        bytesMax = try DiskSpace(of: directory).availableBytes / 2
        records = try RowFile(temporaryIn: directory)
        try DurableFile.write([], to: path)
        defer { unlink(path) }
        database = try SQLite(path: path)
        // The transaction is never committed, so pages are written only when they leave the cache.
        try database.execute(
            """
            PRAGMA page_size = \(Self.pageBytes); PRAGMA cache_size = -8192;
            PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF; BEGIN;
            CREATE TABLE queues (name TEXT, item INTEGER); CREATE INDEX queue_names ON queues (name)
            """)
        try reserve(0)
    }

    // MARK: Records

    /// - Returns: A value for the index, which ``load(_:)`` takes.
    func store(_ record: [UInt8]) throws -> SQLite.Value {
        if records.end + UInt64(record.count) > reservedBytes { try reserve(record.count) }
        return .integer(Int64(try records.append(record[...])))
    }

    /// Returns nil for NULL.
    func load(_ reference: SQLite.Value) throws -> [UInt8]? {
        guard var position = reference.integer.map({ UInt64($0) }) else { return nil }
        return try records.read(at: &position)
    }

    /// Makes room for a record, and limits the index to the remaining space.
    private func reserve(_ bytes: Int) throws {
        reservedBytes = records.end + UInt64(bytes) + Self.reserveStepBytes
        let pagesMax: Int64 = max(1, (Int64(bytesMax) - Int64(reservedBytes)) / Int64(Self.pageBytes))
        // SQLite answers with a higher limit if it has more pages already.
        guard try run("PRAGMA max_page_count = \(pagesMax)")[0][0].integer ?? 0 <= pagesMax else { throw full }
    }

    private var full: DataTransferError {
        DataTransferError("\(directory) has too little free space for the rows that differ; free disk space there")
    }

    // MARK: The index

    @discardableResult
    func run(_ statement: String, _ values: SQLite.Value...) throws -> [[SQLite.Value]] { try run(statement, values) }

    /// Runs a statement, and returns whether it changed any row.
    func change(_ statement: String, _ values: SQLite.Value...) throws -> Bool {
        _ = try run(statement, values)
        return database.changedRows > 0
    }

    private func run(_ statement: String, _ values: [SQLite.Value]) throws -> [[SQLite.Value]] {
        precondition(values.allSatisfy { $0.bytes == nil }, "the index is not encrypted: \(statement)")
        do { return try database.run(statement, values) } catch { throw error.isDiskFull ? full : error }
    }

    /// Passes rows to `body` in the order of insertion, with only one in memory.
    ///
    /// - Parameter source: A FROM clause, and a WHERE clause with one placeholder for `value`.
    func forEach(_ columns: String, _ source: String, _ value: SQLite.Value, _ body: ([SQLite.Value]) throws -> Void)
        throws
    {
        let query: String = "SELECT \(columns), rowid \(source) AND rowid > ? ORDER BY rowid LIMIT 1"
        var last: SQLite.Value = .integer(0)
        while let row = try run(query, value, last).first {
            last = row[row.count - 1]
            try body(row)
        }
    }

    // MARK: Queues

    func append(_ item: [UInt8], to queue: String) throws {
        try run("INSERT INTO queues VALUES (?, ?)", .text(queue), store(item))
    }

    func forEach(in queue: String, _ body: ([UInt8]) throws -> Void) throws {
        try forEach("item", "FROM queues WHERE name = ?", .text(queue)) { try body(load($0[0]) ?? []) }
    }

    func removeAll(in queue: String) throws { try run("DELETE FROM queues WHERE name = ?", .text(queue)) }
}
