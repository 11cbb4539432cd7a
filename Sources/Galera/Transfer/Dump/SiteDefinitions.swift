import ClusterCore
import DataTransfer
import Foundation
import MariaDBClient

/// Everything that a Galera node holds except rows.
struct SiteDefinitions: Equatable {
    typealias CreatedTable = (entry: TableCatalogEntry, creation: NonTableSchemaObject)

    let databases: [NonTableSchemaObject]
    let tables: [TableCatalogEntry]
    /// The statements that create ``tables``, except the views.
    var creations: [NonTableSchemaObject]
    let programs: [NonTableSchemaObject]
    let events: [NonTableSchemaObject]
    /// All programs and events, including those that could not be read.
    let programNames: [StoredProgramName]
    let accounts: [NonTableSchemaObject]
    let grantTables: GrantTables
    /// The objects that could not be read, each with the error.
    var notes: [String]
    /// The events whose status on some node ``events`` does not show, as ``StoredProgramName/label``.
    private(set) var eventsWithLocalStatus: Set<ExactText> = []

    /// The rows of these engines belong to other tables or servers. Inserting them would duplicate them there.
    private static let enginesWithoutRows: Set<String> = ["MRG_MyISAM", "FEDERATED", "SPIDER"]

    /// - Parameter toleratesDamage: Whether a table that cannot be opened gets an empty statement instead of an error.
    init(_ session: SQLSession, toleratesDamage: Bool = false) throws(SQLError) {
        try RoutineTableCheck.run(session)
        var found: [String] = []
        var reader: SchemaObjectReader = SchemaObjectReader(
            source: session, includes: { !SystemSchemasAndAccounts.isDatabase($0) },
            note: { found.append("\($0): \($1.message)") })
        reader.replacesAccounts = true
        reader.keepsDatabaseCollations = true
        tables = try TableCatalogEntry.all(session)
        databases = try Self.databases(session)
        creations = try tables.filter { !$0.isView }.map { table throws(SQLError) in
            do throws(SQLError) { return try Self.creation(of: table, session) } catch {
                guard error.isUnreadableTable else { throw error }
                guard toleratesDamage else { throw error.advisingRepair(of: table, session) }
                return NonTableSchemaObject(name: "table \(table.description)", statement: "")
            }
        }
        programs = try reader.programs()
        events = try reader.events().map(Self.disabled)
        programNames = try StoredProgramName.all(session)
        accounts = try reader.accounts().filter { $0.user != session.configuration.user }
        grantTables = try GrantTables(readFrom: session, except: session.configuration.user)
        notes = found
    }

    /// Finds the events that this site's own statements have enabled or disabled. Only the node that ran such a
    /// statement shows it, and would keep that status after a promotion.
    ///
    /// - Parameter nodes: A session at each node. These definitions were read at the first.
    mutating func readEventStatuses(at nodes: [SQLSession]) throws(SQLError) {
        for (index, node) in nodes.enumerated() {
            let statuses: SQL = index == 0 ? "'ENABLED'" : "'ENABLED', 'DISABLED'"
            let query: SQL =
                "SELECT EVENT_SCHEMA, EVENT_NAME FROM information_schema.EVENTS WHERE STATUS IN (\(statuses))"
            for row in try node.query(query).rows {
                eventsWithLocalStatus.insert("event \(row[0] ?? "").\(row[1] ?? "")")
            }
        }
    }

    /// The server's estimate of the size of all rows.
    var bytes: UInt64 { tables.reduce(0) { $0 + $1.bytes } }
    var createdTables: [CreatedTable] { zip(tables.filter { !$0.isView }, creations).map { ($0, $1) } }
    var tablesWithRows: [CreatedTable] {
        createdTables.filter { $0.entry.hasRows && !Self.enginesWithoutRows.contains($0.entry.engine) }
    }

    /// The statements that advance each sequence to its present value.
    func sequenceValues(_ session: SQLSession) throws(SQLError) -> [NonTableSchemaObject] {
        try tables.filter(\.isSequence).map { table throws(SQLError) in
            // SETVAL ignores a value beyond the bounds, so an exhausted sequence gets its last value, marked as used.
            let next: SQL = "GREATEST(minimum_value, LEAST(next_not_cached_value, maximum_value))"
            let arguments: String? = try session.query(
                "SELECT CONCAT_WS(', ', \(next), \(next) <> next_not_cached_value, cycle_count) FROM \(table.quoted)"
            ).scalar
            return NonTableSchemaObject(
                name: "sequence \(table.description)", statement: "DO SETVAL(\(table.quoted), \(arguments ?? "1, 0"))")
        }
    }

    static func == (a: Self, b: Self) -> Bool {
        a.databases == b.databases && a.tables.map(\.identity) == b.tables.map(\.identity)
            && a.creations.elementsEqual(b.creations, by: isSameTable)
            && a.programs == b.programs && a.events == b.events && a.programNames == b.programNames
            && a.accounts == b.accounts
            && a.grantTables == b.grantTables
    }

    static func isSameTable(_ a: NonTableSchemaObject, _ b: NonTableSchemaObject) -> Bool {
        a.statement == b.statement || comparable(a) == comparable(b)
    }

    /// A CREATE TABLE statement without its AUTO_INCREMENT counter, which changes constantly.
    static func comparable(_ creation: NonTableSchemaObject) -> ExactText {
        creation.statement.replacing(/\ AUTO_INCREMENT=[0-9]+/, with: "").exact
    }

    /// Marks an event DISABLE ON SLAVE, as MariaDB's replication does, so that it runs only at the primary site.
    static func disabled(_ event: NonTableSchemaObject) -> NonTableSchemaObject {
        var event = event
        // Only the text outside of backticks can hold the status.
        var parts: [String] = event.statement.fields(separatedBy: "`")
        for index in stride(from: 0, to: parts.count, by: 2) {
            guard let status = parts[index].firstMatch(of: /PRESERVE (ENABLE|DISABLE)\b/) else { continue }
            if status.1 == "ENABLE" { parts[index].replaceSubrange(status.range, with: "PRESERVE DISABLE ON SLAVE") }
            break
        }
        event.statement = parts.joined(separator: "`")
        return event
    }

    private static func databases(_ session: SQLSession) throws(SQLError) -> [NonTableSchemaObject] {
        try session.applicationDatabases().map { name throws(SQLError) in
            let shown = try session.query("SHOW CREATE DATABASE \(identifier: name)").rows.first ?? []
            return NonTableSchemaObject(name: "database \(name)", statement: (shown.count > 1 ? shown[1] : nil) ?? "")
        }
    }

    static func creation(of table: TableCatalogEntry, _ session: SQLSession) throws(SQLError)
        -> NonTableSchemaObject
    {
        NonTableSchemaObject(
            name: "table \(table.schema).\(table.name)",
            statement: try ShowCreateTableReader.read(table.quoted, isSequence: table.isSequence, session),
            // The defaults of TIMESTAMP columns were read in UTC.
            settings: ["USE \(identifier: table.schema)", "SET SESSION time_zone = '+00:00'"])
    }
}

/// Identifies a trigger, routine, view or event.
struct StoredProgramName: Codable, Hashable, Sendable {
    private let kind: String
    private let name: TableName
    /// A trigger's table, and its place among that table's triggers.
    let table: TableName?
    private let order: String?

    /// The program's ``NonTableSchemaObject/name``.
    var label: ExactText { "\(kind.lowercased()) \(name)" }
    var removal: [SQL] {
        let keywords: SQL = kind.fields(separatedBy: " ").map(SQL.init(word:)).joined(separator: " ")
        let drop: SQL = "DROP \(keywords) IF EXISTS \(name.quoted)"
        // Before MariaDB 11.4, only the Oracle dialect has packages.
        return isPackage ? ["SET SESSION sql_mode = 'ORACLE'", drop, "SET SESSION sql_mode = 0"] : [drop]
    }
    var isPackage: Bool { kind.hasPrefix("PACKAGE") }

    fileprivate static func all(_ session: SQLSession) throws(SQLError) -> [StoredProgramName] {
        try session.query(
            """
            SELECT 'TRIGGER', BINARY TRIGGER_SCHEMA, BINARY TRIGGER_NAME, EVENT_OBJECT_TABLE, ACTION_ORDER \
            FROM information_schema.TRIGGERS \
            UNION ALL SELECT ROUTINE_TYPE, ROUTINE_SCHEMA, SPECIFIC_NAME, NULL, NULL FROM information_schema.ROUTINES \
            UNION ALL SELECT 'VIEW', TABLE_SCHEMA, TABLE_NAME, NULL, NULL FROM information_schema.VIEWS \
            WHERE TABLE_SCHEMA \(TableNameRange.isOrdinary) \
            UNION ALL SELECT 'EVENT', EVENT_SCHEMA, EVENT_NAME, NULL, NULL FROM information_schema.EVENTS \
            ORDER BY 1, 2, 3
            """
        ).rows.compactMap { row in
            guard let kind = row[0], let schema = row[1], let name = row[2],
                !SystemSchemasAndAccounts.isDatabase(schema)
            else { return nil }
            return StoredProgramName(
                kind: kind, name: TableName(schema: schema, name: name),
                table: row[3].map { TableName(schema: schema, name: $0) }, order: row[4])
        }
    }
}

extension NonTableSchemaObject {
    /// Among ``SiteDefinitions/accounts``, tells accounts and roles from their grants.
    var createsAccount: Bool { statement.hasPrefix("CREATE") }
}

extension SQLError {
    /// Adds what to do about a damaged table at the node of `session`.
    func advisingRepair(of table: TableCatalogEntry, _ session: SQLSession) -> SQLError {
        let advice: String =
            "\(table.description) is damaged on \(session.configuration.address). If another node of that site "
            + "can read it, stop the damaged node, delete its grastate.dat, and start it to get an SST; see "
            + "/usr/share/doc/wolfscale/docs/bridge/runbook.md#a-table-is-damaged"
        return SQLError(kind: kind, errno: errno, message: "\(message). \(advice)")
    }

    /// Whether a table that the catalog lists is damaged, or lacks a file or a part of one, as after a power cut.
    var isUnreadableTable: Bool {
        let isTruncated: Bool = errno == 1030 && ["error 175 ", "error 176 "].contains { message.contains($0) }
        return isDamage
            || kind == .server && (isTruncated || [29, 130, 144, 145, 1017, 1146, 1195, 1812, 1814].contains(errno))
    }
}
