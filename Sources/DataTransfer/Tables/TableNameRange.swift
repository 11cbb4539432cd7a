import MariaDBClient

/// A range of table names. Restricting an `information_schema` query to it keeps the server from opening other tables.
package struct TableNameRange: Codable, Sendable, Hashable {
    package struct Name: Codable, Sendable, Hashable {
        package var schema: String
        package var table: String

        /// - Parameter row: A result row that starts with the schema and the table name.
        init?(_ row: [String?]) {
            guard let schema = row[0], let table = row[1] else { return nil }
            (self.schema, self.table) = (schema, table)
        }

        /// Parses `schema.table`; nil if the text has no dot.
        package init?(_ text: String) {
            let parts = text.split(separator: ".", maxSplits: 1)
            guard parts.count == 2 else { return nil }
            (schema, table) = (String(parts[0]), String(parts[1]))
        }

        package var description: String { "\(schema).\(table)" }
        package var quoted: String { SQLSession.quoted(schema) + "." + SQLSession.quoted(table) }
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

    package static let isOrdinary = "NOT IN ('mysql', 'sys', 'performance_schema', 'information_schema')"

    /// - Parameter schema: The column with the schema's name.
    package func condition(schema: String = "TABLE_SCHEMA") -> String {
        if let only {
            return "\(schema) = \(Self.literal(only.schema)) AND TABLE_NAME = \(Self.literal(only.table))"
        }
        func bound(_ name: Name, _ sign: String, _ last: String) -> String {
            let (one, other) = (Self.literal(name.schema), Self.literal(name.table))
            return "(\(schema) \(sign) \(one) OR \(schema) = \(one) AND TABLE_NAME \(last) \(other))"
        }
        return
            ([after.map { bound($0, ">", ">") }, through.map { bound($0, "<", "<=") }].compactMap { $0 }
            + ["\(schema) \(Self.isOrdinary)"]).joined(separator: " AND ")
    }

    package static func literal(_ text: String) -> String {
        "'\(text.replacing("\\", with: "\\\\").replacing("'", with: "''"))'"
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
