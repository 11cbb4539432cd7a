import MariaDBClient
import Probes

extension NodeStallCause {
    private static let ddlVerbs: Set<String> = [
        "ALTER", "CREATE", "DROP", "OPTIMIZE", "RENAME", "REPAIR", "TRUNCATE", "ANALYZE",
    ]

    /// Reads the process list. Blocks. `information_schema` is avoided, because it writes a temporary table to a disk
    /// that may hang.
    static func read(_ session: SQLSession) throws(SQLError) -> NodeStallCause? {
        let threads: [[String: String]] = try session.query("SHOW PROCESSLIST").dictionaries
        let version: ServerVersion? = try session.query("SELECT VERSION()").scalar.flatMap { ServerVersion($0) }
        return find(in: threads) ?? version.flatMap { findHungAppliers(in: threads, of: $0) }
    }

    /// The states of an applier between two write sets.
    private static let idleStates: Set<String> = [
        "", "wsrep aborter idle", "wsrep applier idle", "wsrep applier committed", "After apply log event",
    ]

    /// An applier that works on a large transaction, or waits for a disk, has another state or has just changed it.
    static func findHungAppliers(in threads: [[String: String]], of version: ServerVersion) -> NodeStallCause? {
        let appliers: [[String: String]] = threads.filter { $0["User"] == "system user" && $0["Command"] == "Sleep" }
        let busy: [[String: String]] = appliers.filter {
            !idleStates.contains($0["State"] ?? "") || $0["State"] == "After apply log event" && $0["Time"] == "0"
        }
        guard let fix = version.applierHangFix, busy.allSatisfy({ $0["State"] == "Waiting for certification" }),
            let seconds = busy.compactMap({ Int($0["Time"] ?? "") }).max()
        else { return nil }
        return NodeStallCause(kind: .hungAppliers(fix: fix), seconds: seconds)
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
            // The agent creates this table on one node only, which holds up no other commit.
            if thread["Info"]?.contains(PrimarySiteTable.name.text) == true { return nil }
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
