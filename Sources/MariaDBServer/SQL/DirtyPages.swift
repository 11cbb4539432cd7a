import MariaDBClient

/// Changed pages that are in the server's memory only.
enum DirtyPages {
    private static let fewEnough = 10

    /// Has them written before a copy: `mariadb-backup` waits long for each table whose first page is not on disk yet. Clients go on.
    static func write(_ login: SQLConfiguration, within limit: Duration) async throws {
        // Not the driver's session, for which a switchover may wait.
        let runner = SQLRunner(login, deadline: limit + .seconds(5), name: "dirty-pages")
        defer { runner.close(interrupting: false) }
        try await runner.run { session throws(SQLError) in
            // With ORACLE, blocks have another syntax.
            try session.query("SET SESSION sql_mode = ''")
            try session.query(statement(within: limit))
        }
    }

    /// One statement, so that the server puts the setting back also if the agent dies meanwhile. A setting of 0 is left alone: the
    /// statement of that agent may still run.
    ///
    /// Under load, there are always new pages. The server writes the oldest first, so it is enough that it writes as many as there were.
    static func statement(within limit: Duration) -> String {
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

    private static func pages(_ kind: String) -> String {
        "(SELECT VARIABLE_VALUE + 0 FROM information_schema.GLOBAL_STATUS WHERE VARIABLE_NAME = 'INNODB_BUFFER_POOL_PAGES_\(kind)')"
    }
}
