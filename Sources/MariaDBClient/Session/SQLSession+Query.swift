import CMariaDB

extension SQLSession {
    /// Runs one statement in the text protocol and buffers its result. With several results (CALL), it returns the rows
    /// of the first and the counters of the last.
    @discardableResult
    public func query(_ sql: SQL) throws(SQLError) -> SQLResult {
        let text: String = try text(of: sql)
        return try query(text, length: text.utf8.count)
    }

    /// Runs a statement from a binlog or a dump, given as raw bytes in the session's `character_set_client`.
    @discardableResult
    public func query(unchecked bytes: [UInt8]) throws(SQLError) -> SQLResult {
        try query(bytes, length: bytes.count)
    }

    private func query(_ text: UnsafeRawPointer, length: Int) throws(SQLError) -> SQLResult {
        var rows: [[String?]] = []
        var result = try run(text, length: length) { row in rows.append((0..<row.count).map { row[$0] }) }
        result.rows = rows
        return result
    }

    /// Runs one statement and streams the rows of its first result set to `row`, without buffering. A slow callback
    /// applies backpressure to the server.
    /// - Returns: The column names.
    @discardableResult
    public func stream(
        _ sql: SQL, row body: (borrowing SQLRow) throws(SQLError) -> Void
    ) throws(SQLError) -> [String] {
        let text: String = try text(of: sql)
        return try run(text, length: text.utf8.count, row: body).columns
    }

    /// The statement's text under the session's current `sql_mode`.
    func text(of sql: SQL) throws(SQLError) -> String {
        guard let textWithoutEscapes = sql.textWithoutEscapes else { return sql.text }
        // The protocol has a status flag for this, but it is wrong after a stored program has set `sql_mode`.
        return try query(#"SELECT CHAR_LENGTH('\\') LIMIT 1"#).scalar == "2" ? textWithoutEscapes : sql.text
    }

    /// Sends a statement and reads all its results. The rows of the first result set go to `row`.
    /// - Returns: The column names and the counters, without rows.
    private func run(
        _ text: UnsafeRawPointer, length: Int, row: (borrowing SQLRow) throws(SQLError) -> Void
    ) throws(SQLError) -> SQLResult {
        let handle = try openHandle()
        let began = ContinuousClock.now
        guard mysql_real_query(handle, text, UInt(length)) == 0 else { throw failure(of: handle, since: began) }
        var result = SQLResult()
        var firstError: SQLError?
        repeat {
            let set = mysql_use_result(handle)
            if set == nil, mysql_field_count(handle) > 0 { throw failure(of: handle, since: began) }
            if let set, result.columns.isEmpty {
                result.columns = SQLSession.columnNames(of: set)
                do { try forEachRow(of: set, row) } catch { firstError = error }
            }
            // `mysql_free_result` drains unread rows, which keeps the session usable.
            if let set { mysql_free_result(set) }
            result.affectedRows = set == nil ? mysql_affected_rows(handle) : 0
            result.lastInsertID = mysql_insert_id(handle)
            result.warnings = Int(mysql_warning_count(handle))
            result.trackedVariables.merge(trackedVariables(of: handle)) { _, last in last }
            let next = mysql_next_result(handle)
            if next > 0 { throw firstError ?? failure(of: handle, since: began) }
            if next < 0 { break }
        } while true
        if let firstError { throw firstError }
        return result
    }

    private func forEachRow(
        of set: UnsafeMutablePointer<MYSQL_RES>, _ body: (borrowing SQLRow) throws(SQLError) -> Void
    ) throws(SQLError) {
        let handle = try openHandle()
        let count = Int(mysql_num_fields(set))
        let began = ContinuousClock.now
        while let fields = mysql_fetch_row(set) {
            guard let lengths = mysql_fetch_lengths(set) else { break }
            try body(SQLRow(fields: fields, lengths: lengths, count: count))
        }
        if mysql_errno(handle) != 0 { throw failure(of: handle, since: began) }
    }

    static func columnNames(of set: UnsafeMutablePointer<MYSQL_RES>) -> [String] {
        guard let fields = mysql_fetch_fields(set) else { return [] }
        return (0..<Int(mysql_num_fields(set))).map { index in
            fields[index].name.map { String(cString: $0) } ?? ""
        }
    }
    /// An SQL expression that is 1 on a read-only server, and otherwise 0. From MariaDB 12 on, the variable is an enumeration whose
    /// values all count as false.
    public static let isReadOnly: SQL = "(CONCAT(@@global.read_only) NOT IN ('0', 'OFF'))"
}

extension SQLSession {
    /// The rows of a query; nil if its table does not exist.
    package func rowsIfTableExists(_ sql: SQL) throws(SQLError) -> [[String?]]? {
        do throws(SQLError) { return try query(sql).rows } catch {
            guard error.errno == 1146 else { throw error }
            return nil
        }
    }
}
