import Logging
import NIOCore

/// The state that the sessions of one event loop share. Confined to that loop, except for ``ProxyShared``.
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
    private var progress: [BackendAddress: ReplicaProgress] = [:]
    private(set) lazy var positionRequests = LeaderPositionRequests(worker: self)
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
            progress = progress.filter { view.isReplica($0.key) }
            rotation.forget(allBut: view.replicas)
        }
        if let leader = view.leader, leader != self.view.leader {
            shared.writes.update { $0.leaderAppeared(epoch: leader.epoch) }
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

    /// The sessions sorted by connection id, so that simulations are deterministic.
    private var inOrder: [ProxySession] { sessions.sorted { $0.key < $1.key }.map(\.value) }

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
        for session in inOrder { session.close() }
    }

    /// Chooses a replica for a session by weighted round robin.
    func nextReplica(where isWanted: (BackendAddress) -> Bool) -> BackendAddress? {
        rotation.next(of: view.replicas.filter { isWanted($0.address) })
    }

    subscript(replica: BackendAddress) -> ReplicaProgress {
        get { progress[replica] ?? ReplicaProgress() }
        set { progress[replica] = newValue }
    }
}
