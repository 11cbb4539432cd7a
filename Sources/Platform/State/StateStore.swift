import ClusterCore
import Foundation
import Logging
import ReplicatedLog
import Synchronization

/// What people want to know of a node's past, in SQLite: how far its database had come, and what happened. The log does not
/// depend on it.
///
/// All calls block and any thread may make them. What is called durable is on disk when the call returns
/// (`synchronous = FULL`); the rest may lose its last changes with a loss of power, but never its consistency.
package final class StateStore: Sendable {
    private let connection: Mutex<SQLite>
    package let path: String

    /// Opens or creates `path`, whose directory exists.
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

    /// For the agent's start: a damaged file is moved aside, since no confirmed write depends on it.
    package static func openOrReplace(in directory: DataDirectory, logger: Logger) throws -> StateStore {
        do throws(StateStoreError) {
            let store = try open(in: directory)
            try store.checkIntegrity()
            return store
        } catch {
            // Beside a log without metadata, it is the file of an early release, which holds the term and the vote.
            guard error.isDamage, try StoredLog.contents(of: directory.wal) == .log else { throw error }
            let path = directory.state + "/state.sqlite"
            // The main file goes last: SQLite must not find the old write-ahead log beside a new one.
            for suffix in ["-wal", "-shm", ""] where FileManager.default.fileExists(atPath: path + suffix) {
                try DurableFile.move(path + suffix, to: path + ".damaged" + suffix)
            }
            logger.error(
                "the agent's state is damaged, and begins anew. No write is lost, but this member forgets its event history and which members were removed",
                metadata: ["moved_to": "\(path).damaged", "error": "\(error)"])
            return try open(in: directory)
        }
    }

    private func checkIntegrity() throws(StateStoreError) {
        let verdict = try read { try $0.run("PRAGMA quick_check(1)").first?.first?.text ?? "" }
        guard verdict == "ok" else { throw .nonsense(path: path, what: verdict) }
    }

    package func migrate() throws(StateStoreError) { try read { try StateSchema.migrate($0) } }

    /// Nothing may be called afterwards.
    func close() throws(StateStoreError) { try read { try $0.close() } }

    func read<Value: Sendable>(_ body: (SQLite) throws -> Value) throws(StateStoreError) -> Value {
        do { return try connection.withLock { try body($0) } } catch { throw StateStoreError(error, path: path) }
    }

    /// One transaction, durable on return.
    func write(_ body: (SQLite) throws -> Void) throws(StateStoreError) {
        try read { db in try db.transaction { try body(db) } }
    }

    /// One transaction that does not wait for the disk; the next durable one makes it durable too.
    func writeRelaxed(_ body: (SQLite) throws -> Void) throws(StateStoreError) {
        try read { db in
            try db.execute("PRAGMA synchronous = NORMAL")
            let outcome = Result { try db.transaction { try body(db) } }
            try db.execute("PRAGMA synchronous = FULL")
            try outcome.get()
        }
    }
}

extension SQLite.Value {
    /// SQLite's integers are signed; the bits stay.
    init(_ value: UInt64) { self = .integer(Int64(bitPattern: value)) }

    var unsigned: UInt64? { integer.map { UInt64(bitPattern: $0) } }
}
