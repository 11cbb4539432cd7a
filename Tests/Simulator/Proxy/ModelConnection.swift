import MariaDBWire
import NIOCore
import NIOEmbedded

/// A connection as a simulated server sees it: commands in, answers out, each after a while.
final class ModelConnection {
    private struct Statement {
        var text: String
        var hasTypes = false
    }

    private let world: ProxyWorld
    private let server: ModelServer
    private let channel: EmbeddedChannel
    private let line: SimulatedLine
    private let threadID: UInt32
    private var capabilities: MySQLCapabilities = []
    private var decoder = MySQLPacketDecoder(payloadBytesMax: 1 << 20)
    private var input = ByteBuffer()
    private var isLoggedIn = false
    private var isBusy = false
    private var isEnded = false
    private var session: ModelSession
    private var statements: [UInt32: Statement] = [:]
    private var lastStatementID: UInt32 = 0
    /// The statement that is being carried out.
    private var running: String?

    init(_ channel: EmbeddedChannel, to server: ModelServer, in world: ProxyWorld) {
        self.world = world
        self.server = server
        self.channel = channel
        line = world.line()
        server.lastThreadID += 1
        threadID = server.lastThreadID
        session = ModelSession(at: server, schema: nil)
        var greeting = ByteBuffer()
        HandshakeV10(
            serverVersion: "11.4.5-MariaDB", connectionID: threadID, salt: [UInt8](repeating: 7, count: 20),
            capabilities: [
                .protocol41, .transactions, .secureConnection, .pluginAuthentication, .sessionTracking, .deprecateEOF,
                .connectWithDatabase, .lengthEncodedAuthentication, .multiResults, .multiStatements,
            ], plugin: NativePassword.plugin
        ).write(to: &greeting)
        send([greeting], from: 0)
    }

    // MARK: The line

    func receive(_ bytes: ByteBuffer) {
        guard !isEnded else { return }
        input.writeImmutableBuffer(bytes)
        next()
    }

    /// By the proxy.
    func closed() {
        isEnded = true
        server.connections.removeAll { $0 === self }
    }

    func end(isPolite: Bool) {
        guard !isEnded else { return }
        isEnded = true
        if isPolite, running == nil {
            var payload = ByteBuffer()
            MySQLErrorPacket(code: 1927, sqlState: "70100", message: "Connection was killed").write(to: &payload)
            send([payload], from: 0)
        }
        line.deliver { [channel] in if channel.isActive { channel.close(promise: nil) } }
    }

    private func send(_ payloads: [ByteBuffer], from first: UInt8) {
        var bytes = ByteBuffer()
        var sequence = first
        for payload in payloads { sequence = bytes.writePacket(payload, sequence: sequence) }
        world.carry(bytes, over: line) { [channel] part in
            guard channel.isActive else { return }
            channel.pipeline.fireChannelRead(part)
            channel.pipeline.fireChannelReadComplete()
        }
    }

    // MARK: Commands

    private func next() {
        while !isBusy, !isEnded {
            do throws(MySQLProtocolError) {
                guard let packet = try decoder.next(from: &input) else { return }
                if isLoggedIn { begin(packet.payload) } else { try logIn(packet) }
            } catch { return world.cluster.violated("the proxy sent a server what it can't read: \(error)") }
        }
    }

    private func logIn(_ packet: MySQLPacket) throws(MySQLProtocolError) {
        let response = try HandshakeResponse(packet.payload)
        capabilities = response.capabilities
        session.schema = response.database
        isLoggedIn = true
        send([status(0x00)], from: packet.sequence &+ 1)
    }

    private func begin(_ payload: ByteBuffer) {
        var bytes = payload
        let command = bytes.readInteger(as: UInt8.self) ?? 0
        switch command {
        case MySQLCommandCode.quit: closed()
        case MySQLCommandCode.closeStatement:
            statements[bytes.readInteger(endianness: .little, as: UInt32.self) ?? 0] = nil
        case MySQLCommandCode.query: run(String(buffer: bytes), isBinary: false)
        case MySQLCommandCode.execute:
            guard let text = boundStatement(&bytes) else { return }
            run(text, isBinary: true)
        default: busy { [self] in answer(command, bytes) }
        }
    }

    private func busy(_ body: @escaping () -> Void) {
        isBusy = true
        world.after(world.latency()) { [self] in
            guard !isEnded else { return }
            isBusy = false
            body()
            next()
        }
    }

    private func answer(_ command: UInt8, _ payload: ByteBuffer) {
        var bytes = payload
        session.begin()
        switch command {
        case MySQLCommandCode.initDatabase: session.use(String(buffer: bytes))
        case MySQLCommandCode.resetConnection: reset(schema: session.schema)
        case MySQLCommandCode.changeUser:
            _ = bytes.readNullTerminatedSlice()
            let count = bytes.readInteger(as: UInt8.self) ?? 0
            bytes.moveReaderIndex(forwardBy: Int(count))
            let name = bytes.readNullTerminatedSlice().map { String(buffer: $0) } ?? ""
            reset(schema: name.isEmpty ? nil : name)
        case MySQLCommandCode.prepare: return prepare(String(buffer: bytes))
        case MySQLCommandCode.ping, MySQLCommandCode.setOption, MySQLCommandCode.resetStatement: break
        default: return world.cluster.violated("the proxy sent a server the command \(command)")
        }
        send([status(0x00)], from: 1)
    }

    private func reset(schema: String?) {
        session = ModelSession(at: server, schema: schema)
        statements = [:]
    }

    // MARK: Statements

    private func run(_ text: String, isBinary: Bool) {
        running = text
        if text.hasPrefix("SELECT MASTER_GTID_WAIT") { return awaitPosition(text) }
        busy { [self] in finish(text, isBinary: isBinary) }
    }

    private func finish(_ text: String, isBinary: Bool) {
        running = nil
        let isForgotten = world.sabotage == .forgottenVariables && text.hasPrefix("SET SESSION sql_mode")
        let answer = isForgotten ? .ok() : session.execute(text)
        world.tell("\(server.address) \(threadID): \(text) → \(answer) \(session.lastGTID)")
        switch answer {
        case .ok(let insertID): send([status(0x00, insertID: insertID)], from: 1)
        case .error(let code, let message):
            sendError(code, message)
            if code == 1290, world.sabotage == .refusedAndDone { session.commitRefused(text) }
        case .rows(let rows): sendRows(rows, isBinary: isBinary)
        }
        session.endStatement()
    }

    private func awaitPosition(_ text: String) {
        isBusy = true
        let wanted = ModelSession.numbers(text.split(separator: "'")[1]).last ?? 0
        let ends = world.loop.now + .milliseconds(text.hasSuffix(",0.0)") ? 0 : 100)
        func look() {
            guard !isEnded else { return }
            guard server.applied < wanted, world.loop.now < ends else {
                isBusy = false
                running = nil
                world.tell("\(server.address) \(threadID): \(text) → \(server.applied)")
                sendRows([server.applied >= wanted ? "0" : "-1"], isBinary: false)
                return next()
            }
            world.after(.milliseconds(1)) { look() }
        }
        world.after(world.latency()) { look() }
    }

    /// Whether the statement under way waits for a quorum.
    var isCommitting: Bool { running.map(session.commits) ?? false }

    /// It got its quorum, and nobody hears of it.
    func commitUnheard() {
        if let running { _ = session.execute(running) }
        running = nil
    }

    private func sendError(_ code: UInt16, _ message: String) {
        var payload = ByteBuffer()
        MySQLErrorPacket(code: code, sqlState: "HY000", message: message).write(to: &payload)
        send([payload], from: 1)
    }

    private func prepare(_ text: String) {
        if !text.hasPrefix("SELECT"), session.isReadOnly || session.isInReadOnlyTransaction {
            return sendError(1792, "Cannot execute statement in a READ ONLY transaction")
        }
        lastStatementID += 1
        statements[lastStatementID] = Statement(text: text)
        let columns = text.hasPrefix("SELECT") ? 1 : 0
        let parameters = text.filter { $0 == "?" }.count
        var head = ByteBuffer(bytes: [0])
        head.writeInteger(lastStatementID, endianness: .little)
        head.writeInteger(UInt16(columns), endianness: .little)
        head.writeInteger(UInt16(parameters), endianness: .little)
        head.writeBytes([0, 0, 0])
        var payloads = [head]
        for count in [parameters, columns] where count > 0 {
            payloads += Array(repeating: definition, count: count)
            if !capabilities.contains(.deprecateEOF) { payloads.append(endOfFile) }
        }
        send(payloads, from: 1)
    }

    /// COM_STMT_EXECUTE as text; nil when it can't be understood.
    private func boundStatement(_ bytes: inout ByteBuffer) -> String? {
        guard let id = bytes.readInteger(endianness: .little, as: UInt32.self), let statement = statements[id] else {
            world.cluster.violated("the proxy executes a statement that is not prepared there")
            return nil
        }
        let parts = statement.text.split(separator: "?", omittingEmptySubsequences: false)
        let count = parts.count - 1
        bytes.moveReaderIndex(forwardBy: 5 + (count + 7) / 8)
        if bytes.readInteger(as: UInt8.self) == 1 {
            bytes.moveReaderIndex(forwardBy: 2 * count)
            statements[id]?.hasTypes = true
        } else if !statement.hasTypes {
            world.cluster.violated("a statement is executed without the types of its parameters")
        }
        var text = String(parts[0])
        for part in parts.dropFirst() {
            text += "\(bytes.readInteger(endianness: .little, as: Int64.self) ?? -1)\(part)"
        }
        return text
    }

    // MARK: Answers

    private func sendRows(_ rows: [String?], isBinary: Bool) {
        var payloads = [ByteBuffer(bytes: [1]), definition]
        if !capabilities.contains(.deprecateEOF) { payloads.append(endOfFile) }
        for row in rows {
            var payload = ByteBuffer()
            if isBinary { payload.writeBytes([0, row == nil ? 4 : 0]) }
            if let row { payload.writeLengthEncodedString(row) } else if !isBinary { payload.writeBytes([0xFB]) }
            payloads.append(payload)
        }
        payloads.append(capabilities.contains(.deprecateEOF) ? status(0xFE) : endOfFile)
        send(payloads, from: 1)
    }

    private var definition: ByteBuffer {
        var payload = ByteBuffer()
        for text in ["def", "", "", "", "v", ""] { payload.writeLengthEncodedString(text) }
        payload.writeBytes([0x0C, 45, 0, 0, 1, 0, 0, 0xFD, 0, 0, 0, 0, 0])
        return payload
    }

    private var endOfFile: ByteBuffer {
        var payload = ByteBuffer(bytes: [0xFE, 0, 0])
        let flags = session.hasChanged ? session.flags.union(.sessionStateChanged) : session.flags
        payload.writeInteger(flags.rawValue, endianness: .little)
        return payload
    }

    private func status(_ first: UInt8, insertID: Int = 0) -> ByteBuffer {
        var told = ByteBuffer()
        for change in session.tellChanges() {
            var entry = ByteBuffer()
            let type: UInt8
            switch change {
            case .variable(let name, let value):
                type = 0
                entry.writeLengthEncodedString(name)
                entry.writeLengthEncodedString(value)
            case .schema(let name):
                type = 1
                entry.writeLengthEncodedString(name)
            case .state:
                type = 2
                entry.writeLengthEncodedString("1")
            }
            told.writeInteger(type)
            told.writeLengthEncodedInteger(UInt64(entry.readableBytes))
            told.writeImmutableBuffer(entry)
        }
        var payload = ByteBuffer(bytes: [first, 0])
        payload.writeLengthEncodedInteger(UInt64(insertID))
        var flags = session.flags
        if told.readableBytes > 0 { flags.insert(.sessionStateChanged) }
        payload.writeInteger(flags.rawValue, endianness: .little)
        payload.writeInteger(UInt16(0))
        guard told.readableBytes > 0 else { return payload }
        payload.writeInteger(UInt8(0))
        payload.writeLengthEncodedInteger(UInt64(told.readableBytes))
        payload.writeImmutableBuffer(told)
        return payload
    }
}
