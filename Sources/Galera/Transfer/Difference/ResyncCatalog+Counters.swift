import ClusterCore
import DataTransfer
import MariaDBClient

extension ResyncCatalog {
    /// Sets each `AUTO_INCREMENT` counter of a site back to that of this catalog. A drill's row with a very high id would
    /// otherwise exhaust it for a later takeover.
    func lowerCounters(of site: SiteDefinitions, except recreated: Set<TableName>, _ session: SQLSession)
        throws(SQLError)
    {
        func counter(_ creation: NonTableSchemaObject) -> UInt64 {
            creation.statement.firstMatch(of: /\n\) ENGINE=\w+ AUTO_INCREMENT=([0-9]+)/).flatMap { UInt64($0.1) } ?? 1
        }
        let wanted: [TableName: [Table]] = Dictionary(grouping: tables, by: \.name)
        for (entry, creation) in site.tablesWithRows where !recreated.contains(entry.tableName) {
            guard let limit = wanted[entry.tableName].map({ counter($0[0].creation) }), counter(creation) > limit else {
                continue
            }
            try session.query("ALTER TABLE \(entry.quoted) AUTO_INCREMENT = \(limit)")
        }
    }
}
