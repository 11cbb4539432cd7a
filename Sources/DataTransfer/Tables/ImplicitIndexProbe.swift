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
        let candidates: [CreateTableStatement.Clause] = table.clauses.filter { $0.kind == .key && $0.words == ["KEY"] }
        guard table.isInnoDB, !candidates.isEmpty else { return [] }
        // The temporary copy of a table with system versioning has no indexes at all.
        guard !table.options.contains("SYSTEM VERSIONING") else {
            guard candidates.contains(where: { table.foreignKeys.map(\.columns).contains($0.columns) }) else {
                return []
            }
            throw SQLError(kind: .server, message: "the server cannot tell that for a table with system versioning")
        }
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
        let before: Set<ExactText?> = try indexNames()
        let twins: [SQL] = candidates.enumerated().map { "ADD KEY wolfscale_probe_\($0) (\($1.columnList))" }
        try session.query("ALTER TABLE \(Self.copy) \(twins.joined(separator: ", "))")
        let dropped: Set<ExactText?> = try before.subtracting(indexNames())
        return candidates.map(\.name).filter { dropped.contains($0.exact) }
    }

    private func indexNames() throws(SQLError) -> Set<ExactText?> {
        Set(try session.query("SHOW INDEX FROM \(Self.copy)").rows.map { $0[2]?.exact })
    }
}
