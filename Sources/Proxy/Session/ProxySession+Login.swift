import Channels
import ClusterCore
import Logging
import MariaDBWire
import NIOCore
import TLS

/// What the proxy knows about a client from its connection and its login.
struct ClientLoginState {
    let salt = NativePassword.makeSalt()
    var decoder = MySQLPacketDecoder(payloadBytesMax: ProxySession.loginBytesMax)
    /// The sequence number of the next login packet to the client.
    var sequence: UInt8 = 0
    var handshake: HandshakeResponse?
    var secret = BackendCredential.empty
    /// The SHA-256 of the certificate that the client was shown; nil without TLS.
    var certificateFingerprint: [UInt8]?
    var isEncrypted: Bool { certificateFingerprint != nil }
    /// The client's address and the proxy's, or those of a PROXY header. Nil without TCP.
    var ends: TCPAddressPair?
    /// True until the client's first bytes were checked for a PROXY header.
    var mayGetProxyHeader = true
    /// The accounts with the client's user name, and the host pattern of the one that matched.
    var accounts: [ProxyAccount] = []
    var accountHost = ""

    var clientAddress: String { ends?.source.description ?? "localhost" }
}

/// The client's login: greeted by the proxy, checked against the accounts of the cluster, then repeated at a database.
extension ProxySession {
    func startLoginTimeout() {
        loginTimer?.cancel()
        loginTimer = eventLoop.scheduleTask(in: worker.configuration.loginTimeout) { [weak self] in
            guard let self, machine.phase != .ready else { return }
            close()
        }
    }

    func greet() {
        let greeting = HandshakeV10(
            serverVersion: worker.shared.serverVersion, connectionID: connectionID, salt: login.salt,
            capabilities: worker.configuration.tls == nil ? Self.capabilities : Self.capabilities.union(.tls),
            plugin: NativePassword.plugin)
        answer(greeting.payload, sequence: 0)
        login.sequence = 1
    }

    /// The capabilities of MariaDB 10.11, except TLS, which is added if the proxy has a certificate.
    static let capabilities = MySQLCapabilities(rawValue: 0x81FF_F7FE)
        .union([.progress, .bulkExecute, .extendedMetadata, .cachedMetadata])
        .subtracting(.tls)

    func receiveLogin() {
        guard !login.mayGetProxyHeader || takeProxyHeader() else { return }
        do throws(MySQLProtocolError) {
            guard let packet = try login.decoder.next(from: &input) else { return }
            login.sequence = packet.sequence &+ 1
            switch machine.phase {
            case .switching: check(reply: Array(buffer: packet.payload))
            case .relaying:
                machine.phase = .connecting
                leader?.reply(packet.payload)
            case .greeted, .checking, .connecting, .ready, .closed: try receiveHello(packet.payload)
            }
        } catch { refuse(1043, "08S01", "Bad handshake: \(error)") }
    }

    private func receiveHello(_ payload: ByteBuffer) throws(MySQLProtocolError) {
        if !login.isEncrypted, HandshakeResponse.isTLSRequest(payload) { return encrypt() }
        guard login.isEncrypted || !worker.configuration.requiresTLS else {
            return refuse(
                3159, "HY000", "Connections using insecure transport are prohibited (proxy.tls_required)")
        }
        var response = try HandshakeResponse(payload)
        response.capabilities = response.capabilities.intersection(Self.capabilities.union(.longPassword))
        take(response)
        authenticate(plugin: response.plugin, reply: response.authentication)
    }

    /// Stores the client's handshake response and derives the session's initial settings from it.
    func take(_ response: HandshakeResponse) {
        login.handshake = response
        machine.tracking.isEnabled = response.capabilities.contains(.sessionTracking)
        machine.settings.schema = response.database
        machine.settings.ignoresSpace = response.capabilities.contains(.ignoreSpace)
        machine.characterSet = response.characterSet
    }

    /// Checks a `mysql_native_password` scramble, or asks a client that chose another plugin to switch.
    private func authenticate(plugin: String?, reply: [UInt8]) {
        if plugin == nil || plugin == NativePassword.plugin { return check(reply: reply) }
        machine.phase = .switching
        answer(AuthenticationSwitch(plugin: NativePassword.plugin, data: login.salt).payload, sequence: login.sequence)
    }

    /// Authenticates the client against the cached accounts. A refusal is checked once more against freshly read ones.
    func check(reply: [UInt8], fresh: Bool = false) {
        guard let handshake = login.handshake else { return close() }
        machine.phase = .checking
        if let known = worker.accounts.recent(named: handshake.user, fresh: fresh, at: eventLoop.now) {
            return decide(known, isFresh: fresh, reply: reply)
        }
        let promise = eventLoop.makePromise(of: [ProxyAccount].self)
        promise.completeWithTask { [accounts = worker.accounts] in
            try await accounts.accounts(named: handshake.user, fresh: fresh)
        }
        promise.futureResult.whenComplete { [self] result in
            guard machine.phase == .checking else { return }
            switch result {
            case .success(let found): decide(found, isFresh: fresh, reply: reply)
            case .failure(let error):
                logger.warning(
                    """
                    cannot read the database's accounts, so the proxy refuses this login. Check that the database \
                    runs, and that the proxy's account has SELECT on mysql.global_priv
                    """, metadata: ["error": "\(error)"])
                refuse(1105, "HY000", "The proxy can't read the accounts at the moment; try again")
            }
        }
    }

    /// - Parameter isFresh: Whether the accounts were just reloaded. If not, a refusal reloads them and retries.
    private func decide(_ found: [ProxyAccount], isFresh: Bool, reply: [UInt8]) {
        let user = login.handshake?.user ?? ""
        let decision = ProxyLoginDecision.make(
            accounts: found, user: user, address: login.clientAddress,
            resolvesLoopback: worker.configuration.resolvesLoopback,
            reply: reply, salt: login.salt)
        if decision == .denied, !isFresh { return check(reply: reply, fresh: true) }
        login.accounts = found
        let own = account(from: login.clientAddress)
        login.accountHost = own?.host ?? ""
        if decision == .denied || decision == .locked { worker.counters.loginsRefused += 1 }
        let denied = "Access denied for user '\(user.prefix(80))'@'\(login.clientAddress)'"
        if decision != .denied, let own, let reason = transportViolation(own) {
            return refuse(1045, "28000", "\(denied): \(reason)")
        }
        switch decision {
        case .accepted(let secret): connectAtLogin(secret)
        case .denied: refuseWrongPassword("\(denied) (using password: \(reply.isEmpty ? "NO" : "YES"))")
        case .locked: refuse(4151, "HY000", "Access denied, this account is locked")
        case .needs(Self.cachingSHA2) where !login.isEncrypted && worker.configuration.databaseTLS != nil:
            refuse(1045, "28000", "\(denied): with proxy.database_tls, \(Self.cachingSHA2) needs a TLS connection")
        case .needs(let plugin) where Self.relayed.contains(plugin): connectAtLogin(.relayed)
        case .needs(let plugin):
            refuse(
                1045, "28000",
                "\(denied): the account logs in with \(plugin), which does not go through the proxy; connect to the "
                    + "database itself")
        }
    }

    /// Why the client's connection violates the account's `REQUIRE` clause; nil if it does not. The database cannot
    /// check this, as it only sees the proxy's connection.
    private func transportViolation(_ account: ProxyAccount) -> String? {
        switch account.transport {
        case .any: nil
        case .encrypted: login.isEncrypted ? nil : "the account needs TLS (REQUIRE SSL)"
        case .certified:
            """
            the account needs a client certificate, which does not go through the proxy; connect to the database itself
            """
        }
    }

    /// Logs a wrong password, and delays the error response if the address has sent many.
    private func refuseWrongPassword(_ message: String) {
        let delay = worker.shared.recordFailedLogin(from: login.clientAddress, logger, message)
        guard delay > .zero else { return refuse(1045, "28000", message) }
        eventLoop.scheduleTask(in: delay) { [weak self] in
            guard let self, machine.phase == .checking else { return }
            refuse(1045, "28000", message)
        }
    }

    private func account(from address: String) -> ProxyAccount? {
        ProxyLoginDecision.account(
            of: login.accounts, user: login.handshake?.user ?? "", address: address,
            resolvesLoopback: worker.configuration.resolvesLoopback)
    }

    /// Without a PROXY header, the database sees the proxy's address. That must match the same account as the client's
    /// address, or the client would get privileges meant for another host.
    func mayLogIn(from address: String) -> Bool { account(from: address)?.host == login.accountHost }

    /// Whether the database accepts this login only over TLS, even through a tunnel or on the same host.
    var accountNeedsTLS: Bool {
        guard let account = account(from: login.clientAddress) else { return false }
        // A caching_sha2_password client sends its password in clear over TLS, and RSA-encrypted otherwise. The
        // database connection must match.
        let sendsPassword =
            login.isEncrypted && login.secret == .relayed && account.methods.contains(.other(plugin: Self.cachingSHA2))
        return account.transport == .encrypted || sendsPassword
    }

    func header(for address: BackendAddress) -> ProxyProtocolHeader? {
        switch address {
        case .local, .member:
            worker.configuration.databasesAcceptProxyHeader ? login.ends.map { ProxyProtocolHeader(ends: $0) } : nil
        case .tcp: nil
        }
    }

    /// The authentication plugins whose exchange can be relayed. Never `unix_socket`: the database would see the
    /// agent's OS user.
    private static let relayed: Set<String> = ["ed25519", "parsec", cachingSHA2]
    private static let cachingSHA2 = "caching_sha2_password"

    // MARK: TLS

    private func encrypt() {
        guard let tls = worker.configuration.tls?.current, let context else {
            return refuse(1043, "08S01", "Bad handshake: the proxy has no certificate (proxy.tls_certificate)")
        }
        do {
            try DirectSocketWriter.addNearestToSocket(
                TLSHandler(accepting: tls.context), to: context.pipeline.syncOperations)
        } catch { return close() }
        login.certificateFingerprint = tls.fingerprint
        // Bytes after the SSL request belong to the TLS handshake and must never pass for decrypted input.
        let rest = input
        input = ByteBuffer()
        login.decoder = MySQLPacketDecoder(payloadBytesMax: Self.loginBytesMax)
        if rest.readableBytes > 0 { context.pipeline.fireChannelRead(rest) }
    }

    func refuse(_ code: UInt16, _ sqlState: String, _ message: String) {
        answer(.error(code, sqlState, message), sequence: login.sequence)
        close()
    }

    /// Logs the client in to a database.
    private func connectAtLogin(_ secret: BackendCredential) {
        login.secret = secret
        // The wait for a leader has its own timeout.
        loginTimer?.cancel()
        machine.phase = .connecting
        advance()
    }

    func loginDone(_ backend: BackendConnection) {
        loginTimer?.cancel()
        stopWaiting()
        if let version = backend.serverVersion { worker.shared.setServerVersion(version) }
        var welcome = okPayload
        if let fingerprint = login.certificateFingerprint, let stored = storedPassword {
            welcome.writeLengthEncodedString(
                NativePassword.proof(
                    stored: stored, salt: login.salt, certificate: fingerprint))
        }
        answer(welcome, sequence: login.sequence)
        if input.readableBytes == 0 { input = ByteBuffer() } else { input.discardReadBytes() }
        if login.handshake?.capabilities.contains(.compress) == true, compression == nil {
            compress()
        } else {
            processInput()
        }
    }

    private var storedPassword: [UInt8]? {
        switch login.secret {
        case .digest(let digest): NativePassword.stored(passwordDigest: digest)
        case .relayed: account(from: login.clientAddress)?.passwordKey
        case .empty: nil
        }
    }

    // MARK: Compression

    /// Switches to the compressed protocol, which starts after the login's OK packet.
    private func compress() {
        guard let context else { return close() }
        let handler = MySQLCompressionHandler(tools: worker.zlibStreams, rest: input)
        compression = handler
        input = ByteBuffer()
        do { try context.pipeline.syncOperations.addHandler(handler, position: .before(self)) } catch { close() }
    }

    // MARK: COM_CHANGE_USER

    /// COM_CHANGE_USER: a new login on the same connection. Its database connections are replaced.
    func changeUser(_ packet: ByteBuffer) {
        var bytes = packet
        bytes.moveReaderIndex(forwardBy: PacketFraming.headerBytes + 1)
        guard var response = login.handshake, let user = bytes.readNullTerminatedSlice(),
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
        machine = ProxySessionMachine(worker.configuration)
        closeDroppedConnections()
        take(response)
        // MariaDB honours CLIENT_IGNORE_SPACE only at the first login.
        machine.settings.ignoresSpace = false
        login.sequence = 1
        login.decoder = MySQLPacketDecoder(payloadBytesMax: Self.loginBytesMax)
        authenticate(plugin: plugin, reply: Array(buffer: reply))
    }

    // MARK: The client's address

    /// Consumes the PROXY header with which a load balancer reports the client's real address.
    ///
    /// As with MariaDB's `proxy_protocol_networks`, only some networks may send one. The greeting does not wait for the
    /// header, and the login timeout applies to it.
    ///
    /// - Returns: False if more bytes are needed, or the client was refused.
    private func takeProxyHeader() -> Bool {
        let networks = worker.configuration.proxyProtocolNetworks
        let isAllowed = login.ends.map { ends in networks.contains { $0.contains(ends.source) } } ?? false
        do throws(ProxyProtocolError) {
            switch try ProxyProtocolHeader.read(from: &input, isAllowed: isAllowed) {
            case .incomplete: return false
            case .absent: break
            case .header(let header): login.ends = header.ends ?? login.ends
            }
            login.mayGetProxyHeader = false
            return true
        } catch {
            let reason = isAllowed ? "\(error)" : "\(login.clientAddress) is not in proxy.proxy_protocol_networks"
            worker.shared.warnOfHeader(
                logger,
                """
                refused a PROXY header from \(login.clientAddress): \(reason). If that host is your load balancer, \
                check its PROXY protocol option and proxy.proxy_protocol_networks
                """)
            refuse(1043, "08S01", "Bad handshake: a PROXY header that can't be taken; the proxy's log says why")
            return false
        }
    }

    /// The PROXY header with the client's address for new database connections; nil unless configured.
    var headerForDatabases: ProxyProtocolHeader? {
        worker.configuration.sendsProxyHeader ? login.ends.map { ProxyProtocolHeader(ends: $0) } : nil
    }
}
