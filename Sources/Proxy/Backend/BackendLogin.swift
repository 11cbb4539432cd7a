import MariaDBWire
import NIOCore

/// The state machine that logs in to a database on a client's behalf. It does no I/O.
struct BackendLogin {
    enum Step: Equatable {
        case send(ByteBuffer, sequence: UInt8)
        /// Send the SSL `request` in plain text, start TLS, and send `response` with the next sequence number.
        case encrypt(request: ByteBuffer, response: ByteBuffer, sequence: UInt8)
        /// Relay this authentication challenge to the client, and its response to ``BackendConnection/reply(_:)``.
        case ask(ByteBuffer, sequence: UInt8)
        case loggedIn
        case refused(MySQLErrorPacket)
        case broken(String)
    }

    /// The client's handshake response. Its authentication data is replaced for each database.
    private var response: HandshakeResponse
    private let secret: BackendCredential
    private let isEncrypted: Bool
    private(set) var greeting: HandshakeV10?
    private var salt: [UInt8] = []
    /// The negotiated capabilities. They follow the client's, so that packets can be forwarded unchanged.
    private(set) var capabilities: MySQLCapabilities = []
    /// The server status flags in the OK packet that ended the login.
    private(set) var flags: ServerStatusFlags = .autocommit

    /// - Parameter isEncrypted: Requires TLS. Only the SSL request is sent in plain text.
    init(_ response: HandshakeResponse, schema: String?, secret: BackendCredential, isEncrypted: Bool = false) {
        self.response = response
        self.response.database = schema
        self.secret = secret
        self.isEncrypted = isEncrypted
    }

    /// Whether TLS is required, and the server's greeting does not offer it.
    var serverLacksTLS: Bool { isEncrypted && greeting?.capabilities.contains(.tls) == false }

    mutating func receive(_ packet: MySQLPacket) -> Step {
        do throws(MySQLProtocolError) {
            if packet.payload.firstByte == 0xFF {
                return .refused(try MySQLErrorPacket(packet.payload))
            }
            return try greeting == nil ? answer(packet) : result(packet)
        } catch { return .broken("\(error)") }
    }

    private mutating func answer(_ packet: MySQLPacket) throws(MySQLProtocolError) -> Step {
        let greeting = try HandshakeV10(packet.payload)
        self.greeting = greeting
        salt = greeting.salt
        guard greeting.capabilities.isSuperset(of: [.protocol41, .pluginAuthentication, .sessionTracking]) else {
            return .broken(
                """
                \(greeting.serverVersion) is too old a server: it can't track sessions. Use a supported MariaDB \
                release behind the proxy
                """)
        }
        capabilities = agreed(greeting)
        response.capabilities = isEncrypted ? capabilities.union(.tls) : capabilities
        response.plugin = NativePassword.plugin
        response.authentication = secret.nativeReply(salt: greeting.salt)
        guard isEncrypted else { return .send(response.payload, sequence: packet.sequence &+ 1) }
        guard greeting.capabilities.contains(.tls) else {
            return .refused(.withoutTLS("it offers none; set its options ssl_cert and ssl_key"))
        }
        return .encrypt(request: response.tlsRequest, response: response.payload, sequence: packet.sequence &+ 1)
    }

    private func agreed(_ greeting: HandshakeV10) -> MySQLCapabilities {
        // IGNORE_SPACE is a setting of the session (``ProxySessionSettings/ignoresSpace``).
        var flags = response.capabilities.subtracting([.tls, .compress, .connectWithDatabase, .ignoreSpace])
        flags.formUnion([
            .protocol41, .secureConnection, .pluginAuthentication, .lengthEncodedAuthentication, .sessionTracking,
        ])
        if response.database != nil { flags.insert(.connectWithDatabase) }
        if response.attributes == nil { flags.remove(.connectAttributes) }
        return flags.intersection(greeting.capabilities.union(.longPassword))
    }

    // MARK: Login on a pooled connection

    /// Whether a pooled connection has the same capabilities that this login would negotiate on a new one.
    func fits(_ earlier: BackendLogin) -> Bool {
        guard let greeting = earlier.greeting, secret != .relayed else { return false }
        return agreed(greeting).subtracting(.connectWithDatabase)
            == earlier.capabilities.subtracting(.connectWithDatabase)
    }

    /// The COM_CHANGE_USER payload that starts this login on a pooled connection. Pass the response to ``receive(_:)``.
    mutating func changeUser(_ earlier: BackendLogin) -> ByteBuffer {
        greeting = earlier.greeting
        capabilities = earlier.capabilities
        salt = earlier.salt
        let reply = secret.nativeReply(salt: salt)
        var payload = ByteBuffer(bytes: [MySQLCommandCode.changeUser])
        payload.writeNullTerminatedString(response.user)
        payload.writeInteger(UInt8(reply.count))
        payload.writeBytes(reply)
        payload.writeNullTerminatedString(response.database ?? "")
        payload.writeInteger(UInt16(response.characterSet), endianness: .little)
        payload.writeNullTerminatedString(NativePassword.plugin)
        if capabilities.contains(.connectAttributes), let attributes = response.attributes {
            payload.writeImmutableBuffer(attributes)
        }
        return payload
    }

    private mutating func result(_ packet: MySQLPacket) throws(MySQLProtocolError) -> Step {
        switch packet.payload.firstByte {
        case 0x00:
            flags = packet.payload.withUnsafeReadableBytes { OKOrEOFPacket($0)?.flags } ?? .autocommit
            return .loggedIn
        case 0xFE, 0x01:
            if secret == .relayed { return .ask(packet.payload, sequence: packet.sequence &+ 1) }
            let request = try AuthenticationSwitch(packet.payload)
            guard request.plugin == NativePassword.plugin else {
                return .broken(
                    """
                    the account authenticates with \(request.plugin), which the proxy cannot use on its behalf; \
                    connect to the database itself, or change the account's plugin
                    """)
            }
            salt = request.data
            return .send(ByteBuffer(bytes: secret.nativeReply(salt: request.data)), sequence: packet.sequence &+ 1)
        default: return .broken("unexpected response to the login")
        }
    }
}
