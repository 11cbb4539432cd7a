/// Writes decoded binlog events into a buffer of exactly their total length.
struct RunRestoring {
    var skeleton: ByteReader
    let streams: UnsafeRawBufferPointer
    private let output: UnsafeMutableRawBufferPointer
    /// Output offsets: the current event's start, the next byte to write, and the end of the event's body.
    private var start = 0
    private var position = 0
    private var contentEnd = 0

    init(skeleton: ByteReader, streams: UnsafeRawBufferPointer, output: UnsafeMutableRawBufferPointer) {
        self.skeleton = skeleton
        self.streams = streams
        self.output = output
    }

    var left: Int { output.count - position }
    /// How many bytes of the current event's body remain to be written.
    var contentBytes: Int { contentEnd - position }
    /// The unread input that may belong to the current event. It is not consumed.
    var skeletonAhead: UnsafeRawBufferPointer {
        var ahead = skeleton
        return ahead.take(min(ahead.left, contentBytes)) ?? UnsafeRawBufferPointer(start: nil, count: 0)
    }

    /// Reads the next encoded event header; nil if the event does not fit in the output.
    mutating func header() -> BinlogEventHeader? {
        guard let bytes = skeleton.take(BinlogEventHeader.bytes), let header = BinlogEventHeader(bytes, at: 0),
            Int(header.length) >= BinlogEvent.bytesMin,
            Int(header.length) <= left
        else { return nil }
        return header
    }

    /// Starts an event by writing its header, which must come from ``header()`` with only the log position changed.
    mutating func open(_ header: BinlogEventHeader) {
        start = position
        contentEnd = start + Int(header.length) - BinlogEventHeader.checksumBytes
        write(header.timestamp)
        write(header.type.rawValue)
        write(header.serverID)
        write(header.length)
        write(header.logPosition)
        write(header.flags)
    }

    private mutating func write<Value: FixedWidthInteger>(_ value: Value) {
        output.storeBytes(of: value.littleEndian, toByteOffset: position, as: Value.self)
        position += MemoryLayout<Value>.size
    }

    mutating func copy(_ bytes: UnsafeRawBufferPointer) -> Bool {
        guard bytes.count <= contentBytes else { return false }
        UnsafeMutableRawBufferPointer(rebasing: output[position..<position + bytes.count]).copyMemory(from: bytes)
        position += bytes.count
        return true
    }

    /// Copies the rest of the current event's body verbatim from the input.
    mutating func copyContent() -> Bool {
        guard let bytes = skeleton.take(contentBytes) else { return false }
        return copy(bytes)
    }

    /// Returns the unwritten part of the current event's body for the caller to fill, and advances past it.
    mutating func contentLeft() -> UnsafeMutableRawBufferPointer {
        defer { position = contentEnd }
        return UnsafeMutableRawBufferPointer(rebasing: output[position..<contentEnd])
    }

    /// Appends the current event's checksum.
    ///
    /// - Precondition: The event's body is complete.
    mutating func close() {
        precondition(position == contentEnd, "an event of \(contentEnd - start) bytes ends after \(position - start)")
        write(EventChecksum.of(UnsafeRawBufferPointer(output)[start..<position]))
    }
}
