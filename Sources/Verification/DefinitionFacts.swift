import DataTransfer
import MariaDBClient

/// The SQL that reads the name and text of each definition in a ``DefinitionScope``.
///
/// It omits what legitimately differs between servers: the agent's account, the status of events and AUTO_INCREMENT
/// counters. MariaDB 10.11 and 11.8 return the same texts.
enum DefinitionFacts {
    /// One SELECT: the expressions for a definition's name and text, and the FROM clause.
    typealias Part = (name: String, text: String, source: String)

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

    private static let databaseRights = [
        "Select": "SELECT", "Insert": "INSERT", "Update": "UPDATE", "Delete": "DELETE", "Create": "CREATE",
        "Drop": "DROP", "Grant": "GRANT OPTION", "References": "REFERENCES", "Index": "INDEX", "Alter": "ALTER",
        "Create_tmp_table": "CREATE TEMPORARY TABLES", "Lock_tables": "LOCK TABLES", "Create_view": "CREATE VIEW",
        "Show_view": "SHOW VIEW", "Create_routine": "CREATE ROUTINE", "Alter_routine": "ALTER ROUTINE",
        "Execute": "EXECUTE", "Event": "EVENT", "Trigger": "TRIGGER", "Delete_history": "DELETE HISTORY",
    ].sorted { $0.value < $1.value }

    static func accounts(except users: [String]) -> [Part] {
        let owner = SystemTable.accountOwner
        let names = users.map(TableRange.literal)
        let condition = names.isEmpty ? "TRUE" : "User NOT IN (\(names.joined(separator: ", ")))"
        func part(_ name: String, _ text: String, _ table: String, _ more: String = "TRUE") -> Part {
            let source = "mysql.\(table) WHERE \(condition) AND \(more)"
            return (name.isEmpty ? owner : "CONCAT(\(owner), ': ', \(name))", text, source)
        }
        let global = globalRights.map { "'\($0)'" }.joined(separator: ", ")
        let database = databaseRights.map { "IF(\($0.key)_priv = 'Y', '\($0.value)', NULL)" }.joined(separator: ", ")
        let others = [
            "access", "version_id", "plugin", "authentication_string", "auth_or", "password_last_changed",
            "default_role", "is_role",
        ].map { "'$.\($0)'" }.joined(separator: ", ")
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
                SystemTable.serverOwner,
                "CONCAT_WS(' ', Wrapper, Host, Port, Socket, Db, Username, LEFT(MD5(Password), 12), Owner)",
                "mysql.servers"
            ),
        ]
    }

    // MARK: Stored programs and databases

    private static let charsets = "character_set_client, collation_connection, db_collation"

    static let routines: [Part] = [
        (
            SystemTable.routineOwner,
            """
            CONCAT_WS('\\n', definer, security_type, sql_data_access, is_deterministic, language, sql_mode, \(charsets), \
            comment, aggregate, CONVERT(param_list USING utf8mb4), CONVERT(returns USING utf8mb4), \
            CONVERT(body_utf8 USING utf8mb4))
            """, "mysql.proc WHERE db NOT IN ('mysql', 'sys')"
        ),
        (
            SystemTable.eventOwner,
            """
            CONCAT_WS('\\n', definer, execute_at, interval_value, interval_field, starts, ends, on_completion, sql_mode, \
            comment, time_zone, \(charsets), CONVERT(body_utf8 USING utf8mb4))
            """, "mysql.event"
        ),
    ]

    static let databases: [Part] = [
        (
            "CONCAT('database ', SCHEMA_NAME)", "CONCAT_WS(' ', DEFAULT_COLLATION_NAME, SCHEMA_COMMENT)",
            "information_schema.SCHEMATA WHERE SCHEMA_NAME \(TableRange.isOrdinary)"
        ),
        (
            "CONCAT('trigger ', TRIGGER_SCHEMA, '.', TRIGGER_NAME)",
            """
            CONCAT_WS('\\n', ACTION_TIMING, EVENT_MANIPULATION, EVENT_OBJECT_TABLE, ACTION_ORDER, DEFINER, SQL_MODE, \
            CHARACTER_SET_CLIENT, COLLATION_CONNECTION, DATABASE_COLLATION, ACTION_STATEMENT)
            """, "information_schema.TRIGGERS WHERE TRIGGER_SCHEMA \(TableRange.isOrdinary)"
        ),
    ]

    // MARK: Tables

    static func sequence(_ name: TableRange.Name) -> Part {
        (
            TableRange.literal("table \(name.description): sequence"),
            """
            CONCAT_WS(' ', 'START', start_value, 'INCREMENT', increment, 'MINVALUE', minimum_value, \
            'MAXVALUE', maximum_value, 'CACHE', cache_size, IF(cycle_option, 'CYCLE', NULL))
            """, SQLSession.quoted(name.schema) + "." + SQLSession.quoted(name.table)
        )
    }

    static func tables(_ range: TableRange) -> [Part] {
        let name = "'table ', TABLE_SCHEMA, '.', TABLE_NAME"
        func source(_ table: String) -> String { "information_schema.\(table) WHERE \(range.condition())" }
        return [
            (
                "CONCAT(\(name))",
                """
                CONCAT_WS(' ', TABLE_TYPE, ENGINE, TABLE_COLLATION, CREATE_OPTIONS, \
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
                """, source("PARTITIONS") + " AND PARTITION_NAME IS NOT NULL"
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
