import ClusterCore
import Foundation
import Logging
import Platform
import ReplicatedLog
import Synchronization

/// A node's auxiliary state in SQLite: the applied position, the event history and a key-value table. The replicated
/// log does not depend on it.
///
/// All calls block and are thread-safe. Durable writes are on disk on return (`synchronous = FULL`). A power cut may
/// lose the latest other writes, but leaves the file consistent.
package final class NodeStateStore: Sendable {
    private let connection: Mutex<SQLite>
    package let path: String

    /// Opens or creates the store at `path`. Its directory must exist.
    package init(path: String) throws(NodeStateStoreError) {
        self.path = path
        do {
            let connection = try SQLite(path: path)
            try NodeStateSchema.prepare(connection, path: path)
            self.connection = Mutex(connection)
        } catch {
            throw NodeStateStoreError(error, path: path)
        }
    }

    package static func open(in directory: AgentDataDirectory) throws(NodeStateStoreError) -> NodeStateStore {
        try NodeStateStore(path: directory.state + "/state.sqlite")
    }

    /// Opens the store at startup. A damaged file is moved aside, since no confirmed write depends on it.
    package static func openOrReplace(in directory: AgentDataDirectory, logger: Logger) throws -> NodeStateStore {
        do throws(NodeStateStoreError) {
            let store = try open(in: directory)
            try store.checkIntegrity()
            return store
        } catch {
            // Without log metadata, this is an early release's store. Keep it: it holds the term and the vote.
            guard error.isDamage, try OpenedRaftLog.contents(of: directory.wal) == .log else { throw error }
            let path = directory.state + "/state.sqlite"
            // The main file is moved last: SQLite must not find the old write-ahead log beside a new database file.
            for suffix in ["-wal", "-shm", ""] where FileManager.default.fileExists(atPath: path + suffix) {
                try DurableFile.move(path + suffix, to: path + ".damaged" + suffix)
            }
            logger.error(
                """
                the agent's state is damaged, and was reset. No write is lost, but this member forgets its event \
                history and which members were removed. Check the disk of node.data_dir
                """,
                metadata: ["moved_to": "\(path).damaged", "error": "\(error)"])
            return try open(in: directory)
        }
    }

    private func checkIntegrity() throws(NodeStateStoreError) {
        let verdict = try read { try $0.run("PRAGMA quick_check(1)").first?.first?.text ?? "" }
        guard verdict == "ok" else { throw .invalidData(path: path, what: verdict) }
    }

    func read<Value: Sendable>(_ body: (SQLite) throws -> Value) throws(NodeStateStoreError) -> Value {
        do { return try connection.withLock { try body($0) } } catch { throw NodeStateStoreError(error, path: path) }
    }

    /// Runs one SQLite transaction that is durable on return.
    func write(_ body: (SQLite) throws -> Void) throws(NodeStateStoreError) {
        try read { db in try db.transaction { try body(db) } }
    }

    /// Runs one SQLite transaction without fsync. The next durable transaction makes it durable too.
    func writeWithoutSync(_ body: (SQLite) throws -> Void) throws(NodeStateStoreError) {
        try read { db in
            try db.execute("PRAGMA synchronous = NORMAL")
            let outcome = Result { try db.transaction { try body(db) } }
            try db.execute("PRAGMA synchronous = FULL")
            try outcome.get()
        }
    }
}

extension SQLite.Value {
    /// Stores an unsigned integer by its bit pattern, because SQLite's integers are signed.
    init(_ value: UInt64) { self = .integer(Int64(bitPattern: value)) }

    var unsigned: UInt64? { integer.map { UInt64(bitPattern: $0) } }
}

package enum NodeStateStoreError: Error, Hashable, Sendable, CustomStringConvertible {
    /// The file is another application's SQLite database, or no database at all.
    case foreignFile(path: String)
    /// The file was written by a newer version of the agent.
    case newer(path: String)
    /// An SQLite call failed with this result code and message.
    case sqlite(path: String, code: Int32, message: String)
    case invalidData(path: String, what: String)

    package var description: String {
        switch self {
        case .foreignFile(let path): "\(path) is not this agent's state: move it away or choose another node.data_dir"
        case .newer(let path): "\(path) was written by a newer version of the agent: install that one"
        case .sqlite(let path, let code, let message):
            SQLite.Failure(code: code, message: message).isDiskFull
                ? "\(path): the file system is full (\(message)). Free or add space there and restart the agent"
                : """
                \(path): SQLite says: \(message) (code \(code)). Check the disk, and that the agent's user owns the \
                file
                """
        case .invalidData(let path, let what):
            """
            \(path): \(what). The agent's state file is damaged; check the disk. If the agent does not start, replace \
            this member as in /usr/share/doc/wolfscale/docs/cluster/runbook.md#replace-a-disk
            """
        }
    }

    /// Whether the error means that the state file is corrupt.
    var isDamage: Bool {
        switch self {
        case .foreignFile, .invalidData: true
        case .sqlite(_, let code, let message): SQLite.Failure(code: code, message: message).isCorruption
        case .newer: false
        }
    }

    init(_ error: any Error, path: String) {
        switch error {
        case let error as NodeStateStoreError: self = error
        case let error as SQLite.Failure where error.isNoDatabase: self = .foreignFile(path: path)
        case let error as SQLite.Failure: self = .sqlite(path: path, code: error.code, message: error.message)
        default: self = .invalidData(path: path, what: "\(error)")
        }
    }
}

/// The LSN and GTID position that the local database has applied.
package struct AppliedPosition: Hashable, Sendable {
    package var lsn: LSN
    package var position: GTIDPosition

    package init(lsn: LSN = .zero, position: GTIDPosition = GTIDPosition()) {
        self.lsn = lsn
        self.position = position
    }
}

extension NodeStateStore {
    package func loadApplied() throws(NodeStateStoreError) -> AppliedPosition {
        try read { db in
            guard let row = try db.run("SELECT applied_lsn, applied_position FROM progress").first else {
                return AppliedPosition()
            }
            let text = row[1].text ?? ""
            guard let position = GTIDPosition(text) else {
                throw NodeStateStoreError.invalidData(path: self.path, what: "'\(text)' is not a GTID position")
            }
            return AppliedPosition(lsn: LSN(row[0].unsigned ?? 0), position: position)
        }
    }

    /// Stores the applied position without fsync, because the database's own position is authoritative.
    package func save(_ applied: AppliedPosition) throws(NodeStateStoreError) {
        try writeWithoutSync { db in
            try db.run(
                """
                INSERT INTO progress (id, applied_lsn, applied_position) VALUES (1, ?, ?)
                ON CONFLICT (id) DO UPDATE
                SET applied_lsn = excluded.applied_lsn, applied_position = excluded.applied_position
                """, [.init(applied.lsn.rawValue), .text(applied.position.description)])
        }
    }

    /// Reads from the agent's key-value table; nil if `key` is absent.
    package func value(_ key: String) throws(NodeStateStoreError) -> [UInt8]? {
        try read { db in try db.run("SELECT value FROM value WHERE key = ?", [.text(key)]).first?.first?.bytes }
    }

    /// The whole key-value table.
    package func allValues() throws(NodeStateStoreError) -> [String: [UInt8]] {
        let rows = try read { try $0.run("SELECT key, value FROM value") }
        return Dictionary(uniqueKeysWithValues: rows.map { ($0[0].text ?? "", $0[1].bytes ?? []) })
    }

    package func load<Value: Decodable>(_ type: Value.Type, _ key: String) throws -> Value? {
        try value(key).map { try JSONDecoder().decode(type, from: Data($0)) }
    }

    package func save(_ value: (some Encodable)?, as key: String, durably: Bool = true) throws {
        try set(key, to: value.map { [UInt8](try JSONEncoder().encode($0)) }, durably: durably)
    }

    /// Writes to the agent's key-value table; nil removes the key. With `durably`, the change is on disk on return.
    package func set(_ key: String, to value: [UInt8]?, durably: Bool = true) throws(NodeStateStoreError) {
        try (durably ? write : writeWithoutSync) { db in
            if let value {
                try db.run("INSERT OR REPLACE INTO value VALUES (?, ?)", [.text(key), .bytes(value)])
            } else {
                try db.run("DELETE FROM value WHERE key = ?", [.text(key)])
            }
        }
    }
}

/// An entry in the node's event history: what happened to the node or its cluster, and why.
package struct NodeHistoryEvent: Hashable, Sendable {
    package var time: Date
    /// The type of the event, such as `failover`.
    package var kind: String
    package var reason: String
    package var term: Term?
    package var lsn: LSN?

    package init(time: Date, kind: String, reason: String, term: Term? = nil, lsn: LSN? = nil) {
        self.time = time
        self.kind = kind
        self.reason = reason
        self.term = term
        self.lsn = lsn
    }
}

extension NodeStateStore {
    /// The maximum number of stored events. The oldest are deleted first.
    static let eventsMax = 10_000
    /// How many old events are deleted at a time.
    private static let eventsStep = 100

    /// Stores an event without fsync, so that an election does not wait for its own history.
    package func record(_ event: NodeHistoryEvent) throws(NodeStateStoreError) {
        try writeWithoutSync { db in
            let newest = try db.run(
                "INSERT INTO event (time_ms, kind, reason, details, term, lsn) VALUES (?, ?, ?, '{}', ?, ?) RETURNING id",
                [
                    .integer(Int64((event.time.timeIntervalSince1970 * 1000).rounded())), .text(event.kind),
                    .text(event.reason), event.term.map { .init($0.rawValue) } ?? .null,
                    event.lsn.map { .init($0.rawValue) } ?? .null,
                ]
            ).first?.first?.integer
            if let newest, newest % Int64(Self.eventsStep) == 0 {
                let kept = Int64(Self.eventsMax - Self.eventsStep)
                try db.run("DELETE FROM event WHERE id <= ?", [.integer(newest - kept)])
            }
        }
    }

    /// The newest `count` events, oldest first, without those of the given kind.
    package func events(last count: Int, excluding kind: String? = nil) throws(NodeStateStoreError)
        -> [NodeHistoryEvent]
    {
        try read { db in
            let rows = try db.run(
                "SELECT time_ms, kind, reason, term, lsn FROM event WHERE kind <> ? ORDER BY id DESC LIMIT ?",
                [.text(kind ?? ""), .integer(Int64(min(count, Self.eventsMax)))])
            return rows.reversed().map { row in
                NodeHistoryEvent(
                    time: Date(timeIntervalSince1970: Double(row[0].integer ?? 0) / 1000), kind: row[1].text ?? "",
                    reason: row[2].text ?? "",
                    term: row[3].unsigned.map { Term($0) }, lsn: row[4].unsigned.map { LSN($0) })
            }
        }
    }
}
