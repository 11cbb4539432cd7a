import NIOCore

/// The server side of a `mysql_native_password` login, without I/O. A client that chose another plugin is asked to
/// switch.
struct ServerLogin {
    enum Step: Equatable {
        /// Send this payload, the client answers.
        case send(ByteBuffer)
        /// Begin TLS. The client logs in inside it.
        case encrypt
        case accepted
        case refused(ServerError)
    }
    private enum State {
        case awaitingTLS
        case greeted
        case switched(user: String)
    }

    let credentials: Credentials
    let greeting: HandshakeV10
    private var state: State

    init(_ credentials: Credentials, serverVersion: String, connectionID: UInt32, requiresTLS: Bool = false) {
        self.credentials = credentials
        state = requiresTLS ? .awaitingTLS : .greeted
        let capabilities: Capabilities = [
            .longPassword, .connectWithDatabase, .protocol41, .transactions, .secureConnection,
            .pluginAuthentication, .connectAttributes, .lengthEncodedAuthentication,
        ]
        greeting = HandshakeV10(
            // MariaDB clients of all releases strip the "5.5.5-" prefix and read the rest as the version.
            serverVersion: "5.5.5-" + serverVersion, connectionID: connectionID, salt: NativePassword.makeSalt(),
            capabilities: requiresTLS ? capabilities.union(.tls) : capabilities, plugin: NativePassword.plugin)
    }

    mutating func receive(_ payload: ByteBuffer) throws(WireError) -> Step {
        switch state {
        case .awaitingTLS:
            guard HandshakeResponse.isTLSRequest(payload) else {
                return .refused(
                    ServerError(code: 3159, sqlState: "HY000", message: "The relay requires TLS (relay.tls)"))
            }
            state = .greeted
            return .encrypt
        case .greeted:
            let response = try HandshakeResponse(payload)
            guard response.plugin == nil || response.plugin == NativePassword.plugin else {
                state = .switched(user: response.user)
                return .send(AuthenticationSwitch(plugin: NativePassword.plugin, data: greeting.salt).payload)
            }
            return verify(user: response.user, reply: response.authentication)
        case .switched(let user): return verify(user: user, reply: Array(buffer: payload))
        }
    }

    private func verify(user: String, reply: [UInt8]) -> Step {
        let isPassword = NativePassword.verify(reply: reply, password: credentials.password, salt: greeting.salt)
        guard isPassword, user == credentials.user else {
            return .refused(
                ServerError(
                    code: 1045, sqlState: "28000", message: "Access denied for user '\(user.prefix(80))' to the relay"))
        }
        return .accepted
    }
}
