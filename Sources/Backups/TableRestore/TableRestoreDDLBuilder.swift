import ClusterCore
import DataTransfer
import MariaDBClient

/// Finds the requested tables on the scratch server, and generates the DDL that recreates them in the cluster. That
/// server is discarded afterwards, so tables are altered there and MariaDB prints the resulting statements.
struct TableRestoreDDLBuilder {
    let session: SQLSession
    let request: TableRestoreRequest

    private static let scratch = "wolfscale_restore"

    func find() throws -> [TableCatalogEntry] {
        switch request.selection {
        case .schema(let schema):
            let items = try TableCatalogEntry.all(in: schema, session)
            guard !items.isEmpty else {
                throw DataTransferError(
                    """
                    there was no schema \(schema) with tables at that moment; check the name, or choose another \
                    moment with --to or --to-gtid
                    """)
            }
            return items
        case .tables(let names):
            return try names.map { name in
                let there = try TableCatalogEntry.all(in: name.schema, session)
                let stored: ExactText = try session.storedName(name.name).exact
                guard let item = there.first(where: { $0.name.exact == stored }) else {
                    let others = there.prefix(20).map(\.name).joined(separator: ", ")
                    throw DataTransferError(
                        "there was no table \(name) at that moment"
                            + (others.isEmpty ? "" : "; \(name.schema) had \(others)")
                            + ". Check the name, or choose another moment")
                }
                guard item.hasRows else {
                    throw DataTransferError(
                        "\(name) is a \(item.isView ? "view" : "sequence"), not a table; restore its whole schema: --schema \(name.schema)"
                    )
                }
                return item
            }
        }
    }

    // MARK: DDL statements

    func definition(ofSchema schema: String, as name: String) throws(SQLError) -> String {
        let shown = try session.query("SHOW CREATE DATABASE \(identifier: schema)").rows.first ?? []
        return Self.renamed((shown.count > 1 ? shown[1] : nil) ?? "", "DATABASE", schema, SQL(identifier: name))
    }

    func definition(of item: TableCatalogEntry, as name: TableName) throws(SQLError) -> String {
        var source = item.tableName
        if request.areCopies, !item.isSequence {
            if case .tables = request.selection {
                source = try withoutForeignKeys(item.tableName)
            } else {
                try dropForeignKeysToOtherSchemas(of: item.tableName)
            }
        }
        let kind = item.isSequence ? "SEQUENCE" : "TABLE"
        try session.query("USE \(identifier: source.schema)")
        let statement = try ShowCreateTableReader.read(source.quoted, isSequence: item.isSequence, session)
        let text = Self.renamed(statement, kind, source.name, name.quoted)
        // Column defaults name sequences with their schema, and the sequences are restored into the new one.
        guard case .schema = request.selection else { return text }
        return text.fields(separatedBy: "nextval(\(SQL(identifier: item.schema)).")
            .joined(separator: "nextval(\(SQL(identifier: name.schema)).")
    }

    private static func renamed(_ statement: String, _ kind: String, _ old: String, _ new: SQL) -> String {
        statement.after(prefix: "CREATE \(kind) \(SQL(identifier: old))").map { "CREATE \(kind) \(new)" + $0 }
            ?? statement
    }

    /// Creates an empty table of the same structure. `CREATE TABLE … LIKE` omits the foreign keys.
    private func withoutForeignKeys(_ table: TableName) throws(SQLError) -> TableName {
        let copy = TableName(schema: Self.scratch, name: table.name)
        try session.query("CREATE DATABASE IF NOT EXISTS \(identifier: Self.scratch)")
        try session.query("CREATE OR REPLACE TABLE \(copy.quoted) LIKE \(table.quoted)")
        return copy
    }

    private func dropForeignKeysToOtherSchemas(of table: TableName) throws(SQLError) {
        let keys = try session.execute(
            """
            SELECT CONSTRAINT_NAME FROM information_schema.REFERENTIAL_CONSTRAINTS \
            WHERE CONSTRAINT_SCHEMA = ? AND TABLE_NAME = ? AND UNIQUE_CONSTRAINT_SCHEMA <> CONSTRAINT_SCHEMA
            """, [.string(table.schema), .string(table.name)]
        ).rows.compactMap { $0[0] }
        for key in keys { try session.query("ALTER TABLE \(table.quoted) DROP FOREIGN KEY \(identifier: key)") }
    }

    func nextValue(of sequence: TableCatalogEntry) throws(SQLError) -> SQL {
        try session.query("SELECT next_not_cached_value FROM \(sequence.quoted)").scalar.flatMap(SQL.init(number:))
            ?? "1"
    }

    // MARK: Triggers, views and routines

    /// The triggers, views, routines and events to restore. A restore under a new name gets only views, because its
    /// triggers and events would modify live tables.
    ///
    /// - Parameter skipped: Called with the name of each object that is left out, and the reason.
    func programs(_ skipped: @escaping (String, String) -> Void) throws(SQLError) -> [NonTableSchemaObject] {
        func reader(of schema: String) -> SchemaObjectReader {
            SchemaObjectReader(source: session, includes: { $0.exact == schema.exact }) { skipped($0, $1.message) }
        }
        switch request.selection {
        case .tables(let names):
            if request.areCopies { return [] }
            var triggers: [NonTableSchemaObject] = []
            for name in names { triggers += try reader(of: name.schema).triggers(of: name) }
            return triggers
        case .schema(let schema):
            let programs = try reader(of: schema).programs()
            guard let new = request.newSchema else { return try programs + reader(of: schema).events() }
            var views: [NonTableSchemaObject] = []
            for var view in programs where view.name.after(prefix: "view ") != nil {
                if view.statement.cut(at: "\(SQL(identifier: schema)).") != nil {
                    skipped(view.name, "it also names another schema, so it would read the present tables")
                    continue
                }
                view.settings[0] = "USE \(identifier: new)"
                views.append(view)
            }
            return views
        }
    }
}
