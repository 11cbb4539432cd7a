import DataTransfer
import MariaDBClient

/// A table in which a reload keeps its own records.
///
/// A power cut in `CREATE TABLE` or `DROP TABLE` can leave the `.frm` file without its InnoDB table. Such a table counts
/// as missing.
struct BookkeepingTable: Sendable {
    let name: SQL
    /// What follows the name in `CREATE TABLE`.
    let definition: SQL

    /// A table of account names.
    static func ofAccounts(_ name: SQL) -> BookkeepingTable {
        BookkeepingTable(
            name: name,
            definition: "(name VARCHAR(400) COLLATE utf8mb4_bin PRIMARY KEY) ENGINE=InnoDB ROW_FORMAT=DYNAMIC")
    }

    /// Creates the table if it is missing.
    func create(_ session: SQLSession) throws(SQLError) {
        do throws(SQLError) {
            _ = try session.rowsIfTableExists("SELECT 1 FROM \(name) LIMIT 0")
            try session.query("CREATE TABLE IF NOT EXISTS \(name) \(definition)")
        } catch {
            guard error.isMissingInEngine else { throw error }
            try session.query("CREATE OR REPLACE TABLE \(name) \(definition)")
        }
    }

    /// The values of one column; empty if the table is missing.
    func values(of column: SQL, _ session: SQLSession) throws(SQLError) -> [String] {
        do throws(SQLError) {
            return try session.rowsIfTableExists("SELECT \(column) FROM \(name)")?.compactMap { $0[0] } ?? []
        } catch {
            guard error.isMissingInEngine else { throw error }
            return []
        }
    }
}

extension SQLError {
    fileprivate var isMissingInEngine: Bool { errno == 1932 }
}
