import APIModel
import ClusterCore
import Config
import Logging
import MariaDBClient
import NIOPosix
import Platform
import ReplicatedLog
import Replication

/// How backends reach the replicated log and the agent's stored state.
extension NodeComponent {
    package var orphanDirectory: String { configuration.node.dataDirectory + "/orphans" }

    /// Reads the replicated log on a pool thread.
    package func readLog<Value: Sendable>(_ body: @escaping @Sendable (Log) throws -> Value) async throws -> Value {
        try await threads.runIfActive { [log = cluster.log] in try body(log) }
    }

    /// Writes a value to the state store in the background; nil removes the key.
    package func saveState(_ value: (some Encodable & Sendable)?, as key: String) {
        history.later { try $0.save(value, as: key) }
    }

    /// Reads a value from the state store. If that fails, logs `warning` and returns nil.
    package func loadState<Value: Decodable>(_ key: String, _ warning: Logger.Message) -> Value? {
        do { return try history.store.load(Value.self, key) } catch {
            let advice: String = "check the disk, and that the agent's user owns \(history.store.path)"
            logger.warning(warning, metadata: ["error": "\(error)", "advice": "\(advice)"])
            return nil
        }
    }
}

extension Log {
    /// The latest entry that holds one of the GTIDs of `position`; zero if the log has none of them.
    package func lastLSN(of position: GTIDPosition) throws -> LSN {
        try position.gtids.compactMap { try locate($0) }.max() ?? .zero
    }

    /// The last entry that a database at `position` has applied. Entries without a transaction count as applied if the
    /// database has everything that is committed, or everything that a delay has released.
    package func appliedLSN(at position: GTIDPosition, committed: LSN, released: LSN) throws -> LSN {
        if try position.covers(state(through: committed).position) { return committed }
        let last: LSN = try lastLSN(of: position)
        guard released < committed, released > last, released >= first.previous else { return last }
        return try position.covers(state(through: released).position) ? released : last
    }

    /// The entry at which a replica at `position` continues, or the error if it has been purged. Throws other errors.
    package func retainedStart(for position: GTIDPosition) throws(WALError) -> Result<LSN, WALError> {
        do { return .success(try start(for: position)) } catch {
            guard case .positionPurged = error else { throw error }
            return .failure(error)
        }
    }
}

extension SQLSession {
    /// Runs replicated statements under the agent's account, which `read_only` does not stop. At a fenced Galera site,
    /// they would be orphans.
    package func runUnlessReadOnly(_ statements: [SQL]) throws(SQLError) {
        for statement in statements {
            guard try query("SELECT \(Self.isReadOnly)").scalar == "0" else {
                throw SQLError(kind: .client, message: "the database is read-only")
            }
            try query(statement)
        }
    }

    /// Runs a statement, and returns false instead of throwing if it fails with `errno`.
    @discardableResult
    package func attempt(_ statement: SQL, tolerating errno: UInt32) throws(SQLError) -> Bool {
        do throws(SQLError) { try query(statement) } catch {
            guard error.errno == errno else { throw error }
            return false
        }
        return true
    }
}

/// Runs `body`, and reports any failure that is not an ``AdministrationError`` as one that may be retried.
@NodeLoop
package func administer<Value>(_ body: @NodeLoop () async throws -> Value) async throws(AdministrationError) -> Value {
    do { return try await body() } catch {
        throw error as? AdministrationError ?? .unavailable(reason: "\(error)", retryAfterSeconds: 1)
    }
}

/// Runs `body`, and reports any failure that is not an ``AdministrationError`` as a refusal.
@NodeLoop
package func refusing<Value>(_ body: @NodeLoop () async throws -> Value) async throws(AdministrationError) -> Value {
    do { return try await body() } catch { throw error as? AdministrationError ?? .refused(reason: "\(error)") }
}

extension Membership {
    /// The member with this `node.id`, or else the agent of the site with this name. A witness comes last, because it
    /// may share a site's name.
    package func agent(named name: String) -> Member? {
        self[id: name] ?? members.first { $0.site == name && $0.galera != nil } ?? members.first { $0.site == name }
    }
}
