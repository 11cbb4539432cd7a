import NIOConcurrencyHelpers
import NIOCore

/// Caches database accounts for a few seconds, so that a burst of logins queries the database once.
package final class AccountCache: Sendable {
    private struct Entry {
        var accounts: [ProxyAccount]
        var read: NIODeadline
        /// Whether the database had caught up with the cluster before these accounts were read.
        var isFresh: Bool
    }

    private let source: any ProxyAccountSource
    private let entries = NIOLockedValueBox<[String: Entry]>([:])
    private static let keep = TimeAmount.seconds(5)
    /// The minimum interval at which refused logins reload a user's accounts.
    private static let refresh = TimeAmount.milliseconds(250)
    private static let entriesMax = 1_024

    package init(_ source: any ProxyAccountSource) { self.source = source }

    /// The user's cached accounts; nil if they are missing or expired. Never queries a database.
    func recent(named user: String, fresh: Bool, at now: NIODeadline) -> [ProxyAccount]? {
        guard let entry = entries.withLockedValue({ $0[user] }), entry.isFresh || !fresh else { return nil }
        return now - entry.read < (fresh ? Self.refresh : Self.keep) ? entry.accounts : nil
    }

    /// - Parameter fresh: Makes the database catch up first. Set after a refused login, as the account may be new.
    package func accounts(named user: String, fresh: Bool, at now: NIODeadline = .now()) async throws -> [ProxyAccount]
    {
        if let accounts = recent(named: user, fresh: fresh, at: now) { return accounts }
        if fresh { await source.catchUp() }
        let accounts: [ProxyAccount]
        do { accounts = try await source.accounts(named: user) } catch {
            // While the local database is rebuilt, use the expired accounts. Clients continue on the leader's database,
            // which verifies their logins too.
            guard !fresh, let known = entries.withLockedValue({ $0[user] }) else { throw error }
            return known.accounts
        }
        entries.withLockedValue { entries in
            if entries.count >= Self.entriesMax { entries.removeAll() }
            entries[user] = Entry(accounts: accounts, read: now, isFresh: fresh)
        }
        return accounts
    }

    func serverVersion() async -> String? { await source.serverVersion() }
}
