import NIOCore

/// Restores the binlog events that a ``ColumnarBinlogEncoder`` encoded. It is safe on arbitrary input.
public final class ColumnarBinlogDecoder {
    private var end: UInt32 = 0
    /// The column streams, without their directory.
    private var streams: ByteBuffer
    /// The unread part of the stream of ANNOTATE_ROWS statement texts.
    private var texts = 0..<0
    private var tables: [ColumnarTableDecoder] = []

    /// - Parameter streams: The concatenated chunks of ``ColumnarBinlogEncoder/streams()``.
    /// - Returns: Nil if they are malformed.
    public init?(_ streams: ByteBuffer) {
        self.streams = streams
        guard let directoryBytes = streams.withUnsafeReadableBytes(readDirectory) else { return nil }
        self.streams.moveReaderIndex(forwardBy: directoryBytes)
        for table in tables where !self.streams.withUnsafeReadableBytes(table.loadDictionaries) { return nil }
    }

    /// Restores `length` bytes of events to `output`, consuming their skeleton (headers and non-row data) from `input`.
    ///
    /// - Returns: False if `input` or the streams do not hold events of that length. `output` is then invalid.
    public func join(_ length: Int, from input: inout ByteBuffer, to output: inout ByteBuffer) -> Bool {
        var isRight = false
        var taken = 0
        output.writeWithUnsafeMutableBytes(minimumWritableBytes: length) { space in
            input.withUnsafeReadableBytes { skeleton in
                streams.withUnsafeReadableBytes { streams in
                    var run = BinlogEventBufferWriter(
                        skeleton: ByteReader(skeleton), streams: streams,
                        output: UnsafeMutableRawBufferPointer(rebasing: space[..<length]))
                    isRight = restore(&run)
                    taken = run.skeleton.position
                }
            }
            return isRight ? length : 0
        }
        input.moveReaderIndex(forwardBy: taken)
        return isRight
    }

    // MARK: The directory

    /// Returns the directory's length; nil unless the streams that it lists fill the rest of `bytes` exactly.
    private func readDirectory(_ bytes: UnsafeRawBufferPointer) -> Int? {
        var directory = ByteReader(bytes)
        // This reader only hands out consecutive offsets, which are relative to the end of the directory.
        var streams = ByteReader(bytes)
        guard let textBytes = directory.varint(), let count = directory.varint(), let texts = streams.range(textBytes)
        else { return nil }
        self.texts = texts
        var columns = 0
        for _ in 0..<count {
            guard let table = ColumnarTableDecoder(directory: &directory, streams: &streams) else { return nil }
            columns += max(1, table.layout.columns.count)
            guard columns <= ColumnarBinlogFormat.columnsMax + RowImageLayout.columnsMax else { return nil }
            tables.append(table)
        }
        return streams.position == directory.left ? directory.position : nil
    }

    // MARK: Events

    private func restore(_ run: inout BinlogEventBufferWriter) -> Bool {
        while run.left > 0 {
            guard var header = run.header() else { return false }
            end = end &+ header.length &+ header.logPosition
            header.logPosition = end
            run.open(header)
            guard content(header.type, &run) else { return false }
            run.close()
        }
        return true
    }

    private func content(_ type: BinlogEventType, _ run: inout BinlogEventBufferWriter) -> Bool {
        switch type {
        case .annotateRows:
            guard run.contentBytes <= texts.count else { return false }
            let text = texts.prefix(run.contentBytes)
            texts = text.upperBound..<texts.upperBound
            return run.copy(UnsafeRawBufferPointer(rebasing: run.streams[text]))
        case .writeRowsV1, .updateRowsV1, .deleteRowsV1:
            guard let number = run.skeleton.varint() else { return false }
            guard number != ColumnarBinlogFormat.verbatim else { return run.copyContent() }
            guard number <= tables.count else { return false }
            return rows(tables[number - 1], RowImageKind.of(type), &run)
        default: return run.copyContent()
        }
    }

    private func rows(_ table: ColumnarTableDecoder, _ sections: [RowImageKind], _ run: inout BinlogEventBufferWriter)
        -> Bool
    {
        let rest = run.skeletonAhead
        guard let images = table.heads.images(rest, sections, columns: table.layout.columns.count),
            let head = run.skeleton.take(images.headBytes), run.copy(head)
        else { return false }
        return table.fill(run.contentLeft(), images, sections, run.streams)
    }
}

/// Writes decoded binlog events into a buffer of exactly their total length.
struct BinlogEventBufferWriter {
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

    /// Appends the checksum of the current event, whose body must be complete.
    mutating func close() {
        precondition(position == contentEnd, "an event of \(contentEnd - start) bytes ends after \(position - start)")
        write(BinlogEventChecksum.of(UnsafeRawBufferPointer(output)[start..<position]))
    }
}
