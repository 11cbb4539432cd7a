import MariaDBClient

/// Tests play the application, so they send their statements as plain strings.
extension SQLSession {
    @discardableResult
    public func query(_ text: String) throws(SQLError) -> SQLResult { try query(SQL(unchecked: text)) }

    @discardableResult
    public func execute(_ text: String, _ parameters: [SQLValue]) throws(SQLError) -> SQLResult {
        try execute(SQL(unchecked: text), parameters)
    }
}

extension SQLRunner {
    @discardableResult
    public func query(_ text: String, deadline: Duration? = nil) async throws(SQLError) -> SQLResult {
        try await query(SQL(unchecked: text), deadline: deadline)
    }
}
