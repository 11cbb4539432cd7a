import DataTransfer
import MariaDBClient

/// The SQL that reads the name and text of each definition in a ``SchemaChecksumScope``.
///
/// It omits what legitimately differs between servers: the agent's account, the status of events and AUTO_INCREMENT
/// counters. MariaDB 10.11 and 11.8 return the same texts.
enum SchemaDefinitionQueries {
    /// One SELECT: the expressions for a definition's name and text, and the FROM clause.
    typealias Select = (name: SQL, text: SQL, source: SQL)

    // MARK: Accounts

    /// The global privileges, in the bit order of `access` in `mysql.global_priv`. Later releases have more bits, which
    /// `ALL PRIVILEGES` sets.
    private static let globalRights = [
        "SELECT", "INSERT", "UPDATE", "DELETE", "CREATE", "DROP", "RELOAD", "SHUTDOWN", "PROCESS", "FILE",
        "GRANT OPTION", "REFERENCES", "INDEX", "ALTER", "SHOW DATABASES", "SUPER", "CREATE TEMPORARY TABLES",
        "LOCK TABLES", "EXECUTE", "REPLICATION SLAVE", "BINLOG MONITOR", "CREATE VIEW", "SHOW VIEW",
        "CREATE ROUTINE", "ALTER ROUTINE", "CREATE USER", "EVENT", "TRIGGER", "CREATE TABLESPACE", "DELETE HISTORY",
        "SET USER", "FEDERATED ADMIN", "CONNECTION ADMIN", "READ ONLY ADMIN", "REPLICATION SLAVE ADMIN",
        "REPLICATION MASTER ADMIN", "BINLOG ADMIN", "BINLOG REPLAY", "SLAVE MONITOR",
    ]

    static let databaseRights = [
        "Select": "SELECT", "Insert": "INSERT", "Update": "UPDATE", "Delete": "DELETE", "Create": "CREATE",
        "Drop": "DROP", "Grant": "GRANT OPTION", "References": "REFERENCES", "Index": "INDEX", "Alter": "ALTER",
        "Create_tmp_table": "CREATE TEMPORARY TABLES", "Lock_tables": "LOCK TABLES", "Create_view": "CREATE VIEW",
        "Show_view": "SHOW VIEW", "Create_routine": "CREATE ROUTINE", "Alter_routine": "ALTER ROUTINE",
        "Execute": "EXECUTE", "Event": "EVENT", "Trigger": "TRIGGER", "Delete_history": "DELETE HISTORY",
    ].sorted { $0.value < $1.value }

    static func accounts(except users: [String]) -> [Select] {
        let owner = MySQLSchemaTable.accountOwner
        let names = users.map(SQL.init(value:))
        let condition: SQL = names.isEmpty ? "TRUE" : "User NOT IN (\(names.joined(separator: ", ")))"
        func part(_ name: SQL, _ text: SQL, _ table: SQL, _ more: SQL = "TRUE") -> Select {
            let source: SQL = "mysql.\(table) WHERE \(condition) AND \(more)"
            return (name.text.isEmpty ? owner : "CONCAT(\(owner), ': ', \(name))", text, source)
        }
        let global: SQL = globalRights.map { "\(value: $0)" }.joined(separator: ", ")
        let database: SQL = databaseRights.map { "IF(\(word: $0.key)_priv = 'Y', \(value: $0.value), NULL)" }.joined(
            separator: ", ")
        let others: SQL = [
            "access", "version_id", "plugin", "authentication_string", "auth_or", "password_last_changed",
            "default_role", "is_role",
        ].map { SQL(value: "$.\($0)") }.joined(separator: ", ")
        return [
            part("", "JSON_COMPACT(JSON_REMOVE(Priv, \(others)))", "global_priv"),
            part(
                "'authentication'",
                """
                CONCAT(JSON_VALUE(Priv, '$.plugin'), ' ', LEFT(MD5(CONCAT_WS(',', \
                JSON_VALUE(Priv, '$.authentication_string'), JSON_EXTRACT(Priv, '$.auth_or'))), 12))
                """, "global_priv", "JSON_EXISTS(Priv, '$.plugin')"),
            part(
                "'default role'", "JSON_VALUE(Priv, '$.default_role')", "global_priv",
                "JSON_EXISTS(Priv, '$.default_role')"),
            part(
                "'rights on *.*'", "MAKE_SET(JSON_VALUE(Priv, '$.access'), \(global))", "global_priv",
                "JSON_VALUE(Priv, '$.access') <> '0'"),
            part(
                "'role ', Role", "IF(Admin_option = 'Y', 'granted with ADMIN OPTION', 'granted')", "roles_mapping"),
            part("'rights on ', Db, '.*'", "CONCAT_WS(',', \(database))", "db"),
            part("'rights on ', Db, '.', Table_name", "UPPER(Table_priv)", "tables_priv", "Table_priv <> ''"),
            part("'rights on ', Db, '.', Table_name, '(', Column_name, ')'", "UPPER(Column_priv)", "columns_priv"),
            part("'rights on ', LOWER(Routine_type), ' ', Db, '.', Routine_name", "UPPER(Proc_priv)", "procs_priv"),
            part(
                "'proxy for ', Proxied_user, '@', Proxied_host",
                "IF(With_grant, 'granted with GRANT OPTION', 'granted')", "proxies_priv", "Proxied_user <> ''"),
            (
                MySQLSchemaTable.serverOwner,
                "CONCAT_WS(' ', Wrapper, Host, Port, Socket, Db, Username, LEFT(MD5(Password), 12), Owner)",
                "mysql.servers"
            ),
        ]
    }

    // MARK: Stored programs and databases

    private static let charsets: SQL = "character_set_client, collation_connection, db_collation"

    static let routines: [Select] = [
        (
            MySQLSchemaTable.routineOwner,
            """
            CONCAT_WS('\\n', definer, security_type, sql_data_access, is_deterministic, language, sql_mode, \(charsets), \
            comment, aggregate, CONVERT(param_list USING utf8mb4), CONVERT(returns USING utf8mb4), \
            CONVERT(body_utf8 USING utf8mb4))
            """, "mysql.proc WHERE db NOT IN ('mysql', 'sys')"
        ),
        (
            MySQLSchemaTable.eventOwner,
            """
            CONCAT_WS('\\n', definer, execute_at, interval_value, interval_field, starts, ends, on_completion, sql_mode, \
            comment, time_zone, \(charsets), CONVERT(body_utf8 USING utf8mb4))
            """, "mysql.event"
        ),
    ]

    static let databases: [Select] = [
        (
            "CONCAT('database ', SCHEMA_NAME)", "CONCAT_WS(' ', DEFAULT_COLLATION_NAME, SCHEMA_COMMENT)",
            "information_schema.SCHEMATA WHERE SCHEMA_NAME \(TableNameRange.isOrdinary)"
        ),
        (
            "CONCAT('trigger ', TRIGGER_SCHEMA, '.', TRIGGER_NAME)",
            """
            CONCAT_WS('\\n', ACTION_TIMING, EVENT_MANIPULATION, EVENT_OBJECT_TABLE, ACTION_ORDER, DEFINER, SQL_MODE, \
            CHARACTER_SET_CLIENT, COLLATION_CONNECTION, DATABASE_COLLATION, ACTION_STATEMENT)
            """, "information_schema.TRIGGERS WHERE TRIGGER_SCHEMA \(TableNameRange.isOrdinary)"
        ),
    ]

    // MARK: Tables

    static func sequence(_ name: TableNameRange.Name) -> Select {
        (
            SQL(literal: "table \(name.description): sequence"),
            """
            CONCAT_WS(' ', 'START', start_value, 'INCREMENT', increment, 'MINVALUE', minimum_value, \
            'MAXVALUE', maximum_value, 'CACHE', cache_size, IF(cycle_option, 'CYCLE', NULL))
            """, name.quoted
        )
    }

    static func tables(_ range: TableNameRange) -> [Select] {
        let name: SQL = "'table ', TABLE_SCHEMA, '.', TABLE_NAME"
        func source(_ table: SQL) -> SQL { "information_schema.\(table) WHERE \(range.condition())" }
        return [
            (
                "CONCAT(\(name))",
                // SHOW CREATE TABLE prints Aria's default PAGE_CHECKSUM, so a copy of the table has it as an option.
                """
                CONCAT_WS(' ', TABLE_TYPE, ENGINE, TABLE_COLLATION, \
                TRIM(REGEXP_REPLACE(CREATE_OPTIONS, 'page_checksum=1 ?', '')), \
                IF(TABLE_TYPE = 'VIEW', NULL, TABLE_COMMENT))
                """, source("TABLES")
            ),
            (
                "CONCAT(\(name), ': column ', COLUMN_NAME)",
                """
                CONCAT_WS(' ', ORDINAL_POSITION, COLUMN_TYPE, COLLATION_NAME, \
                IF(IS_NULLABLE = 'YES', 'NULL', 'NOT NULL'), \
                IF(DATA_TYPE LIKE '%binary', NULL, CONCAT('DEFAULT ', COLUMN_DEFAULT)), EXTRA, GENERATION_EXPRESSION, \
                COLUMN_COMMENT)
                """, source("COLUMNS")
            ),
            (
                "CONCAT(\(name), ': key ', INDEX_NAME, ' part ', SEQ_IN_INDEX)",
                """
                CONCAT_WS(' ', COLUMN_NAME, CONCAT('(', SUB_PART, ')'), COLLATION, IF(NON_UNIQUE, NULL, 'UNIQUE'), \
                INDEX_TYPE, INDEX_COMMENT)
                """, source("STATISTICS")
            ),
            // From MariaDB 12.1 on, the name of a foreign key is unique only in its table, and generated names differ.
            (
                "CONCAT(\(name), ': foreign key on ', COLUMN_NAME)",
                """
                CONCAT_WS(' ', CONCAT(REFERENCED_TABLE_SCHEMA, '.', REFERENCED_TABLE_NAME), REFERENCED_COLUMN_NAME, \
                ORDINAL_POSITION, 'ON UPDATE', UPDATE_RULE, 'ON DELETE', DELETE_RULE)
                """,
                """
                (SELECT DISTINCT * FROM \(source("KEY_COLUMN_USAGE")) AND REFERENCED_TABLE_NAME IS NOT NULL) AS key_columns JOIN \
                (SELECT DISTINCT CONSTRAINT_SCHEMA, TABLE_NAME, CONSTRAINT_NAME, UPDATE_RULE, DELETE_RULE \
                FROM information_schema.REFERENTIAL_CONSTRAINTS WHERE \(range.condition(schema: "CONSTRAINT_SCHEMA"))) AS rules \
                USING (CONSTRAINT_SCHEMA, TABLE_NAME, CONSTRAINT_NAME)
                """
            ),
            // A column's check keeps its name when the column is renamed, but gets the new one in a copy.
            (
                """
                CONCAT('table ', CONSTRAINT_SCHEMA, '.', TABLE_NAME, ': check ', \
                IF(LEVEL = 'Column', 'of a column', CONSTRAINT_NAME))
                """, "CHECK_CLAUSE",
                "information_schema.CHECK_CONSTRAINTS WHERE \(range.condition(schema: "CONSTRAINT_SCHEMA"))"
            ),
            (
                "CONCAT(\(name), ': partition ', PARTITION_NAME, COALESCE(CONCAT('/', SUBPARTITION_NAME), ''))",
                """
                CONCAT_WS(' ', PARTITION_ORDINAL_POSITION, PARTITION_METHOD, PARTITION_EXPRESSION, \
                PARTITION_DESCRIPTION, SUBPARTITION_METHOD, SUBPARTITION_EXPRESSION, PARTITION_COMMENT)
                """, "\(source("PARTITIONS")) AND PARTITION_NAME IS NOT NULL"
            ),
            (
                "CONCAT('view ', TABLE_SCHEMA, '.', TABLE_NAME)",
                """
                CONCAT_WS('\\n', ALGORITHM, DEFINER, SECURITY_TYPE, CHECK_OPTION, CHARACTER_SET_CLIENT, \
                COLLATION_CONNECTION, VIEW_DEFINITION)
                """, source("VIEWS")
            ),
        ]
    }
}

/// The statements that read definitions. Those that store checksums can be replicated: then each server reads its own at the same
/// position in the log.
extension SchemaChecksumScope {
    /// The scopes that cover a whole server, except for the options of sequences.
    static let all: [SchemaChecksumScope] = [
        .accounts(except: []), .routines, .databases, .tables(TableNameRange()),
    ]

    /// Whether these definitions live in system tables, which the checksum statement locks. Other definitions can
    /// change between the leader's read and the statement's position in the log.
    package var isExact: Bool {
        switch self {
        case .accounts, .routines: true
        case .databases, .tables, .sequences: false
        }
    }

    /// Groups the buckets of these checksums so that each group has at most `limit` definitions, or one bucket.
    package static func batches(of sums: some Sequence<ChecksumResult>, limit: Int) -> [[Int]] {
        let sizes = Dictionary(
            sums.compactMap { sum in Int(sum.item).map { ($0, Int(sum.rows) ?? 0) } }, uniquingKeysWith: max)
        var batches: [[Int]] = []
        var room = 0
        for (bucket, size) in sizes.sorted(by: { $0.key < $1.key }) {
            if batches.isEmpty || size > room {
                batches.append([])
                room = limit
            }
            batches[batches.count - 1].append(bucket)
            room -= size
        }
        return batches
    }

    // MARK: Statements

    /// The length of the `item` column in the checksum table.
    static let itemMax = 255
    static let buckets = 256
    private static let checksum: SQL = "CRC32(CONCAT_WS('\\n', name, text))"

    /// A statement that stores one checksum over all definitions of the scope.
    package func checksum(run: String, item: String) -> SQL {
        """
        INSERT INTO \(TableChecksumQueries.results) SELECT \(value: run), \(value: item), COUNT(*), \
        COALESCE(BIT_XOR(\(Self.checksum)), 0) FROM (\(facts)) AS facts
        """
    }

    /// A statement that hashes the definitions into buckets by name, and stores one checksum per bucket.
    package func checksums(run: String) -> SQL { stored(bucketChecksums, run: run) }

    /// A statement that stores the definitions in these buckets, each truncated to ``itemMax`` characters.
    package func list(_ buckets: [Int], run: String) -> SQL { stored(list(buckets), run: run) }

    private func stored(_ query: SQL, run: String) -> SQL {
        "INSERT INTO \(TableChecksumQueries.results) SELECT \(value: run), sums.* FROM (\(query)) AS sums"
    }

    /// A query for the count and checksum of the definitions in each hash bucket.
    package var bucketChecksums: SQL {
        """
        SELECT CRC32(name) % \(Self.buckets) AS bucket, COUNT(*) AS found, BIT_XOR(\(Self.checksum)) AS crc \
        FROM (\(facts)) AS facts GROUP BY bucket
        """
    }

    /// A query for the definitions in these hash buckets.
    package func list(_ buckets: [Int]) -> SQL {
        """
        SELECT LEFT(CONVERT(CONCAT(REPLACE(name, '\\n', '\\0'), '\\n', COALESCE(text, '')) USING utf8mb4), \
        \(Self.itemMax)) COLLATE utf8mb4_bin AS fact, \
        COUNT(*) AS found, BIT_XOR(\(Self.checksum)) AS crc FROM (\(facts)) AS facts \
        WHERE CRC32(name) % \(Self.buckets) IN (\(buckets.map { "\($0)" }.joined(separator: ", "))) GROUP BY fact
        """
    }

    /// A query for the name and text of each definition in the scope.
    var facts: SQL {
        let parts =
            switch self {
            case .accounts(let users): SchemaDefinitionQueries.accounts(except: users)
            case .routines: SchemaDefinitionQueries.routines
            case .databases: SchemaDefinitionQueries.databases
            case .tables(let range): SchemaDefinitionQueries.tables(range)
            case .sequences(let names): names.map(SchemaDefinitionQueries.sequence)
            }
        return parts.map { "SELECT \($0.name) AS name, \($0.text) AS text FROM \($0.source)" }
            .joined(separator: " UNION ALL ")
    }
}
