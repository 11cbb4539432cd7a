import ClusterCore
import NIOCore

/// Decodes the response to COM_BINLOG_DUMP. Each packet has `00`, with semi-sync also `EF` and a flag byte, and one
/// event. Events are forwarded as they arrive, so the largest needs no more memory than a fragment. Every checksum is
/// verified.
struct BinlogDumpDecoder {
    /// The size limit for events that are buffered whole (GTID, ROTATE, FORMAT_DESCRIPTION), and for ERR packets.
    static let controlBytesMax = 64 * 1024
    private static let semiSyncMagic: UInt8 = 0xEF

    private struct PartialEvent {
        let header: BinlogEventHeader
        let ackWanted: Bool
        /// Whether the event belongs to a transaction. Other events are only checksummed, then dropped.
        let isCaptured: Bool
        /// How many bytes of the event remain, in total and before its checksum.
        var bytesLeft: Int
        var summedBytesLeft: Int
        var checksum = BinlogEventChecksum()
        var trailer: UInt32 = 0
    }

    private let semiSync: Bool
    private let assembler: TransactionAssembler
    private var inbound = ByteBuffer()
    /// The bytes left in the current frame, and whether its packet continues in another frame.
    private var frameBytesLeft = 0
    private var frameContinues = false
    private var event: PartialEvent?
    /// The FORMAT_DESCRIPTION event of the current file, header and checksum included; nil before the first.
    private(set) var formatDescription: ByteBuffer?
    /// The number of heartbeats received. The server only sends them while it has no new events.
    private(set) var heartbeats: UInt64 = 0
    /// The offset in the last event, if that was a heartbeat. It includes the events that the server has skipped.
    private var heartbeatOffset: UInt64?

    init(semiSync: Bool, fragmentBytesMax: Int, allocator: ByteBufferAllocator) {
        self.semiSync = semiSync
        assembler = TransactionAssembler(fragmentBytesMax: fragmentBytesMax, allocator: allocator)
    }

    /// The server has accepted the dump.
    var isEstablished: Bool { formatDescription != nil }
    var file: String { assembler.file }
    var offset: UInt64 { assembler.offset }
    /// How far the server has read ``file``.
    var serverOffset: UInt64 { heartbeatOffset ?? assembler.offset }
    /// The bytes buffered: incomplete input, and the unfinished fragment.
    var heldBytes: Int { inbound.readableBytes + assembler.fragmentBytes }

    func take(now: NIODeadline) -> [CapturedTransaction] { assembler.take(now: now) }
    /// Discards the unfinished transaction after the connection has closed.
    func abandon() { assembler.abandon() }

    mutating func receive(_ bytes: ByteBuffer) throws(BinlogClientError) {
        if inbound.readableBytes == 0 {
            inbound = bytes
        } else {
            inbound.writeImmutableBuffer(bytes)
        }
        while try step() {}
        // At most a packet prefix or a control event stays buffered, so the next append copies little.
        if inbound.readableBytes == 0 { inbound = ByteBuffer() } else { inbound.discardReadBytes() }
    }

    /// Uses up some of `inbound`; false when it needs more bytes.
    private mutating func step() throws(BinlogClientError) -> Bool {
        guard frameBytesLeft > 0 else { return try readFrameHeader() }
        return event == nil ? try readPacketStart() : try readEventBody()
    }

    private mutating func readFrameHeader() throws(BinlogClientError) -> Bool {
        guard let header = inbound.readInteger(endianness: .little, as: UInt32.self) else { return false }
        let continuesPacket = frameContinues
        frameBytesLeft = Int(header & 0xFF_FFFF)
        frameContinues = frameBytesLeft == PacketFraming.payloadBytesMax
        switch (continuesPacket, event != nil) {
        case (true, true), (false, false):
            guard frameBytesLeft > 0 else { throw Self.violation("empty packet in the binlog stream") }
        case (true, false):
            // A packet whose length is a multiple of the maximum frame size ends with an empty frame.
            guard frameBytesLeft == 0 else { throw Self.violation("packet longer than its event") }
        case (false, true): throw Self.violation("packet shorter than its event")
        }
        return true
    }

    // MARK: The start of a packet

    private mutating func readPacketStart() throws(BinlogClientError) -> Bool {
        guard let status = inbound.firstByte else { return false }
        guard status == 0x00 else { return try readEndOfStream(status) }
        let prefixBytes = semiSync ? 3 : 1
        guard frameBytesLeft >= prefixBytes + BinlogEventHeader.bytes else {
            throw Self.violation("packet of \(frameBytesLeft) bytes has no room for an event")
        }
        let start = inbound.readerIndex
        guard let header = BinlogEventHeader(inbound, at: start + prefixBytes) else { return false }
        let ackWanted = semiSync ? try readSemiSyncFlag(at: start + 1) : false
        let length = Int(header.length)
        let frameEventBytes = frameBytesLeft - prefixBytes
        if length == frameEventBytes, header.isBareFiller {
            inbound.moveReaderIndex(forwardBy: prefixBytes + length)
            frameBytesLeft = 0
            return true
        }
        guard length >= BinlogEvent.bytesMin,
            frameContinues ? length >= frameEventBytes : length == frameEventBytes
        else { throw Self.violation("event of \(length) bytes in a packet of \(frameEventBytes)") }

        // Beyond 4 GiB, the header of a heartbeat has no position.
        let hasOffset: Bool = header.type == .heartbeat && header.logPosition != 0 && assembler.offset <= UInt32.max
        heartbeatOffset = hasOffset ? UInt64(header.logPosition) : nil
        if isControl(header.type) {
            guard length <= Self.controlBytesMax else { throw Self.violation("\(header.type) of \(length) bytes") }
            guard inbound.readableBytes >= prefixBytes + length else { return false }
            inbound.moveReaderIndex(forwardBy: prefixBytes)
            frameBytesLeft = 0
            guard let event = inbound.readSlice(length: length) else { return false }
            try handleControl(BinlogEvent(header: header, bytes: event), ackWanted: ackWanted)
        } else {
            inbound.moveReaderIndex(forwardBy: prefixBytes)
            frameBytesLeft -= prefixBytes
            try open(header, ackWanted: ackWanted)
        }
        return true
    }

    private func readSemiSyncFlag(at index: Int) throws(BinlogClientError) -> Bool {
        guard let (magic, flag) = inbound.getMultipleIntegers(at: index, as: (UInt8, UInt8).self),
            magic == Self.semiSyncMagic
        else { throw BinlogClientError(.semiSyncRefused, "the server's events have no semi-sync header") }
        return flag & 1 != 0
    }

    /// Reads the packet that ends the stream: ERR, or EOF if the server stops without an error.
    private mutating func readEndOfStream(_ status: UInt8) throws(BinlogClientError) -> Bool {
        guard frameBytesLeft <= Self.controlBytesMax else { throw Self.violation("packet of status \(status)") }
        guard let payload = inbound.getSlice(at: inbound.readerIndex, length: frameBytesLeft) else { return false }
        switch status {
        case 0xFF: throw .replication(try decoding(MySQLErrorPacket(payload)))
        case 0xFE: throw BinlogClientError(.disconnected, "the server ended the stream")
        default: throw Self.violation("packet of status \(status)")
        }
    }

    // MARK: Control events, buffered whole

    private func isControl(_ type: BinlogEventType) -> Bool {
        switch type {
        case .gtid, .rotate, .formatDescription: true
        default: false
        }
    }

    private mutating func handleControl(_ event: BinlogEvent, ackWanted: Bool) throws(BinlogClientError) {
        try verify(event)
        let (header, body) = (event.header, event.body)
        switch header.type {
        case .rotate:
            guard let rotate = RotateEvent(body: body) else { throw Self.violation("malformed ROTATE event") }
            // Ignore the real ROTATE that ends a file: its position is in that file. An artificial one follows.
            if header.isArtificial || header.timestamp == 0 {
                assembler.rotate(to: rotate.file, position: rotate.position)
            }
        case .formatDescription:
            guard let format = FormatDescriptionEvent(body: body) else {
                throw Self.violation("malformed FORMAT_DESCRIPTION event")
            }
            guard format.checksum == .crc32 else {
                throw BinlogClientError(.checksumsOff, "binlog file \(assembler.file) has no checksums")
            }
            formatDescription = ByteBuffer(bytes: event.bytes.readableBytesView)
            assembler.advance(to: header.logPosition)
        default:
            guard let gtid = GTIDEvent(header: header, body: body) else { throw Self.violation("malformed GTID event") }
            try decoding(assembler.begin(gtid))
            assembler.beginEvent(length: event.bytes.readableBytes)
            event.bytes.withUnsafeReadableBytes { assembler.append($0) }
            assembler.endEvent(header, ackWanted: ackWanted)
        }
    }

    private func verify(_ event: BinlogEvent) throws(BinlogClientError) {
        var checked = event
        if event.header.type == .formatDescription {
            // A FORMAT_DESCRIPTION event's checksum is always computed with the in-use flag cleared.
            let flags = event.header.flags & ~BinlogEventHeader.inUseFlag
            checked.bytes.setInteger(flags, at: event.bytes.readerIndex + 17, endianness: .little)
        }
        guard checked.hasValidChecksum else { throw corrupt(event.header) }
    }

    // MARK: Streamed events

    private mutating func open(_ header: BinlogEventHeader, ackWanted: Bool) throws(BinlogClientError) {
        let isCaptured = assembler.isInsideTransaction && header.type.isGroupEvent
        if !isCaptured, header.type.isGroupEvent, header.type != .incident,
            header.flags & BinlogEventHeader.ignorableFlag == 0
        {
            throw Self.violation("\(header.type) outside a transaction")
        }
        if isCaptured { assembler.beginEvent(length: Int(header.length)) }
        event = PartialEvent(
            header: header, ackWanted: ackWanted, isCaptured: isCaptured, bytesLeft: Int(header.length),
            summedBytesLeft: Int(header.length) - BinlogEventHeader.checksumBytes)
    }

    private mutating func readEventBody() throws(BinlogClientError) -> Bool {
        guard var open = event else { return true }
        let count = min(frameBytesLeft, inbound.readableBytes)
        guard count > 0 else { return false }
        guard count <= open.bytesLeft else { throw Self.violation("packet longer than its event") }
        let assembler = self.assembler
        inbound.readWithUnsafeReadableBytes { readable in
            let part = UnsafeRawBufferPointer(rebasing: readable.prefix(count))
            let summed = min(count, open.summedBytesLeft)
            open.checksum.update(UnsafeRawBufferPointer(rebasing: part.prefix(summed)))
            for byte in part.dropFirst(summed) { open.trailer = open.trailer >> 8 | UInt32(byte) << 24 }
            open.summedBytesLeft -= summed
            if open.isCaptured { assembler.append(part) }
            return count
        }
        open.bytesLeft -= count
        frameBytesLeft -= count
        guard open.bytesLeft == 0 else {
            event = open
            return true
        }
        event = nil
        guard frameBytesLeft == 0 else { throw Self.violation("packet longer than its event") }
        guard open.checksum.value == open.trailer else { throw corrupt(open.header) }
        if open.isCaptured {
            assembler.endEvent(open.header, ackWanted: open.ackWanted)
        } else if open.header.type == .heartbeat {
            heartbeats += 1
        } else {
            assembler.advance(to: open.header.logPosition)
            if open.header.type == .incident { assembler.noteIncident(ackWanted: open.ackWanted) }
        }
        return true
    }

    private static func violation(_ what: String) -> BinlogClientError {
        BinlogClientError(.protocolViolation, "the server sent an invalid binlog stream: \(what)")
    }

    private func corrupt(_ header: BinlogEventHeader) -> BinlogClientError {
        BinlogClientError(
            .corruptEvent, "\(header.type) ending at \(header.logPosition) of \(assembler.file) has a wrong checksum")
    }
}
