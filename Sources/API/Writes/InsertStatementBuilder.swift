import ClusterCore
import MariaDBClient
import Synchronization

/// Builds an INSERT statement, generating a Snowflake ID for a primary key that would otherwise have no value.
struct InsertStatementBuilder: Sendable {
    struct InsertPlan: Sendable {
        var statement: ParameterizedStatement
        var id: PrimaryKeyValue?
        /// Whether the plan is based on cached table metadata, which may be stale.
        var usedCache: Bool
    }

    let cluster: any APIClusterStateProvider
    let metadata: PrimaryKeyMetadataCache

    /// Errors that suggest stale table metadata: unknown column, no such table, and column without a default.
    static let schemaErrors: Set<UInt32> = [1054, 1146, 1364]

    func plan(
        _ insert: APIWriteRequest.Insert, on pool: SQLPool, by deadline: ContinuousClock.Instant
    ) async throws(HTTPProblem) -> InsertPlan {
        let cached = metadata[insert.table]
        let table: PrimaryKeyMetadata
        if let cached { table = cached } else { table = try await load(insert.table, from: pool, by: deadline) }
        var insert = insert
        var id: PrimaryKeyValue?
        if let key = table.key {
            let position = insert.values.firstIndex { $0.column.name.lowercased().exact == key.lowercased().exact }
            let given = position.map { insert.values[$0].value } ?? .null
            if given != .null {
                id = PrimaryKeyValue(given)
            } else if table.wantsSnowflake {
                let made = try await nextID()
                let value = ColumnValuePair(column: try SQLIdentifier(key, field: "values"), value: .uint64(made))
                if let position { insert.values[position] = value } else { insert.values.append(value) }
                id = .number(made)
            }
        }
        return InsertPlan(statement: ParameterizedStatement(insert), id: id, usedCache: cached != nil)
    }

    /// Refuses a table whose changes would stay when Galera then fails to commit them together with an idempotency key.
    func requireAcceptsKey(_ table: QualifiedTable, on pool: SQLPool, by deadline: ContinuousClock.Instant)
        async throws(HTTPProblem)
    {
        // A refusal never rests on the cache, because the table may have been converted.
        if let cached = metadata[table], cached.unsharedEngine == nil { return }
        guard let engine = try await load(table, from: pool, by: deadline).unsharedEngine else { return }
        throw HTTPProblem(
            .badData, status: 422,
            "Galera cannot commit an Idempotency-Key together with a change of the \(engine) table \(table.table.name). "
                + "Convert the table to InnoDB, or send no key. Nothing was executed.")
    }

    private func load(
        _ table: QualifiedTable, from pool: SQLPool, by deadline: ContinuousClock.Instant
    ) async throws(HTTPProblem) -> PrimaryKeyMetadata {
        let loaded: PrimaryKeyMetadata
        do {
            loaded = try await pool.run(deadline: max(.zero, deadline - .now)) { session throws(SQLError) in
                try PrimaryKeyMetadata(table, session)
            }
        } catch {
            // Only metadata was read so far, so the write was certainly not executed.
            if error.isOutcomeUnknown {
                throw .unavailable(
                    """
                    The leader's MariaDB does not answer: \(error.description). Try again; if it persists, see \
                    `wolfscale status`.
                    """, retryAfterSeconds: 1)
            }
            throw HTTPProblem(error)
        }
        metadata.store(loaded, of: table)
        return loaded
    }

    private func nextID() async throws(HTTPProblem) -> UInt64 {
        do {
            return try await cluster.nextID()
        } catch {
            throw .unavailable("No identifier could be made: \(error)", retryAfterSeconds: 1)
        }
    }
}

extension PrimaryKeyValue {
    /// Converts a client-supplied primary key value. Returns nil for NULL and for binary values.
    init?(_ value: SQLValue) {
        switch value {
        case .null, .bytes: return nil
        case .int64(let number): self = number < 0 ? .negative(number) : .number(UInt64(number))
        case .uint64(let number): self = .number(number)
        case .double(let number): self = .text(String(number))
        case .decimal(let text), .string(let text): self = .text(text)
        }
    }
}

struct PrimaryKeyMetadata: Sendable, Hashable {
    /// The primary key when it is a single column.
    var key: String?
    /// Whether the key is a BIGINT that the server does not fill in. If omitted, it gets a Snowflake ID.
    var wantsSnowflake = false
    /// The table's engine, if this is a Galera node that cannot commit it together with InnoDB.
    var unsharedEngine: String?

    /// Reads the metadata from `information_schema`. A table that does not exist is reported as having no key.
    init(_ table: QualifiedTable, _ session: SQLSession) throws(SQLError) {
        let schema: SQLValue = table.schema.map { .string($0.name) } ?? .null
        unsharedEngine = try session.execute(
            """
            SELECT ENGINE FROM information_schema.TABLES WHERE TABLE_SCHEMA = COALESCE(?, DATABASE()) AND TABLE_NAME = ? \
            AND @@wsrep_on AND (ENGINE = 'Aria' OR ENGINE = 'MyISAM' AND @@wsrep_mode LIKE '%REPLICATE_MYISAM%')
            """, [schema, .string(table.table.name)]
        ).scalar
        let columns = try session.execute(
            """
            SELECT COLUMN_NAME, DATA_TYPE, EXTRA, COLUMN_DEFAULT, IS_GENERATED FROM information_schema.COLUMNS \
            WHERE TABLE_SCHEMA = COALESCE(?, DATABASE()) AND TABLE_NAME = ? AND COLUMN_KEY = 'PRI'
            """, [schema, .string(table.table.name)]
        ).rows
        guard columns.count == 1, let column = columns.first else { return }
        key = column[0]
        wantsSnowflake =
            column[1]?.lowercased() == "bigint" && column[2]?.lowercased().contains("auto_increment") != true
            && column[3] == nil && column[4]?.uppercased() != "ALWAYS"
    }
}

/// Caches table metadata briefly. A schema change that bypasses the API is noticed when the entry expires, or when a
/// statement fails because of it.
final class PrimaryKeyMetadataCache: Sendable {
    private struct CacheEntry {
        var metadata: PrimaryKeyMetadata
        var expires: ContinuousClock.Instant
    }

    private let entries = Mutex<[QualifiedTable: CacheEntry]>([:])
    private let lifetime = Duration.seconds(10)
    private let entriesMax = 4096

    subscript(table: QualifiedTable) -> PrimaryKeyMetadata? {
        entries.withLock { entries in
            guard let entry = entries[table], entry.expires > .now else { return nil }
            return entry.metadata
        }
    }

    func store(_ metadata: PrimaryKeyMetadata, of table: QualifiedTable) {
        entries.withLock { entries in
            if entries.count >= entriesMax { entries.removeAll() }
            entries[table] = CacheEntry(metadata: metadata, expires: .now + lifetime)
        }
    }

    func invalidate(_ table: QualifiedTable) { entries.withLock { $0[table] = nil } }

    func invalidateAll() { entries.withLock { $0.removeAll() } }
}
