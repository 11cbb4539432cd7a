import ClusterCore
import Logging
import MariaDBWire
import NIOCore

/// One client's channel handler. It feeds events to the ``ProxySessionMachine`` and executes its actions.
final class ProxySession: ChannelInboundHandler, DeferredFlushConnection, @unchecked Sendable {  // confined to the loop
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    /// The parser state of the response that is being forwarded to the client.
    struct ForwardedResponse {
        var reader = MySQLResponseScanner(.results, capabilities: [])
        /// Rewrites a response's sequence numbers after the proxy has inserted packets.
        var renumbering: PacketBoundaryScanner?
    }

    private enum InputLoopState { case idle, running, rerunRequested }

    let worker: ProxyEventLoopState
    let connectionID: UInt32
    var machine: ProxySessionMachine
    /// The version of the shared confirmed writes that was last copied to ``ReadConsistencyState/confirmed``.
    private var writesVersion: UInt64 = 0
    var context: ChannelHandlerContext?
    /// Bytes from the client that are not parsed yet.
    var input = ByteBuffer()

    var login = ClientLoginState()
    var loginTimer: Scheduled<Void>?
    private var failoverTimer: Scheduled<Void>?
    private var pauseTimer: Scheduled<Void>?
    var compression: MySQLCompressionHandler?

    // MARK: Databases

    var leader: BackendConnection?
    var replica: BackendConnection?
    /// When to try lost replicas again.
    var lostReplicas: [BackendAddress: NIODeadline] = [:]
    /// The database connection that is sending a response, or receiving the rest of a command.
    var activeBackend: BackendConnection?
    var response = ForwardedResponse()
    /// Set while the rest of a large command, or a LOAD DATA LOCAL file, is forwarded to ``activeBackend``.
    var streaming: PacketBoundaryScanner?
    var pendingKill: PendingKill?
    /// A KILL CONNECTION for this session has passed through a proxy.
    var isKilled = false

    var isReadingClient = true
    private var inputLoop = InputLoopState.idle
    var hasPendingFlush = false

    /// The size limit of a handshake response, including its connection attributes.
    static let loginBytesMax = 64 << 10
    /// Commands longer than this go to the leader without being classified.
    static let inspectedBytesMax = 1 << 20
    /// How much of a large command is buffered before forwarding: enough for the types of 65,535 parameters.
    static let largeHeadBytes = 192 << 10
    static let inputBytesMax = 256 << 10

    init(worker: ProxyEventLoopState, connectionID: UInt32) {
        self.worker = worker
        self.connectionID = connectionID
        machine = ProxySessionMachine(worker.configuration)
    }

    var view: ProxyClusterView { worker.view }
    var logger: Logger { worker.logger }
    var eventLoop: any EventLoop { worker.eventLoop }

    // MARK: Executing the state machine's actions

    func drive(_ event: (inout ProxySessionMachine) -> ProxySessionMachine.Action) {
        machine.servers = servers
        perform(event(&machine))
    }

    func advance() { drive { $0.next() } }

    var servers: BackendAvailability {
        BackendAvailability(
            leaderEpoch: view.leader?.epoch,
            hasReplica: login.secret != .relayed && view.replicas.contains { mayTry($0.address) },
            isLeaderCertain: worker.shared.trustsLeader,
            hasLease: worker.shared.hasSiteLease, isDraining: view.drain != nil,
            holdsCommits: view.bridgedDomains == nil, hasSeveralWriters: view.bridgedDomains != nil,
            offersRemoteDurability: view.offersRemoteDurability)
    }

    func perform(_ action: ProxySessionMachine.Action) {
        closeDroppedConnections()
        switch action {
        case .wait: break
        case .awaitLeader: awaitLeader()
        case .pause:
            awaitLeader()
            pauseShortly()
        case .connect(let role): connect(role)
        case .run(let step, let role): run(step, at: role)
        case .send(let packet, let role): send(packet, to: role)
        case .closeStatement(let atLeader, let atReplica):
            if let atLeader { leader?.closeStatement(atLeader) }
            if let atReplica { replica?.closeStatement(atReplica) }
            advance()
        case .kill(let query, let id): kill(query: query, id: id)
        case .changeUser(let packet): changeUser(packet)
        case .finish(let reply): finish(reply)
        case .refuse(let reply):
            answer(reply, sequence: machine.phase == .ready ? 1 : login.sequence)
            close()
        case .end: close()
        }
    }

    private func awaitLeader() {
        guard failoverTimer == nil else { return }
        // After most failures there is a new leader within a second.
        let fallsBackToReplica: Bool = machine.mayLogInAtReplica
        let limit =
            fallsBackToReplica
            ? min(.seconds(1), worker.configuration.failoverWait) : worker.configuration.failoverWait
        failoverTimer = eventLoop.scheduleTask(in: limit) { [weak self] in
            guard let self else { return }
            failoverTimer = nil
            // The replica may be gone because it is being promoted. Then the login waits as long as a statement.
            if fallsBackToReplica, !machine.mayLogInAtReplica { return awaitLeader() }
            machine.retry.hasTimedOut = true
            publishLeaderTimeout()
            advance()
        }
    }

    private func pauseShortly() {
        guard pauseTimer == nil else { return }
        pauseTimer = eventLoop.scheduleTask(in: .milliseconds(50)) { [weak self] in
            self?.pauseTimer = nil
            self?.machine.retry.isPaused = false
            self?.advance()
        }
    }

    func stopWaiting() {
        guard failoverTimer != nil || pauseTimer != nil else { return }
        failoverTimer?.cancel()
        pauseTimer?.cancel()
        (failoverTimer, pauseTimer) = (nil, nil)
    }

    private func run(_ step: BackendSetupStatement, at role: BackendRole) {
        guard let backend = connection(role) else { return close() }
        if case .awaitPosition(let position, let isOwn) = step.purpose {
            return awaitPosition(position, isOwn: isOwn, by: step, at: backend)
        }
        if step.purpose == .readLeaderPosition { return requestPosition(of: backend) }
        backend.run(step.payload, shape: step.shape) { [self] answer in
            if case .error(let error) = answer {
                let reason = machine.meansReadOnly(error.code, at: role) ? "it is read-only" : "\(error)"
                logger.info(
                    "cannot move a session to this database",
                    metadata: ["at": "\(backend.address)", "error": "\(reason)"])
            }
            drive { $0.answered(answer, at: role) }
        }
    }

    private func finish(_ reply: ProxySessionMachine.Reply) {
        stopWaiting()
        // If the client is still sending a large command, its rest would be parsed as the next command.
        let isCut = streaming != nil
        answer(reply)
        if isCut { close() } else { processInput() }
    }

    // MARK: The client's channel

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }
    func handlerRemoved(context: ChannelHandlerContext) {
        self.context = nil
        close()
    }

    func channelActive(context: ChannelHandlerContext) {
        worker.opened(self)
        login.ends = TCPAddressPair(accepted: context.channel)
        startLoginTimeout()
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
        processInput()
    }

    func channelReadComplete(context: ChannelHandlerContext) { if streaming != nil { activeBackend?.flush() } }

    func channelInactive(context: ChannelHandlerContext) { close() }
    func errorCaught(context: ChannelHandlerContext, error: any Error) { close() }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        activeBackend?.setReading(context.channel.isWritable)
        if context.channel.isWritable, machine.phase == .ready { processInput() }
    }

    /// Processes as much buffered client input as possible. Commands that are answered immediately re-enter this
    /// method, which then only requests another iteration.
    func processInput() {
        guard inputLoop == .idle else { return inputLoop = .rerunRequested }
        repeat {
            inputLoop = .running
            takeInput()
        } while inputLoop == .rerunRequested
        inputLoop = .idle
    }

    private func takeInput() {
        while true {
            switch machine.phase {
            case .greeted, .switching, .relaying: return receiveLogin()
            case .ready:
                guard takesCommands, begin() else { return applyBackpressure() }
            case .checking, .connecting: return applyBackpressure()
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
        var counter = PacketBoundaryScanner(until: .shortPacket, numbersFrom: compression == nil ? nil : 0)
        guard let packet = isLarge ? counter.take(from: &input) : input.readSlice(length: needed) else { return false }
        if isLarge, !counter.isEnded { streaming = counter }
        if input.readableBytes == 0 { input = ByteBuffer() }
        if let compression {
            // Flush the previous response before the frame sequence numbers restart.
            flushIfPending()
            compression.commandBegins()
        }
        if let writes = worker.shared.writes.changed(since: &writesVersion) { machine.reads.confirmed = writes }
        drive { $0.begin(packet, isWhole: !isLarge) }
        return true
    }

    /// Pauses reading from a client whose input is piling up, and resumes when it has drained.
    func applyBackpressure() {
        let reads = wantsMore
        guard reads != isReadingClient, let context else { return }
        isReadingClient = reads
        do { try context.channel.syncOptions?.setOption(.autoRead, value: reads) } catch { return close() }
        if reads { context.read() }
    }

    private var wantsMore: Bool {
        if takesCommands { return true }
        // Read a large command no faster than the database accepts it.
        if streaming != nil, let activeBackend, !activeBackend.isWritable { return false }
        return input.readableBytes < Self.inputBytesMax
    }

    func write(_ bytes: ByteBuffer) { context?.write(wrapOutboundOut(bytes), promise: nil) }
    func flush() { context?.flush() }

    func flushIfPending() { if hasPendingFlush { flush() } }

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

    func answer(_ reply: ProxySessionMachine.Reply, sequence: UInt8 = 1) {
        switch reply {
        case .nothing: break
        case .ok: answer(okPayload, sequence: sequence)
        case .error(let error): answer(error.payload, sequence: sequence)
        case .noLeader where machine.phase == .ready:
            let reason = view.reason.isEmpty ? "this proxy cannot reach the leader's database" : view.reason
            let message =
                "The cluster has no leader at the moment, so nothing can be written and only replicas can be read "
                + "(\(reason)); try again"
            answer(.error(1290, "HY000", message))
        case .noLeader:
            answer(
                .error(1105, "HY000", "There is no leader to log in to: \(view.reason); try again"), sequence: sequence)
        }
    }

    /// Closes the session. A command in flight gets no response, as when a server is lost.
    func close() {
        guard machine.phase != .closed else { return }
        // Only an idle session's connections can be pooled; others may still receive responses.
        let closesCleanly =
            machine.phase == .ready && machine.current == nil && activeBackend == nil && streaming == nil && !isKilled
        machine.phase = .closed
        for role in [BackendRole.leader, .replica] {
            guard let backend = connection(role) else { continue }
            let isReusable = closesCleanly && login.secret != .relayed && machine[role]?.settings.multiStatements == nil
            if isReusable { worker.release(backend) } else { backend.close(isBusy: backend === activeBackend) }
        }
        (leader, replica, activeBackend) = (nil, nil, nil)
        machine.current = nil
        machine.statements.removeAll()
        loginTimer?.cancel()
        stopWaiting()
        pendingKill?.connection.close()
        pendingKill = nil
        input = ByteBuffer()
        worker.closed(self)
        flushIfPending()
        context?.close(promise: nil)
    }
}
