import Channels
import Logging
import NIOConcurrencyHelpers
import NIOCore
import Synchronization

/// The thread-safe state that the proxy's sessions share across all event loops.
package final class ProxySharedState: Sendable {
    private struct State {
        var sessions: [UInt32: ProxySession] = [:]
        var lastID: UInt32 = 0
        // The version announced until a database reports its own. Clients derive feature support from it.
        var serverVersion = "5.5.5-10.11.0-MariaDB"
    }

    private let state = NIOLockedValueBox(State())
    private let connectionsMax: Int
    private let base: UInt32
    /// Records a failed login in the event history.
    private let journal: @Sendable (String) -> Void
    let finder: (any KillTargetFinder)?
    let durability: RemoteDurabilityPolicy?
    let writes = SharedCausalReadWatermark()

    /// - Parameter number: The member's number, which becomes part of each connection id.
    package init(
        number: UInt16, connectionsMax: Int, journal: @escaping @Sendable (String) -> Void = { _ in },
        finder: (any KillTargetFinder)? = nil, durability: RemoteDurabilityPolicy? = nil
    ) {
        self.journal = journal
        self.connectionsMax = connectionsMax
        self.finder = finder
        self.durability = durability
        base = ProxyConnectionID.base(number)
    }

    private let tlsLimiter = NIOLockedValueBox(LogLineRateLimiter())

    /// Logs a TLS failure, at most once in ten seconds.
    func warnOfTLS(_ logger: Logger, _ message: String) {
        _ = tlsLimiter.withLockedValue { $0.warn(logger, message) }
    }

    private let headerLimiter = NIOLockedValueBox(LogLineRateLimiter())

    /// Logs a rejected PROXY header, at most once in ten seconds.
    func warnOfHeader(_ logger: Logger, _ message: String) {
        _ = headerLimiter.withLockedValue { $0.warn(logger, message) }
    }

    private let failedLogins = NIOLockedValueBox(FailedLoginThrottle())

    /// Records a failed login, and returns how long to delay its error response.
    func recordFailedLogin(from address: String, _ logger: Logger, _ message: String) -> TimeAmount {
        let (delay, line) = failedLogins.withLockedValue { $0.count(from: address, logger, message, now: .now()) }
        if let line { journal(line) }
        return delay
    }

    private let lease = Atomic<UInt64>(UInt64.max)

    func trustLeader(until deadline: NIODeadline) {
        lease.store(deadline.uptimeNanoseconds, ordering: .releasing)
    }

    /// Whether the leader lease is valid, so that no other leader can exist.
    var trustsLeader: Bool { NIODeadline.now().uptimeNanoseconds < lease.load(ordering: .acquiring) }

    private let siteLease = Atomic<UInt64>(UInt64.max)

    func setSiteLease(until deadline: NIODeadline?) {
        siteLease.store(deadline?.uptimeNanoseconds ?? .max, ordering: .releasing)
    }

    var hasSiteLease: Bool {
        let expiry = siteLease.load(ordering: .acquiring)
        // Without a lease to check, no command pays for reading the clock.
        return expiry == .max || NIODeadline.now().uptimeNanoseconds < expiry
    }

    /// Registers a new session under an unused connection id; nil at the connection limit.
    func admit(_ make: (UInt32) -> ProxySession) -> ProxySession? {
        state.withLockedValue { state in
            guard state.sessions.count < connectionsMax else { return nil }
            repeat {
                state.lastID = (state.lastID &+ 1) & ProxyConnectionID.sessionMask
            } while state.sessions[base | state.lastID] != nil
            let session = make(base | state.lastID)
            state.sessions[base | state.lastID] = session
            return session
        }
    }

    var allSessions: [ProxySession] { state.withLockedValue { Array($0.sessions.values) } }
    func session(_ id: UInt32) -> ProxySession? { state.withLockedValue { $0.sessions[id] } }
    func remove(_ id: UInt32) { state.withLockedValue { $0.sessions[id] = nil } }
    var count: Int { state.withLockedValue { $0.sessions.count } }
    var serverVersion: String { state.withLockedValue { $0.serverVersion } }

    func setServerVersion(_ version: String) {
        state.withLockedValue { if $0.serverVersion != version { $0.serverVersion = version } }
    }
}

extension ProxySharedState {
    /// A session of this proxy, and where its statement runs.
    struct FoundSession: Sendable {
        var session: ProxySession
        var target: ProxySession.KillTarget
    }

    /// Finds a local session by its proxy connection id, or by its thread id on the leader.
    func find(_ id: UInt32, on eventLoop: any EventLoop) -> EventLoopFuture<FoundSession?> {
        let candidates = ProxyConnectionID.proxy(of: id) == nil ? allSessions : session(id).map { [$0] } ?? []
        let answers = candidates.map { session in
            session.eventLoop.submit { () -> FoundSession? in
                // A database connection has thread id 0 until the server's greeting arrives.
                let isLeaders = session.leader?.isReady == true && session.leader?.threadID == id
                guard session.connectionID == id || isLeaders else { return nil }
                return session.killTarget.map { FoundSession(session: session, target: $0) }
            }
        }
        return EventLoopFuture.reduce(nil, answers, on: eventLoop) { $0 ?? $1 }
    }
}

/// Logs failed logins and delays their responses, to slow password guessing. Correct passwords are never delayed,
/// because many clients may share a load balancer's address.
struct FailedLoginThrottle {
    static let freePerMinute = 10
    static let delay = TimeAmount.seconds(2)
    private static let addressesMax = 10_000

    private var limiter = LogLineRateLimiter()
    private var counts: [String: Int] = [:]
    private var minute = NIODeadline.uptimeNanoseconds(0)

    /// - Returns: How long to delay the error response, and the line for the event history unless it is rate-limited.
    mutating func count(
        from address: String, _ logger: Logger, _ message: String, now: NIODeadline
    ) -> (delay: TimeAmount, line: String?) {
        let line = limiter.warn(logger, "the proxy refused a login: \(message)", now: now)
        if now - minute > .minutes(1) || counts.count >= Self.addressesMax { (counts, minute) = ([:], now) }
        counts[address, default: 0] += 1
        return (counts[address, default: 0] > Self.freePerMinute ? Self.delay : .zero, line)
    }
}
