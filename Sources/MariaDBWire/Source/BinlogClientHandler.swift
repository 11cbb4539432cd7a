import Channels
import NIOCore
import TLS

/// Forwards channel events to a ``BinlogClient``.
final class BinlogClientHandler: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    let source: BinlogClient

    init(_ source: BinlogClient) { self.source = source }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) { source.received(unwrapInboundIn(data)) }
    func channelReadComplete(context: ChannelHandlerContext) { source.deliver() }
    func channelInactive(context: ChannelHandlerContext) {
        source.deliver()
        source.end(BinlogClientError(.disconnected, "the server closed the connection"))
    }
    /// Closes the source even if the connection was never established.
    func handlerRemoved(context: ChannelHandlerContext) {
        source.end(BinlogClientError(.disconnected, "the connection is gone"))
    }
    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        source.deliver()
        let code: BinlogClientError.Code = error is TLSError && !source.isEstablished ? .tlsFailed : .disconnected
        source.end(BinlogClientError(code, "the connection failed: \(error)"))
    }
}

extension BinlogClient {
    func received(_ bytes: ByteBuffer) {
        guard !isClosed else { return }
        lastRead = eventLoop.now
        do throws(BinlogClientError) {
            if handshake == nil { try stream.receive(bytes) } else { try receiveHandshake(bytes) }
        } catch {
            deliver()
            end(error)
        }
    }

    /// Passes the transactions that the last read burst completed to the delegate.
    func deliver() {
        guard !isClosed, handshake == nil, stream.isEstablished else { return }
        if !isEstablished {
            isEstablished = true
            startWatchdog()
            established.succeed(self)
        }
        delegate?.binlogSourceAlive(self)
        let captured = stream.take(now: lastRead)
        if !captured.isEmpty, !isClosed { delegate?.binlogSource(self, captured: captured) }
    }

    private func receiveHandshake(_ bytes: ByteBuffer) throws(BinlogClientError) {
        if inbound.readableBytes == 0 { inbound = bytes } else { inbound.writeImmutableBuffer(bytes) }
        while handshake != nil {
            guard let packet = try decoding(packets.next(from: &inbound)) else { return }
            try advanceHandshake(packet)
        }
        let rest = inbound
        inbound = ByteBuffer()
        if rest.readableBytes > 0 { try stream.receive(rest) }
    }

    private func advanceHandshake(_ packet: MySQLPacket) throws(BinlogClientError) {
        switch handshake {
        case .login(var login):
            switch try login.receive(packet) {
            case .send(let payload, let sequence):
                handshake = .login(login)
                send(payload, sequence: sequence)
            case .encrypt(let request, let response, let sequence):
                handshake = .login(login)
                send(request, sequence: sequence)
                try beginTLS()
                send(response, sequence: sequence &+ 1)
            case .loggedIn(let id):
                connectionID = id
                let replication = BinlogDumpHandshake(configuration)
                handshake = .replication(replication)
                send(replication.begin(), sequence: 0)
            }
        case .replication(var replication):
            let step = try replication.receive(packet.payload)
            handshake = .replication(replication)
            switch step {
            case .wait: break
            case .send(let payload): send(payload, sequence: 0)
            case .sendAndStream(let payload):
                handshake = nil
                send(payload, sequence: 0)
            }
        case nil: break
        }
    }

    /// Starts TLS. Later writes are held until the handshake completes.
    private func beginTLS() throws(BinlogClientError) {
        // A server sends nothing between its greeting and the handshake. Such bytes would pass for encrypted ones.
        guard let context = configuration.tls, inbound.readableBytes == 0 else {
            throw BinlogClientError(.protocolViolation, "unexpected bytes before the TLS handshake")
        }
        var name: String?
        // Without a host name, the certificate is checked against the peer's IP address.
        if case .tcp(let host, let port) = configuration.address,
            (try? SocketAddress(ipAddress: host, port: port)) == nil
        {
            name = host
        }
        do {
            try DirectSocketWriter.addNearestToSocket(
                TLSHandler(dialling: name, with: context), to: channel.pipeline.syncOperations)
        } catch { throw BinlogClientError(.tlsFailed, "cannot begin TLS: \(error)") }
    }

    private func send(_ payload: ByteBuffer, sequence: UInt8) {
        channel.writeAndFlush(payload.framed(sequence: sequence), promise: nil)
    }

    /// Closes the connection and reports the error. Later calls have no effect.
    func end(_ error: BinlogClientError?) {
        guard !isClosed else { return }
        isClosed = true
        watchdog?.cancel()
        stream.abandon()
        channel.close(promise: nil)
        if isEstablished {
            delegate?.binlogSourceClosed(self, error: error)
        } else {
            established.fail(error ?? BinlogClientError(.disconnected, "closed before the stream began"))
        }
    }

    private func startWatchdog() {
        guard let silenceMax = configuration.silenceMax.map(TimeAmount.init) else { return }
        let delay = max(.milliseconds(1), lastRead + silenceMax - eventLoop.now)
        watchdog = eventLoop.assumeIsolated().scheduleTask(in: delay) { [self] in
            if isReading, eventLoop.now - lastRead >= silenceMax {
                end(BinlogClientError(.timedOut, "nothing from \(configuration.address) for \(silenceMax)"))
            } else {
                if !isReading { lastRead = eventLoop.now }
                if !isClosed { startWatchdog() }
            }
        }
    }
}
