import ClusterCore
import MariaDBClient
import NIOCore

/// The client's side of the login, without I/O: packets in, the packet to send out.
struct MySQLClientHandshake {
    enum Step: Equatable {
        case send(ByteBuffer, sequence: UInt8)
        /// Send `request` in plain text with this sequence number, begin TLS, and send `response` with the next one.
        case encrypt(request: ByteBuffer, response: ByteBuffer, sequence: UInt8)
        case loggedIn(connectionID: UInt32)
    }

    private let credentials: MariaDBCredentials
    private let usesTLS: Bool
    /// The thread id from the server's greeting; nil until that arrives.
    private var connectionID: UInt32?

    init(_ credentials: MariaDBCredentials, usesTLS: Bool = false) {
        self.credentials = credentials
        self.usesTLS = usesTLS
    }

    mutating func receive(_ packet: MySQLPacket) throws(BinlogClientError) -> Step {
        // A server that is full or blocks this host sends an error even instead of its greeting.
        if packet.payload.firstByte == 0xFF { throw .login(try decoding(MySQLErrorPacket(packet.payload))) }
        guard let connectionID else { return try answerGreeting(packet) }
        switch packet.payload.firstByte {
        case 0x00: return .loggedIn(connectionID: connectionID)
        case 0xFE:
            let request = try decoding(AuthenticationSwitch(packet.payload))
            return .send(try answer(request), sequence: packet.sequence &+ 1)
        default: throw BinlogClientError(.protocolViolation, "unexpected answer to the login")
        }
    }

    private mutating func answerGreeting(_ packet: MySQLPacket) throws(BinlogClientError) -> Step {
        let greeting = try decoding(HandshakeV10(packet.payload))
        guard greeting.capabilities.isSuperset(of: [.protocol41, .pluginAuthentication]) else {
            throw BinlogClientError(.protocolViolation, "\(greeting.serverVersion) is too old a server")
        }
        guard !usesTLS || greeting.capabilities.contains(.tls) else {
            throw BinlogClientError(.tlsFailed, "the server offers no TLS")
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

    private func answer(_ request: AuthenticationSwitch) throws(BinlogClientError) -> ByteBuffer {
        switch request.plugin {
        case NativePassword.plugin:
            ByteBuffer(bytes: NativePassword.reply(password: credentials.password, salt: request.data))
        case "unix_socket", "auth_socket":
            // No password is sent: the server reads the socket's peer credentials.
            ByteBuffer()
        default:
            throw BinlogClientError(
                .authenticationUnsupported, "account \(credentials.user) logs in with \(request.plugin)")
        }
    }
}

/// The commands that a GTID replica sends between its login and the binlog dump. It does no I/O.
struct BinlogDumpHandshake {
    enum Step: Equatable {
        case wait
        /// Send this payload as the first packet of a command.
        case send(ByteBuffer)
        /// Send this COM_BINLOG_DUMP payload. The binlog stream follows.
        case sendAndStream(ByteBuffer)
    }
    private enum State {
        case settings
        case variables
        case registration
    }

    private let configuration: BinlogClient.Configuration
    private var state = State.settings
    private var reader = QueryResponseReader()

    init(_ configuration: BinlogClient.Configuration) { self.configuration = configuration }

    /// The handshake's first query, which reads the server's binlog settings.
    func begin() -> ByteBuffer { .query("SELECT @@global.log_bin, @@global.binlog_checksum") }

    mutating func receive(_ payload: ByteBuffer) throws(BinlogClientError) -> Step {
        let answer = try decoding(reader.receive(payload))
        if answer != nil { reader = QueryResponseReader() }
        switch (state, answer) {
        case (_, .error(let error)): throw .replication(error)
        case (.settings, nil), (.variables, nil): return .wait
        case (.settings, .rows(let rows)):
            try check(rows)
            state = .variables
            return .send(.query(variables))
        case (.variables, .rows):
            state = .registration
            return .send(registration)
        case (.registration, .rows): return .sendAndStream(dump)
        case (.registration, nil): throw BinlogClientError(.protocolViolation, "unexpected answer to the registration")
        }
    }

    private func check(_ set: TextResultSet) throws(BinlogClientError) {
        guard let row = set.rows.first, row.count == 2 else {
            throw BinlogClientError(.protocolViolation, "unexpected answer to the first query")
        }
        guard row[0] == "1" else { throw BinlogClientError(.binlogOff, "the server has no binlog") }
        guard row[1] == "CRC32" else {
            throw BinlogClientError(.checksumsOff, "binlog_checksum is \(row[1] ?? "NULL")")
        }
    }

    /// The SET that configures the dump. net_write_timeout is a day, so that a paused reader keeps its stream.
    private var variables: SQL {
        let heartbeat = max(0, TimeAmount(configuration.heartbeat).nanoseconds)
        return """
            SET @mariadb_slave_capability=4, @master_binlog_checksum=@@global.binlog_checksum, \
            @slave_connect_state=\(literal: configuration.start.description), \
            @slave_gtid_strict_mode=\(configuration.gtidStrictMode ? 1 : 0), \
            @slave_gtid_ignore_duplicates=0, @master_heartbeat_period=\(heartbeat), \
            @rpl_semi_sync_slave=\(configuration.semiSync ? 1 : 0), SESSION net_write_timeout=86400
            """
    }

    /// COM_REGISTER_SLAVE: server id, three empty strings (host, user, password), port, rank, primary's id.
    private var registration: ByteBuffer {
        var payload = ByteBuffer(integer: MySQLCommandCode.registerReplica)
        payload.writeInteger(configuration.serverID, endianness: .little)
        payload.writeRepeatingByte(0, count: 3 + 2 + 4 + 4)
        return payload
    }

    /// COM_BINLOG_DUMP: position, flags (2: send the annotations too), server id, file; GTID decides, not the file.
    private var dump: ByteBuffer {
        var payload = ByteBuffer(integer: MySQLCommandCode.binlogDump)
        payload.writeInteger(UInt32(4), endianness: .little)
        payload.writeInteger(UInt16(2), endianness: .little)
        payload.writeInteger(configuration.serverID, endianness: .little)
        return payload
    }
}
