import ClusterCore
import DataTransfer
import MariaDBClient

/// How one server defines a table. The servers of a site must agree after each DDL statement.
package enum TableInspection: Sendable, Hashable {
    case missing
    /// The engine, the columns and the indexes, as text.
    case defined(ExactText)
    /// The storage engine does not have what the definition says.
    case broken(reason: String)

    /// Throws if DDL has locked the table. Blocks.
    init(_ name: TableName, _ session: SQLSession) throws(SQLError) {
        do throws(SQLError) {
            try session.query("SELECT 1 FROM \(name.quoted) LIMIT 0")
            guard let table = try TableDefinition.read(name, session) else {
                self = .missing
                return
            }
            if table.isInnoDB { try Self.openIndexes(of: table, session) }
            let columns: [String] = table.columns.map { "\($0.name) \($0.columnType) \($0.characterSet ?? "")" }
            let indexes: [String] = table.indexes.map { "\($0.name) \($0.isUnique) \($0.columns)" }
            self = .defined(
                ([table.type, table.engine ?? ""] + columns + indexes.sorted()).joined(separator: ",").exact)
        } catch {
            guard error.kind == .server, !error.isTransactionConflict else { throw error }
            // Any other error may be the same everywhere, as after `DISCARD TABLESPACE`.
            self =
                if [1049, 1146].contains(error.errno) {
                    .missing
                } else if error.isBrokenTable {
                    .broken(reason: error.redactedMessage)
                } else { .defined("error \(error.errno)") }
        }
    }

    /// An index that is in the `.frm` file but not in InnoDB fails only when it is read.
    private static func openIndexes(of table: TableDefinition, _ session: SQLSession) throws(SQLError) {
        for index in try table.indexes(ofType: "BTREE", session) where !index.isIgnored && !index.hasPrefix {
            guard let column = index.columns.first.map({ table.columns[$0].quotedName }) else { continue }
            try session.query(
                "SELECT \(column) FROM \(table.name.quoted) FORCE INDEX (\(identifier: index.name)) LIMIT 1")
        }
    }
}
