import CSQLite

/// A connection to an SQLite file, for one thread at a time.
package final class SQLite {
    package enum Value: Hashable, Sendable {
        case null
        case integer(Int64)
        case text(String)
        case bytes([UInt8])

        package var integer: Int64? { if case .integer(let value) = self { value } else { nil } }
        var text: String? { if case .text(let value) = self { value } else { nil } }
        package var bytes: [UInt8]? { if case .bytes(let value) = self { value } else { nil } }
    }

    package struct Failure: Error, Hashable {
        /// SQLite's extended result code.
        var code: Int32
        var message: String

        var isNoDatabase: Bool { code & 0xFF == SQLITE_NOTADB }
        var isCorruption: Bool { code & 0xFF == SQLITE_CORRUPT }
        package var isDiskFull: Bool { code & 0xFF == SQLITE_FULL }
    }

    private var handle: OpaquePointer?

    /// Opens the SQLite file, creating it if necessary.
    package init(path: String) throws(Failure) {
        let code = sqlite3_open_v2(path, &handle, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE, nil)
        guard code == SQLITE_OK else {
            defer { sqlite3_close_v2(handle) }
            throw failure(code)
        }
        sqlite3_extended_result_codes(handle, 1)
        sqlite3_busy_timeout(handle, 5_000)
    }

    deinit { sqlite3_close_v2(handle) }

    /// How many rows the last statement has changed.
    package var changedRows: Int { Int(sqlite3_changes(handle)) }

    /// Executes statements that return nothing.
    package func execute(_ script: String) throws(Failure) {
        let code = sqlite3_exec(handle, script, nil, nil, nil)
        guard code == SQLITE_OK else { throw failure(code) }
    }

    /// Executes one statement, binding `values` to its `?` placeholders.
    @discardableResult
    package func run(_ sql: String, _ values: [Value] = []) throws(Failure) -> [[Value]] {
        var statement: OpaquePointer?
        let code = sqlite3_prepare_v2(handle, sql, -1, &statement, nil)
        guard code == SQLITE_OK else { throw failure(code) }
        defer { sqlite3_finalize(statement) }
        for (index, value) in values.enumerated() {
            let code = Self.bind(value, to: Int32(index + 1), of: statement)
            guard code == SQLITE_OK else { throw failure(code) }
        }
        var rows: [[Value]] = []
        while true {
            switch sqlite3_step(statement) {
            case SQLITE_ROW: rows.append((0..<sqlite3_column_count(statement)).map { Self.column($0, of: statement) })
            case SQLITE_DONE: return rows
            case let code: throw failure(code)
            }
        }
    }

    /// Runs `body` in a transaction, and rolls back if it throws.
    func transaction(_ body: () throws -> Void) throws {
        try execute("BEGIN IMMEDIATE")
        do {
            try body()
            try execute("COMMIT")
        } catch {
            // After some errors SQLite has already rolled back automatically.
            if sqlite3_get_autocommit(handle) == 0 { try execute("ROLLBACK") }
            throw error
        }
    }

    private func failure(_ code: Int32) -> Failure {
        let extended = sqlite3_extended_errcode(handle)
        return Failure(
            code: extended == SQLITE_OK ? code : extended, message: String(cString: sqlite3_errmsg(handle)))
    }

    private static func bind(_ value: Value, to index: Int32, of statement: OpaquePointer?) -> Int32 {
        let copied = wolfscale_sqlite_transient()
        return switch value {
        case .null: sqlite3_bind_null(statement, index)
        case .integer(let value): sqlite3_bind_int64(statement, index, value)
        case .text(let value): sqlite3_bind_text(statement, index, value, Int32(value.utf8.count), copied)
        case .bytes(let value):
            // An empty array may have a null pointer, which SQLite would bind as NULL.
            value.isEmpty
                ? sqlite3_bind_zeroblob(statement, index, 0)
                : sqlite3_bind_blob(statement, index, value, Int32(value.count), copied)
        }
    }

    private static func column(_ index: Int32, of statement: OpaquePointer?) -> Value {
        switch sqlite3_column_type(statement, index) {
        case SQLITE_INTEGER: return .integer(sqlite3_column_int64(statement, index))
        case SQLITE_BLOB:
            let bytes = sqlite3_column_blob(statement, index)
            return .bytes(
                [UInt8](UnsafeRawBufferPointer(start: bytes, count: Int(sqlite3_column_bytes(statement, index)))))
        case SQLITE_NULL: return .null
        default: return .text(sqlite3_column_text(statement, index).map { String(cString: $0) } ?? "")
        }
    }
}
