import MariaDBClient

extension NodeStallCause {
    private static let ddlVerbs: Set<String> = [
        "ALTER", "CREATE", "DROP", "OPTIMIZE", "RENAME", "REPAIR", "TRUNCATE", "ANALYZE",
    ]

    /// Reads the process list. Blocks. `information_schema` is avoided, because it writes a temporary table to a disk
    /// that may hang.
    static func read(_ session: SQLSession) throws(SQLError) -> NodeStallCause? {
        find(in: try session.query("SHOW PROCESSLIST").dictionaries)
    }

    /// An applier that is held up by `LOCK TABLES` names no lock in its state.
    private static func isLockWait(_ state: String) -> Bool {
        state.hasPrefix("Waiting for") && state.hasSuffix(" lock") || state == "Waiting to execute in isolation"
    }

    static func find(in threads: [[String: String]]) -> NodeStallCause? {
        let statements: [NodeStallCause] = threads.compactMap { thread in
            guard let verb = thread["Info"]?.split(whereSeparator: \.isWhitespace).first?.uppercased(),
                ddlVerbs.contains(verb), let id = thread["Id"], let seconds = thread["Time"].flatMap({ Int($0) })
            else { return nil }
            return NodeStallCause(kind: .ddl(verb: verb, thread: id), seconds: seconds)
        }
        let waits: [NodeStallCause] = threads.compactMap { thread in
            guard thread["User"] == "system user", let state = thread["State"], isLockWait(state),
                let seconds = thread["Time"].flatMap({ Int($0) })
            else { return nil }
            return NodeStallCause(kind: .lock(state: state), seconds: seconds)
        }
        return (waits + statements).max { $0.seconds < $1.seconds }
    }
}
