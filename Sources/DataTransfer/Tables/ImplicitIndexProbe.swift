import ClusterCore
import MariaDBClient

/// Finds the indexes that a server has made for foreign keys. No query shows that, and a dump makes them explicit.
///
/// The probe adds a twin of each index to an empty temporary copy of the table. The server then drops the implicit ones.
package struct ImplicitIndexProbe {
    private let session: SQLSession

    private static let copy: SQL = "mysql.wolfscale_probe"
    /// Aria is the quickest, and takes full-text indexes in a temporary table. Only InnoDB takes the longest keys.
    private static let engines: [SQL] = ["'Aria'", "NULL"]

    package init(_ server: SQLConfiguration) throws(SQLError) {
        var login: SQLConfiguration = server
        login.initStatements += [
            DataCopySessionSettings.statement, "SET SESSION wsrep_on = OFF, sql_log_bin = 0, innodb_strict_mode = 0",
        ]
        session = try SQLSession(login)
    }

    package func close() { session.close() }

    /// The names of the table's implicit indexes. Throws if it has a foreign key, and the server cannot tell.
    package func indexes(of table: CreateTableStatement) throws(SQLError) -> [String] {
        let candidates: [CreateTableStatement.Clause] = table.clauses.filter { $0.kind == .key }
        guard table.isInnoDB, !candidates.isEmpty else { return [] }
        var failure: SQLError?
        for engine in Self.engines {
            do throws(SQLError) { return try probe(candidates, of: table.table, engine: engine) } catch {
                guard error.kind == .server else { throw error }
                failure = error
            }
        }
        if let failure, !table.foreignKeys.isEmpty { throw failure }
        return []
    }

    private func probe(_ candidates: [CreateTableStatement.Clause], of table: TableName, engine: SQL) throws(SQLError)
        -> [String]
    {
        try session.query("SET SESSION enforce_storage_engine = \(engine)")
        try session.query("CREATE OR REPLACE TEMPORARY TABLE \(Self.copy) LIKE \(table.quoted)")
        let twins: [SQL] = candidates.enumerated().map { "ADD KEY wolfscale_probe_\($0) (\($1.columnList))" }
        try session.query("ALTER TABLE \(Self.copy) \(twins.joined(separator: ", "))")
        let left: Set<ExactText?> = Set(try session.query("SHOW INDEX FROM \(Self.copy)").rows.map { $0[2]?.exact })
        return candidates.map(\.name).filter { !left.contains($0.exact) }
    }
}
