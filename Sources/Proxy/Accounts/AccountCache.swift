import NIOConcurrencyHelpers
import NIOCore

/// Accounts as last read, for a few seconds: a burst of logins asks the database once.
package final class AccountCache: Sendable {
    private struct Entry {
        var accounts: [ProxyAccount]
        var read: NIODeadline
        /// Whether the database had caught up with the cluster before it was asked.
        var isFresh: Bool
    }

    private let source: any ProxyAccountSource
    private let entries = NIOLockedValueBox<[String: Entry]>([:])
    private static let keep = TimeAmount.seconds(5)
    /// A refused login reads again, but not more often than this.
    private static let refresh = TimeAmount.milliseconds(250)
    private static let entriesMax = 1_024

    package init(_ source: any ProxyAccountSource) { self.source = source }

    /// What was read lately, without asking a database.
    func recent(named user: String, fresh: Bool, at now: NIODeadline) -> [ProxyAccount]? {
        guard let entry = entries.withLockedValue({ $0[user] }), entry.isFresh || !fresh else { return nil }
        return now - entry.read < (fresh ? Self.refresh : Self.keep) ? entry.accounts : nil
    }

    /// - Parameter fresh: after a refusal: the database catches up first, as the account may be new.
    package func accounts(named user: String, fresh: Bool, at now: NIODeadline = .now()) async throws -> [ProxyAccount]
    {
        if let accounts = recent(named: user, fresh: fresh, at: now) { return accounts }
        if fresh { await source.catchUp() }
        let accounts: [ProxyAccount]
        do { accounts = try await source.accounts(named: user) } catch {
            // While the database beside the proxy is replaced by a copy, clients go on at the leader's, which checks their logins itself.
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
