import ClusterCore
import Logging
import NIOCore

/// The state that the sessions of one event loop share. Confined to that loop, except for ``ProxySharedState``.
package final class ProxyEventLoopState: @unchecked Sendable {  // all state is confined to the loop
    let eventLoop: any EventLoop
    let configuration: ProxyConfiguration
    let accounts: ProxyAccountCache
    let dialler: any BackendDialler
    let shared: ProxySharedState
    let logger: Logger
    private(set) var view = ProxyClusterView()
    private var sessions: [UInt32: ProxySession] = [:]
    let pool: BackendPool
    let flushes: SocketFlushBatcher
    let zlibStreams = ZlibStreamPool()
    var counters = ProxyCounters()
    private var progress: [BackendAddress: ReplicaApplyProgress] = [:]
    private(set) lazy var positionRequests = LeaderGTIDQueryBatcher(worker: self)
    private var rotation = ReplicaRoundRobin()

    package init(
        eventLoop: any EventLoop, configuration: ProxyConfiguration, accounts: ProxyAccountCache,
        dialler: any BackendDialler, shared: ProxySharedState, logger: Logger
    ) {
        self.eventLoop = eventLoop
        self.configuration = configuration
        self.accounts = accounts
        self.dialler = dialler
        self.shared = shared
        self.logger = logger
        flushes = SocketFlushBatcher(on: eventLoop)
        pool = BackendPool(connectionsMax: configuration.poolMax, on: eventLoop)
    }

    package func update(_ view: ProxyClusterView) {
        eventLoop.assertInEventLoop()
        if view.replicas != self.view.replicas {
            progress = progress.filter { view.isReplica($0.key) }
            rotation.forget(allBut: view.replicas)
        }
        if let leader = view.leader, leader != self.view.leader {
            shared.writes.update { $0.leaderAppeared(epoch: leader.epoch) }
        }
        self.view = view
        pool.discard { !isCurrent($0) }
        for session in sortedSessions { session.viewChanged() }
    }

    /// - Returns: whether all sessions can move to the next leader now.
    func drain(_ id: UInt32) -> Bool {
        guard view.drain == id else { return false }
        let sessions = sortedSessions
        for session in sessions { session.drive { $0.prepareForMove() } }
        return !sessions.contains { $0.machine.needsOldLeader || $0.machine.leader?.step != nil }
    }

    /// The sessions sorted by connection id, so that simulations are deterministic.
    private var sortedSessions: [ProxySession] { sessions.sorted { $0.key < $1.key }.map(\.value) }

    private func isCurrent(_ backend: BackendConnection) -> Bool {
        backend.isReplica ? view.isReplica(backend.address) : backend.epoch == view.leader?.epoch
    }

    /// Returns the connection of a cleanly closed session to the pool, or closes it.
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
        for session in sortedSessions { session.close() }
    }

    /// Chooses a replica for a session by weighted round robin.
    func nextReplica(where isWanted: (BackendAddress) -> Bool) -> BackendAddress? {
        rotation.next(of: view.replicas.filter { isWanted($0.address) })
    }

    subscript(replica: BackendAddress) -> ReplicaApplyProgress {
        get { progress[replica] ?? ReplicaApplyProgress() }
        set { progress[replica] = newValue }
    }
}

/// Assigns replicas to sessions by nginx's smooth weighted round robin. Weights 3 and 1 give A A B A, not A A A B.
struct ReplicaRoundRobin {
    private var credits: [BackendAddress: Int] = [:]

    mutating func next(of candidates: [ProxyClusterView.Replica]) -> BackendAddress? {
        guard candidates.count > 1 else { return candidates.first?.address }
        for candidate in candidates { credits[candidate.address, default: 0] += candidate.weight }
        let chosen = candidates.max { credits[$0.address, default: 0] < credits[$1.address, default: 0] }?.address
        guard let chosen else { return nil }
        credits[chosen, default: 0] -= candidates.reduce(0) { $0 + $1.weight }
        return chosen
    }

    mutating func forget(allBut replicas: [ProxyClusterView.Replica]) {
        credits = credits.filter { known in replicas.contains { $0.address == known.key } }
    }
}
