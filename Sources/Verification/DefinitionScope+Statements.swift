import DataTransfer
import MariaDBClient

/// The statements that read definitions. Those that store checksums can be replicated: then each server reads its own at the same
/// position in the log.
extension DefinitionScope {
    /// Of all servers, but for the agents' accounts.
    static let all: [DefinitionScope] = [
        .accounts(except: []), .routines, .databases, .tables(TableRange()),
    ]

    /// Whether the server keeps these in tables, which a statement locks while it reads them. Others may change between the moment when
    /// the leader reads them and the statement's place in the log.
    package var isExact: Bool {
        switch self {
        case .accounts, .routines: true
        case .databases, .tables, .sequences: false
        }
    }

    // MARK: Statements

    /// As long as the column `item` of the results.
    static let itemMax = 255
    static let buckets = 256
    private static let checksum = "CRC32(CONCAT_WS('\\n', name, text))"

    /// One checksum over all of them.
    package func checksum(run: String, item: String) -> String {
        """
        INSERT INTO \(ComparedTable.results) SELECT '\(run)', '\(item)', COUNT(*), \
        COALESCE(BIT_XOR(\(Self.checksum)), 0) FROM (\(facts)) AS facts
        """
    }

    /// One for each bucket, into which their names fall.
    package func checksums(run: String) -> String { stored(bucketChecksums, run: run) }

    /// The definitions of some buckets themselves, cut at ``itemMax``.
    package func list(_ buckets: [Int], run: String) -> String { stored(list(buckets), run: run) }

    private func stored(_ query: String, run: String) -> String {
        "INSERT INTO \(ComparedTable.results) SELECT '\(run)', \(query.dropFirst("SELECT ".count))"
    }

    /// The same as ``checksums(run:)``, as a query that stores nothing.
    package var bucketChecksums: String {
        """
        SELECT CRC32(name) % \(Self.buckets) AS bucket, COUNT(*), BIT_XOR(\(Self.checksum)) \
        FROM (\(facts)) AS facts GROUP BY bucket
        """
    }

    /// The same as ``list(_:run:)``, as a query that stores nothing.
    package func list(_ buckets: [Int]) -> String {
        """
        SELECT LEFT(CONVERT(CONCAT(name, '\\n', COALESCE(text, '')) USING utf8mb4), \(Self.itemMax)) COLLATE utf8mb4_bin AS fact, \
        COUNT(*), BIT_XOR(\(Self.checksum)) FROM (\(facts)) AS facts \
        WHERE CRC32(name) % \(Self.buckets) IN (\(buckets.map(String.init).joined(separator: ", "))) GROUP BY fact
        """
    }

    /// Gives names and texts.
    var facts: String {
        let parts =
            switch self {
            case .accounts(let users): DefinitionFacts.accounts(except: users)
            case .routines: DefinitionFacts.routines
            case .databases: DefinitionFacts.databases
            case .tables(let range): DefinitionFacts.tables(range)
            case .sequences(let names): names.map(DefinitionFacts.sequence)
            }
        return parts.map { "SELECT \($0.name) AS name, \($0.text) AS text FROM \($0.source)" }
            .joined(separator: " UNION ALL ")
    }
}
