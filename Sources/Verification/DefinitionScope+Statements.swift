import DataTransfer
import MariaDBClient

/// The statements that read definitions. Those that store checksums can be replicated: then each server reads its own at the same
/// position in the log.
extension DefinitionScope {
    /// The scopes that cover a whole server, except for the options of sequences.
    static let all: [DefinitionScope] = [
        .accounts(except: []), .routines, .databases, .tables(TableRange()),
    ]

    /// Whether these definitions live in system tables, which the checksum statement locks. Other definitions can
    /// change between the leader's read and the statement's position in the log.
    package var isExact: Bool {
        switch self {
        case .accounts, .routines: true
        case .databases, .tables, .sequences: false
        }
    }

    // MARK: Statements

    /// The length of the `item` column in the checksum table.
    static let itemMax = 255
    static let buckets = 256
    private static let checksum = "CRC32(CONCAT_WS('\\n', name, text))"

    /// A statement that stores one checksum over all definitions of the scope.
    package func checksum(run: String, item: String) -> String {
        """
        INSERT INTO \(ComparedTable.results) SELECT '\(run)', '\(item)', COUNT(*), \
        COALESCE(BIT_XOR(\(Self.checksum)), 0) FROM (\(facts)) AS facts
        """
    }

    /// A statement that hashes the definitions into buckets by name, and stores one checksum per bucket.
    package func checksums(run: String) -> String { stored(bucketChecksums, run: run) }

    /// A statement that stores the definitions in these buckets, each truncated to ``itemMax`` characters.
    package func list(_ buckets: [Int], run: String) -> String { stored(list(buckets), run: run) }

    private func stored(_ query: String, run: String) -> String {
        "INSERT INTO \(ComparedTable.results) SELECT '\(run)', \(query.dropFirst("SELECT ".count))"
    }

    /// A query for the count and checksum of the definitions in each hash bucket.
    package var bucketChecksums: String {
        """
        SELECT CRC32(name) % \(Self.buckets) AS bucket, COUNT(*), BIT_XOR(\(Self.checksum)) \
        FROM (\(facts)) AS facts GROUP BY bucket
        """
    }

    /// A query for the definitions in these hash buckets.
    package func list(_ buckets: [Int]) -> String {
        """
        SELECT LEFT(CONVERT(CONCAT(name, '\\n', COALESCE(text, '')) USING utf8mb4), \(Self.itemMax)) COLLATE utf8mb4_bin AS fact, \
        COUNT(*), BIT_XOR(\(Self.checksum)) FROM (\(facts)) AS facts \
        WHERE CRC32(name) % \(Self.buckets) IN (\(buckets.map(String.init).joined(separator: ", "))) GROUP BY fact
        """
    }

    /// A query for the name and text of each definition in the scope.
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
