import DataTransfer
import Foundation
import Platform
import Replication

/// An unlinked SQLite file for everything in a resynchronisation that grows with the data.
///
/// It has one user at a time.
final class ResyncScratchFile: @unchecked Sendable {
    private let database: SQLite
    private let directory: String

    private static let pageBytes: UInt64 = 4_096

    /// The file takes at most half of the free space, because the log is on the same disk.
    init(in directory: String) throws {
        let path: String = "\(directory)/resync-\(UUID()).scratch"
        let pagesMax: UInt64 = try DiskSpace(of: directory).availableBytes / 2 / Self.pageBytes + 1
        self.directory = directory
        database = try SQLite(path: path)
        defer { unlink(path) }
        // The transaction is never committed, so pages are written only when they leave the cache.
        try database.execute(
            """
            PRAGMA page_size = \(Self.pageBytes); PRAGMA max_page_count = \(pagesMax); PRAGMA cache_size = -8192;
            PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF; BEGIN;
            CREATE TABLE queues (name TEXT, item BLOB); CREATE INDEX queue_names ON queues (name)
            """)
    }

    @discardableResult
    func run(_ statement: String, _ values: SQLite.Value...) throws -> [[SQLite.Value]] { try run(statement, values) }

    /// Runs a statement, and returns whether it changed any row.
    func change(_ statement: String, _ values: SQLite.Value...) throws -> Bool {
        _ = try run(statement, values)
        return database.changedRows > 0
    }

    private func run(_ statement: String, _ values: [SQLite.Value]) throws -> [[SQLite.Value]] {
        do { return try database.run(statement, values) } catch {
            guard error.isDiskFull else { throw error }
            throw DataTransferError(
                "\(directory) has too little free space for the rows that differ; free disk space there")
        }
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
        try run("INSERT INTO queues VALUES (?, ?)", .text(queue), .bytes(item))
    }

    func forEach(in queue: String, _ body: ([UInt8]) throws -> Void) throws {
        try forEach("item", "FROM queues WHERE name = ?", .text(queue)) { try body($0[0].bytes ?? []) }
    }

    func removeAll(in queue: String) throws { try run("DELETE FROM queues WHERE name = ?", .text(queue)) }
}
