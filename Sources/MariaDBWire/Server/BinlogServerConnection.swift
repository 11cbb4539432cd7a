import Channels
import Glibc
import Logging
import NIOCore
import TLS

/// One connection to a ``BinlogServer``: login, commands, stream.
final class BinlogServerConnection: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private enum State {
        case login(MySQLServerHandshake)
        case commands(ReplicaCommandResponder)
        case streaming(BinlogReplicaSession)
        case closed
    }
    /// The size limit for incoming packets. A real replica only sends short ones.
    private static let packetBytesMax = 64 * 1024

    private let server: BinlogServer
    private let channel: any Channel
    private let connectionID: UInt32
    private var state: State
    private var packets = MySQLPacketDecoder(payloadBytesMax: packetBytesMax)
    private var inbound = ByteBuffer()
    private var loginLimit: Scheduled<Void>?

    init(server: BinlogServer, channel: any Channel, connectionID: UInt32) {
        self.server = server
        self.channel = channel
        self.connectionID = connectionID
        let configuration = server.configuration
        state = .login(
            MySQLServerHandshake(
                server.credentials, serverVersion: configuration.serverVersion, connectionID: connectionID,
                requiresTLS: configuration.tls != nil))
    }

    var isLoggingIn: Bool { if case .login = state { true } else { false } }

    func close() { channel.close(promise: nil) }

    func channelActive(context: ChannelHandlerContext) {
        guard case .login(let login) = state else { return }
        send([login.greeting.payload], after: 255)
        loginLimit = context.eventLoop.assumeIsolated().scheduleTask(in: TimeAmount(server.configuration.loginTimeout))
        {
            [self] in
            if case .streaming = state { return }
            close()
        }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var bytes = unwrapInboundIn(data)
        inbound.writeBuffer(&bytes)
        do throws(MySQLProtocolError) {
            while let packet = try packets.next(from: &inbound) { try receive(packet) }
            inbound.discardReadBytes()
        } catch {
            server.configuration.logger.warning(
                """
                the relay closes connection \(connectionID): \(error). If this repeats, block hosts other than this \
                site's databases from relay.bind_address
                """)
            close()
        }
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        guard case .streaming(let session) = state, session.isWritable, !session.isFlushing else { return }
        server.delegate?.binlogServer(server, writable: session)
    }

    func channelInactive(context: ChannelHandlerContext) {
        loginLimit?.cancel()
        server.remove(connectionID)
        let before = state
        state = .closed
        guard case .streaming(let session) = before else { return }
        session.markClosed()
        server.delegate?.binlogServer(server, closed: session)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if error is TLSError, case .login = state {
            server.configuration.logger.warning(
                "the TLS handshake of a replica with the relay failed: \(error). Check relay.tls_certificate and relay.tls_ca"
            )
        }
        close()
    }

    private func receive(_ packet: MySQLPacket) throws(MySQLProtocolError) {
        switch state {
        case .login(var login):
            let step = try login.receive(packet.payload)
            state = .login(login)
            continueLogin(step, after: packet.sequence)
        case .commands(var commands):
            let reply = commands.receive(packet.payload, unixTime: time(nil))
            state = .commands(commands)
            answer(reply, after: packet.sequence)
        case .streaming:
            // No semi-sync ACKs are requested, so the only packet to expect during the dump is COM_QUIT.
            if packet.payload.firstByte == MySQLCommandCode.quit { close() }
        case .closed: break
        }
    }

    private func continueLogin(_ step: MySQLServerHandshake.Step, after sequence: UInt8) {
        switch step {
        case .send(let payload): send([payload], after: sequence)
        case .encrypt: beginTLS()
        case .accepted:
            state = .commands(ReplicaCommandResponder(serverID: server.configuration.serverID))
            send([CannedOKAndEOFPackets.ok], after: sequence)
        case .refused(let error):
            let isExpected = NIODeadline.now() < server.expectsOldLoginUntil
            server.configuration.logger.log(
                level: isExpected ? .debug : .warning,
                """
                the relay refuses a login: \(error). No action is needed while `wolfscale status` shows that \
                replication works; only the agent's own replica channel may log in
                """)
            send([error.payload], after: sequence)
            close()
        }
    }

    private func beginTLS() {
        guard let context = server.configuration.tls?.current.context else { return close() }
        // Bytes that followed the request belong to the TLS handshake. They must not be read as packets.
        let rest = inbound
        inbound = ByteBuffer()
        let pipeline = channel.pipeline
        do {
            try DirectSocketWriter.addNearestToSocket(TLSHandler(accepting: context), to: pipeline.syncOperations)
        } catch {
            server.configuration.logger.warning(
                "the relay cannot begin TLS: \(error). Check relay.tls_certificate and relay.tls_private_key")
            return close()
        }
        if rest.readableBytes > 0 { pipeline.fireChannelRead(rest) }
    }

    private func answer(_ reply: ReplicaCommandResponder.Reply, after sequence: UInt8) {
        switch reply {
        case .ok: send([CannedOKAndEOFPackets.ok], after: sequence)
        case .rows(let set): send(set.payloads, after: sequence)
        case .error(let error): send([error.payload], after: sequence)
        case .kill(let connectionID):
            if server.kill(connectionID) {
                send([CannedOKAndEOFPackets.ok], after: sequence)
            } else {
                let message = "Unknown thread id: \(connectionID)"
                send([MySQLErrorPacket(code: 1094, sqlState: "HY000", message: message).payload], after: sequence)
            }
        case .stream(let request):
            let session = BinlogReplicaSession(
                request, connectionID: connectionID, channel: channel, configuration: server.configuration)
            state = .streaming(session)
            session.begin()
            server.delegate?.binlogServer(
                server, opened: session, at: session.position, replicaServerID: session.replicaServerID)
        case .quit: close()
        }
    }

    private func send(_ payloads: [ByteBuffer], after sequence: UInt8) {
        var packets = channel.allocator.buffer(capacity: 256)
        var sequence = sequence &+ 1
        for payload in payloads { sequence = packets.writePacket(payload, sequence: sequence) }
        channel.writeAndFlush(packets, promise: nil)
    }
}

/// A `mysql_native_password` login, without I/O. A client that chose another plugin is asked to switch.
struct MySQLServerHandshake {
    enum Step: Equatable {
        /// Send this payload, the client answers.
        case send(ByteBuffer)
        /// Begin TLS. The client logs in inside it.
        case encrypt
        case accepted
        case refused(MySQLErrorPacket)
    }
    private enum State {
        case awaitingTLS
        case greeted
        case switched(user: String)
    }

    let credentials: MariaDBCredentials
    let greeting: HandshakeV10
    private var state: State

    init(_ credentials: MariaDBCredentials, serverVersion: String, connectionID: UInt32, requiresTLS: Bool = false) {
        self.credentials = credentials
        state = requiresTLS ? .awaitingTLS : .greeted
        let capabilities: MySQLCapabilities = [
            .longPassword, .connectWithDatabase, .protocol41, .transactions, .secureConnection,
            .pluginAuthentication, .connectAttributes, .lengthEncodedAuthentication,
        ]
        greeting = HandshakeV10(
            // MariaDB clients of all releases strip the "5.5.5-" prefix and read the rest as the version.
            serverVersion: "5.5.5-" + serverVersion, connectionID: connectionID, salt: NativePassword.makeSalt(),
            capabilities: requiresTLS ? capabilities.union(.tls) : capabilities, plugin: NativePassword.plugin)
    }

    mutating func receive(_ payload: ByteBuffer) throws(MySQLProtocolError) -> Step {
        switch state {
        case .awaitingTLS:
            guard HandshakeResponse.isTLSRequest(payload) else {
                return .refused(
                    MySQLErrorPacket(code: 3159, sqlState: "HY000", message: "The relay requires TLS (relay.tls)"))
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
                MySQLErrorPacket(
                    code: 1045, sqlState: "28000", message: "Access denied for user '\(user.prefix(80))' to the relay"))
        }
        return .accepted
    }
}
