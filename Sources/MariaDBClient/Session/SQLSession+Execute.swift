import CMariaDB

extension SQLSession {
    /// Runs `sql` as a prepared statement with one value per `?`, and buffers the whole result. libmariadb converts its
    /// values to text.
    @discardableResult
    public func execute(_ sql: SQL, _ parameters: [SQLValue]) throws(SQLError) -> SQLResult {
        try withExecutedStatement(sql, parameters) { statement, began throws(SQLError) in
            var result = SQLResult()
            if let metadata = mysql_stmt_result_metadata(statement) {
                result.columns = SQLSession.columnNames(of: metadata)
                mysql_free_result(metadata)
                let row = SQLBinaryResultRow(
                    result.columns.map { SQLColumn(name: $0, type: "", kind: .text) }, statement)
                guard row.bind() else { throw failure(of: statement, since: began) }
                while try fetch(statement, since: began) {
                    result.rows.append(row.columns.indices.map { row.text($0) })
                }
            } else {
                result.affectedRows = mysql_stmt_affected_rows(statement)
            }
            result.lastInsertID = mysql_stmt_insert_id(statement)
            result.warnings = Int(mysql_stmt_warning_count(statement))
            result.trackedVariables = trackedVariables(of: statement.pointee.mysql)
            while mysql_stmt_next_result(statement) == 0 { mysql_stmt_free_result(statement) }
            return result
        }
    }

    /// Runs `sql` as a prepared statement and streams its rows with typed values. A slow callback applies backpressure
    /// to the server.
    ///
    /// `columns` is called once before the rows, if there is a result set. `row` returns whether to continue. Stopping
    /// early discards the session, because the remaining rows would have to be drained.
    /// - Returns: Whether there was a result set.
    @discardableResult
    public func rows(
        _ sql: SQL, _ parameters: [SQLValue], columns: ([SQLColumn]) throws(SQLError) -> Void,
        row: (borrowing SQLBinaryResultRow) throws(SQLError) -> Bool
    ) throws(SQLError) -> Bool {
        try withExecutedStatement(sql, parameters) { statement, began throws(SQLError) in
            guard let metadata = mysql_stmt_result_metadata(statement) else { return false }
            var described: [SQLColumn] = []
            if let fields = mysql_fetch_fields(metadata) {
                described = (0..<Int(mysql_num_fields(metadata))).map { SQLColumn(fields[$0]) }
            }
            mysql_free_result(metadata)
            let current = SQLBinaryResultRow(described, statement)
            guard current.bind() else { throw failure(of: statement, since: began) }
            do throws(SQLError) {
                try columns(described)
                while try fetch(statement, since: began) {
                    if try row(current) { continue }
                    discard()
                    break
                }
                return true
            } catch {
                // Reusing the session would require draining the rest of the result.
                if error.kind != .server { discard() }
                throw error
            }
        }
    }

    private typealias StatementHandle = UnsafeMutablePointer<MYSQL_STMT>

    /// Prepares, binds and executes a statement, lets `read` fetch its result, and closes it.
    private func withExecutedStatement<Value>(
        _ sql: SQL, _ parameters: [SQLValue],
        read: (StatementHandle, _ began: ContinuousClock.Instant) throws(SQLError) -> Value
    ) throws(SQLError) -> Value {
        let text: String = try text(of: sql)
        let handle = try openHandle()
        let began = ContinuousClock.now
        guard let statement = mysql_stmt_init(handle) else { throw failure(of: handle, since: began) }
        defer { mysql_stmt_close(statement) }
        let prepared = text.withCString { mysql_stmt_prepare(statement, $0, UInt(text.utf8.count)) }
        guard prepared == 0 else { throw failure(of: statement, since: began) }
        let wanted = Int(mysql_stmt_param_count(statement))
        guard wanted == parameters.count else {
            throw SQLError(
                kind: .client, message: "the statement has \(wanted) parameters, \(parameters.count) values were given")
        }
        let bound = SQLParameters(parameters)
        defer { withExtendedLifetime(bound) {} }
        guard wanted == 0 || mysql_stmt_bind_param(statement, bound.binds.baseAddress) == 0,
            mysql_stmt_execute(statement) == 0
        else { throw failure(of: statement, since: began) }
        return try read(statement, began)
    }

    /// Fetches the next row into the bound buffers. Returns false after the last row.
    private func fetch(_ statement: StatementHandle, since began: ContinuousClock.Instant) throws(SQLError) -> Bool {
        switch mysql_stmt_fetch(statement) {
        case 0, MYSQL_DATA_TRUNCATED: return true
        case MYSQL_NO_DATA: return false
        default: throw failure(of: statement, since: began)
        }
    }

    private func failure(of statement: StatementHandle, since began: ContinuousClock.Instant) -> SQLError {
        // libmariadb records an error between two rows on the connection only, not on the statement.
        if mysql_stmt_errno(statement) == 0, let handle = statement.pointee.mysql {
            return failure(of: handle, since: began)
        }
        return failure(
            errno: mysql_stmt_errno(statement), sqlState: String(cString: mysql_stmt_sqlstate(statement)),
            message: String(cString: mysql_stmt_error(statement)), since: began)
    }
}
