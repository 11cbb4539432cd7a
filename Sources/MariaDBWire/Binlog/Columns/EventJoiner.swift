import NIOCore

/// Restores the binlog events that an ``EventSplitter`` encoded. It is safe on arbitrary input.
public final class EventJoiner {
    private var end: UInt32 = 0
    /// The column streams, without their directory.
    private var streams: ByteBuffer
    /// The unread part of the stream of ANNOTATE_ROWS statement texts.
    private var texts = 0..<0
    private var tables: [RestoredTable] = []

    /// - Parameter streams: The concatenated chunks of ``EventSplitter/streams()``.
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
                    var run = RunRestoring(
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
            guard let table = RestoredTable(directory: &directory, streams: &streams) else { return nil }
            columns += max(1, table.layout.columns.count)
            guard columns <= EventColumns.columnsMax + RowLayout.columnsMax else { return nil }
            tables.append(table)
        }
        return streams.position == directory.left ? directory.position : nil
    }

    // MARK: Events

    private func restore(_ run: inout RunRestoring) -> Bool {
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

    private func content(_ type: BinlogEventType, _ run: inout RunRestoring) -> Bool {
        switch type {
        case .annotateRows:
            guard run.contentBytes <= texts.count else { return false }
            let text = texts.prefix(run.contentBytes)
            texts = text.upperBound..<texts.upperBound
            return run.copy(UnsafeRawBufferPointer(rebasing: run.streams[text]))
        case .writeRowsV1, .updateRowsV1, .deleteRowsV1:
            guard let number = run.skeleton.varint() else { return false }
            guard number != EventColumns.asItIs else { return run.copyContent() }
            guard number <= tables.count else { return false }
            return rows(tables[number - 1], RowSection.of(type), &run)
        default: return run.copyContent()
        }
    }

    private func rows(_ table: RestoredTable, _ sections: [RowSection], _ run: inout RunRestoring) -> Bool {
        let rest = run.skeletonAhead
        guard let images = table.heads.images(rest, sections, columns: table.layout.columns.count),
            let head = run.skeleton.take(images.headBytes), run.copy(head)
        else { return false }
        return table.fill(run.contentLeft(), images, sections, run.streams)
    }
}
