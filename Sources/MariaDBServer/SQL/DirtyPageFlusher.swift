import MariaDBClient

enum DirtyPageFlusher {
    private static let fewEnough = 10

    /// Flushes before a physical copy, because `mariadb-backup` waits long for each table whose first page is not on
    /// disk yet. Clients are not blocked.
    static func write(_ login: SQLConfiguration, within limit: Duration) async throws {
        // Use a separate session, so that a switchover does not wait for the flush.
        let runner = SQLRunner(login, deadline: limit + .seconds(5), name: "dirty-pages")
        defer { runner.close(interrupting: false) }
        try await runner.run { session throws(SQLError) in
            // With `sql_mode = ORACLE`, compound statements have a different syntax.
            try session.query("SET SESSION sql_mode = 0")
            try session.query(statement(within: limit))
        }
    }

    /// The flush as one compound statement, so that the server restores `innodb_max_dirty_pages_pct` even if the agent
    /// dies. A value of 0 is left alone, because a dead agent's statement may still be running.
    ///
    /// Under load there are always dirty pages. The oldest are flushed first, so flushing the initial number is enough.
    static func statement(within limit: Duration) -> SQL {
        let (dirty, written) = (pages("DIRTY"), pages("FLUSHED"))
        return """
            BEGIN NOT ATOMIC
            DECLARE usual DOUBLE DEFAULT @@global.innodb_max_dirty_pages_pct;
            DECLARE goal BIGINT DEFAULT \(written) + \(dirty);
            DECLARE rounds INT DEFAULT \(Int(limit / .milliseconds(50)));
            IF usual > 0 THEN SET GLOBAL innodb_max_dirty_pages_pct = 0; END IF;
            WHILE rounds > 0 AND \(dirty) >= \(fewEnough) AND \(written) < goal DO
                SET rounds = rounds - 1 + SLEEP(0.05);
            END WHILE;
            IF usual > 0 THEN SET GLOBAL innodb_max_dirty_pages_pct = usual; END IF;
            END
            """
    }

    private static func pages(_ kind: SQL) -> SQL {
        "(SELECT VARIABLE_VALUE + 0 FROM information_schema.GLOBAL_STATUS WHERE VARIABLE_NAME = 'INNODB_BUFFER_POOL_PAGES_\(kind)')"
    }
}
