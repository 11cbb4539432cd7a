import MariaDBClient

/// A row of `SHOW PROCESSLIST`. `information_schema.PROCESSLIST` needs a file in `tmpdir`, so it can fail on a node
/// that still commits.
struct ServerThread: Sendable {
    let id: UInt64
    let user: String
    /// The first 100 characters of the innermost statement.
    let statement: String

    /// The threads that are running a statement, and have not been killed. Blocks.
    static func running(_ session: SQLSession) throws(SQLError) -> [ServerThread] {
        try session.query("SHOW PROCESSLIST").dictionaries.compactMap { row in
            guard row["Command"] == "Query", let id = row["Id"].flatMap({ UInt64($0) }) else { return nil }
            return ServerThread(id: id, user: row["User"] ?? "", statement: row["Info"] ?? "")
        }
    }

    /// Like ``running(_:)``, but only those of the session's own user. Other accounts cannot imitate them.
    static func own(_ session: SQLSession) throws(SQLError) -> [ServerThread] {
        try running(session).filter { $0.user == session.configuration.user }
    }
}
