/// The state store's tables and schema migrations.
enum StateSchema {
    /// The `application_id` in the header of our SQLite files: "WOLF" in ASCII.
    static let applicationID: Int64 = 0x574F_4C46

    /// The schema migrations, in order. Never change a released one; append another. Each file records those it has
    /// applied.
    static let steps: [(name: String, script: String)] = [
        (
            // This layout holds term, vote and identity, which ``StateStore/previousLog(named:)`` migrates to the log.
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
            guard isEmpty, found == 0 else { throw StateStoreError.notOurs(path: path) }
            try db.execute("PRAGMA application_id = \(applicationID)")
        }
        try db.execute("PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL")
        // The migrations table is named after GRDB, the library that created the first files.
        try db.execute("CREATE TABLE IF NOT EXISTS grdb_migrations (identifier TEXT NOT NULL PRIMARY KEY)")
        let done = try done(db)
        guard done.isSubset(of: steps.map(\.name)) else { throw StateStoreError.newer(path: path) }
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
