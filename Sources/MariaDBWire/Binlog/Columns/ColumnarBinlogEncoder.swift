import NIOCore
import Synchronization

/// Rearranges binlog events into columnar form, so that they compress better. Derivable fields are omitted as in
/// ``BinlogCRCPositionStripper``, row values are grouped by table and column, and statement texts (ANNOTATE_ROWS) are stored
/// together.
///
/// What stays in event order is the skeleton. It has each event's header, with the log position as a delta from the
/// expected one. A rows event adds a marker for whether its rows were extracted, and the part before the rows. Other
/// events, except ANNOTATE_ROWS, add their body. The layouts travel with the streams, so a wrong guess about a table
/// only costs bytes.
///
/// The streams start with a directory of varints: the length of the texts and the number of tables; per table, its
/// column formats and a bit for each ``RowImageKind`` present; per image kind, the length of the null bitmaps; per
/// column, its ``ColumnCompressionScheme`` and stream lengths. The texts follow, then all other streams in that order.
public final class ColumnarBinlogEncoder {
    /// The binlog position at which the previous event ended.
    private var end: UInt32 = 0
    private var texts = GrowableByteBuffer()
    private var tables: [ColumnarTableEncoder] = []
    private var columns = 0
    private var maps: [UInt64: CachedTableMap] = [:]
    private let recent: RowLayoutCache?

    /// - Parameter recent: The layouts from earlier TABLE_MAP events, which later fragments of a transaction lack.
    public init(recent: RowLayoutCache? = nil) { self.recent = recent }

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
        var streams = ColumnStreamChunker()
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
            guard BinlogEventChecksum.isValid(in: UnsafeRawBufferPointer(rebasing: bytes[at..<at + length])) else {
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
            output.writeVarint(ColumnarBinlogFormat.verbatim)
        default: break
        }
        output.writeBytes(content)
    }

    private func takeRows(
        _ type: BinlogEventType, _ content: UnsafeRawBufferPointer, to output: inout ByteBuffer
    ) -> Bool {
        let sections = RowImageKind.of(type)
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
        guard let id = ColumnarBinlogFormat.tableID(tableMap) else { return }
        if let seen = maps[id], seen.content.withUnsafeBytes({ $0.elementsEqual(tableMap) }) { return }
        let layout = RowImageLayout(tableMap: tableMap)
        recent?.note(id, layout)
        maps[id] = CachedTableMap(content: Array(tableMap), table: layout.flatMap(open))
    }

    /// The index of a rows event's table; nil if its rows cannot be split into columns.
    private func table(of rows: UnsafeRawBufferPointer) -> Int? {
        guard let id = ColumnarBinlogFormat.tableID(rows) else { return nil }
        if let seen = maps[id] { return seen.table }
        let table = recent?.layout(id).flatMap(open)
        maps[id] = CachedTableMap(content: [], table: table)
        return table
    }

    private func open(_ layout: RowImageLayout) -> Int? {
        guard columns + layout.columns.count <= ColumnarBinlogFormat.columnsMax else { return nil }
        columns += max(1, layout.columns.count)
        tables.append(ColumnarTableEncoder(layout))
        return tables.count - 1
    }
}

private struct CachedTableMap {
    /// The TABLE_MAP event's body; empty if the layout came from the cache of earlier events.
    var content: [UInt8]
    var table: Int?
}

/// Caches the row layouts of recent TABLE_MAP events by table id. Table ids are local to a server, so an entry may be
/// stale or another server's, and is only a hint.
public final class RowLayoutCache: Sendable {
    private static let tablesMax = 256
    private let layouts = Mutex<[UInt64: RowImageLayout]>([:])

    public init() {}

    func note(_ id: UInt64, _ layout: RowImageLayout?) {
        layouts.withLock { layouts in
            if layouts.count >= Self.tablesMax, layouts[id] == nil { layouts.removeAll() }
            layouts[id] = layout
        }
    }

    func layout(_ id: UInt64) -> RowImageLayout? { layouts.withLock { $0[id] } }
}

/// Limits and constants of the columnar encoding, shared by encoder and decoder.
enum ColumnarBinlogFormat {
    /// The limit on the total number of columns, over all tables that are encoded together.
    static let columnsMax = 16_384
    /// The marker for a rows event that is stored verbatim. Any other marker is the table's index plus one.
    static let verbatim = 0

    /// The table id: the first six bytes of the body of a TABLE_MAP or rows event.
    static func tableID(_ content: UnsafeRawBufferPointer) -> UInt64? {
        guard content.count >= 8 else { return nil }
        return content.prefix(6).reversed().reduce(0) { $0 << 8 | UInt64($1) }
    }
}

/// Caches the last parsed rows event header of each event type, because consecutive events usually repeat it.
struct RowsEventHeaderCache {
    private var heads: [[UInt8]] = Array(repeating: [], count: RowImageKind.allCases.count)
    private var images: [RowsEventHeader?] = Array(repeating: nil, count: RowImageKind.allCases.count)

    mutating func images(_ content: UnsafeRawBufferPointer, _ sections: [RowImageKind], columns: Int)
        -> RowsEventHeader?
    {
        guard let slot = sections.first?.rawValue else { return nil }
        let head = heads[slot]
        if let known = images[slot], content.count >= head.count,
            head.withUnsafeBytes({ $0.elementsEqual(UnsafeRawBufferPointer(rebasing: content.prefix(head.count))) })
        {
            return known
        }
        guard let read = RowsEventHeader(content, images: sections.count, columns: columns) else { return nil }
        heads[slot] = Array(content.prefix(read.headBytes))
        images[slot] = read
        return read
    }
}
