import ClusterCore
import DataTransfer
import MariaDBClient
import MariaDBWire
import Orphans

/// Finds how the rows of a logged table can be checked. It reads each definition from the server once. All functions
/// block.
package struct CheckedTableCatalog {
    enum Entry {
        case checked(CheckedTable)
        /// Row images prove nothing about the table, but a comparison with the primary site does.
        case comparable
        /// The table is a sequence, or is not in InnoDB, so it has no snapshots.
        case ignored
        /// The server lacks the table, or cannot open it.
        case unreadable(reason: String)
    }

    private var entries: [TableName: Entry] = [:]
    private var definitions: TableDefinitionCache = TableDefinitionCache()

    private static let tablesMax: Int = 1_024

    package init() {}

    mutating func entry(for name: TableName, _ session: SQLSession) throws(SQLError) -> Entry {
        if let known = entries[name] { return known }
        if entries.count >= Self.tablesMax { entries = [:] }
        guard let entry = try Self.read(name, session) else { return .comparable }
        entries[name] = entry
        return entry
    }

    /// The foreign keys through which a change to `parent` reaches other rows.
    mutating func cascadingKeys(of parent: TableName, _ session: SQLSession) throws(SQLError) -> [CascadingForeignKey] {
        try definitions.cascadingKeys(of: parent, session)
    }

    mutating func forget(where isStale: (TableName) -> Bool) { entries = entries.filter { !isStale($0.key) } }

    /// Returns nil if DDL is in the way.
    private static func read(_ name: TableName, _ session: SQLSession) throws(SQLError) -> Entry? {
        // Each site has its own accounts, statistics and bookkeeping there.
        if name.schema == "mysql" { return .ignored }
        do throws(SQLError) {
            guard let definition = try TableDefinition.read(name, session), definition.engine != nil,
                !definition.columns.isEmpty
            else {
                // `information_schema` also omits a table that DDL has locked, so only this error proves anything.
                try session.query("SELECT 1 FROM \(name.quoted) LIMIT 0")
                return .comparable
            }
            guard definition.isInnoDB, definition.isPlain || definition.isVersioned else { return .ignored }
            return try CheckedTable(definition, session).map(Entry.checked) ?? .comparable
        } catch {
            guard error.kind == .server else { throw error }
            if error.isTransactionConflict { return nil }
            return error.isBrokenTable ? .unreadable(reason: error.redactedMessage) : .comparable
        }
    }
}

extension SQLError {
    /// Whether a table is missing or damaged, or lacks a column or an index that its definition has.
    var isBrokenTable: Bool { isDamage || kind == .server && [1049, 1054, 1146, 1176].contains(errno) }
}
