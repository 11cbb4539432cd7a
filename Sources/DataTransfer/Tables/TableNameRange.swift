import ClusterCore
import MariaDBClient

/// A range of table names. Restricting an `information_schema` query to it keeps the server from opening other tables.
package struct TableNameRange: Codable, Sendable, Hashable {
    package struct Name: Codable, Sendable, Hashable {
        @ExactText package var schema: String
        @ExactText package var table: String

        /// - Parameter row: A result row that starts with the schema and the table name.
        init?(_ row: [String?]) {
            guard let schema = row[0], let table = row[1] else { return nil }
            (self.schema, self.table) = (schema, table)
        }

        package init(_ name: TableName) { (schema, table) = (name.schema, name.name) }

        /// The table that `schema.table` means on this server, spelled as the server stores it. Either part may contain
        /// dots, or be in backquotes. If there is no such table, the first dot separates them; nil if there is none.
        package static func resolve(_ text: String, _ session: SQLSession) throws(SQLError) -> Name? {
            let text: String = try session.storedName(text)
            let names: [Name] = (TableName.candidates(for: text) + [TableName(text)].compactMap { $0 }).map { Name($0) }
            for name in names {
                let condition: SQL = TableNameRange(only: name).condition()
                if try session.query("SELECT ENGINE FROM information_schema.TABLES WHERE \(condition)").rows.count == 1
                {
                    return name
                }
            }
            return names.first
        }

        package var description: String { "\(schema).\(table)" }
        package var quoted: SQL { TableName(schema: schema, name: table).quoted }
    }

    /// The exclusive lower bound; nil to start at the first table.
    var after: Name?
    /// The inclusive upper bound; nil to end at the last table.
    var through: Name?
    /// If set, the range holds only this table, and the bounds are ignored.
    var only: Name?

    package init(after: Name? = nil, through: Name? = nil, only: Name? = nil) {
        self.after = after
        self.through = through
        self.only = only
    }

    /// Without `BINARY`, an application's schema `SYS` would count as a system schema.
    package static let isOrdinary: SQL = "NOT IN (BINARY 'mysql', 'sys', 'performance_schema', 'information_schema')"

    /// - Parameter schema: The column with the schema's name.
    package func condition(schema: SQL = "TABLE_SCHEMA") -> SQL {
        if let only {
            return "\(schema) = \(value: only.schema) AND TABLE_NAME = \(value: only.table)"
        }
        func bound(_ name: Name, _ sign: SQL, _ last: SQL) -> SQL {
            let (one, other) = (SQL(value: name.schema), SQL(value: name.table))
            return "(\(schema) \(sign) \(one) OR \(schema) = \(one) AND TABLE_NAME \(last) \(other))"
        }
        let bounds: [SQL?] = [after.map { bound($0, ">", ">") }, through.map { bound($0, "<", "<=") }]
        return (bounds.compactMap { $0 } + ["\(schema) \(Self.isOrdinary)"]).joined(separator: " AND ")
    }

    /// All tables, views and sequences in the order that ``parts(of:size:)`` needs.
    package static func names(_ session: SQLSession) throws(SQLError) -> [Name] {
        try session.query(
            """
            SELECT TABLE_SCHEMA, TABLE_NAME FROM information_schema.TABLES WHERE TABLE_SCHEMA \(isOrdinary) \
            ORDER BY TABLE_SCHEMA, TABLE_NAME
            """
        ).rows.compactMap { Name($0) }
    }

    package func sequences(_ session: SQLSession) throws(SQLError) -> [Name] {
        try session.query(
            """
            SELECT TABLE_SCHEMA, TABLE_NAME FROM information_schema.TABLES \
            WHERE TABLE_TYPE = 'SEQUENCE' AND \(condition())
            """
        ).rows.compactMap { Name($0) }
    }

    /// Splits the tables into ranges of `size` tables. `names` must be in the server's sort order.
    package static func parts(of names: [Name], size: Int) -> [TableNameRange] {
        let ends = stride(from: size - 1, to: names.count - 1, by: size).map { Optional(names[$0]) }
        return zip([nil] + ends, ends + [nil]).map { TableNameRange(after: $0, through: $1) }
    }
}

/// A group of schema or account definitions that one query reads and checksums.
package enum SchemaChecksumScope: Codable, Sendable, Hashable {
    /// Accounts, roles, privileges and `CREATE SERVER` entries, except those of users that are local to each server.
    case accounts(except: [String])
    case routines
    /// The definitions of databases and triggers.
    case databases
    case tables(TableNameRange)
    /// The options of sequences, without their current values. The query fails on a server that lacks one of them.
    case sequences([TableNameRange.Name])

    /// A scope gets a new key when its content changes. Sites with different releases then skip the comparison, instead of
    /// reporting false differences.
    private enum CodingKeys: String, CodingKey {
        case accounts, routines, databases, sequences
        case tables = "tablesWithForeignKeys"
    }
}
