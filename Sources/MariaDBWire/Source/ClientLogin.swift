import NIOCore

/// The client's side of the login, without I/O: packets in, the packet to send out.
struct ClientLogin {
    enum Step: Equatable {
        /// Send this payload with this sequence number.
        case send(ByteBuffer, sequence: UInt8)
        /// Send `request` in plain text with this sequence number, begin TLS, and send `response` with the next one.
        case encrypt(request: ByteBuffer, response: ByteBuffer, sequence: UInt8)
        case loggedIn(connectionID: UInt32)
    }

    private let credentials: Credentials
    private let usesTLS: Bool
    /// The thread id from the server's greeting; nil until that arrives.
    private var connectionID: UInt32?

    init(_ credentials: Credentials, usesTLS: Bool = false) {
        self.credentials = credentials
        self.usesTLS = usesTLS
    }

    mutating func receive(_ packet: Packet) throws(BinlogSourceError) -> Step {
        // A server that is full or blocks this host sends an error even instead of its greeting.
        if packet.payload.firstByte == 0xFF { throw .login(try decoding(ServerError(packet.payload))) }
        guard let connectionID else { return try answerGreeting(packet) }
        switch packet.payload.firstByte {
        case 0x00: return .loggedIn(connectionID: connectionID)
        case 0xFE:
            let request = try decoding(AuthenticationSwitch(packet.payload))
            return .send(try answer(request), sequence: packet.sequence &+ 1)
        default: throw BinlogSourceError(.protocolViolation, "unexpected answer to the login")
        }
    }

    private mutating func answerGreeting(_ packet: Packet) throws(BinlogSourceError) -> Step {
        let greeting = try decoding(HandshakeV10(packet.payload))
        guard greeting.capabilities.isSuperset(of: [.protocol41, .pluginAuthentication]) else {
            throw BinlogSourceError(.protocolViolation, "\(greeting.serverVersion) is too old a server")
        }
        guard !usesTLS || greeting.capabilities.contains(.tls) else {
            throw BinlogSourceError(.tlsFailed, "the server offers no TLS")
        }
        connectionID = greeting.connectionID
        let isNative = greeting.plugin == NativePassword.plugin
        var response = HandshakeResponse(
            capabilities: [
                .longPassword, .protocol41, .transactions, .secureConnection, .pluginAuthentication,
                .lengthEncodedAuthentication,
            ],
            user: credentials.user,
            authentication: isNative ? NativePassword.reply(password: credentials.password, salt: greeting.salt) : [],
            plugin: NativePassword.plugin)
        if usesTLS { response.capabilities = response.capabilities.union(.tls) }
        guard usesTLS else { return .send(response.payload, sequence: packet.sequence &+ 1) }
        return .encrypt(request: response.tlsRequest, response: response.payload, sequence: packet.sequence &+ 1)
    }

    private func answer(_ request: AuthenticationSwitch) throws(BinlogSourceError) -> ByteBuffer {
        switch request.plugin {
        case NativePassword.plugin:
            ByteBuffer(bytes: NativePassword.reply(password: credentials.password, salt: request.data))
        case "unix_socket", "auth_socket":
            // No password is sent: the server reads the socket's peer credentials.
            ByteBuffer()
        default:
            throw BinlogSourceError(
                .authenticationUnsupported, "account \(credentials.user) logs in with \(request.plugin)")
        }
    }
}
