import Channels
import Logging
import MariaDBWire
import NIOCore
import Statements
import TLS

/// The client's login: greeted by the proxy, checked against the accounts of the cluster, then repeated at a database.
extension ProxySession {
    /// A client that says nothing keeps its place for `loginTimeout` only.
    func limitLogin() {
        loginDeadline?.cancel()
        loginDeadline = eventLoop.scheduleTask(in: worker.configuration.loginTimeout) { [weak self] in
            guard let self, machine.phase != .ready else { return }
            close()
        }
    }

    func greet() {
        var payload = ByteBuffer()
        var greeting = HandshakeV10(
            serverVersion: worker.serverVersion, connectionID: connectionID, salt: salt,
            capabilities: worker.configuration.tls == nil ? Self.capabilities : Self.capabilities.union(.tls),
            plugin: NativePassword.plugin)
        greeting.characterSet = 45
        greeting.write(to: &payload)
        answer(payload, sequence: 0)
        sequence = 1
    }

    /// What MariaDB 10.11 offers, without what the proxy carries only with a certificate (TLS).
    static let capabilities = Capabilities(rawValue: 0x81FF_F7FE)
        .union([.progress, .bulkExecute, .extendedMetadata, .cachedMetadata])
        .subtracting(.tls)

    func receiveLogin() {
        guard !isFirst || takeProxyHeader() else { return }
        do throws(WireError) {
            guard let packet = try decoder.next(from: &input) else { return }
            sequence = packet.sequence &+ 1
            switch machine.phase {
            case .switching: check(reply: Array(buffer: packet.payload))
            case .relaying:
                machine.phase = .connecting
                leader?.reply(packet.payload)
            case .greeted, .checking, .connecting, .ready, .closed: try receiveHello(packet.payload)
            }
        } catch { refuse(1043, "08S01", "Bad handshake: \(error)") }
    }

    private func receiveHello(_ payload: ByteBuffer) throws(WireError) {
        if !isEncrypted, asksForTLS(payload) { return encrypt() }
        guard isEncrypted || !worker.configuration.requiresTLS else {
            return refuse(
                3159, "HY000", "Connections using insecure transport are prohibited (proxy.tls_required)")
        }
        var response = try HandshakeResponse(payload)
        response.capabilities = response.capabilities.intersection(Self.capabilities.union(.longPassword))
        take(response)
        if response.plugin == nil || response.plugin == NativePassword.plugin {
            check(reply: response.authentication)
        } else {
            askForNative()
        }
    }

    /// Takes in what the client says of itself.
    func take(_ response: HandshakeResponse) {
        hello = response
        machine.tracking.isEnabled = response.capabilities.contains(.sessionTracking)
        machine.settings.schema = response.database
        machine.settings.ignoresSpace = response.capabilities.contains(.ignoreSpace)
        machine.characterSet = response.characterSet
    }

    func askForNative() {
        machine.phase = .switching
        var request = ByteBuffer()
        AuthenticationSwitch(plugin: NativePassword.plugin, data: salt).write(to: &request)
        answer(request, sequence: sequence)
    }

    /// Looks the account up and decides; a refusal is checked once against what the database says now.
    func check(reply: [UInt8], fresh: Bool = false) {
        guard let hello else { return close() }
        machine.phase = .checking
        if let known = worker.accounts.recent(named: hello.user, fresh: fresh, at: eventLoop.now) {
            return decide(known, isFresh: fresh, reply: reply)
        }
        let promise = eventLoop.makePromise(of: [ProxyAccount].self)
        promise.completeWithTask { [accounts = worker.accounts] in
            try await accounts.accounts(named: hello.user, fresh: fresh)
        }
        promise.futureResult.whenComplete { [self] result in
            guard machine.phase == .checking else { return }
            switch result {
            case .success(let found): decide(found, isFresh: fresh, reply: reply)
            case .failure(let error):
                logger.warning("cannot read the database's accounts", metadata: ["error": "\(error)"])
                refuse(1105, "HY000", "The proxy can't read the accounts at the moment; try again")
            }
        }
    }

    /// - Parameter isFresh: a refusal by accounts that are not is looked at once more.
    private func decide(_ found: [ProxyAccount], isFresh: Bool, reply: [UInt8]) {
        let user = hello?.user ?? ""
        let decision = LoginDecision.make(
            accounts: found, user: user, address: clientAddress, resolvesLoopback: worker.resolvesLoopback,
            reply: reply, salt: salt)
        if decision == .denied, !isFresh { return check(reply: reply, fresh: true) }
        accounts = found
        let own = account(from: clientAddress)
        accountHost = own?.host ?? ""
        if decision == .denied || decision == .locked { worker.counters.loginsRefused += 1 }
        let denied = "Access denied for user '\(user.prefix(80))'@'\(clientAddress)'"
        if decision != .denied, let own, let reason = transportObstacle(own) {
            return refuse(1045, "28000", "\(denied): \(reason)")
        }
        switch decision {
        case .accepted(let secret): connectAtLogin(secret)
        case .denied: refuseGuess("\(denied) (using password: \(reply.isEmpty ? "NO" : "YES"))")
        case .locked: refuse(4151, "HY000", "Access denied, this account is locked")
        case .needs(Self.cachingSHA2) where !isEncrypted && worker.configuration.databaseTLS != nil:
            refuse(1045, "28000", "\(denied): with proxy.database_tls, \(Self.cachingSHA2) needs a TLS connection")
        case .needs(let plugin) where Self.relayed.contains(plugin): connectAtLogin(.relayed)
        case .needs(let plugin):
            refuse(
                1045, "28000",
                "\(denied): the account logs in with \(plugin), which does not go through the proxy; connect to the "
                    + "database itself")
        }
    }

    /// Why the account may not be used over this connection, as its `REQUIRE` has it. The database sees the proxy's connection only.
    private func transportObstacle(_ account: ProxyAccount) -> String? {
        switch account.transport {
        case .any: nil
        case .encrypted: isEncrypted ? nil : "the account needs TLS (REQUIRE SSL)"
        case .certified: "the account needs a client certificate, which does not go through the proxy"
        }
    }

    /// A wrong password is logged, and its answer comes late when the address has sent many.
    private func refuseGuess(_ message: String) {
        let delay = worker.shared.wrongLogin(from: clientAddress, logger, message)
        guard delay > .zero else { return refuse(1045, "28000", message) }
        eventLoop.scheduleTask(in: delay) { [weak self] in
            guard let self, machine.phase == .checking else { return }
            refuse(1045, "28000", message)
        }
    }

    private func account(from address: String) -> ProxyAccount? {
        LoginDecision.account(
            of: accounts, user: hello?.user ?? "", address: address, resolvesLoopback: worker.resolvesLoopback)
    }

    /// A database that is not told the client's address sees the proxy's. It must find the same account for it as for the client's: with another it would give rights
    /// that are meant for another host.
    func mayLogIn(from address: String) -> Bool { account(from: address)?.host == accountHost }

    /// Whether the database accepts this login only over TLS, however safe the way to it is.
    var accountNeedsTLS: Bool {
        guard let account = account(from: clientAddress) else { return false }
        // Such a client sends its password as it is over TLS, and encrypted by RSA otherwise. The database expects the same.
        let sendsPassword =
            isEncrypted && secret == .relayed && account.methods.contains(.other(plugin: Self.cachingSHA2))
        return account.transport == .encrypted || sendsPassword
    }

    func header(for address: BackendAddress) -> ProxyHeader? {
        switch address {
        case .local, .member: worker.configuration.databasesTakeHeaders ? ends.map { ProxyHeader(ends: $0) } : nil
        case .tcp: nil
        }
    }

    var clientAddress: String { ends?.source.description ?? "localhost" }

    /// Methods whose exchange can be passed on. `unix_socket` never: a database would see the agent.
    private static let relayed: Set<String> = ["ed25519", "parsec", cachingSHA2]
    private static let cachingSHA2 = "caching_sha2_password"

    // MARK: TLS

    /// The request for TLS is a login that ends before the user's name.
    private func asksForTLS(_ payload: ByteBuffer) -> Bool {
        guard payload.readableBytes == 32,
            let flags = payload.getInteger(at: payload.readerIndex, endianness: .little, as: UInt32.self)
        else { return false }
        return Capabilities(rawValue: UInt64(flags)).contains(.tls)
    }

    private func encrypt() {
        guard let tls = worker.configuration.tls?.current, let context else {
            return refuse(1043, "08S01", "Bad handshake: the proxy has no certificate (proxy.tls_certificate)")
        }
        do {
            try DirectSocket.addNearestToSocket(TLSHandler(accepting: tls.context), to: context.pipeline.syncOperations)
        } catch { return close() }
        certificateFingerprint = tls.fingerprint
        // What came along unencrypted is for the TLS handshake: nothing of it may count as said inside.
        let rest = input
        input = ByteBuffer()
        decoder = PacketDecoder(payloadBytesMax: Self.loginBytesMax)
        if rest.readableBytes > 0 { context.pipeline.fireChannelRead(rest) }
    }

    func refuse(_ code: UInt16, _ sqlState: String, _ message: String) {
        answer(.error(code, sqlState, message), sequence: sequence)
        close()
    }

    /// Logs the client in to a database.
    private func connectAtLogin(_ secret: BackendSecret) {
        self.secret = secret
        // From here on the wait for a leader is bounded by its own time.
        loginDeadline?.cancel()
        machine.phase = .connecting
        advance()
    }

    func loginDone(_ backend: BackendConnection) {
        loginDeadline?.cancel()
        stopWaiting()
        worker.learned(version: backend.serverVersion)
        var welcome = okPayload
        if let certificateFingerprint, let stored = storedPassword {
            welcome.writeLengthEncodedString(
                NativePassword.proof(
                    stored: stored, salt: salt, certificate: certificateFingerprint))
        }
        answer(welcome, sequence: sequence)
        if input.readableBytes == 0 { input = ByteBuffer() } else { input.discardReadBytes() }
        if hello?.capabilities.contains(.compress) == true, compression == nil { compress() } else { pump() }
    }

    private var storedPassword: [UInt8]? {
        switch secret {
        case .digest(let digest): NativePassword.stored(passwordDigest: digest)
        case .relayed: account(from: clientAddress)?.passwordKey
        case .empty: nil
        }
    }

    // MARK: Compression

    /// What follows the OK of a login comes and goes in compressed frames.
    private func compress() {
        guard let context else { return close() }
        let handler = CompressionHandler(tools: worker.compressionTools, rest: input)
        compression = handler
        input = ByteBuffer()
        do { try context.pipeline.syncOperations.addHandler(handler, position: .before(self)) } catch { close() }
    }

    // MARK: Another user

    /// COM_CHANGE_USER: a new login on the same connection. Its database connections are replaced.
    func changeUser(_ packet: ByteBuffer) {
        var bytes = packet
        bytes.moveReaderIndex(forwardBy: PacketFraming.headerBytes + 1)
        guard var response = hello, let user = bytes.readNullTerminatedSlice(),
            let count = bytes.readInteger(as: UInt8.self), let reply = bytes.readSlice(length: Int(count)),
            let schema = bytes.readNullTerminatedSlice()
        else {
            answer(.error(1047, "08S01", "Unknown command"))
            return close()
        }
        if let characterSet = bytes.readInteger(endianness: .little, as: UInt16.self) {
            response.characterSet = UInt8(truncatingIfNeeded: characterSet)
        }
        let plugin = bytes.readNullTerminatedSlice().map { String(buffer: $0) }
        response.user = String(buffer: user)
        response.database = schema.readableBytes > 0 ? String(buffer: schema) : nil
        if response.capabilities.contains(.connectAttributes) {
            response.attributes = bytes.readableBytes > 0 ? bytes : nil
        }
        machine = SessionMachine(worker.configuration)
        closeUnrecorded()
        take(response)
        // MariaDB takes this flag at the first login only.
        machine.settings.ignoresSpace = false
        sequence = 1
        decoder = PacketDecoder(payloadBytesMax: Self.loginBytesMax)
        if plugin == nil || plugin == NativePassword.plugin {
            check(reply: Array(buffer: reply))
        } else {
            askForNative()
        }
    }

    // MARK: The client's address

    /// Takes the PROXY header that a load balancer puts before what a client sends: whose connection it really is.
    ///
    /// As at MariaDB (`proxy_protocol_networks`) it may come from some networks and is refused from all others; the greeting does
    /// not wait for it, and the time for logging in bounds it.
    ///
    /// - Returns: whether to go on with what follows; otherwise more is needed, or the client was turned away.
    private func takeProxyHeader() -> Bool {
        let networks = worker.configuration.proxyProtocolNetworks
        let isWelcome = ends.map { ends in networks.contains { $0.contains(ends.source) } } ?? false
        do throws(ProxyHeaderError) {
            switch try ProxyHeader.read(from: &input, isWelcome: isWelcome) {
            case .incomplete: return false
            case .absent: break
            case .header(let header): ends = header.ends ?? ends
            }
            isFirst = false
            return true
        } catch {
            let reason = isWelcome ? "\(error)" : "\(clientAddress) is not in proxy.proxy_protocol_networks"
            worker.shared.warnOfHeader(logger, "refused a PROXY header from \(clientAddress): \(reason)")
            refuse(1043, "08S01", "Bad handshake: a PROXY header that can't be taken")
            return false
        }
    }

    /// Tells a database whose connection it gets; nil when it need not know.
    var headerForDatabases: ProxyHeader? {
        worker.configuration.tellsClientAddress ? ends.map { ProxyHeader(ends: $0) } : nil
    }
}
