import Channels
import ClusterCore
import Logging
import MariaDBWire
import NIOCore
import Statements

/// The channel handler for one client. It feeds events to the ``SessionMachine`` and executes the actions that it
/// returns.
final class ProxySession: ChannelInboundHandler, FlushOwner, @unchecked Sendable {  // confined to the loop
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    let worker: ProxyWorker
    let connectionID: UInt32
    var machine: SessionMachine
    /// The version of the shared confirmed writes that was last copied to ``SessionMachine/confirmed``.
    private var writesVersion: UInt64 = 0
    var context: ChannelHandlerContext?
    /// Bytes from the client that are not parsed yet.
    var input = ByteBuffer()

    // MARK: The login

    let salt = NativePassword.makeSalt()
    var decoder = PacketDecoder(payloadBytesMax: ProxySession.loginBytesMax)
    /// The sequence number of the next login packet to the client.
    var sequence: UInt8 = 0
    var hello: HandshakeResponse?
    var secret = BackendSecret.empty
    /// The SHA-256 of the certificate that the client was shown; nil without TLS.
    var certificateFingerprint: [UInt8]?
    var isEncrypted: Bool { certificateFingerprint != nil }
    var compression: CompressionHandler?
    /// The client's address and the proxy's, or those of a PROXY header. Nil without TCP.
    var ends: ConnectionEnds?
    /// True until the client's first bytes were checked for a PROXY header.
    var isFirst = true
    /// The accounts with the client's user name, and the host pattern of the one that matched.
    var accounts: [ProxyAccount] = []
    var accountHost = ""
    var loginDeadline: Scheduled<Void>?

    // MARK: Databases

    var leader: BackendConnection?
    var replica: BackendConnection?
    /// When to try lost replicas again.
    var lostReplicas: [BackendAddress: NIODeadline] = [:]
    /// The database connection that is sending a response, or receiving the rest of a command.
    var answering: BackendConnection?
    var reader = ResponseReader(.results, capabilities: [])
    /// Rewrites a response's sequence numbers after the proxy has inserted packets.
    var renumbering: FrameCounter?
    /// Set while the rest of a large command, or a LOAD DATA LOCAL file, is forwarded to ``answering``.
    var streaming: FrameCounter?
    private var failoverWait: Scheduled<Void>?
    private var pause: Scheduled<Void>?
    var killing: Kill?
    /// A KILL CONNECTION for this session has passed through a proxy.
    var isKilled = false

    var isReadingClient = true
    private var isPumping = false
    private var mustPumpAgain = false
    var owesFlush = false

    /// The size limit of a handshake response, including its connection attributes.
    static let loginBytesMax = 64 << 10
    /// Commands longer than this go to the leader without being classified.
    static let inspectedBytesMax = 1 << 20
    /// How much of a large command is buffered before forwarding: enough for the types of 65,535 parameters.
    static let largeHeadBytes = 192 << 10
    static let inputBytesMax = 256 << 10

    init(worker: ProxyWorker, connectionID: UInt32) {
        self.worker = worker
        self.connectionID = connectionID
        machine = SessionMachine(worker.configuration)
    }

    var view: ProxyView { worker.view }
    var logger: Logger { worker.logger }
    var eventLoop: any EventLoop { worker.eventLoop }

    // MARK: Executing the state machine's actions

    func tell(_ event: (inout SessionMachine) -> SessionMachine.Action) {
        machine.servers = servers
        carryOut(event(&machine))
    }

    func advance() { tell { $0.next() } }

    var servers: AvailableServers {
        AvailableServers(
            leaderEpoch: view.leader?.epoch,
            hasReplica: secret != .relayed && view.replicas.contains { mayTry($0.address) },
            isLeaderCertain: worker.shared.trustsLeader,
            hasLease: worker.shared.hasSiteLease, isDraining: view.drain != nil, isGalera: view.bridgedDomains != nil)
    }

    func carryOut(_ action: SessionMachine.Action) {
        closeUnrecorded()
        switch action {
        case .wait: break
        case .awaitLeader: awaitLeader()
        case .pause:
            awaitLeader()
            pauseShortly()
        case .connect(let place): connect(place)
        case .run(let step, let place): run(step, at: place)
        case .send(let packet, let place): send(packet, to: place)
        case .closeStatement(let atLeader, let atReplica):
            if let atLeader { leader?.closeStatement(atLeader) }
            if let atReplica { replica?.closeStatement(atReplica) }
            advance()
        case .kill(let query, let id): kill(query: query, id: id)
        case .changeUser(let packet): changeUser(packet)
        case .finish(let reply): finish(reply)
        case .refuse(let reply):
            answer(reply, sequence: machine.phase == .ready ? 1 : sequence)
            close()
        case .end: close()
        }
    }

    private func awaitLeader() {
        guard failoverWait == nil else { return }
        // After most failures there is a new leader within a second.
        let limit =
            machine.mayLogInAtReplica
            ? min(.seconds(1), worker.configuration.failoverWait) : worker.configuration.failoverWait
        failoverWait = eventLoop.scheduleTask(in: limit) { [weak self] in
            self?.failoverWait = nil
            self?.machine.isWaitOver = true
            self?.publishLeaderTimeout()
            self?.advance()
        }
    }

    private func pauseShortly() {
        guard pause == nil else { return }
        pause = eventLoop.scheduleTask(in: .milliseconds(50)) { [weak self] in
            self?.pause = nil
            self?.machine.isPaused = false
            self?.advance()
        }
    }

    func stopWaiting() {
        guard failoverWait != nil || pause != nil else { return }
        failoverWait?.cancel()
        pause?.cancel()
        (failoverWait, pause) = (nil, nil)
    }

    private func run(_ step: SessionStep, at place: Place) {
        guard let backend = connection(place) else { return close() }
        if case .awaitPosition(let position, let isOwn) = step.purpose {
            return awaitPosition(position, isOwn: isOwn, by: step, at: backend)
        }
        if step.purpose == .readLeaderPosition { return requestPosition(of: backend) }
        backend.run(step.payload, shape: step.shape) { [self] answer in
            if case .error(let error) = answer {
                let reason = machine.meansReadOnly(error.code, at: place) ? "it is read-only" : "\(error)"
                logger.info(
                    "cannot move a session to this database",
                    metadata: ["at": "\(backend.address)", "error": "\(reason)"])
            }
            tell { $0.answered(answer, at: place) }
        }
    }

    private func finish(_ reply: SessionMachine.Reply) {
        stopWaiting()
        // If the client is still sending a large command, its rest would be parsed as the next command.
        let isCut = streaming != nil
        answer(reply)
        if isCut { close() } else { pump() }
    }

    // MARK: The client's channel

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }
    func handlerRemoved(context: ChannelHandlerContext) {
        self.context = nil
        close()
    }

    func channelActive(context: ChannelHandlerContext) {
        worker.opened(self)
        ends = ConnectionEnds(accepted: context.channel)
        limitLogin()
        greet()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var bytes = unwrapInboundIn(data)
        if input.readableBytes == 0 {
            input = bytes
        } else {
            if input.readerIndex > Self.inputBytesMax { input.discardReadBytes() }
            input.writeBuffer(&bytes)
        }
        if streaming != nil { stream() }
        pump()
    }

    func channelReadComplete(context: ChannelHandlerContext) { if streaming != nil { answering?.flush() } }

    func channelInactive(context: ChannelHandlerContext) { close() }
    func errorCaught(context: ChannelHandlerContext, error: any Error) { close() }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        answering?.setReading(context.channel.isWritable)
        if context.channel.isWritable, machine.phase == .ready { pump() }
    }

    /// Processes as much buffered client input as possible. Commands that are answered immediately re-enter this
    /// method, which then only requests another iteration.
    func pump() {
        guard !isPumping else { return mustPumpAgain = true }
        isPumping = true
        repeat {
            mustPumpAgain = false
            takeInput()
        } while mustPumpAgain
        isPumping = false
    }

    private func takeInput() {
        while true {
            switch machine.phase {
            case .greeted, .switching, .relaying: return receiveLogin()
            case .ready:
                guard takesCommands, begin() else { return holdClient() }
            case .checking, .connecting: return holdClient()
            case .closed: return
            }
        }
    }

    /// Whether the next command may start. It may not while the client is not reading its responses.
    private var takesCommands: Bool {
        machine.phase == .ready && machine.current == nil && streaming == nil && context?.channel.isWritable == true
    }

    /// Starts the client's next command. Returns false if more bytes are needed.
    private func begin() -> Bool {
        guard let header = input.getInteger(at: input.readerIndex, endianness: .little, as: UInt32.self) else {
            return false
        }
        let count = Int(header & 0xFF_FFFF)
        guard header >> 24 == 0 else {
            answer(.error(1156, "08S01", "Got packets out of order"))
            close()
            return false
        }
        let isLarge = count > Self.inspectedBytesMax
        let needed = PacketFraming.headerBytes + (isLarge ? Self.largeHeadBytes : count)
        guard input.readableBytes >= needed else { return false }
        var counter = FrameCounter(until: .shortPacket, numbersFrom: compression == nil ? nil : 0)
        guard let packet = isLarge ? counter.take(from: &input) : input.readSlice(length: needed) else { return false }
        if isLarge, !counter.isEnded { streaming = counter }
        if input.readableBytes == 0 { input = ByteBuffer() }
        if let compression {
            // Flush the previous response before the frame sequence numbers restart.
            flushOwed()
            compression.commandBegins()
        }
        if let writes = worker.shared.writes.changed(since: &writesVersion) { machine.confirmed = writes }
        tell { $0.begin(packet, isWhole: !isLarge) }
        return true
    }

    /// Pauses reading from a client whose input is piling up, and resumes when it has drained.
    func holdClient() {
        let reads = wantsMore
        guard reads != isReadingClient, let context else { return }
        isReadingClient = reads
        do { try context.channel.syncOptions?.setOption(.autoRead, value: reads) } catch { return close() }
        if reads { context.read() }
    }

    private var wantsMore: Bool {
        if takesCommands { return true }
        // Read a large command no faster than the database accepts it.
        if streaming != nil, let answering, !answering.isWritable { return false }
        return input.readableBytes < Self.inputBytesMax
    }

    func write(_ bytes: ByteBuffer) { context?.write(wrapOutboundOut(bytes), promise: nil) }
    func flush() { context?.flush() }

    func flushOwed() { if owesFlush { flush() } }

    func answer(_ payload: ByteBuffer, sequence: UInt8 = 1) {
        write(payload.framed(sequence: sequence))
        flush()
    }

    /// The payload of an OK packet without an info message. A length-encoded message may be appended.
    var okPayload: ByteBuffer {
        var payload = ByteBuffer(bytes: [0x00, 0x00, 0x00])
        payload.writeInteger(machine.flags.rawValue, endianness: .little)
        payload.writeInteger(UInt16(0))
        return payload
    }

    func answer(_ reply: SessionMachine.Reply, sequence: UInt8 = 1) {
        switch reply {
        case .nothing: break
        case .ok: answer(okPayload, sequence: sequence)
        case .error(let error): answer(error.payload, sequence: sequence)
        case .noLeader where machine.phase == .ready:
            let message =
                "The cluster has no leader at the moment, so nothing can be written and only replicas can be read "
                + "(\(view.reason)); try again"
            answer(.error(1290, "HY000", message))
        case .noLeader:
            answer(.error(1105, "HY000", "There is no leader to log in to: \(view.reason)"), sequence: sequence)
        }
    }

    /// Closes the session. A command in flight gets no response, as when a server is lost.
    func close() {
        guard machine.phase != .closed else { return }
        // Only an idle session's connections can be pooled; others may still receive responses.
        let leavesInOrder =
            machine.phase == .ready && machine.current == nil && answering == nil && streaming == nil && !isKilled
        machine.phase = .closed
        for place in [Place.leader, .replica] {
            guard let backend = connection(place) else { continue }
            let isReusable = leavesInOrder && secret != .relayed && machine[place]?.settings.multiStatements == nil
            if isReusable { worker.release(backend) } else { backend.close(isBusy: backend === answering) }
        }
        (leader, replica, answering) = (nil, nil, nil)
        (machine.current, machine.statements) = (nil, [:])
        loginDeadline?.cancel()
        stopWaiting()
        killing?.connection.close()
        killing = nil
        input = ByteBuffer()
        worker.closed(self)
        flushOwed()
        context?.close(promise: nil)
    }
}
