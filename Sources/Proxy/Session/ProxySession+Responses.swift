import Logging
import MariaDBClient
import MariaDBWire
import NIOCore

/// Forwards commands to the databases, and their responses to the client.
extension ProxySession: BackendConnectionDelegate {
    func send(_ packet: ByteBuffer, to role: BackendRole) {
        guard let backend = connection(role) else { return close() }
        activeBackend = backend
        if role == .replica { worker.counters.commandsAtReplica += 1 } else { worker.counters.commandsAtLeader += 1 }
        backend.send(packet)
        guard let shape = machine.current?.shape else {
            if streaming == nil { backend.flush() } else { stream() }
            return complete()
        }
        let hasColumns = machine.current?.statement != nil || machine.current?.command == MySQLCommandCode.prepare
        let isCached = hasColumns && backend.capabilities.contains(.cachedMetadata)
        response.reader = MySQLResponseScanner(shape, capabilities: backend.capabilities, digestsColumns: isCached)
        response.reader.reportsOmittedColumns = isCached && machine.missingDefinitions != nil
        response.renumbering = nil
        if streaming == nil { worker.flushes.add(backend) } else { stream() }
    }

    /// Forwards the rest of a large command, or of a LOAD DATA LOCAL file, to the database.
    func stream() {
        guard var counter = streaming, let backend = activeBackend else { return }
        backend.isStreaming = true
        if let part = counter.take(from: &input), part.readableBytes > 0 { backend.send(part) }
        streaming = counter.isEnded ? nil : counter
        backend.flush()
        if counter.isEnded, machine.current == nil {
            activeBackend = nil
            processInput()
        } else {
            applyBackpressure()
        }
    }

    func backendWritabilityChanged(_ backend: BackendConnection) {
        if backend === activeBackend { applyBackpressure() }
    }

    func backendReadComplete(_ backend: BackendConnection) {
        guard backend === activeBackend, machine.current?.isAnswered == true, let context else { return }
        context.flush()
        if !context.channel.isWritable { backend.setReading(false) }
    }

    func backend(_ backend: BackendConnection, received bytes: inout ByteBuffer) {
        guard backend === activeBackend, machine.current != nil else { return receiveUnsolicited(backend, &bytes) }
        // The number of response bytes that are parsed and ready to forward.
        var count = 0
        while true {
            let (end, event) = bytes.withUnsafeReadableBytes { response.reader.scan($0, from: count) }
            count = end
            switch event {
            case nil: return forward(&bytes, count)
            case .status(var status, let payload, let isLast):
                if machine.current?.isReplicaReadInTransaction == true {
                    status.flags = status.flags.withOpenTransaction
                    let flagsAt = bytes.readerIndex + payload.lowerBound + status.flagsAt
                    bytes.setInteger(status.flags.rawValue, at: flagsAt, endianness: .little)
                }
                let checksBinlog = worker.configuration.requiresBinlog && machine.mayHaveUnloggedWrite
                guard status.changes != nil || checksBinlog || machine.mayNeedRemoteWait else {
                    machine.applyStatus(status)
                    publishCommit(at: backend)
                    if isLast { return complete(&bytes, count) }
                    continue
                }
                forward(&bytes, payload.lowerBound - PacketFraming.headerBytes)
                count = 0
                guard let packet = takeStatusPacket(&bytes, payload.count, status, checksBinlog: checksBinlog) else {
                    return close()
                }
                machine.applyStatus(status)
                publishCommit(at: backend)
                if isLast, let target = machine.current?.remoteWait {
                    return confirm(packet, whenRemote: target, at: backend)
                }
                if isLast, checksBinlog, streaming == nil, let check = machine.binlogCheck(after: status) {
                    return confirm(packet, after: check, at: backend)
                }
                forward(packet)
                if isLast { return complete() }
            case .withoutDefinitions(let payload):
                forward(&bytes, payload.lowerBound - PacketFraming.headerBytes)
                addDefinitions(&bytes, payload.count)
                count = 0
            case .error(let payload): return refused(&bytes, payload, count)
            case .prepared(let id, let payload, let isLast):
                let idAt = bytes.readerIndex + payload.lowerBound + 1
                let parameters = bytes.getInteger(at: idAt + 6, endianness: .little, as: UInt16.self) ?? 0
                let warnings = bytes.getInteger(at: idAt + 9, endianness: .little, as: UInt16.self) ?? 0
                machine.current?.hasPreparedWithWarnings = warnings > 0
                let own = machine.prepared(id, parameters: Int(parameters))
                if own != id { bytes.setInteger(own, at: idAt, endianness: .little) }
                if isLast { return complete(&bytes, count) }
            case .wantsFile(let payload):
                let number = bytes.getInteger(at: bytes.readerIndex + payload.lowerBound - 1, as: UInt8.self) ?? 1
                forward(&bytes, count)
                count = 0
                streaming = PacketBoundaryScanner(
                    until: .emptyPacket, numbersFrom: compression == nil ? nil : number &+ 1)
                flush()
                if input.readableBytes > 0 { stream() }
            case .done: return complete(&bytes, count)
            case .broken(let reason):
                logger.error(
                    """
                    cannot read the answer of the database; closing the connection. The client must reconnect; if this \
                    repeats, report it as a bug, with the client's statement
                    """,
                    metadata: ["from": "\(backend.address)", "what": "\(reason)"])
                return close()
            }
        }
    }

    private func forward(_ bytes: inout ByteBuffer, _ count: Int) {
        if count > 0, let part = bytes.readSlice(length: count) { forward(part) }
    }

    private func forward(_ part: ByteBuffer) {
        machine.current?.isAnswered = true
        guard response.renumbering != nil else { return write(part) }
        var part = part
        if let numbered = response.renumbering?.take(from: &part) { write(numbered) }
    }

    /// Reads an OK or EOF packet, and strips the session state changes that only the proxy subscribed to.
    private func takeStatusPacket(_ bytes: inout ByteBuffer, _ count: Int, _ status: OKOrEOFPacket, checksBinlog: Bool)
        -> ByteBuffer?
    {
        guard let packet = bytes.readSlice(length: PacketFraming.headerBytes + count) else { return nil }
        return packet.withUnsafeReadableBytes { whole in
            let payload = UnsafeRawBufferPointer(rebasing: whole[PacketFraming.headerBytes...])
            defer { if checksBinlog { machine.trackUnloggedWrite(status, payload) } }
            guard status.changes != nil else { return packet }
            return machine.rewrite(payload, status).framed(sequence: whole[3])
        }
    }

    /// Forwards a response's last packet once the leader has proved that its binary log is on. Otherwise the client
    /// loses its connection, as with any write whose outcome is unknown.
    private func confirm(_ packet: ByteBuffer, after check: SQL, at backend: BackendConnection) {
        activeBackend = nil
        backend.run(.query(check), shape: .results) { [self] answer in
            guard machine.phase == .ready, machine.binlogChecked(answer) else {
                logger.error(
                    """
                    a write is not confirmed, because the leader's binary log may be off. The client is disconnected, \
                    and must check whether its write exists; see \
                    /usr/share/doc/wolfscale/docs/cluster/runbook.md#the-binary-log-was-off
                    """,
                    metadata: ["at": "\(backend.address)"])
                return close()
            }
            complete(with: packet, from: backend)
        }
    }

    /// Finishes a command whose last packet was held back.
    func complete(with packet: ByteBuffer, from backend: BackendConnection) {
        activeBackend = backend
        forward(packet)
        complete()
    }

    /// Inserts the column definitions that the database omitted because of metadata caching.
    private func addDefinitions(_ bytes: inout ByteBuffer, _ count: Int) {
        guard let definitions = machine.missingDefinitions,
            var packet = bytes.readSlice(length: PacketFraming.headerBytes + count)
        else { return close() }
        // Set the column count packet's "metadata follows" byte.
        packet.setInteger(UInt8(1), at: packet.writerIndex - 1)
        response.renumbering = PacketBoundaryScanner(
            until: .none, numbersFrom: packet.getInteger(at: packet.readerIndex + 3) ?? 1)
        forward(packet)
        forward(definitions)
    }

    private func refused(_ bytes: inout ByteBuffer, _ payload: Range<Int>, _ count: Int) {
        machine.servers = servers
        let error = bytes.getSlice(at: bytes.readerIndex + payload.lowerBound, length: payload.count)
        guard let error, let action = machine.refused(error) else { return complete(&bytes, count, failed: true) }
        bytes.moveReaderIndex(forwardBy: count)
        activeBackend = nil
        perform(action)
    }

    private func complete(_ bytes: inout ByteBuffer, _ count: Int, failed: Bool = false) {
        forward(&bytes, count)
        complete(failed: failed)
    }

    /// Finishes the current command after its whole response was forwarded to the client.
    private func complete(failed: Bool = false) {
        guard let backend = activeBackend, machine.current != nil else { return }
        let hasAnswer = machine.current?.shape != nil
        if streaming == nil {
            activeBackend = nil
        } else if hasAnswer {
            // The database responded early, so it would parse the rest of the command or file as new commands.
            flush()
            return close()
        }
        if hasAnswer, response.reader.columns != nil || response.renumbering != nil {
            machine.recordSentColumns(response.reader.columns)
        }
        response.renumbering = nil
        machine.completed(failed: failed)
        stopWaiting()
        closeDroppedConnections()
        worker.flushes.add(self)
        backend.isStreaming = false
        // Reading may have been paused for a slow client that has since caught up.
        backend.setReading(true)
        if !isReadingClient { applyBackpressure() }
        processInput()
    }
}
