import ClusterCore
import MariaDBClient
import Probes
import Reconciler

/// The sessions whose locks may keep a replica's appliers waiting, as the server reports them. All functions block.
struct ApplierBlockers: Sendable {
    /// The holders of the row locks that an applier waits for, and of locks on the objects that its statement names.
    private(set) var certain: Set<UInt64> = []
    /// The holders of other metadata locks. MariaDB does not show which of them an applier waits for.
    private(set) var possible: Set<UInt64> = []

    private static let plugin: String = "metadata_lock_info"

    init(_ session: SQLSession) throws(SQLError) {
        let rowLocks: [[String?]] = try session.query(DatabaseProbe.rowLockBlockers).rows
        let waits: [[String?]] = try session.query(
            """
            SELECT STATE, LEFT(INFO, 65536) FROM information_schema.PROCESSLIST \
            WHERE USER = 'system user' AND STATE LIKE 'Waiting for % lock'
            """
        ).rows
        let needsLocks: Bool = !waits.isEmpty || rowLocks.count { $0[1] != nil } > 1
        let locks: [[String?]] = needsLocks ? try Self.metadataLocks(session) : []
        for row in rowLocks {
            let table: Set<String> = Set((row[1] ?? "").sqlWords)
            let usesTable: Bool = locks.contains { $0[0] == row[0] && table.isSuperset(of: ($0[2] ?? "").sqlWords) }
            if let id = UInt64(row[0] ?? ""), row[1] == nil || !needsLocks || usesTable { certain.insert(id) }
        }
        guard !waits.isEmpty else { return }
        let words: Set<String> = Set(waits.flatMap { ($0[1] ?? "").sqlWords })
        let isDDL: Bool = !words.isDisjoint(with: [
            "alter", "create", "drop", "rename", "truncate", "optimize", "repair",
        ])
        let isBackupLock: Bool = waits.allSatisfy { $0[0] == "Waiting for backup lock" }
        for lock in locks {
            guard let id = UInt64(lock[0] ?? ""), let mode = lock[1] else { continue }
            if isBackupLock {
                if mode.hasPrefix("MDL_BACKUP_FTWRL") || mode.hasPrefix("MDL_BACKUP_WAIT") { certain.insert(id) }
            } else if let object = lock[2], !object.isEmpty {
                let name: [String] = object.sqlWords
                // Changes of rows wait only for LOCK TABLES and FLUSH TABLES, not for readers.
                guard isDDL || !["MDL_SHARED_READ", "MDL_SHARED_HIGH_PRIO", "MDL_SHARED"].contains(mode) else {
                    continue
                }
                if !name.isEmpty, words.isSuperset(of: name) { certain.insert(id) } else { possible.insert(id) }
            }
        }
    }

    /// Only a plugin shows who holds a metadata lock. It is loaded for the moment, unless the server has it.
    private static func metadataLocks(_ session: SQLSession) throws(SQLError) -> [[String?]] {
        let query: SQL = """
            SELECT THREAD_ID, LOCK_MODE, TABLE_NAME FROM information_schema.METADATA_LOCK_INFO \
            JOIN information_schema.PROCESSLIST ON ID = THREAD_ID \
            WHERE USER <> 'system user' AND ID <> CONNECTION_ID() AND LOCK_TYPE <> 'User lock'
            """
        let unknownTable: UInt32 = 1109
        do throws(SQLError) { return try session.query(query).rows } catch {
            guard error.errno == unknownTable else { throw error }
        }
        try DatabaseProbe.install(plugin, session)
        defer { _ = try? session.query("UNINSTALL SONAME \(literal: plugin)") }
        return try session.query(query).rows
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
