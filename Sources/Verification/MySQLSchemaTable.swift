import ClusterCore
import DataTransfer
import MariaDBClient

/// A table in the `mysql` schema that holds accounts, routines or events. The leader can write an object's rows to the
/// binlog again, with statements that change nothing on the leader and make every follower equal to it.
///
/// `GRANT` and `REVOKE` cannot do this: revoking a privilege that the leader lacks fails there, and is not logged.
package struct MySQLSchemaTable: Sendable {
    let name: SQL
    /// An SQL expression for the object that a row belongs to, named as in ``SchemaAndGrantDefinitions``.
    let owner: SQL
    let key: [SQL]
    let others: [SQL]
    /// The values that followers insert instead of the leader's, by column.
    var replacements: [SQL: SQL] = [:]

    static let accountOwner: SQL = "IF(Host = '', CONCAT('role ', User), CONCAT('account ', User, '@', Host))"
    static let serverOwner: SQL = "CONCAT('server ', Server_name)"
    static let routineOwner: SQL = "CONCAT(LOWER(type), ' ', db, '.', name)"
    static let eventOwner: SQL = "CONCAT('event ', db, '.', name)"

    /// The system tables, with the columns that all supported releases have. Newer columns are left unchanged.
    private static let all: [MySQLSchemaTable] = [
        MySQLSchemaTable(name: "global_priv", owner: accountOwner, key: ["Host", "User"], others: ["Priv"]),
        MySQLSchemaTable(
            name: "db", owner: accountOwner, key: ["Host", "Db", "User"],
            others: SchemaDefinitionQueries.databaseRights.map { "\(word: $0.key)_priv" }),
        MySQLSchemaTable(
            name: "tables_priv", owner: accountOwner, key: ["Host", "Db", "User", "Table_name"],
            others: ["Grantor", "Timestamp", "Table_priv", "Column_priv"]),
        MySQLSchemaTable(
            name: "columns_priv", owner: accountOwner, key: ["Host", "Db", "User", "Table_name", "Column_name"],
            others: ["Timestamp", "Column_priv"]),
        MySQLSchemaTable(
            name: "procs_priv", owner: accountOwner, key: ["Host", "Db", "User", "Routine_name", "Routine_type"],
            others: ["Grantor", "Proc_priv", "Timestamp"]),
        MySQLSchemaTable(
            name: "proxies_priv", owner: accountOwner, key: ["Host", "User", "Proxied_host", "Proxied_user"],
            others: ["With_grant", "Grantor", "Timestamp"]),
        MySQLSchemaTable(
            name: "roles_mapping", owner: accountOwner, key: ["Host", "User", "Role"], others: ["Admin_option"]),
        MySQLSchemaTable(
            name: "servers", owner: serverOwner, key: ["Server_name"],
            others: ["Host", "Db", "Username", "Password", "Port", "Socket", "Wrapper", "Owner"]),
        MySQLSchemaTable(
            name: "proc", owner: routineOwner, key: ["db", "name", "type"],
            others: [
                "specific_name", "language", "sql_data_access", "is_deterministic", "security_type", "param_list",
                "returns", "body", "definer", "created", "modified", "sql_mode", "comment", "character_set_client",
                "collation_connection", "db_collation", "body_utf8", "aggregate",
            ]),
        MySQLSchemaTable(
            name: "event", owner: eventOwner, key: ["db", "name"],
            others: [
                "body", "definer", "execute_at", "interval_value", "interval_field", "created", "modified",
                "last_executed", "starts", "ends", "status", "on_completion", "sql_mode", "comment", "originator",
                "time_zone", "character_set_client", "collation_connection", "db_collation", "body_utf8",
            ], replacements: ["status": "'SLAVESIDE_DISABLED'"]),
    ]

    static func tables(of object: String) -> [MySQLSchemaTable] {
        let kind = object.cut(at: " ")?.before
        return all.filter { table in
            switch kind {
            case "account", "role": table.owner == accountOwner
            case "server": table.owner == serverOwner
            case "procedure", "function", "package": table.owner == routineOwner
            case "event": table.owner == eventOwner
            default: false
            }
        }
    }

    /// The checksums of the grant tables, as a cheap test for changed accounts, roles and privileges.
    package static func accountChecksums(_ session: SQLSession) throws(SQLError) -> [[String?]] {
        let names: [SQL] = all.filter { $0.owner == accountOwner || $0.owner == serverOwner }.map { "mysql.\($0.name)" }
        return try session.query("CHECKSUM TABLE \(names.joined(separator: ", "))").rows
    }

    /// Whether the object is stored in system tables, so that ``log(_:_:)`` can repair it. Other objects are stored in
    /// files.
    package static func holds(_ object: String) -> Bool { !tables(of: object).isEmpty }

    /// The session settings that ``log(_:_:)`` requires.
    package static let initStatements: [SQL] = [
        "SET SESSION binlog_format = STATEMENT, sql_mode = 0, time_zone = '+00:00'"
    ]

    /// Writes the leader's rows of these objects to the binlog again.
    package static func log(_ objects: some Sequence<String>, _ session: SQLSession) throws(SQLError) {
        for object in objects {
            for table in tables(of: object) { try table.log(object, session) }
        }
        // Makes the followers reload their grant tables.
        try session.query("FLUSH PRIVILEGES")
    }

    /// Logs an object's rows under a table lock, so that they cannot change after they were read.
    private func log(_ object: String, _ session: SQLSession) throws(SQLError) {
        try session.between("LOCK TABLES mysql.\(name) WRITE", and: "UNLOCK TABLES") { () throws(SQLError) in
            let rows = try session.execute(select, [.string(object)]).rows
            try session.query(deletion(of: object, except: rows.compactMap { $0[0] }))
            if !rows.isEmpty { try session.query(insertion(rows.compactMap { $0[1].map(SQL.init(unchecked:)) })) }
        }
    }

    private var rowKey: SQL { "CONCAT_WS(',', \(key.map { "HEX(\($0))" }.joined(separator: ", ")))" }

    /// A query for each row's key, and for its values as SQL literals.
    var select: SQL {
        let values: [SQL] = (key + others).map { column in
            replacements[column].map { SQL(value: $0.text) }
                ?? "COALESCE(CONCAT('X''', HEX(CONCAT(\(column))), ''''), 'NULL')"
        }
        let row: SQL = "CONCAT_WS(', ', \(values.joined(separator: ", ")))"
        return "SELECT \(rowKey), \(row) FROM mysql.\(name) WHERE \(owner) = ?"
    }

    /// A DELETE for the rows that the leader lacks. It cannot use an index, so the leader logs it although it matches
    /// nothing there.
    func deletion(of object: String, except keys: [String]) -> SQL {
        let deletion: SQL = "DELETE FROM mysql.\(name) WHERE \(owner) = \(value: object)"
        let list: SQL = keys.map(SQL.init(value:)).joined(separator: ", ")
        return keys.isEmpty ? deletion : "\(deletion) AND \(rowKey) NOT IN (\(list))"
    }

    func insertion(_ rows: [SQL]) -> SQL {
        let updates: [SQL] = others.filter { replacements[$0] == nil }.map { "\($0) = VALUES(\($0))" }
        return """
            INSERT INTO mysql.\(name) (\((key + others).joined(separator: ", "))) VALUES \
            \(rows.map { "(\($0))" }.joined(separator: ", ")) ON DUPLICATE KEY UPDATE \(updates.joined(separator: ", "))
            """
    }
}
