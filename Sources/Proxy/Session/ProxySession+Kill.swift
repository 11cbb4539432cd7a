import ClusterCore
import MariaDBWire
import NIOCore
import Statements

/// Routes a KILL, by proxy connection id or the leader's thread id, to the server that runs the victim's statement.
extension ProxySession {
    /// The database thread that a KILL must address.
    struct KillTarget: Sendable {
        var threadID: UInt32
        var address: BackendAddress
        var isReplica: Bool
        var epoch: UInt64
    }

    struct PendingKill {
        /// A connection to the victim's server, since thread ids are per server. It is dedicated to the KILL, because
        /// the killer's session may be in a transaction, or on other servers.
        var connection: BackendConnection
        var payload: ByteBuffer
        /// For KILL CONNECTION: the session to close once the server has accepted the statement.
        var victim: ProxySession?
    }

    func kill(query: Bool, id: UInt64) {
        guard machine.current != nil else { return }
        guard let id = UInt32(exactly: id) else { return drive { $0.passKill() } }
        worker.shared.find(id, on: eventLoop).whenComplete { [self] result in
            guard machine.phase == .ready, machine.current != nil else { return }
            if case .success(let found?) = result {
                if !found.target.isReplica, found.target.threadID == id {
                    // The id is the leader's own thread id, so the KILL needs no rewriting.
                    if !query, found.session !== self { found.session.eventLoop.execute { found.session.expectKill() } }
                    return drive { $0.passKill() }
                }
                return kill(at: found.target, victim: query ? nil : found.session)
            }
            findElsewhere(KillTargetLookup(connection: id, endsClient: !query))
        }
    }

    /// Looks for the KILL's victim on the other members' proxies.
    private func findElsewhere(_ question: KillTargetLookup) {
        let proxy = ProxyConnectionID.proxy(of: question.connection)
        let promise = eventLoop.makePromise(of: (SessionBackendThread, BackendAddress?)?.self)
        promise.completeWithTask { [finder = worker.shared.finder] in await finder?.find(question, at: proxy) }
        promise.futureResult.whenComplete { [self] result in
            guard machine.phase == .ready, machine.current != nil else { return }
            if case .success(let found?) = result, let target = target(found.0, found.1) { return kill(at: target) }
            // A database thread id may also belong to a direct connection that bypasses the proxies.
            if proxy == nil { return drive { $0.passKill() } }
            finishKill(1094, "Unknown thread id: \(question.connection)")
        }
    }

    private func target(_ location: SessionBackendThread, _ replica: BackendAddress?) -> KillTarget? {
        if location.isAtLeader {
            return view.leader.map {
                KillTarget(threadID: location.thread, address: $0.address, isReplica: false, epoch: $0.epoch)
            }
        }
        return replica.map { KillTarget(threadID: location.thread, address: $0, isReplica: true, epoch: 0) }
    }

    private func kill(at target: KillTarget, victim: ProxySession? = nil) {
        guard let request = machine.current, let range = request.summary.idRange
        else { return finishKill(1094, "Unknown thread id") }
        guard let connection = connection(to: target) else {
            return finishKill(
                1105,
                """
                The proxy can't log you in to the server of that thread to kill it; connect to that server directly, \
                and run KILL there
                """)
        }
        let payload = request.payload(replacing: range, with: "\(target.threadID)")
        let kill = PendingKill(connection: connection, payload: payload, victim: victim)
        pendingKill = kill
        if connection.isReady { execute(kill) }
    }

    private func connection(to target: KillTarget) -> BackendConnection? {
        guard login.secret == .relayed else {
            let connection = open(target.address, isReplica: target.isReplica, epoch: target.epoch)
            return connection?.isEnded == false ? connection : nil
        }
        // With relayed authentication the proxy cannot open another connection.
        guard let leader, leader.isReady, !leader.isRunning, leader.address == target.address else { return nil }
        return leader
    }

    func execute(_ kill: PendingKill) {
        if let victim = kill.victim { victim.eventLoop.execute { victim.expectKill() } }
        kill.connection.run(kill.payload, shape: .results) { [self] answer in
            pendingKill = nil
            if kill.connection !== leader { kill.connection.close() }
            if case .error(let error) = answer { return perform(machine.finish(.error(error))) }
            if let victim = kill.victim { victim.eventLoop.execute { victim.killed() } }
            perform(machine.finish(.ok))
        }
    }

    /// Reports a lost KILL connection. There is no retry: after a server restart the thread id may be another client's.
    func killFailed(_ reason: BackendCloseReason) {
        pendingKill = nil
        if case .serverError(let error, _) = reason { return perform(machine.finish(.error(error))) }
        finishKill(
            1105,
            """
            The connection for KILL was lost: \(reason). Check SHOW PROCESSLIST, and repeat KILL if the thread still \
            runs
            """)
    }

    private func finishKill(_ code: UInt16, _ message: String) {
        perform(machine.finish(.error(code, "HY000", message)))
    }

    /// For a grace period, treats a lost database connection as a KILL, which also disconnects the client.
    func expectKill() {
        isKilled = true
        eventLoop.scheduleTask(in: Self.grace) { [weak self] in self?.isKilled = false }
    }

    /// Closes the client's connection after a server has accepted a KILL for it. A command in flight gets a grace
    /// period to deliver the server's error.
    func killed() {
        guard activeBackend != nil else { return close() }
        isKilled = true
        eventLoop.scheduleTask(in: Self.grace) { [weak self] in self?.close() }
    }

    var killTarget: KillTarget? {
        (activeBackend ?? leader ?? replica).map {
            KillTarget(threadID: $0.threadID, address: $0.address, isReplica: $0.isReplica, epoch: $0.epoch)
        }
    }
}
