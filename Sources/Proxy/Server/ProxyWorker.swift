import Channels
import ClusterCore
import Logging
import NIOConcurrencyHelpers
import NIOCore
import Synchronization

/// What the sessions of one event loop share. Confined to its loop, but for what is in ``ProxyShared``.
package final class ProxyWorker: @unchecked Sendable {  // all state is confined to the loop
    let eventLoop: any EventLoop
    let configuration: ProxyConfiguration
    let accounts: AccountCache
    let dialler: any BackendDialler
    let shared: ProxyShared
    let logger: Logger
    private(set) var view = ProxyView()
    private var sessions: [UInt32: ProxySession] = [:]
    let pool: BackendPool
    let flushes: FlushRound
    let compressionTools = CompressionTools()
    var counters = ProxyCounters()
    private var positions: [BackendAddress: GTIDPosition] = [:]
    private var rotation = ReplicaRotation()

    package init(
        eventLoop: any EventLoop, configuration: ProxyConfiguration, accounts: AccountCache,
        dialler: any BackendDialler, shared: ProxyShared, logger: Logger
    ) {
        self.eventLoop = eventLoop
        self.configuration = configuration
        self.accounts = accounts
        self.dialler = dialler
        self.shared = shared
        self.logger = logger
        flushes = FlushRound(on: eventLoop)
        pool = BackendPool(connectionsMax: configuration.poolMax, on: eventLoop)
    }

    package func update(_ view: ProxyView) {
        eventLoop.assertInEventLoop()
        if view.replicas != self.view.replicas {
            positions = positions.filter { view.isReplica($0.key) }
            rotation.forget(allBut: view.replicas)
        }
        self.view = view
        pool.discard { !isCurrent($0) }
        for session in inOrder { session.viewChanged() }
    }

    /// - Returns: whether all sessions can move to the next leader now.
    func drain(_ id: UInt32) -> Bool {
        guard view.drain == id else { return false }
        let sessions = inOrder
        for session in sessions { session.tell { $0.prepareForMove() } }
        return !sessions.contains { $0.machine.needsOldLeader || $0.machine.leader?.step != nil }
    }

    /// The same at every run, for simulations.
    private var inOrder: [ProxySession] { sessions.sorted { $0.key < $1.key }.map(\.value) }

    private func isCurrent(_ backend: BackendConnection) -> Bool {
        backend.isReplica ? view.isReplica(backend.address) : backend.epoch == view.leader?.epoch
    }

    /// What a session in order leaves: kept for the next one, or closed.
    func release(_ backend: BackendConnection) {
        if !(isCurrent(backend) && pool.offer(backend)) { backend.close() }
    }

    func opened(_ session: ProxySession) {
        counters.connections += 1
        sessions[session.connectionID] = session
    }

    package var snapshot: ProxyCounters {
        eventLoop.assertInEventLoop()
        var snapshot = counters
        snapshot.backendsPooled = pool.count
        return snapshot
    }

    /// A handler for a new client connection, or nil at the connection limit.
    package func admit() -> (any ChannelHandler & Sendable)? {
        shared.admit { ProxySession(worker: self, connectionID: $0) }
    }

    func closed(_ session: ProxySession) {
        sessions[session.connectionID] = nil
        shared.remove(session.connectionID)
    }

    package func closeAll() {
        pool.close()
        for session in inOrder { session.close() }
    }

    /// The replica for one more session.
    func nextReplica(where isWanted: (BackendAddress) -> Bool) -> BackendAddress? {
        rotation.next(of: view.replicas.filter { isWanted($0.address) })
    }

    /// What the replica at an address is known to have applied.
    func applied(_ address: BackendAddress) -> GTIDPosition { positions[address] ?? GTIDPosition() }

    func noteApplied(_ position: GTIDPosition, at address: BackendAddress) {
        positions[address, default: GTIDPosition()].advance(to: position)
    }

    var serverVersion: String { shared.serverVersion }
    var resolvesLoopback: Bool { configuration.resolvesLoopback }

    func learned(version: String?) { if let version { shared.learned(version: version) } }
}

/// What the sessions of all loops share.
package final class ProxyShared: Sendable {
    private struct State {
        var sessions: [UInt32: ProxySession] = [:]
        var lastID: UInt32 = 0
        // Until a server has said its own; clients take features from it.
        var serverVersion = "5.5.5-10.11.0-MariaDB"
    }

    private let state = NIOLockedValueBox(State())
    private let connectionsMax: Int
    private let base: UInt32
    /// Gets wrong logins, for the history.
    private let journal: @Sendable (String) -> Void
    let finder: (any SessionFinder)?

    /// - Parameter number: the member's.
    package init(
        number: UInt16, connectionsMax: Int, journal: @escaping @Sendable (String) -> Void = { _ in },
        finder: (any SessionFinder)? = nil
    ) {
        self.journal = journal
        self.connectionsMax = connectionsMax
        self.finder = finder
        base = ProxyConnectionID.base(number)
    }

    private let tlsLimiter = NIOLockedValueBox(LogLimiter())

    /// A line in ten seconds at most.
    func warnOfTLS(_ logger: Logger, _ message: String) {
        _ = tlsLimiter.withLockedValue { $0.warn(logger, message) }
    }

    private let headerLimiter = NIOLockedValueBox(LogLimiter())

    /// A line in ten seconds at most.
    func warnOfHeader(_ logger: Logger, _ message: String) {
        _ = headerLimiter.withLockedValue { $0.warn(logger, message) }
    }

    private let wrongLogins = NIOLockedValueBox(WrongLogins())

    /// - Returns: how long to wait with the answer.
    func wrongLogin(from address: String, _ logger: Logger, _ message: String) -> TimeAmount {
        let (delay, line) = wrongLogins.withLockedValue { $0.count(from: address, logger, message, now: .now()) }
        if let line { journal(line) }
        return delay
    }

    private let lease = Atomic<UInt64>(UInt64.max)

    func trustLeader(until deadline: NIODeadline) {
        lease.store(deadline.uptimeNanoseconds, ordering: .releasing)
    }

    /// Whether the leader is known to be the only one at this moment.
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

    /// A new session's place; nil when all are taken.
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

    func learned(version: String) {
        state.withLockedValue { if $0.serverVersion != version { $0.serverVersion = version } }
    }
}
