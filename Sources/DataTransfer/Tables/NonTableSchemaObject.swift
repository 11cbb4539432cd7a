import ClusterCore
import Foundation
import MariaDBClient

/// Something in a database that has no rows: an account, a trigger, a routine, a view or an event.
package struct NonTableSchemaObject: Codable, Equatable, Sendable {
    /// The object's kind and name, for messages.
    package var name: String
    /// The statement that creates the object. The `settings` statements must run first.
    package var statement: String
    package var settings: [SQL] = []
    /// For an account, role or grant, the user name that it belongs to.
    package var user: String?
    /// For a table, the indexes that the server has made for foreign keys. It drops one when another can replace it.
    package var implicitIndexes: [String]?
    /// The `character_set_client` with which the object was created.
    var characterSet: String?
    /// Set if the database's collation has changed since the object was created.
    var databaseCollation: DatabaseCollation?

    struct DatabaseCollation: Codable, Equatable, Sendable {
        var schema: String
        var atCreation: String
        var current: String
    }

    package init(name: String, statement: String, settings: [SQL] = [], user: String? = nil) {
        self.name = name
        self.statement = statement
        self.settings = settings
        self.user = user
    }

    /// The first word of ``name``, such as `table` or `view`.
    package var kind: String { name.cut(at: " ")?.before ?? name }

    /// The name of a table, view, trigger or event; nil for an object outside any schema.
    package var qualifiedName: TableName? {
        guard let schema = settings.first?.text.after(prefix: "USE ").flatMap(TableName.parts)?.first else {
            return nil
        }
        return name.after(prefix: "\(kind) \(schema).").map { TableName(schema: schema, name: $0) }
    }
}

extension SQLSession {
    private static let readOnly: UInt32 = 1290
    private static let eventExists: UInt32 = 1537

    /// Creates accounts, triggers, routines, views and events, which needs administrative privileges. Views and grants
    /// may depend on later objects, so failures are retried until a pass makes no progress. `note` gets those left.
    package func create(_ items: [NonTableSchemaObject], note: (_ name: String, SQLError) -> Void) throws(SQLError) {
        var open = items
        while !open.isEmpty {
            var failures: [(item: NonTableSchemaObject, error: SQLError)] = []
            for item in open {
                do throws(SQLError) { try create(item) } catch {
                    guard error.kind == .server, error.errno != Self.readOnly else { throw error }
                    if error.errno != Self.eventExists { failures.append((item, error)) }
                }
            }
            guard failures.count < open.count else {
                for (item, error) in failures { note(item.name, error) }
                return
            }
            open = failures.map(\.item)
        }
    }

    /// Stored programs record the collation of their database, and use it for their variables.
    private func create(_ item: NonTableSchemaObject) throws(SQLError) {
        guard let collation = item.databaseCollation else { return try execute(item) }
        let alter: SQL = "ALTER DATABASE \(identifier: collation.schema) COLLATE"
        try between("\(alter) \(identifier: collation.atCreation)", and: "\(alter) \(identifier: collation.current)") {
            () throws(SQLError) in try execute(item)
        }
    }

    private func execute(_ item: NonTableSchemaObject) throws(SQLError) {
        for setting in item.settings { try query(setting) }
        var bytes: [UInt8] = Array(item.statement.utf8)
        guard let name = item.characterSet, name != "utf8mb4" else {
            try query(unchecked: bytes)
            return
        }
        let characterSet = SQL(identifier: name)
        if !name.hasPrefix("utf8"), name != "binary", bytes.contains(where: { $0 >= 128 }) {
            try stream("SELECT CAST(CONVERT(\(value: item.statement) USING \(characterSet)) AS BINARY)") {
                row in
                if let converted = row.bytes(0) { bytes = Array(converted) }
            }
        }
        let set: SQL = "SET SESSION character_set_client ="
        try between("\(set) \(characterSet)", and: "\(set) utf8mb4") { () throws(SQLError) in
            try query(unchecked: bytes)
        }
    }
}

/// Reads the definitions of a server's accounts, triggers, routines, views and events.
package struct SchemaObjectReader {
    private let source: SQLSession
    private let includes: (_ schema: String) -> Bool
    private let note: (_ name: String, _ error: SQLError) -> Void
    /// Whether the statements replace accounts that already exist on the target.
    package var replacesAccounts = false
    /// Whether programs keep the database collation that they were created with. The writer then alters the database for a moment.
    package var keepsDatabaseCollations = false

    package init(
        source: SQLSession, includes: @escaping (_ schema: String) -> Bool,
        note: @escaping (_ name: String, _ error: SQLError) -> Void
    ) {
        self.source = source
        self.includes = includes
        self.note = note
    }

    package func programs() throws(SQLError) -> [NonTableSchemaObject] {
        try triggers()
            + objects(
                "SELECT ROUTINE_SCHEMA, ROUTINE_TYPE, SPECIFIC_NAME FROM information_schema.ROUTINES ORDER BY 1, 2, 3")
            + objects("SELECT TABLE_SCHEMA, 'VIEW', TABLE_NAME FROM information_schema.VIEWS ORDER BY 1, 3")
    }

    /// - Parameter table: The table whose triggers are read; nil for all tables.
    package func triggers(of table: TableName? = nil) throws(SQLError) -> [NonTableSchemaObject] {
        let condition: SQL? = table.map {
            "WHERE EVENT_OBJECT_SCHEMA = \(value: $0.schema) AND EVENT_OBJECT_TABLE = \(value: $0.name)"
        }
        return try objects(
            """
            SELECT TRIGGER_SCHEMA, 'TRIGGER', TRIGGER_NAME FROM information_schema.TRIGGERS \(condition ?? "") \
            ORDER BY ACTION_ORDER
            """)
    }

    package func events() throws(SQLError) -> [NonTableSchemaObject] {
        try objects("SELECT EVENT_SCHEMA, 'EVENT', EVENT_NAME FROM information_schema.EVENTS ORDER BY 1, 3")
    }

    /// - Parameter query: Returns the schema, kind and name of each object.
    private func objects(_ query: SQL) throws(SQLError) -> [NonTableSchemaObject] {
        var items: [NonTableSchemaObject] = []
        for row in try source.query(query).rows {
            guard let schema = row[0], let kind = row[1], let name = row[2], includes(schema) else { continue }
            let label = "\(kind.lowercased()) \(schema).\(name)"
            do throws(SQLError) {
                // After USE, SHOW CREATE prints names in this database without the qualifier.
                let use: SQL = "USE \(identifier: schema)"
                try source.query(use)
                let keywords: SQL = kind.fields(separatedBy: " ").map(SQL.init(word:)).joined(separator: " ")
                let shown =
                    try source.query("SHOW CREATE \(keywords) \(identifier: name)").dictionaries.first ?? [:]
                let statement = shown.first { $0.key.hasPrefix("Create ") || $0.key == "SQL Original Statement" }
                guard let statement = statement?.value else {
                    throw SQLError(kind: .server, message: "the account may not see its definition")
                }
                var settings: [SQL] = [use, "SET SESSION sql_mode = \(value: shown["sql_mode"] ?? "")"]
                if let zone = shown["time_zone"] { settings.append("SET SESSION time_zone = \(value: zone)") }
                if let collation = shown["collation_connection"] {
                    settings.append("SET SESSION collation_connection = \(value: collation)")
                }
                var item = NonTableSchemaObject(name: label, statement: statement, settings: settings)
                item.characterSet = shown["character_set_client"]
                if keepsDatabaseCollations, let old = shown["Database Collation"],
                    let current = try source.query("SELECT @@collation_database").scalar, current != old
                {
                    item.databaseCollation = .init(schema: schema, atCreation: old, current: current)
                }
                items.append(item)
            } catch {
                guard error.kind == .server else { throw error }
                note(label, error)
            }
        }
        return items
    }

    /// The statements that create all accounts and roles, followed by their grants.
    ///
    /// - Parameter inspect: Called with each account's CREATE USER statement.
    package func accounts(
        inspect: (_ statement: String, _ name: SQL) throws(SQLError) -> Void = { _, _ in }
    ) throws(SQLError) -> [NonTableSchemaObject] {
        // Roles come first, because accounts refer to them.
        let rows = try source.query("SELECT User, Host, is_role = 'Y' FROM mysql.user ORDER BY 3 DESC, 1, 2").rows
        var accounts: [NonTableSchemaObject] = []
        var grants: [NonTableSchemaObject] = []
        for row in rows {
            guard let user = row[0], let host = row[1], !user.isEmpty,
                !SystemSchemasAndAccounts.isAccount(user: user, host: host)
            else { continue }
            let isRole = row[2] == "1"
            let name: SQL = isRole ? SQL(identifier: user) : "\(identifier: user)@\(identifier: host)"
            do throws(SQLError) {
                if isRole {
                    accounts.append(
                        NonTableSchemaObject(
                            name: "role \(name)", statement: "CREATE ROLE IF NOT EXISTS \(name)", user: user))
                } else if let statement = try source.query("SHOW CREATE USER \(name)").scalar {
                    try inspect(statement, name)
                    let create = replacesAccounts ? "CREATE OR REPLACE USER" : "CREATE USER IF NOT EXISTS"
                    accounts.append(
                        NonTableSchemaObject(
                            name: "account \(name)", statement: create + statement.dropFirst("CREATE USER".count),
                            user: user))
                }
                for row in try source.query("SHOW GRANTS FOR \(name)").rows {
                    // Every new server already grants root this PROXY privilege.
                    guard let grant = row[0], !grant.hasPrefix("GRANT PROXY ON ``@`%`") else { continue }
                    let statement = Self.withoutPassword(grant)
                    grants.append(NonTableSchemaObject(name: statement, statement: statement, user: user))
                }
            } catch {
                guard error.kind == .server else { throw error }
                // Under `skip_name_resolve`, the server ignores accounts with host names, so that error is not
                // reported.
                if error.errno != Self.noSuchUser { note("account \(name)", error) }
            }
        }
        return accounts + grants
    }

    private static let noSuchUser: UInt32 = 1133

    /// Removes the IDENTIFIED clause from a GRANT, which would change the password of an existing account.
    static func withoutPassword(_ grant: String) -> String {
        // Only the text outside of backticks can hold the clause.
        let parts: [String] = grant.fields(separatedBy: "`")
        guard let index = stride(from: 0, to: parts.count, by: 2).first(where: { parts[$0].contains(" IDENTIFIED ") }),
            let (head, rest) = parts[index...].joined(separator: "`").cut(at: " IDENTIFIED ")
        else { return grant }
        let end = [" REQUIRE ", " WITH "].compactMap { rest.range(of: $0)?.lowerBound }.min() ?? rest.endIndex
        return (parts[..<index] + [head]).joined(separator: "`") + rest[end...]
    }
}
