import DataTransfer
import MariaDBClient
import Platform
import Replication
import Verification

/// Reads the definitions and accounts of one Galera node, as they are now. Both sites of a bridge answer the same requests.
struct SiteDefinitions: Sendable {
    private let runner: SQLRunner
    private let agentUser: String

    init(_ login: SQLConfiguration) {
        var login = login
        login.initStatements.append(SessionDefaults.statement)
        runner = SQLRunner(login, deadline: .seconds(60), name: "definitions")
        agentUser = login.user
    }

    func close() { runner.close() }

    func answer(_ request: SiteRequest) async throws -> [TableCheck] {
        switch request {
        case .definitionSums(let scope): return try await checks(scope.bucketChecksums)
        case .definitions(let scope, let buckets): return try await checks(scope.list(buckets))
        case .agentUser: return [TableCheck(name: agentUser)]
        case .keptAccounts:
            let names = try await runner.run { session throws(SQLError) in try KeptAccounts.read(session) }
            return names.map { TableCheck(name: $0) }
        case .hold, .look, .sum, .rows, .close: throw AgentError("this request does not concern definitions")
        }
    }

    /// Ranges that together cover all table names, including those that only the other site has.
    func tableRanges(size: Int) async throws(SQLError) -> [TableRange] {
        let names = try await runner.run { session throws(SQLError) in try TableRange.names(session) }
        return TableRange.parts(of: names, size: size)
    }

    func sequences(in range: TableRange) async throws(SQLError) -> [TableRange.Name] {
        try await runner.run { session throws(SQLError) in try range.sequences(session) }
    }

    private func checks(_ query: String) async throws(SQLError) -> [TableCheck] {
        try await runner.query(query).rows.map { TableCheck($0) }
    }
}
