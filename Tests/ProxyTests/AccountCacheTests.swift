import NIOCore
import Synchronization
import Testing

@testable import Proxy

/// Logins while the database that knows the accounts is away, for example because a copy replaces it.
@Suite struct AccountCacheTests {
    private final class Database: ProxyAccountSource {
        struct IsAway: Error {}

        let isAway = Atomic(false)

        private let hasCaughtUp = Atomic(false)

        func accounts(named user: String) async throws -> [ProxyAccount] {
            if isAway.load(ordering: .relaxed) { throw IsAway() }
            guard user != "new" || hasCaughtUp.load(ordering: .relaxed) else { return [] }
            return [ProxyAccount(host: "%", user: user, methods: [.empty])]
        }

        func catchUp() async { hasCaughtUp.store(true, ordering: .relaxed) }

        func serverVersion() async -> String? { nil }
    }

    @Test func knownAccountsLogInWhileTheDatabaseIsAway() async throws {
        let database = Database()
        let cache = ProxyAccountCache(database)
        let known = try await cache.accounts(named: "app", fresh: false)
        database.isAway.store(true, ordering: .relaxed)
        let later = NIODeadline.now() + .hours(1)
        let found = try await cache.accounts(named: "app", fresh: false, at: later)
        #expect(found == known)
        // Only the database can tell whether an old account refuses rightly.
        await #expect(throws: Database.IsAway.self) {
            _ = try await cache.accounts(named: "app", fresh: true, at: later)
        }
        await #expect(throws: Database.IsAway.self) {
            _ = try await cache.accounts(named: "unknown", fresh: false, at: later)
        }
    }

    /// An account is made at the leader; the client logs in beside a follower at once.
    @Test func anAccountThatTheDatabaseDoesNotKnowYetIsWaitedFor() async throws {
        let cache = ProxyAccountCache(Database())
        #expect(try await cache.accounts(named: "new", fresh: false).isEmpty)
        #expect(try await cache.accounts(named: "new", fresh: true).count == 1)
    }
}
