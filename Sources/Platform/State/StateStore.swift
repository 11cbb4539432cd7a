import Foundation
import Logging
import ReplicatedLog
import Synchronization

/// A node's auxiliary state in SQLite: the applied position, the event history and a key-value table. The replicated
/// log does not depend on it.
///
/// All calls block and are thread-safe. Durable writes are on disk on return (`synchronous = FULL`). A power cut may
/// lose the latest other writes, but leaves the file consistent.
package final class StateStore: Sendable {
    private let connection: Mutex<SQLite>
    package let path: String

    /// Opens or creates the store at `path`. Its directory must exist.
    package init(path: String) throws(StateStoreError) {
        self.path = path
        do {
            let connection = try SQLite(path: path)
            try StateSchema.prepare(connection, path: path)
            self.connection = Mutex(connection)
        } catch {
            throw StateStoreError(error, path: path)
        }
    }

    package static func open(in directory: DataDirectory) throws(StateStoreError) -> StateStore {
        try StateStore(path: directory.state + "/state.sqlite")
    }

    /// Opens the store at startup. A damaged file is moved aside, since no confirmed write depends on it.
    package static func openOrReplace(in directory: DataDirectory, logger: Logger) throws -> StateStore {
        do throws(StateStoreError) {
            let store = try open(in: directory)
            try store.checkIntegrity()
            return store
        } catch {
            // If the log has no metadata, the store is an early release's and holds the term and the vote, so it must
            // be kept.
            guard error.isDamage, try StoredLog.contents(of: directory.wal) == .log else { throw error }
            let path = directory.state + "/state.sqlite"
            // The main file is moved last: SQLite must not find the old write-ahead log beside a new database file.
            for suffix in ["-wal", "-shm", ""] where FileManager.default.fileExists(atPath: path + suffix) {
                try DurableFile.move(path + suffix, to: path + ".damaged" + suffix)
            }
            logger.error(
                "the agent's state is damaged, and was reset. No write is lost, but this member forgets its event history and which members were removed",
                metadata: ["moved_to": "\(path).damaged", "error": "\(error)"])
            return try open(in: directory)
        }
    }

    private func checkIntegrity() throws(StateStoreError) {
        let verdict = try read { try $0.run("PRAGMA quick_check(1)").first?.first?.text ?? "" }
        guard verdict == "ok" else { throw .invalidData(path: path, what: verdict) }
    }

    func read<Value: Sendable>(_ body: (SQLite) throws -> Value) throws(StateStoreError) -> Value {
        do { return try connection.withLock { try body($0) } } catch { throw StateStoreError(error, path: path) }
    }

    /// Runs one SQLite transaction that is durable on return.
    func write(_ body: (SQLite) throws -> Void) throws(StateStoreError) {
        try read { db in try db.transaction { try body(db) } }
    }

    /// Runs one SQLite transaction without fsync. The next durable transaction makes it durable too.
    func writeWithoutSync(_ body: (SQLite) throws -> Void) throws(StateStoreError) {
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

package enum StateStoreError: Error, Hashable, Sendable, CustomStringConvertible {
    /// The file is another application's SQLite database, or no database at all.
    case foreignFile(path: String)
    /// The file was written by a newer version of the agent.
    case newer(path: String)
    /// An SQLite call failed with this result code and message.
    case sqlite(path: String, code: Int32, message: String)
    /// The stored data is invalid.
    case invalidData(path: String, what: String)

    package var description: String {
        switch self {
        case .foreignFile(let path): "\(path) is not this agent's state: move it away or choose another node.data_dir"
        case .newer(let path): "\(path) was written by a newer version of the agent: install that one"
        case .sqlite(let path, let code, let message):
            SQLite.Failure(code: code, message: message).isDiskFull
                ? "\(path): the file system is full (\(message)). Free or add space there and restart the agent"
                : "\(path): SQLite says: \(message) (code \(code))"
        case .invalidData(let path, let what):
            "\(path): \(what). Restore the file from a backup or provision the node again"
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
        case let error as StateStoreError: self = error
        case let error as SQLite.Failure where error.isNoDatabase: self = .foreignFile(path: path)
        case let error as SQLite.Failure: self = .sqlite(path: path, code: error.code, message: error.message)
        default: self = .invalidData(path: path, what: "\(error)")
        }
    }
}
