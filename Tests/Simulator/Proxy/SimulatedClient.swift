import ClusterCore
import MariaDBWire
import NIOCore
import NIOEmbedded
import Proxy

/// A client that compares every answer with that of one server which never fails, and on which nobody else works.
///
/// Each connection writes rows of its own, so nobody else's writes explain a difference. It also reads the row that was
/// confirmed last to anybody.
final class SimulatedClient {
    static let address: SocketAddress = {
        do { return try SocketAddress(ipAddress: "127.0.0.1", port: 3306) } catch { preconditionFailure("\(error)") }
    }()

    private enum Answer: Equatable {
        case statement(ModelSession.Answer)
        case prepared(UInt32)
    }

    struct Request {
        var command: UInt8
        /// As the server without faults is asked; for COM_STMT_PREPARE the text with its marks.
        var sql: String
        var isBinary = false
        var mustSee: ConfirmedWrite?
    }

    struct Prepared {
        var id: UInt32
        var text: String
        var hasSentTypes = false
    }

    let world: ProxyWorld
    private let number: Int
    private var channel: EmbeddedChannel?
    private var input = ByteBuffer()
    private var decoder = MySQLPacketDecoder(payloadBytesMax: 1 << 20)
    private var capabilities: MySQLCapabilities = []
    private var isLoggedIn = false
    private var isStopped = false
    private var packets: [ByteBuffer] = []
    private var request: Request?
    private var sentAt = NIODeadline.uptimeNanoseconds(0)
    private(set) var reference: ModelSession
    private(set) var firstKey = 0
    var prepared: [Prepared] = []
    private var connectedAt = NIODeadline.uptimeNanoseconds(0)
    private var history: [String] = []
    private var hasUntrackedState = false
    /// Something applies to the next transaction only.
    private var awaitsTransaction = false

    init(_ number: Int, in world: ProxyWorld) {
        self.number = number
        self.world = world
        reference = Self.makeReference(schema: nil)
    }

    private static func makeReference(schema: String?) -> ModelSession {
        let server = ModelServer(9, ModelCluster())
        server.isReadOnly = false
        return ModelSession(at: server, schema: schema)
    }

    // MARK: The connection

    func connect() {
        guard !isStopped else { return }
        world.cluster.lastNumber += 1
        firstKey = world.cluster.lastNumber * 10
        (packets, input, isLoggedIn, request, prepared, history) = ([], ByteBuffer(), false, nil, [], [])
        (hasUntrackedState, awaitsTransaction) = (false, false)
        connectedAt = world.loop.now
        reference = Self.makeReference(schema: world.below(2) == 0 ? "a" : nil)
        capabilities = [
            .protocol41, .secureConnection, .pluginAuthentication, .lengthEncodedAuthentication, .transactions,
        ]
        if world.below(3) > 0 { capabilities.insert(.deprecateEOF) }
        if world.below(2) == 0 { capabilities.insert(.sessionTracking) }
        if reference.schema != nil { capabilities.insert(.connectWithDatabase) }
        guard let session = world.worker.admit() else { return }
        let down = world.line()
        let channel = EmbeddedChannel(loop: world.loop)
        (channel.localAddress, channel.remoteAddress) = (Self.address, Self.address)
        let socket = SimulatedSocket { [weak self, weak channel] bytes in
            self?.world.carry(bytes, over: down) { if let channel { self?.receive($0, from: channel) } }
        } closed: { [weak self, weak channel] in
            down.deliver { if let channel { self?.closed(channel) } }
        }
        do { try channel.pipeline.syncOperations.addHandlers(socket, session) } catch {
            return world.cluster.violated("\(error)")
        }
        self.channel = channel
        sentAt = world.loop.now
        channel.connect(to: Self.address, promise: nil)
    }

    func stop() {
        isStopped = true
        if channel?.isActive == true { channel?.close(promise: nil) }
    }

    private func closed(_ channel: EmbeddedChannel) {
        guard channel === self.channel, !isStopped else { return }
        self.channel = nil
        if !world.hasChanged(since: connectedAt) { fail("the proxy closed the connection, and nothing had happened") }
        if isLoggedIn, hasNothingToLose { fail("the proxy closed the connection, and there was nothing to be lost") }
        world.counts.lost += 1
        world.after(.milliseconds(Int64(1 + world.below(20)))) { [weak self] in self?.connect() }
    }

    /// Then another leader can take the session over.
    private var hasNothingToLose: Bool {
        (request == nil || request?.command == MySQLCommandCode.prepare) && reference.transaction == nil
            && reference.isAutocommit && reference.temporaryTables.isEmpty
            && !hasUntrackedState && !awaitsTransaction
    }

    func checkPatience() {
        if request != nil, world.loop.now - sentAt > ProxyWorld.failoverWait - .milliseconds(10) {
            world.lastStall = world.loop.now
        }
        guard channel != nil, request != nil || !isLoggedIn, world.loop.now - sentAt > .seconds(20) else { return }
        fail("no answer for 20 s")
    }

    private func fail(_ text: String) {
        let story = history.suffix(12).joined(separator: "\n    ")
        world.cluster.violated(
            "client \(number), \(world.loop.now.uptimeNanoseconds / 1_000_000) ms: \(text)\n    \(story)")
    }

    func send(_ payload: ByteBuffer, sequence: UInt8 = 0) {
        var bytes = ByteBuffer()
        bytes.writePacket(payload, sequence: sequence)
        guard let channel else { return }
        sentAt = world.loop.now
        world.after(world.delay()) {
            guard channel.isActive else { return }
            channel.pipeline.fireChannelRead(bytes)
            channel.pipeline.fireChannelReadComplete()
        }
    }

    private func receive(_ bytes: ByteBuffer, from channel: EmbeddedChannel) {
        guard channel === self.channel, !isStopped else { return }
        input.writeImmutableBuffer(bytes)
        do throws(MySQLProtocolError) {
            while let packet = try decoder.next(from: &input) {
                if isLoggedIn { try take(packet.payload) } else { logIn(packet) }
            }
        } catch { fail("an answer can't be read: \(error)") }
    }

    private func logIn(_ packet: MySQLPacket) {
        switch packet.payload.getInteger(at: packet.payload.readerIndex, as: UInt8.self) {
        case 10:
            var response = HandshakeResponse(
                capabilities: capabilities, user: "app", authentication: [], plugin: NativePassword.plugin)
            response.database = reference.schema
            var payload = ByteBuffer()
            response.write(to: &payload)
            send(payload, sequence: packet.sequence &+ 1)
        case 0:
            isLoggedIn = true
            think()
        default: break  // refused for want of a leader; the proxy closes
        }
    }

    // MARK: Requests

    func think() {
        guard !isStopped else { return }
        let channel = channel
        world.after(.microseconds(Int64(world.below(world.below(20) == 0 ? 400_000 : 1_500)))) { [weak self] in
            guard let self, let channel, channel === self.channel, request == nil else { return }
            ask()
        }
    }

    func send(_ request: Request, _ body: ByteBuffer) {
        self.request = request
        history.append("\(world.loop.now.uptimeNanoseconds / 1_000_000) ms: \(request.command) \(request.sql)")
        var payload = ByteBuffer(bytes: [request.command])
        payload.writeImmutableBuffer(body)
        send(payload)
    }

    // MARK: Responses

    private func take(_ payload: ByteBuffer) throws(MySQLProtocolError) {
        guard request != nil else {
            // A server's goodbye.
            return
        }
        packets.append(payload)
        guard let answer = try readAnswer() else { return }
        packets = []
        judge(answer)
    }

    private func isEnd(_ payload: ByteBuffer) -> Bool {
        payload.getInteger(at: payload.readerIndex, as: UInt8.self) == 0xFE && payload.readableBytes < 1 << 16
    }

    /// nil until all of it is there.
    private func readAnswer() throws(MySQLProtocolError) -> Answer? {
        guard let request, var head = packets.first else { return nil }
        let deprecatesEOF = capabilities.contains(.deprecateEOF)
        switch head.getInteger(at: head.readerIndex, as: UInt8.self) {
        case 0xFF:
            let error = try MySQLErrorPacket(head)
            return .statement(.error(error.code, error.message))
        case 0 where request.command == MySQLCommandCode.prepare:
            let counts = [5, 7].map {
                Int(head.getInteger(at: head.readerIndex + $0, endianness: .little, as: UInt16.self) ?? 0)
            }
            let more = counts.reduce(0) { $0 + ($1 == 0 ? 0 : $1 + (deprecatesEOF ? 0 : 1)) }
            guard packets.count == 1 + more else { return nil }
            return .prepared(head.getInteger(at: head.readerIndex + 1, endianness: .little) ?? 0)
        case 0:
            head.moveReaderIndex(forwardBy: 2)
            return .statement(.ok(insertID: Int(head.readLengthEncodedInteger() ?? 0)))
        default: break
        }
        let before = deprecatesEOF ? 2 : 3
        guard packets.count > before, let last = packets.last else { return nil }
        if last.getInteger(at: last.readerIndex, as: UInt8.self) == 0xFF {
            let error = try MySQLErrorPacket(last)
            return .statement(.error(error.code, error.message))
        }
        guard isEnd(last) else { return nil }
        return .statement(
            .rows(
                packets[before..<(packets.count - 1)].map { row in
                    var row = row
                    if request.isBinary {
                        let marks = row.readBytes(length: 2)
                        if marks?[1] != 0 { return nil }
                    }
                    return row.readLengthEncodedString()
                }))
    }

    private func judge(_ answer: Answer) {
        guard let request else { return }
        self.request = nil
        world.counts.statements += 1
        if world.hasChanged(since: connectedAt) { world.counts.survived += 1 }
        if request.sql.contains(" TEMPORARY ") || Self.untold.contains(where: request.sql.hasPrefix) {
            hasUntrackedState = true
        }
        switch answer {
        case .prepared(let id): prepared.append(Prepared(id: id, text: request.sql))
        case .statement(.error(let code, let message)) where isExcused(code, message): refused(request)
        case .statement(.error(1792, _))
        where request.command == MySQLCommandCode.prepare && reference.isInReadOnlyTransaction:
            break
        case .statement where request.command == MySQLCommandCode.prepare:
            fail("\(request.sql) can't be prepared: \(answer)")
        case .statement(let answer): compare(answer, with: request)
        }
        think()
    }

    private func refused(_ request: Request) {
        reference.hasFailed = true
        if request.command == MySQLCommandCode.resetConnection { hasUntrackedState = true }
        // One that is read at a replica has ended there.
        let endsTransaction = request.command == MySQLCommandCode.resetConnection || request.sql == "BEGIN"
        if reference.isInReadOnlyTransaction, endsTransaction { _ = reference.execute("ROLLBACK") }
    }

    /// Refused, by the proxy or by a server that leads no more: nothing was done.
    private func isExcused(_ code: UInt16, _ message: String) -> Bool {
        if message.contains("runs on a replica") { return reference.isInReadOnlyTransaction }
        return world.hasChanged(since: connectedAt) && [1290, 1615, 1105, 1927].contains(code)
    }

    /// Their effect may end with the leader.
    private static let untold = ["SET @@", "SET session_track", "CALL", "SELECT v FROM counted"]

    /// They begin a transaction, or are one.
    private static let transactions = ["BEGIN", "START", "COMMIT", "ROLLBACK", "REPLACE", "INSERT"]

    private func compare(_ answer: ModelSession.Answer, with request: Request) {
        if request.command == MySQLCommandCode.resetConnection {
            reference = ModelSession(at: reference.server, schema: reference.schema)
            (prepared, hasUntrackedState, awaitsTransaction) = ([], false, false)
            return
        }
        guard !request.sql.isEmpty else { return }
        // MariaDB still refuses the next write after this (``ProxySessionMachine/applyStatus(_:)``).
        let endsReadOnly = reference.isInReadOnlyTransaction && request.sql.hasPrefix("SET autocommit=1")
        let wanted = reference.execute(request.sql)
        reference.endStatement()
        if endsReadOnly || reference.isNextReadOnly {
            awaitsTransaction = true
        } else if Self.transactions.contains(where: request.sql.hasPrefix), answer.isOK {
            awaitsTransaction = false
        }
        if request.sql.hasPrefix("REPLACE"), answer.isOK, reference.transaction == nil {
            let numbers = ModelSession.numbers(request.sql)
            world.lastConfirmed = ConfirmedWrite(key: numbers[0], value: numbers[1], time: world.loop.now)
        }
        if let confirmed = request.mustSee, case .rows(let rows) = answer {
            let isStale = !rows.contains { $0.flatMap { Int($0) } ?? 0 >= confirmed.value }
            if isStale, !world.mayMiss(confirmed) {
                fail("\(request.sql) gave \(answer) after \(confirmed.value) was confirmed")
            }
            return
        }
        switch (answer, wanted) {
        case (.ok(let id), .ok): if id > 0 { reference.lastInsertID = id }
        case (.error(let code, _), .error(let other, _)) where code == other: break
        case _ where answer == wanted: break
        default: fail("\(request.sql) gave \(answer), wanted: \(wanted)")
        }
    }
}
