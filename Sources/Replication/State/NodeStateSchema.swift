import ClusterCore
import Foundation
import Platform
import ReplicatedLog

enum NodeStateSchema {
    /// The `application_id` in the header of our SQLite files: "WOLF" in ASCII.
    static let applicationID: Int64 = 0x574F_4C46

    /// The schema migrations, in order. Never change a released one; append another. Each file records those it has
    /// applied.
    static let steps: [(name: String, script: String)] = [
        (
            // This layout holds term, vote and identity, which ``NodeStateStore/previousLog(named:)`` migrates to the log.
            "1: first layout",
            """
            CREATE TABLE hard_state (
                id INTEGER PRIMARY KEY CHECK (id = 1), term INTEGER NOT NULL, voted_for INTEGER) STRICT;
            CREATE TABLE identity (
                id INTEGER PRIMARY KEY CHECK (id = 1), cluster_name TEXT NOT NULL, cluster_id TEXT NOT NULL,
                node_id TEXT NOT NULL, number INTEGER NOT NULL, cluster_secret BLOB NOT NULL) STRICT;
            CREATE TABLE progress (
                id INTEGER PRIMARY KEY CHECK (id = 1), committed_lsn INTEGER NOT NULL DEFAULT 0,
                applied_lsn INTEGER NOT NULL DEFAULT 0, applied_position TEXT NOT NULL DEFAULT '') STRICT;
            CREATE TABLE membership (lsn INTEGER PRIMARY KEY, body BLOB NOT NULL) STRICT;
            CREATE TABLE value (key TEXT PRIMARY KEY, value BLOB NOT NULL) STRICT, WITHOUT ROWID;
            CREATE TABLE event (
                id INTEGER PRIMARY KEY AUTOINCREMENT, time_ms INTEGER NOT NULL, kind TEXT NOT NULL,
                reason TEXT NOT NULL, details TEXT NOT NULL, term INTEGER, lsn INTEGER) STRICT;
            """
        ),
        (
            "2: term, vote and identity are with the log",
            """
            DROP TABLE hard_state; DROP TABLE identity; DROP TABLE membership; DROP TABLE progress;
            CREATE TABLE progress (
                id INTEGER PRIMARY KEY CHECK (id = 1), applied_lsn INTEGER NOT NULL,
                applied_position TEXT NOT NULL) STRICT;
            """
        ),
    ]

    /// Verifies that the file is ours before changing it, and creates the schema in a new one. An older schema is left
    /// as it is, because its data must be moved to the log first.
    static func prepare(_ db: SQLite, path: String) throws {
        let found = try db.run("PRAGMA application_id").first?.first?.integer ?? 0
        if found != applicationID {
            let isEmpty = try db.run("SELECT 1 FROM sqlite_master").isEmpty
            guard isEmpty, found == 0 else { throw NodeStateStoreError.foreignFile(path: path) }
            try db.execute("PRAGMA application_id = \(applicationID)")
        }
        try db.execute("PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL")
        // The migrations table is named after GRDB, the library that created the first files.
        try db.execute("CREATE TABLE IF NOT EXISTS grdb_migrations (identifier TEXT NOT NULL PRIMARY KEY)")
        let done = try done(db)
        guard done.isSubset(of: steps.map(\.name)) else { throw NodeStateStoreError.newer(path: path) }
        if done.isEmpty { try migrate(db) }
    }

    /// - Parameter last: The number of the last migration to apply.
    static func migrate(_ db: SQLite, through last: Int = steps.count) throws {
        let done = try done(db)
        for step in steps.prefix(last) where !done.contains(step.name) {
            try db.transaction {
                try db.execute(step.script)
                try db.run("INSERT INTO grdb_migrations VALUES (?)", [.text(step.name)])
            }
        }
    }

    private static func done(_ db: SQLite) throws -> Set<String> {
        Set(try db.run("SELECT identifier FROM grdb_migrations").compactMap { $0[0].text })
    }
}

/// Migration from an early release, which kept term, vote, membership and identity in the state store instead of the
/// log.
extension NodeStateStore {
    /// The log metadata that an early release stored in SQLite; nil if there is none, or it was already migrated.
    /// - Parameter log: The ID to give the migrated log.
    package func previousLog(named log: LogIncarnationID) throws(NodeStateStoreError) -> LogMetadata? {
        try read { db in
            let tables = try db.run("SELECT 1 FROM sqlite_master WHERE name = 'identity'")
            let identities = "SELECT cluster_name, cluster_id, node_id, number, cluster_secret FROM identity"
            guard !tables.isEmpty, let row = try db.run(identities).first else { return nil }
            let identity = MemberIdentity(
                clusterName: row[0].text ?? "", clusterID: row[1].text ?? "", nodeID: row[2].text ?? "",
                number: try self.number(row[3]), clusterSecret: row[4].bytes ?? [])
            let state = try db.run("SELECT term, voted_for FROM hard_state").first
            let vote = state.map { $0[1] } ?? .null
            let hardState = HardState(
                term: Term(state?[0].unsigned ?? 0), votedFor: vote == .null ? nil : try self.number(vote))
            let committed = try db.run("SELECT committed_lsn FROM progress").first?.first?.integer ?? 0
            return LogMetadata(
                log: log, identity: identity, hardState: hardState,
                // The term of the membership entry was not stored. It matters only if the entry was purged, and then
                // only for its era.
                membership: try self.lastMembership(db, through: committed, hardState.term),
                told: try self.lastMembership(db, through: .max, hardState.term))
        }
    }

    /// Drops the legacy tables. Call it once the log has its own metadata file.
    package func forgetPreviousLog() throws(NodeStateStoreError) { try read { try NodeStateSchema.migrate($0) } }

    private func lastMembership(_ db: SQLite, through lsn: Int64, _ term: Term) throws -> MembershipRecord? {
        let sql = "SELECT lsn, body FROM membership WHERE lsn <= ? ORDER BY lsn DESC LIMIT 1"
        guard let row = try db.run(sql, [.integer(lsn)]).first else { return nil }
        return MembershipRecord(
            position: RaftLogPosition(lsn: LSN(row[0].unsigned ?? 0), term: term),
            membership: try JSONDecoder().decode(Membership.self, from: Data(row[1].bytes ?? [])))
    }

    private func number(_ value: SQLite.Value) throws -> NodeNumber {
        guard let raw = value.integer.flatMap(UInt16.init(exactly:)), let number = NodeNumber(rawValue: raw) else {
            throw NodeStateStoreError.invalidData(path: path, what: "\(value) is not a node number")
        }
        return number
    }
}
