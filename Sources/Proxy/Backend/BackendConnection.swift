import ClusterCore
import MariaDBWire
import NIOCore
import TLS

/// Receives the events of a ``BackendConnection``, on the event loop that both share.
protocol BackendConnectionDelegate: AnyObject {
    /// Whether the proxy may log in for the client when the database sees `address` as the source host.
    func mayLogIn(from address: String) -> Bool
    /// A PROXY header with the client's address, for when the proxy's own address would match a different account. Nil
    /// if the database at `address` accepts no PROXY headers.
    func header(for address: BackendAddress) -> ProxyProtocolHeader?
    /// The database sent an authentication challenge that only the client can answer.
    func backend(_ backend: BackendConnection, asks payload: ByteBuffer)
    /// The login succeeded. The connection has the session's default schema, but none of its other state.
    func backendLoggedIn(_ backend: BackendConnection)
    /// Delivers response bytes for a client's command. Unconsumed bytes are delivered again when more arrive.
    func backend(_ backend: BackendConnection, received bytes: inout ByteBuffer)
    /// The current burst of reads from the database has ended.
    func backendReadComplete(_ backend: BackendConnection)
    func backendWritabilityChanged(_ backend: BackendConnection)
    /// The database connection has closed. No callback follows.
    func backend(_ backend: BackendConnection, ended reason: BackendCloseReason)
}

enum BackendCloseReason: Equatable {
    case cannotConnect(String)
    /// The server sent an ERR packet, during the login or unsolicited (KILL, shutdown).
    case serverError(MySQLErrorPacket, atLogin: Bool)
    case lost(String)
    /// The session itself closed the connection.
    case closed

    /// The error with which the server rejected the login; nil if the connection closed for another reason.
    var refusal: MySQLErrorPacket? {
        guard case .serverError(let error, atLogin: true) = self, !error.announcesDisconnect else { return nil }
        return error
    }
}

extension MySQLErrorPacket {
    /// Whether the server is shutting down, or killing its connections after a leader change.
    var announcesDisconnect: Bool { code == 1053 || code == 1927 }
}

/// One connection to a database for one client. It logs in, runs the proxy's internal statements, and forwards the
/// client's commands and their responses unparsed. Confined to its event loop.
final class BackendConnection: ChannelInboundHandler, DeferredFlushConnection, @unchecked Sendable {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    /// The size limit for the response to one of the proxy's internal statements.
    static let internalBytesMax = 4 << 20

    let address: BackendAddress
    let isReplica: Bool
    /// The leader's epoch when the connection was opened; unused for a replica.
    let epoch: UInt64
    private(set) var isReady = false
    private(set) var isEnded = false
    private weak var delegate: (any BackendConnectionDelegate)?
    private var login: BackendLogin
    /// The PROXY header that is sent first, so that the database sees the client's address; nil to send none.
    private var header: ProxyProtocolHeader?
    /// Nil for an unencrypted connection.
    let tls: DatabaseTLS?
    private var isNegotiatingTLS = false
    /// Whether a login that has failed did so for want of TLS.
    var hasFailedAtTLS: Bool { isNegotiatingTLS || login.serverLacksTLS }
    private var isBegun = false
    /// The source address that the database sees, if it differs from the socket's local address.
    private var seenAddress: String?
    private var decoder = MySQLPacketDecoder(payloadBytesMax: 1 << 20)
    private var context: ChannelHandlerContext?
    /// Received bytes that cannot be parsed until more arrive.
    private var pending: ByteBuffer?
    private var running: InternalQuery?
    private var replySequence: UInt8 = 0
    var hasPendingFlush = false

    private struct InternalQuery {
        var shape: MySQLResponseKind
        var reader: MySQLResponseScanner
        var bytes = ByteBuffer()
        var then: (InternalQueryResult) -> Void
        var ifLost: (() -> Void)?
    }

    init(
        address: BackendAddress, isReplica: Bool, epoch: UInt64, login: BackendLogin,
        header: ProxyProtocolHeader? = nil,
        tls: DatabaseTLS? = nil, delegate: any BackendConnectionDelegate
    ) {
        self.header = header
        self.tls = tls
        self.address = address
        self.isReplica = isReplica
        self.epoch = epoch
        self.login = login
        self.delegate = delegate
    }

    var capabilities: MySQLCapabilities { login.capabilities }
    /// The server's thread id (`CONNECTION_ID()`) for this connection.
    var threadID: UInt32 { login.greeting?.connectionID ?? 0 }
    var serverVersion: String? { login.greeting?.serverVersion }
    var loginFlags: ServerStatusFlags { login.flags }
    var isWritable: Bool { context?.channel.isWritable ?? false }
    /// Whether one of the proxy's internal statements is in flight.
    var isRunning: Bool { running != nil }

    // MARK: Reuse through the pool

    /// Whether the connection is idle and clean, so that another client may log in on it.
    var isReusable: Bool {
        isReady && !isEnded && running == nil && pending == nil && header == nil && login.greeting != nil
    }

    func setDelegate(_ delegate: any BackendConnectionDelegate) {
        self.delegate = delegate
        setReading(true)
    }

    func fits(_ login: BackendLogin) -> Bool { login.fits(self.login) }

    /// The address that the database sees; nil before there is a connection.
    var visibleAddress: String? { seenAddress ?? context?.channel.localAddress?.ipAddress }

    /// Logs another client in with COM_CHANGE_USER. The new delegate gets the same callbacks as for a first login.
    func begin(_ login: BackendLogin, delegate: any BackendConnectionDelegate) {
        let earlier = self.login
        self.login = login
        self.delegate = delegate
        isReady = false
        decoder = MySQLPacketDecoder(payloadBytesMax: 1 << 20)
        send(payload: self.login.changeUser(earlier))
    }

    // MARK: Sending commands

    /// Writes bytes of a client's command, including packet headers. Call `flush` after the last.
    func send(_ bytes: ByteBuffer) {
        guard let context else { return }
        context.write(wrapOutboundOut(bytes), promise: nil)
    }

    func flush() { context?.flush() }

    private func send(payload: ByteBuffer, sequence: UInt8 = 0) {
        send(payload.framed(sequence: sequence))
        flush()
    }

    /// COM_STMT_CLOSE, which has no answer.
    func closeStatement(_ id: UInt32) {
        send(payload: .command(MySQLCommandCode.closeStatement, ByteBuffer(integer: id, endianness: .little)))
    }

    /// Forwards the client's response to the database's authentication challenge.
    func reply(_ payload: ByteBuffer) {
        send(payload: payload, sequence: replySequence)
    }

    /// Runs a statement of the proxy's own; its answer is not shown to the client.
    ///
    /// - Parameter ifLost: Called instead of `then` if the connection ends first.
    func run(
        _ payload: ByteBuffer, shape: MySQLResponseKind, then: @escaping (InternalQueryResult) -> Void,
        ifLost: (() -> Void)? = nil
    ) {
        precondition(running == nil, "two internal statements are in flight")
        running = InternalQuery(
            shape: shape, reader: MySQLResponseScanner(shape, capabilities: capabilities), then: then, ifLost: ifLost)
        send(payload: payload)
    }

    /// Suspends the TCP user timeout while a large command or LOAD DATA file is sent; the server may read it slowly.
    var isStreaming = false {
        didSet {
            guard isStreaming != oldValue, let context else { return }
            TCPKeepalive.suspendUserTimeout(isStreaming, on: context.channel)
        }
    }

    private var isReading = true

    /// Stops and starts reading, so that nothing piles up for a client that reads slowly.
    func setReading(_ reads: Bool) {
        guard let context, reads != isReading else { return }
        isReading = reads
        do { try context.channel.syncOptions?.setOption(.autoRead, value: reads) } catch { end(.lost("\(error)")) }
        if reads { context.read() }
    }

    /// Sends COM_QUIT if the server is idle, and closes the connection.
    ///
    /// - Parameter isBusy: The server is running a client's command. It polls for a disconnect meanwhile, and would
    ///   take COM_QUIT as a sign of life: GET_LOCK() would keep waiting for a client that is gone.
    func close(isBusy: Bool = false) {
        guard !isEnded else { return }
        if isReady, running == nil, !isBusy { send(payload: ByteBuffer(bytes: [MySQLCommandCode.quit])) }
        end(.closed)
    }

    func cannotConnect(_ error: any Error) { end(.cannotConnect("\(error)")) }

    private func end(_ reason: BackendCloseReason) {
        guard !isEnded else { return }
        isEnded = true
        isReady = false
        let interrupted = running.take()
        interrupted?.ifLost?()
        let delegate = delegate
        self.delegate = nil
        context?.close(promise: nil)
        if reason != .closed { delegate?.backend(self, ended: reason) }
    }

    // MARK: The channel

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        if context.channel.isActive { begin() }
    }

    func channelActive(context: ChannelHandlerContext) { begin() }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if event is TLSHandler.HandshakeCompleted { isNegotiatingTLS = false }
        guard let source = event as? SourceAddressSeenByBackend else {
            return context.fireUserInboundEventTriggered(event)
        }
        seenAddress = source.address
    }

    private func begin() {
        guard !isBegun, let header else { return }
        isBegun = true
        var bytes = ByteBuffer()
        header.write(to: &bytes)
        send(bytes)
        flush()
    }

    func handlerRemoved(context: ChannelHandlerContext) { self.context = nil }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard !isEnded else { return }
        var bytes = unwrapInboundIn(data)
        if var held = pending.take() {
            held.writeBuffer(&bytes)
            bytes = held
        }
        while bytes.readableBytes > 0, !isEnded {
            let before = bytes.readableBytes
            if !isReady {
                receiveLogin(&bytes)
            } else if running != nil {
                receiveInternal(&bytes)
            } else {
                delegate?.backend(self, received: &bytes)
            }
            if bytes.readableBytes == before { break }
        }
        if bytes.readableBytes > 0, !isEnded { pending = bytes }
    }

    func channelReadComplete(context: ChannelHandlerContext) { delegate?.backendReadComplete(self) }
    func channelWritabilityChanged(context: ChannelHandlerContext) { delegate?.backendWritabilityChanged(self) }
    func channelInactive(context: ChannelHandlerContext) { end(.lost("the server closed the connection")) }
    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        end(isNegotiatingTLS ? .serverError(.withoutTLS("\(error)"), atLogin: true) : .lost("\(error)"))
    }

    /// Fails the login with "Access denied", because the proxy's address matches a different account than the client's.
    private func refuseAddress(_ address: String) {
        end(
            .serverError(
                MySQLErrorPacket(
                    code: 1045, sqlState: "28000",
                    message: "Access denied: the database would see the proxy's address \(address), which matches "
                        + "another account than the client's address; let the same account match both"),
                atLogin: true))
    }

    private func receiveLogin(_ bytes: inout ByteBuffer) {
        if header == nil, let address = visibleAddress, login.greeting == nil,
            delegate?.mayLogIn(from: address) == false
        {
            // MariaDB still accepts a PROXY header between its greeting and the handshake response.
            header = delegate?.header(for: self.address)
            guard header != nil else { return refuseAddress(address) }
            begin()
        }
        do throws(MySQLProtocolError) {
            while !isReady, let packet = try decoder.next(from: &bytes) {
                switch login.receive(packet) {
                case .send(let payload, let sequence):
                    send(payload: payload, sequence: sequence)
                case .encrypt(let request, let response, let sequence):
                    return encrypt(request, response, sequence, rest: bytes)
                case .ask(let payload, let sequence):
                    replySequence = sequence
                    delegate?.backend(self, asks: payload)
                case .loggedIn:
                    isReady = true
                    delegate?.backendLoggedIn(self)
                case .refused(let error): return end(.serverError(error, atLogin: true))
                case .broken(let reason): return end(.cannotConnect(reason))
                }
            }
        } catch { end(.lost("\(error)")) }
    }

    private func encrypt(_ request: ByteBuffer, _ response: ByteBuffer, _ sequence: UInt8, rest: ByteBuffer) {
        // A server sends nothing between its greeting and the TLS handshake, so any such bytes were injected.
        guard let tls, let context, rest.readableBytes == 0 else { return end(.lost("bytes before TLS")) }
        send(payload: request, sequence: sequence)
        isNegotiatingTLS = true
        do { try tls.encrypt(context, to: address) } catch {
            return end(.serverError(.withoutTLS("\(error)"), atLogin: true))
        }
        send(payload: response, sequence: sequence &+ 1)
    }

    private func receiveInternal(_ bytes: inout ByteBuffer) {
        guard var query = running.take() else { return }
        var broken: String?
        let taken = bytes.withUnsafeReadableBytes { view in
            var position = 0
            while true {
                let (end, event) = query.reader.scan(view, from: position)
                position = end
                guard let event else { break }
                if case .broken(let reason) = event { broken = reason }
                if case .wantsFile = event { broken = "a LOAD DATA LOCAL request" }
                if broken != nil || query.reader.isEnded { break }
            }
            return position
        }
        if let part = bytes.readSlice(length: taken) { query.bytes.writeImmutableBuffer(part) }
        running = query
        if let broken { return end(.lost("malformed response to an internal statement: \(broken)")) }
        guard query.bytes.readableBytes <= Self.internalBytesMax else {
            return end(.lost("the response to an internal statement is too large"))
        }
        guard query.reader.isEnded else { return }
        running = nil
        query.then(.decode(query.bytes, shape: query.shape, capabilities: capabilities))
    }
}
