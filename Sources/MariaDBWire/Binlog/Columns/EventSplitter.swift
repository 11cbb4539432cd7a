import NIOCore

/// Rearranges binlog events into columnar form, so that they compress better. Derivable fields are omitted as in
/// ``EventTrimming``, row values are grouped by table and column, and statement texts (ANNOTATE_ROWS) are stored
/// together.
///
/// What stays in event order is the skeleton. It has each event's header, with the log position as a delta from the
/// expected one. A rows event adds a marker for whether its rows were extracted, and the part before the rows. Other
/// events, except ANNOTATE_ROWS, add their body. The layouts travel with the streams, so a wrong guess about a table
/// only costs bytes.
///
/// The streams start with a directory of varints: the length of the texts and the number of tables; per table, its
/// column formats and a bit for each ``RowSection`` present; per image kind, the length of the null bitmaps; per
/// column, its ``ColumnCoding`` and stream lengths. The texts follow, then all other streams in that order.
public final class EventSplitter {
    /// The binlog position at which the previous event ended.
    private var end: UInt32 = 0
    private var texts = ByteSink()
    private var tables: [CollectedTable] = []
    private var columns = 0
    private var maps: [UInt64: SeenTableMap] = [:]
    private let recent: RecentLayouts?

    /// - Parameter recent: The layouts from earlier TABLE_MAP events, which later fragments of a transaction lack.
    public init(recent: RecentLayouts? = nil) { self.recent = recent }

    deinit { texts.free() }

    /// Collects the rows of `events`, and appends their skeleton (headers and non-row data) to `output`.
    ///
    /// - Returns: False, with nothing appended, unless the events are complete and have valid checksums.
    public func split(_ events: ByteBuffer, to output: inout ByteBuffer) -> Bool {
        events.withUnsafeReadableBytes { bytes in
            guard Self.areWhole(bytes) else { return false }
            var at = 0
            while at < bytes.count, let header = BinlogEventHeader(bytes, at: at) {
                let length = Int(header.length)
                add(header, Self.content(bytes, at: at, length: length), to: &output)
                at += length
            }
            return true
        }
    }

    /// Returns the directory and all collected streams, in chunks of similar data. Call it once, at the end.
    public func streams() -> [ByteBuffer] {
        var directory = ByteBuffer()
        var streams = ColumnStreams()
        streams.add(ByteBuffer(bytes: texts.all))
        directory.writeVarint(texts.count)
        directory.writeVarint(tables.count)
        for table in tables { table.write(to: &directory, &streams) }
        streams.flush()
        return [directory] + streams.pieces
    }

    // MARK: One event

    private static func areWhole(_ bytes: UnsafeRawBufferPointer) -> Bool {
        var at = 0
        while at < bytes.count {
            guard let header = BinlogEventHeader(bytes, at: at) else { return false }
            let length = Int(header.length)
            guard length >= BinlogEvent.bytesMin, length <= bytes.count - at
            else { return false }
            guard EventChecksum.isValid(in: UnsafeRawBufferPointer(rebasing: bytes[at..<at + length])) else {
                return false
            }
            at += length
        }
        return true
    }

    private static func content(
        _ bytes: UnsafeRawBufferPointer, at: Int, length: Int
    ) -> UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(
            rebasing: bytes[at + BinlogEventHeader.bytes..<at + length - BinlogEventHeader.checksumBytes])
    }

    private func add(_ header: BinlogEventHeader, _ content: UnsafeRawBufferPointer, to output: inout ByteBuffer) {
        var short = header
        short.logPosition = header.logPosition &- end &- header.length
        end = header.logPosition
        short.write(to: &output)
        switch header.type {
        case .annotateRows:
            if let base = content.baseAddress?.assumingMemoryBound(to: UInt8.self) { texts.append(base, content.count) }
            return
        case .tableMap: note(content)
        case .writeRowsV1, .updateRowsV1, .deleteRowsV1:
            if takeRows(header.type, content, to: &output) { return }
            output.writeVarint(EventColumns.asItIs)
        default: break
        }
        output.writeBytes(content)
    }

    private func takeRows(
        _ type: BinlogEventType, _ content: UnsafeRawBufferPointer, to output: inout ByteBuffer
    ) -> Bool {
        let sections = RowSection.of(type)
        guard let index = table(of: content) else { return false }
        let table = tables[index]
        guard let images = table.heads.images(content, sections, columns: table.layout.columns.count) else {
            return false
        }
        let rows = UnsafeRawBufferPointer(rebasing: content[images.headBytes...])
        guard images.rowCount(in: rows, table.layout) != nil else { return false }
        output.writeVarint(index + 1)
        output.writeBytes(content.prefix(images.headBytes))
        table.add(rows, images, sections)
        return true
    }

    // MARK: Tables

    private func note(_ tableMap: UnsafeRawBufferPointer) {
        guard let id = EventColumns.tableID(tableMap) else { return }
        if let seen = maps[id], seen.content.withUnsafeBytes({ $0.elementsEqual(tableMap) }) { return }
        let layout = RowLayout(tableMap: tableMap)
        recent?.note(id, layout)
        maps[id] = SeenTableMap(content: Array(tableMap), table: layout.flatMap(open))
    }

    /// The index of a rows event's table; nil if its rows cannot be split into columns.
    private func table(of rows: UnsafeRawBufferPointer) -> Int? {
        guard let id = EventColumns.tableID(rows) else { return nil }
        if let seen = maps[id] { return seen.table }
        let table = recent?.layout(id).flatMap(open)
        maps[id] = SeenTableMap(content: [], table: table)
        return table
    }

    private func open(_ layout: RowLayout) -> Int? {
        guard columns + layout.columns.count <= EventColumns.columnsMax else { return nil }
        columns += max(1, layout.columns.count)
        tables.append(CollectedTable(layout))
        return tables.count - 1
    }
}

private struct SeenTableMap {
    /// The TABLE_MAP event's body; empty if the layout came from the cache of earlier events.
    var content: [UInt8]
    var table: Int?
}
