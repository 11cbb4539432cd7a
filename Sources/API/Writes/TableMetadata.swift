import MariaDBClient
import Synchronization

/// The facts about a table's primary key that planning an insert needs.
struct TableMetadata: Sendable, Hashable {
    /// The primary key when it is a single column.
    var key: String?
    /// Whether the primary key is a BIGINT that the server does not fill in. An insert that omits it gets a Snowflake
    /// ID.
    var wantsSnowflake: Bool

    /// Reads the metadata from `information_schema`. A table that does not exist is reported as having no key.
    init(_ table: TableName, _ session: SQLSession) throws(SQLError) {
        let schema: SQLValue = table.schema.map { .string($0.name) } ?? .null
        let columns = try session.execute(
            """
            SELECT COLUMN_NAME, DATA_TYPE, EXTRA, COLUMN_DEFAULT, IS_GENERATED FROM information_schema.COLUMNS \
            WHERE TABLE_SCHEMA = COALESCE(?, DATABASE()) AND TABLE_NAME = ? AND COLUMN_KEY = 'PRI'
            """, [schema, .string(table.table.name)]
        ).rows
        guard columns.count == 1, let column = columns.first else {
            key = nil
            wantsSnowflake = false
            return
        }
        key = column[0]
        wantsSnowflake =
            column[1]?.lowercased() == "bigint" && column[2]?.lowercased().contains("auto_increment") != true
            && column[3] == nil && column[4]?.uppercased() != "ALWAYS"
    }
}

/// Caches table metadata briefly. A schema change that bypasses the API is noticed when the entry expires, or when a
/// statement fails because of it.
final class TableMetadataCache: Sendable {
    private struct Entry {
        var metadata: TableMetadata
        var expires: ContinuousClock.Instant
    }

    private let entries = Mutex<[TableName: Entry]>([:])
    private let lifetime: Duration
    private let entriesMax: Int

    init(lifetime: Duration = .seconds(10), entriesMax: Int = 4096) {
        self.lifetime = lifetime
        self.entriesMax = entriesMax
    }

    subscript(table: TableName) -> TableMetadata? {
        entries.withLock { entries in
            guard let entry = entries[table], entry.expires > .now else { return nil }
            return entry.metadata
        }
    }

    func remember(_ metadata: TableMetadata, of table: TableName) {
        entries.withLock { entries in
            if entries.count >= entriesMax { entries.removeAll() }
            entries[table] = Entry(metadata: metadata, expires: .now + lifetime)
        }
    }

    func forget(_ table: TableName) { entries.withLock { $0[table] = nil } }

    func forgetAll() { entries.withLock { $0.removeAll() } }
}
