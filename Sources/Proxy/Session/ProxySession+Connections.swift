import Channels
import Logging
import MariaDBWire
import NIOCore

/// Opens and closes the session's database connections, following the records in its ``SessionMachine``.
extension ProxySession {
    func connection(_ place: Place) -> BackendConnection? { place == .leader ? leader : replica }

    func place(of backend: BackendConnection) -> Place? {
        if backend === leader { return .leader }
        return backend === replica ? .replica : nil
    }

    func closeUnrecorded() {
        if machine.leader == nil, leader != nil { close(.leader) }
        if machine.replica == nil, replica != nil { close(.replica) }
    }

    private func close(_ place: Place) {
        let backend = connection(place)
        if place == .leader { leader = nil } else { replica = nil }
        let isBusy = backend === answering
        if isBusy { answering = nil }
        backend?.close(isBusy: isBusy)
    }

    func connect(_ place: Place) {
        close(place)
        switch place {
        case .leader: leader = view.leader.flatMap { open($0.address, isReplica: false, epoch: $0.epoch) }
        case .replica:
            replica = worker.nextReplica(where: mayTry).flatMap { open($0, isReplica: true, epoch: 0) }
        }
        if connection(place) == nil { close() }
    }

    func mayTry(_ replica: BackendAddress) -> Bool {
        guard let retryAt = lostReplicas[replica] else { return true }
        return retryAt <= eventLoop.now
    }

    func open(_ address: BackendAddress, isReplica: Bool, epoch: UInt64) -> BackendConnection? {
        guard let hello else { return nil }
        let tls = worker.configuration.tls(to: address, in: view) ?? (accountNeedsTLS ? .forAccounts : nil)
        let way = way(to: address, isEncrypted: tls != nil)
        if let backend = reuse(address, way, isReplica: isReplica, epoch: epoch, hello) { return backend }
        let login = BackendLogin(hello, schema: machine.settings.schema, secret: secret, isEncrypted: tls != nil)
        let backend = BackendConnection(
            address: address, isReplica: isReplica, epoch: epoch, login: login, header: headerForDatabases, tls: tls,
            owner: self)
        worker.counters.backendsOpened += 1
        worker.dialler.connect(to: way, on: eventLoop) { channel in
            channel.eventLoop.makeCompletedFuture {
                try channel.pipeline.syncOperations.addHandlers(ReadsBetweenFlushes(), backend)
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
    private func way(to address: BackendAddress, isEncrypted: Bool) -> BackendAddress {
        guard case .local(_, let host, let port) = address,
            isEncrypted || headerForDatabases != nil || secret == .relayed || !mayLogIn(from: DatabaseSees.socket)
        else { return address }
        return .tcp(host: host, port: port)
    }

    private func isReached(by way: BackendAddress, seenAs visible: String) -> Bool {
        switch way {
        case .local: visible == DatabaseSees.socket
        case .tcp: visible != DatabaseSees.socket
        case .member: true
        }
    }

    /// Logs in on a suitable pooled connection; nil if there is none.
    private func reuse(
        _ address: BackendAddress, _ way: BackendAddress, isReplica: Bool, epoch: UInt64, _ hello: HandshakeResponse
    ) -> BackendConnection? {
        let login = BackendLogin(hello, schema: machine.settings.schema, secret: secret)
        let needsTLS = accountNeedsTLS
        let found = worker.pool.take {
            $0.address == address && $0.isReplica == isReplica && $0.epoch == epoch && $0.fits(login)
                && (!needsTLS || $0.tls != nil)
                && $0.visibleAddress.map { isReached(by: way, seenAs: $0) && mayLogIn(from: $0) } == true
        }
        guard let found else { return nil }
        worker.counters.backendsReused += 1
        found.begin(login, owner: self)
        return found
    }

    // MARK: Events from database connections

    func backendLoggedIn(_ backend: BackendConnection) {
        if let killing, killing.connection === backend { return execute(killing) }
        guard let place = place(of: backend) else { return }
        if place == .leader { publishLeaderLogin(at: backend) }
        let isFirst = machine.phase == .connecting
        machine.loggedIn(place, flags: backend.loginFlags, backend.capabilities)
        if isFirst { loginDone(backend) } else { advance() }
    }

    func backend(_ backend: BackendConnection, asks payload: ByteBuffer) {
        guard machine.phase == .connecting, let place = place(of: backend) else { return close() }
        machine.phase = .relaying
        machine[place]?.hasAsked = true
        limitLogin()
        answer(payload, sequence: sequence)
    }

    func backend(_ backend: BackendConnection, ended reason: BackendEnd) {
        if case .said(let error, atLogin: true) = reason, error.isWithoutTLS {
            worker.shared.warnOfTLS(logger, "\(backend.address): \(error.message)")
        }
        guard let place = place(of: backend) else {
            if backend === killing?.connection { killFailed(reason) }
            return
        }
        if case .said(let error, atLogin: true) = reason, error.code == 1045, secret == .relayed {
            // The database has checked the password itself, and may not know the client's address.
            worker.counters.loginsRefused += 1
            _ = worker.shared.wrongLogin(from: clientAddress, logger, "\(error.message), from \(clientAddress)")
        } else if machine[place]?.isReady != true {
            let metadata: Logger.Metadata = ["at": "\(backend.address)", "reason": "\(reason)"]
            logger.info("cannot log a client in to a database", metadata: metadata)
        }
        if place == .replica {
            lostReplicas = lostReplicas.filter { $0.value > eventLoop.now }
            lostReplicas[backend.address] = eventLoop.now + .seconds(1)
        }
        // A partly streamed command cannot be retried on another connection.
        let isCut = backend === answering && streaming != nil
        if backend === answering { answering = nil }
        if place == .leader { leader = nil } else { replica = nil }
        let wasReady = machine.phase == .ready
        tell { isKilled || isCut ? .end : $0.lost(place, reason) }
        guard wasReady, place == .leader else { return }
        if machine.phase == .closed { worker.counters.sessionsLost += 1 } else { worker.counters.sessionsMoved += 1 }
    }

    /// Handles an unsolicited packet: the error with which the database closes the connection.
    func receivedUnasked(_ backend: BackendConnection, _ bytes: inout ByteBuffer) {
        var decoder = PacketDecoder(payloadBytesMax: 1 << 16)
        do throws(WireError) {
            guard let packet = try decoder.next(from: &bytes) else { return }
            let error = try ServerError(packet.payload)
            logger.info("a database ends a session", metadata: ["at": "\(backend.address)", "error": "\(error)"])
            let epoch = backend.epoch
            guard backend === leader, error.code == Self.connectionWasKilled else { return }
            // The cause is a KILL or a leader change. Close the session unless the leader changes within the grace
            // period.
            eventLoop.scheduleTask(in: Self.grace) { [weak self] in
                guard let self, leader == nil || leader === backend, view.leader?.epoch == epoch else { return }
                close()
            }
        } catch {
            logger.error(
                "unexpected packet from the database; closing the connection", metadata: ["from": "\(backend.address)"])
            close()
        }
    }

    private static let connectionWasKilled: UInt16 = 1927
    /// How long a former leader, or a killed connection, may take to finish.
    static let grace = TimeAmount.seconds(2)

    func viewChanged() {
        let offersReplica = replica.map { view.isReplica($0.address) } ?? false
        tell { $0.serversChanged(offersReplica: offersReplica) }
        guard let leader, let next = view.leader, leader.epoch != next.epoch, machine.phase == .ready else { return }
        eventLoop.scheduleTask(in: next.followsSilence ? .zero : Self.grace) { [weak self, weak leader] in
            guard let self, let leader, leader === self.leader, machine.needsOldLeader else { return }
            close()
        }
    }
}
