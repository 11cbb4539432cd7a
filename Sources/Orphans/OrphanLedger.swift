import ClusterCore
import MariaDBClient
import MariaDBWire

/// A table that records orphans by their digest. A row is inserted in the same transaction as the orphan's changes, so
/// no crash and no repetition makes them twice.
struct OrphanLedger {
    /// At the primary. It is replicated and copied like an application's table.
    static let applied = OrphanLedger(table: TableName(schema: "wolfscale", name: "applied_orphans"))
    /// At the old site of a bridge only. Copies and comparisons leave the `mysql` schema's own tables out.
    static let undone = OrphanLedger(table: TableName(schema: "mysql", name: "wolfscale_undone_orphans"))

    let table: TableName

    fileprivate static let schemaDefinition = "CREATE DATABASE IF NOT EXISTS `wolfscale`"

    var definitions: [String] {
        let definition = """
            CREATE TABLE IF NOT EXISTS \(table.inBackticks) (digest BINARY(32) PRIMARY KEY, gtid VARBINARY(64) NOT NULL, \
            written_at DATETIME NOT NULL) ENGINE=InnoDB DEFAULT CHARSET=binary
            """
        return table.schema == "mysql" ? [definition] : [Self.schemaDefinition, definition]
    }

    func insertion(digest: String, gtid: String) -> String {
        "INSERT INTO \(table.inBackticks) VALUES ('\(digest)', '\(gtid)', UTC_TIMESTAMP())"
    }

    func create(_ session: SQLSession) throws(SQLError) {
        do throws(SQLError) { try session.query("SELECT 1 FROM \(table.inBackticks) LIMIT 0") } catch {
            guard error.errno == Self.noSuchTable else { throw error }
            for definition in definitions { try session.query(definition) }
        }
    }

    /// Those of `digests` that the ledger has.
    func find(_ digests: [String], _ session: SQLSession) throws(SQLError) -> [String] {
        let list = digests.filter { $0.allSatisfy(\.isHexDigit) }.map { "'\($0)'" }.joined(separator: ",")
        if list.isEmpty { return [] }
        do throws(SQLError) {
            return try session.query("SELECT digest FROM \(table.inBackticks) WHERE digest IN (\(list))").rows
                .compactMap { $0[0] }
        } catch {
            guard error.errno == Self.noSuchTable else { throw error }
            return []
        }
    }

    private static let noSuchTable: UInt32 = 1146
}

extension LoggedTransaction {
    /// The GTID as text.
    package var name: String { gtid?.description ?? "?" }

    /// Whether the agent wrote it to undo orphans, or to create one of its own tables. It is neither applied nor undone.
    package var isBookkeeping: Bool {
        if changes.first?.table.name == OrphanLedger.undone.table { return true }
        guard problem == nil, changes.isEmpty, statements.count == 1 else { return false }
        let plain = statements[0].filter { $0 != "`" }
        return statements[0] == OrphanLedger.schemaDefinition
            || ["mysql.wolfscale_", "wolfscale."].contains { plain.hasPrefix("CREATE TABLE IF NOT EXISTS \($0)") }
    }

    /// The changes without those to the agent's tables in `mysql`, which describe one site only.
    var applicationChanges: [RowChange] {
        changes.filter { !($0.table.name.schema == "mysql" && $0.table.name.name.hasPrefix("wolfscale_")) }
    }

    /// Whether it changes anything that an application could miss.
    var isRelevant: Bool { !isBookkeeping && (obstacle != nil || !applicationChanges.isEmpty) }

    /// Why it is more than row changes; nil when it is not.
    package var obstacle: String? {
        if let problem { return problem.shortened(to: 300) }
        return statements.first.map { "it is logged as a statement: \($0.shortened(to: 300))" }
    }
}
