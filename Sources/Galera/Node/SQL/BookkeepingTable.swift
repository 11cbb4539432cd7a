import DataTransfer
import MariaDBClient

/// A table in which a reload keeps its own records.
///
/// DDL is not atomic across a power cut, so the table is created once and never dropped. If a cut has left its `.frm`
/// file without the InnoDB table, it counts as missing.
struct BookkeepingTable: Sendable {
    let name: SQL
    /// What follows the name in `CREATE TABLE`.
    let definition: SQL

    private static let missingInEngine: Int = 1932

    /// A table of the names of accounts or tables. Its key is short enough for any `innodb_page_size`.
    static func ofNames(_ name: SQL) -> BookkeepingTable {
        BookkeepingTable(
            name: name,
            definition:
                "(name VARCHAR(400) COLLATE utf8mb4_bin, PRIMARY KEY (name(191))) ENGINE=InnoDB ROW_FORMAT=DYNAMIC")
    }

    /// Creates the table on all nodes that lack it.
    func create(_ session: SQLSession) throws(SQLError) {
        // `IF NOT EXISTS` would keep a leftover `.frm` file, here or on another node.
        let isMissing: Bool = try rows("SELECT 1 FROM \(name) LIMIT 0", session) == nil
        let verb: SQL = isMissing ? "CREATE OR REPLACE TABLE" : "CREATE TABLE IF NOT EXISTS"
        try session.query("\(verb) \(name) \(definition)")
    }

    /// The values of one column; empty if the table is missing.
    func values(of column: SQL, _ session: SQLSession) throws(SQLError) -> [String] {
        try rows("SELECT \(column) FROM \(name)", session)?.compactMap { $0[0] } ?? []
    }

    /// Nil if the table is missing.
    private func rows(_ query: SQL, _ session: SQLSession) throws(SQLError) -> [[String?]]? {
        do throws(SQLError) { return try session.rowsIfTableExists(query) } catch {
            guard error.errno == Self.missingInEngine else { throw error }
            return nil
        }
    }
}
