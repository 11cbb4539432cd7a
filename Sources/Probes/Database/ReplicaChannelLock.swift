import Foundation
import MariaDBClient
import Synchronization

/// Keeps this process from listing a server's replica channels while it creates or removes one there. MariaDB 11.8
/// crashes if `SHOW ALL SLAVES STATUS` runs at that moment.
private enum ReplicaChannelLock {
    static let byServer: Mutex<[String: NSLock]> = Mutex([:])
    /// A session that hangs must not keep the others from the server for good.
    static let waitSecondsMax: TimeInterval = 2
}

extension SQLSession {
    /// Runs `SHOW ALL SLAVES STATUS`, `CHANGE MASTER` or `RESET SLAVE`, while no other session of this process does.
    @discardableResult
    public func queryChannels(_ statement: SQL) throws(SQLError) -> SQLResult {
        let server = "\(configuration.address)"
        let lock = ReplicaChannelLock.byServer.withLock { locks in
            let lock = locks[server] ?? NSLock()
            locks[server] = lock
            return lock
        }
        let isLocked = lock.lock(before: Date(timeIntervalSinceNow: ReplicaChannelLock.waitSecondsMax))
        defer { if isLocked { lock.unlock() } }
        return try query(statement)
    }
}

extension SQLRunner {
    /// See ``SQLSession/queryChannels(_:)``.
    @discardableResult
    public func queryChannels(_ statement: SQL) async throws(SQLError) -> SQLResult {
        try await run { session throws(SQLError) in try session.queryChannels(statement) }
    }
}
