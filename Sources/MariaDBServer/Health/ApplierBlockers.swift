import ClusterCore
import MariaDBClient
import Probes
import Reconciler

/// The sessions whose locks may keep a replica's appliers waiting, as the server reports them. All functions block.
struct ApplierBlockers: Sendable {
    /// The holders of the row locks that an applier waits for, and of locks on the objects that its statement names.
    private(set) var certain: Set<UInt64> = []
    /// The sessions that the server does not rule out. It does not show which metadata lock an applier waits for.
    private(set) var possible: Set<UInt64> = []

    private static let plugin: String = "metadata_lock_info"

    init(_ session: SQLSession) throws(SQLError) {
        let waits: [[String?]] = try session.query(
            """
            SELECT STATE, LEFT(INFO, 65536) FROM information_schema.PROCESSLIST \
            WHERE USER = 'system user' AND STATE LIKE 'Waiting for % lock'
            """
        ).rows
        if waits.contains(where: { $0[0] == "Waiting for backup lock" }) {
            // That lock also keeps the plugin from being loaded. Only administrators can take it.
            let query: SQL = """
                SELECT ID FROM information_schema.PROCESSLIST \
                WHERE BINARY USER IN (SELECT User FROM mysql.user WHERE Reload_priv = 'Y')
                """
            possible = Set(try session.query(query).rows.compactMap { UInt64($0[0] ?? "") })
            return
        }
        let rowLocks: [[String?]] = try session.query(DatabaseProbe.rowLockBlockers).rows
        let needsLocks: Bool = !waits.isEmpty || rowLocks.count { $0[1] != nil } > 1
        let locks: [MetadataLock] = needsLocks ? try Self.metadataLocks(session) : []
        for row in rowLocks {
            guard let id = UInt64(row[0] ?? "") else { continue }
            let table: Set<String> = Set((row[1] ?? "").sqlWords)
            if row[1] == nil || !needsLocks || locks.contains(where: { $0.session == id && $0.isNamed(in: table) }) {
                certain.insert(id)
            }
        }
        if !waits.isEmpty { addHolders(of: locks, blocking: Set(waits.flatMap { ($0[1] ?? "").sqlWords })) }
    }

    private struct MetadataLock {
        let session: UInt64
        /// Whether a mere reader has it. Such a lock blocks DDL, but no change of rows.
        let isReaders: Bool
        let object: [String]

        func isNamed(in words: Set<String>) -> Bool { !object.isEmpty && words.isSuperset(of: object) }
    }

    /// - Parameter words: The words of the appliers' statements.
    private mutating func addHolders(of locks: [MetadataLock], blocking words: Set<String>) {
        let isDDL: Bool = !words.isDisjoint(with: [
            "alter", "create", "drop", "rename", "truncate", "optimize", "repair",
        ])
        for lock in locks where isDDL || !lock.isReaders {
            if lock.isNamed(in: words) { certain.insert(lock.session) } else { possible.insert(lock.session) }
        }
    }

    /// Only a plugin shows who holds a metadata lock. It is loaded for the moment, unless the server has it.
    private static func metadataLocks(_ session: SQLSession) throws(SQLError) -> [MetadataLock] {
        func read() throws(SQLError) -> [MetadataLock] {
            try session.query(
                """
                SELECT THREAD_ID, LOCK_MODE IN ('MDL_SHARED', 'MDL_SHARED_HIGH_PRIO', 'MDL_SHARED_READ'), TABLE_NAME \
                FROM information_schema.METADATA_LOCK_INFO JOIN information_schema.PROCESSLIST ON ID = THREAD_ID \
                WHERE USER <> 'system user' AND ID <> CONNECTION_ID() AND LOCK_TYPE <> 'User lock' AND TABLE_NAME <> ''
                """
            ).rows.map {
                MetadataLock(session: UInt64($0[0] ?? "") ?? 0, isReaders: $0[1] == "1", object: ($0[2] ?? "").sqlWords)
            }
        }
        let unknownTable: UInt32 = 1109
        do throws(SQLError) { return try read() } catch { if error.errno != unknownTable { throw error } }
        try DatabaseProbe.install(plugin, session)
        // If this fails, the plugin stays loaded, and later searches use it.
        defer { _ = try? session.query("UNINSTALL SONAME \(literal: plugin)") }
        return try read()
    }

    /// Spares the agent's own sessions. They make copies and checksums, and release their locks without help.
    ///
    /// - Returns: The disconnected sessions, as `12 (app@10.0.0.7:51234)`.
    static func disconnect(_ ids: Set<UInt64>, _ session: SQLSession) throws(SQLError) -> [String] {
        let rows: [[String?]] = try session.query(
            """
            SELECT ID, USER, HOST FROM information_schema.PROCESSLIST \
            WHERE USER <> SUBSTRING_INDEX(CURRENT_USER(), '@', 1) ORDER BY ID
            """
        ).rows
        var disconnected: [String] = []
        for row in rows {
            guard let id = UInt64(row[0] ?? ""), ids.contains(id),
                try session.attempt("KILL SOFT CONNECTION \(id)", tolerating: MariaDBErrno.unknownThread)
            else { continue }
            disconnected.append("\(id) (\(row[1] ?? "")@\(row[2] ?? ""))")
        }
        return disconnected
    }
}

extension String {
    /// The words of a statement or a name, in lower case. A statement can name an object only if it has all its words.
    var sqlWords: [String] {
        lowercased().split { !$0.isLetter && !$0.isNumber && $0 != "_" && $0 != "$" }.map(String.init)
    }
}
