import APIModel
import ClusterCore
import DataTransfer
import Foundation
import MariaDBClient
import Platform

/// The replicated one-row table that holds an import's state, so that a new leader can resume it.
enum ImportStateTable {
    struct State: Sendable, Equatable {
        var record: ImportJobRecord
        /// The source's GTID position that the cluster has applied.
        var position = GTIDPosition()
        /// A DDL statement that was started, and may or may not have completed.
        var unfinished: GTID?
        /// The source's GTID position when the initial copy ended.
        var copyEnd = GTIDPosition()
        /// Messages about objects that could not be imported.
        var notes: [String] = []
    }

    private static let name: SQL = "mysql.wolfscale_import"

    /// - Returns: nil if there was never an import, or it was aborted.
    static func load(_ session: SQLSession) throws(SQLError) -> State? {
        let query: SQL = "SELECT record, position, unfinished, copy_end, notes FROM \(name) WHERE id = 1"
        guard let row = try session.rowsIfTableExists(query)?.first, let text = row[0] else { return nil }
        do {
            let record = try JSONDecoder().decode(ImportJobRecord.self, from: Data(text.utf8))
            var state = State(record: record)
            state.position = GTIDPosition(row[1] ?? "") ?? GTIDPosition()
            state.unfinished = GTID(row[2] ?? "")
            state.copyEnd = GTIDPosition(row[3] ?? "") ?? GTIDPosition()
            state.notes = (row[4] ?? "").split(separator: "\n").map(String.init)
            return state
        } catch {
            throw SQLError(
                kind: .client,
                message: """
                    \(name) was not written by this release: \(error). Run the release that started the import on all \
                    members
                    """)
        }
    }

    private static func text(_ record: ImportJobRecord) throws(SQLError) -> String {
        do { return String(decoding: try JSONEncoder().encode(record), as: UTF8.self) } catch {
            throw SQLError(kind: .client, message: "\(error)")
        }
    }

    /// Updates the import's record without changing its position.
    static func update(_ record: ImportJobRecord, _ session: SQLSession) throws(SQLError) {
        _ = try session.execute("UPDATE \(name) SET record = ? WHERE id = 1", [.string(try text(record))])
    }

    static func save(_ state: State, _ session: SQLSession) throws(SQLError) {
        try session.query(
            """
            CREATE TABLE IF NOT EXISTS \(name) (id TINYINT PRIMARY KEY, record TEXT NOT NULL, position TEXT NOT NULL, \
            unfinished VARCHAR(50), copy_end TEXT NOT NULL, notes MEDIUMTEXT NOT NULL) ENGINE=InnoDB CHARACTER SET utf8mb4
            """)
        _ = try session.execute(
            "REPLACE INTO \(name) VALUES (1, ?, ?, ?, ?, ?)",
            [
                .string(try text(state.record)), .string("\(state.position)"),
                state.unfinished.map { .string("\($0)") } ?? .null,
                .string("\(state.copyEnd)"), .string(Self.text(state.notes)),
            ])
    }

    private static func text(_ notes: [String]) -> String {
        notes.map { $0.replacing("\n", with: " ") }.joined(separator: "\n")
    }

    static func update(_ notes: [String], _ session: SQLSession) throws(SQLError) {
        _ = try session.execute("UPDATE \(name) SET notes = ? WHERE id = 1", [.string(text(notes))])
    }

    /// Throws if the server is read-only. An account with all privileges could otherwise write to a replica.
    static func requireLeader(_ session: SQLSession) throws(SQLError) {
        guard try session.query("SELECT \(SQLSession.isReadOnly)").scalar == "0" else {
            throw SQLError(kind: .server, errno: 1290, message: "the server is read-only")
        }
    }

    static func delete(_ session: SQLSession) throws(SQLError) {
        try session.query("DROP TABLE IF EXISTS \(name)")
    }

    static func update(position: GTIDPosition, _ session: SQLSession) throws(SQLError) {
        try session.query("UPDATE \(name) SET position = \(value: position), unfinished = NULL WHERE id = 1")
    }

    static func update(unfinished gtid: GTID, _ session: SQLSession) throws(SQLError) {
        // The statements of the source may have switched autocommit off.
        try session.query("START TRANSACTION")
        try session.query("UPDATE \(name) SET unfinished = \(value: gtid) WHERE id = 1")
        try session.query("COMMIT")
    }
}

/// The stored settings and phase of an import.
struct ImportJobRecord: Codable, Sendable, Equatable {
    var phase = ImportStatus.Phase.copying
    /// The databases that the import creates, and drops if it is aborted.
    var databases: [String] = []
    var source: ImportSourceServer
    /// Whether `wolfscale import finish` has requested the cutover.
    var wantsFinish = false
    /// Whether the cutover skips the comparison of rows.
    var skipsComparison = false
    /// Whether the import has made the source read-only, which it must undo if the cutover fails.
    var hasClosedSource = false
    /// Whether the cutover stopped the source's event scheduler. Nil in a record of an earlier release.
    var hasStoppedEvents: Bool?
    /// Why the last requested cutover failed.
    var failure: String?
}
