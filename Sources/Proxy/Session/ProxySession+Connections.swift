import Channels
import ClusterCore
import Logging
import MariaDBWire
import NIOCore

/// Opens and closes the session's database connections, following the records in its ``ProxySessionMachine``.
extension ProxySession {
    func connection(_ role: BackendRole) -> BackendConnection? { role == .leader ? leader : replica }

    func role(of backend: BackendConnection) -> BackendRole? {
        if backend === leader { return .leader }
        return backend === replica ? .replica : nil
    }

    func closeDroppedConnections() {
        if machine.leader == nil, leader != nil { close(.leader) }
        if machine.replica == nil, replica != nil { close(.replica) }
    }

    private func close(_ role: BackendRole) {
        let backend = connection(role)
        if role == .leader { leader = nil } else { replica = nil }
        let isBusy = backend === activeBackend
        if isBusy { activeBackend = nil }
        backend?.close(isBusy: isBusy)
    }

    func connect(_ role: BackendRole) {
        close(role)
        switch role {
        case .leader: leader = view.leader.flatMap { open($0.address, isReplica: false, epoch: $0.epoch) }
        case .replica:
            replica = worker.nextReplica(where: mayTry).flatMap { open($0, isReplica: true, epoch: 0) }
        }
        if connection(role) == nil { close() }
    }

    func mayTry(_ replica: BackendAddress) -> Bool {
        guard let retryAt = lostReplicas[replica] else { return true }
        return retryAt <= eventLoop.now
    }

    func open(_ address: BackendAddress, isReplica: Bool, epoch: UInt64) -> BackendConnection? {
        guard let handshake = login.handshake else { return nil }
        let tls = worker.configuration.tls(to: address, in: view) ?? (accountNeedsTLS ? .forAccounts : nil)
        let dialAddress = dialAddress(to: address, isEncrypted: tls != nil)
        if let backend = reuse(address, dialAddress, isReplica: isReplica, epoch: epoch, handshake) { return backend }
        let backendLogin = BackendLogin(
            handshake, schema: machine.settings.schema, secret: login.secret, isEncrypted: tls != nil)
        let backend = BackendConnection(
            address: address, isReplica: isReplica, epoch: epoch, login: backendLogin, header: headerForDatabases,
            tls: tls,
            delegate: self)
        worker.counters.backendsOpened += 1
        worker.dialler.connect(to: dialAddress, on: eventLoop) { channel in
            channel.eventLoop.makeCompletedFuture {
                try channel.pipeline.syncOperations.addHandlers(FlushReentrancyGuard(), backend)
            }
        }.whenComplete { [eventLoop] result in
            switch result {
            case .success(let channel): if backend.isEnded { channel.close(promise: nil) }
            // Report the failure on the next tick, because the session has not stored the connection yet.
            case .failure(let error): eventLoop.execute { backend.cannotConnect(error) }
            }
        }
        return backend
    }

    /// Chooses between Unix socket and TCP for a local database. Over the socket, the database sees `localhost` and the
    /// agent's OS user. So it is only for clients that the proxy has authenticated, and whose account also matches
    /// `localhost`.
    private func dialAddress(to address: BackendAddress, isEncrypted: Bool) -> BackendAddress {
        guard case .local(_, let host, let port) = address,
            isEncrypted || headerForDatabases != nil || login.secret == .relayed
                || !mayLogIn(from: SourceAddressSeenByBackend.socket)
        else { return address }
        return .tcp(host: host, port: port)
    }

    private func isReached(by dialAddress: BackendAddress, seenAs visible: String) -> Bool {
        switch dialAddress {
        case .local: visible == SourceAddressSeenByBackend.socket
        case .tcp: visible != SourceAddressSeenByBackend.socket
        case .member: true
        }
    }

    /// Logs in on a suitable pooled connection; nil if there is none.
    private func reuse(
        _ address: BackendAddress, _ dialAddress: BackendAddress, isReplica: Bool, epoch: UInt64,
        _ handshake: HandshakeResponse
    ) -> BackendConnection? {
        let backendLogin = BackendLogin(handshake, schema: machine.settings.schema, secret: login.secret)
        let needsTLS = accountNeedsTLS
        let found = worker.pool.take {
            $0.address == address && $0.isReplica == isReplica && $0.epoch == epoch && $0.fits(backendLogin)
                && (!needsTLS || $0.tls != nil)
                && $0.visibleAddress.map { isReached(by: dialAddress, seenAs: $0) && mayLogIn(from: $0) } == true
        }
        guard let found else { return nil }
        worker.counters.backendsReused += 1
        found.begin(backendLogin, delegate: self)
        return found
    }

    // MARK: Events from database connections

    func backendLoggedIn(_ backend: BackendConnection) {
        if let pendingKill, pendingKill.connection === backend { return execute(pendingKill) }
        guard let role = role(of: backend) else { return }
        if role == .leader { publishLeaderLogin(at: backend) }
        let isFirst = machine.phase == .connecting
        machine.loggedIn(role, flags: backend.loginFlags, backend.capabilities)
        if isFirst { loginDone(backend) } else { advance() }
    }

    func backend(_ backend: BackendConnection, asks payload: ByteBuffer) {
        guard machine.phase == .connecting, let role = role(of: backend) else { return close() }
        machine.phase = .relaying
        machine[role]?.hasRelayedLogin = true
        startLoginTimeout()
        answer(payload, sequence: login.sequence)
    }

    func backend(_ backend: BackendConnection, ended reason: BackendCloseReason) {
        if case .serverError(let error, atLogin: true) = reason, backend.hasFailedAtTLS {
            worker.shared.warnOfTLS(logger, "\(backend.address): \(error.message)")
        }
        guard let role = role(of: backend) else {
            if backend === pendingKill?.connection { killFailed(reason) }
            return
        }
        if case .serverError(let error, atLogin: true) = reason, error.code == 1045, login.secret == .relayed {
            // The database has checked the password itself, and may not know the client's address.
            worker.counters.loginsRefused += 1
            _ = worker.shared.recordFailedLogin(
                from: login.clientAddress, logger, "\(error.message), from \(login.clientAddress)")
        } else if machine[role]?.isReady != true {
            let metadata: Logger.Metadata = ["at": "\(backend.address)", "reason": "\(reason)"]
            logger.info("cannot log a client in to a database", metadata: metadata)
        }
        if role == .replica {
            lostReplicas = lostReplicas.filter { $0.value > eventLoop.now }
            lostReplicas[backend.address] = eventLoop.now + .seconds(1)
        }
        // A partly streamed command cannot be retried on another connection.
        let isCut = backend === activeBackend && streaming != nil
        if backend === activeBackend { activeBackend = nil }
        if role == .leader { leader = nil } else { replica = nil }
        let wasReady = machine.phase == .ready
        drive { isKilled || isCut ? .end : $0.lost(role, reason) }
        guard wasReady, role == .leader else { return }
        if machine.phase == .closed { worker.counters.sessionsLost += 1 } else { worker.counters.sessionsMoved += 1 }
    }

    /// Handles an unsolicited packet: the error with which the database closes the connection.
    func receiveUnsolicited(_ backend: BackendConnection, _ bytes: inout ByteBuffer) {
        var decoder = MySQLPacketDecoder(payloadBytesMax: 1 << 16)
        do throws(MySQLProtocolError) {
            guard let packet = try decoder.next(from: &bytes) else { return }
            let error = try MySQLErrorPacket(packet.payload)
            logger.info("a database closed a session", metadata: ["at": "\(backend.address)", "error": "\(error)"])
            let epoch = backend.epoch
            guard backend === leader, error.code == Self.connectionWasKilled else { return }
            // A KILL or a leader change: close the session unless the leader changes within the grace period.
            eventLoop.scheduleTask(in: Self.grace) { [weak self] in
                guard let self, leader == nil || leader === backend, view.leader?.epoch == epoch else { return }
                close()
            }
        } catch {
            logger.error(
                """
                unexpected packet from the database; closing the connection. The client must reconnect; if this \
                repeats, report it as a bug, with the client's statement
                """, metadata: ["from": "\(backend.address)"])
            close()
        }
    }

    private static let connectionWasKilled: UInt16 = 1927
    /// How long a killed connection may take to finish.
    static let grace = TimeAmount.seconds(2)

    func viewChanged() {
        let offersReplica = replica.map { view.isReplica($0.address) } ?? false
        drive { $0.serversChanged(offersReplica: offersReplica) }
        guard let leader, let next = view.leader, leader.epoch != next.epoch, machine.phase == .ready else { return }
        let wait = next.predecessorIsUnresponsive ? .zero : worker.configuration.formerLeaderWait
        eventLoop.scheduleTask(in: wait) { [weak self, weak leader] in
            guard let self, let leader, leader === self.leader, machine.needsOldLeader else { return }
            close()
        }
    }
}
