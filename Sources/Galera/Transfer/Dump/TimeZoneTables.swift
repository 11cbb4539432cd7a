import MariaDBClient
import ServerSettings

/// The rows of a server's time zone tables. `CONVERT_TZ`, and sessions and events with a named zone, need them.
struct TimeZoneTables: Codable, Equatable, Sendable {
    private struct Table: Codable, Equatable, Sendable {
        var name: String
        /// Lists of rows for `INSERT … VALUES`. A full set of zones has over 100,000 rows, which text keeps small.
        var batches: [String]
    }

    private var tables: [Table] = []

    private static let rowsPerStatement: Int = 2_000

    /// Nil if the server has no zones. A site that gets its copy then keeps its own.
    ///
    /// - Parameter session: Must use `DataCopySessionSettings`.
    init?(readFrom session: SQLSession) throws(SQLError) {
        guard try session.query("SELECT 1 FROM mysql.time_zone_name LIMIT 1").scalar != nil else { return nil }
        for name in SettingCatalog.timeZoneTables.names {
            let rows: [[String?]] = try session.query("SELECT * FROM mysql.\(word: name) ORDER BY 1, 2").rows
            let batches: [String] = stride(from: 0, to: rows.count, by: Self.rowsPerStatement).map { start in
                rows[start...].prefix(Self.rowsPerStatement).map { row -> SQL in
                    "(\(row.map { $0.map(SQL.init(literal:)) ?? "NULL" }.joined(separator: ",")))"
                }.joined(separator: ",").text
            }
            tables.append(Table(name: name, batches: batches))
        }
    }

    /// Replaces the zones of the session's server, unless it has these already.
    ///
    /// - Parameter session: Has `DataCopySessionSettings`, and neither logs nor replicates.
    func write(to session: SQLSession) throws(SQLError) {
        if try TimeZoneTables(readFrom: session) == self { return }
        for table in tables where SettingCatalog.timeZoneTables.names.contains(table.name) {
            try session.query("DELETE FROM mysql.\(word: table.name)")
            for batch in table.batches {
                try session.query("INSERT INTO mysql.\(word: table.name) VALUES \(SQL(unchecked: batch))")
            }
        }
    }
}
