import ClusterCore
import MariaDBClient
import NIOCore

/// Lets a replica apply the changes of sequences that were logged with `binlog_row_image = MINIMAL`.
///
/// Such a row has only the next value and the cycle count. A replica with full row images takes it for the whole
/// sequence, and stops with error 4085. So the replica gets the `SETVAL` that has the same effect, before the commit.
public struct PartialSequenceRowRewriter {
    /// The table maps of the current transaction that have as many columns as a sequence.
    private var candidates: [UInt64: BinlogEvent] = [:]
    /// The last row of each sequence that is still to be set.
    private var postponed: [RowChange] = []
    /// How many bytes of an event that is longer than a fragment are still to come.
    private var bytesToPass: Int = 0

    private static let columnCount: UInt8 = 8
    /// The columns `next_not_cached_value` and `cycle_count`.
    private static let partialColumns: UInt8 = 0b1000_0001
    /// Where the byte with bits 32 to 39 of the table id is in a rows event's body.
    private static let highTableIDOffset: Int = 4

    public init() {}

    /// Takes the next transaction, or its next fragment. Returns nil if that needs no change, as is usual.
    public mutating func rewrite(_ events: ByteBuffer) -> ByteBuffer? {
        var rest: ByteBuffer = events
        let passed: Int = min(bytesToPass, rest.readableBytes)
        rest.moveReaderIndex(forwardBy: passed)
        bytesToPass -= passed
        var output: ByteBuffer?
        while let event = rest.readEvent() {
            guard let replacement = replacement(of: event) else {
                output?.writeImmutableBuffer(event.bytes)
                continue
            }
            let earlier: Int = events.readableBytes - rest.readableBytes - event.bytes.readableBytes
            output = output ?? ByteBuffer(bytes: events.readableBytesView.prefix(earlier))
            output?.writeImmutableBuffer(replacement)
        }
        // The capture cuts only an event that begins a fragment, so its header is whole.
        if let header = BinlogEventHeader(rest, at: rest.readerIndex) {
            bytesToPass = max(0, Int(header.length) - rest.readableBytes)
        }
        output?.writeImmutableBuffer(rest)
        return output
    }

    private mutating func replacement(of event: BinlogEvent) -> ByteBuffer? {
        switch event.header.type {
        case .gtid:
            candidates.removeAll(keepingCapacity: true)
            postponed = []
        case .tableMap:
            if Self.hasEightColumns(event.body), let id = TableMapEvent.id(in: event.bytes) { candidates[id] = event }
        case .xid, .query, .queryCompressed:
            if !postponed.isEmpty { return statements(before: event) }
        case let type where type.rowOperation == .insert && !candidates.isEmpty:
            guard let row = lastPartialRow(in: event) else { break }
            postponed.removeAll { $0.table.name == row.table.name }
            postponed.append(row)
            // The server skips rows that have no table map, but needs the event if it ends a statement.
            var body: ByteBuffer = event.body.slice()
            body.setInteger(UInt8.max, at: Self.highTableIDOffset)
            var skipped: ByteBuffer = ByteBuffer()
            skipped.writeEvent(event.header, body: body)
            return skipped
        default: break
        }
        return nil
    }

    /// A table map has the table id (6 bytes), flags (2), two names with a length and a NUL, and the number of columns.
    private static func hasEightColumns(_ map: ByteBuffer) -> Bool {
        var rest: ByteBuffer = map
        guard rest.readSlice(length: 8) != nil else { return false }
        for _ in 0..<2 {
            guard let length: UInt8 = rest.readInteger(), rest.readSlice(length: Int(length) + 1) != nil else {
                return false
            }
        }
        return rest.readInteger() == columnCount
    }

    private func lastPartialRow(in event: BinlogEvent) -> RowChange? {
        let body: ByteBuffer = event.body
        guard body.getInteger(at: body.readerIndex + 9) == Self.partialColumns,
            let map = TableMapEvent.id(in: event.bytes).flatMap({ candidates[$0] }),
            map.body.withUnsafeReadableBytes({ RowImageLayout(tableMap: $0) })?.mayBeSequence == true,
            let table = try? BinlogTableDefinition(map.bytes, body: map.body)
        else { return nil }
        return try? RowChange.decode(event.header.type, body: body, table: table).last
    }

    private mutating func statements(before event: BinlogEvent) -> ByteBuffer {
        var header: BinlogEventHeader = event.header
        header.type = .query
        var events: ByteBuffer = ByteBuffer()
        for row in exchange(&postponed, with: []) {
            guard let values = row.after, case .integer(let signed, let unsigned) = values[0],
                case .integer(let cycle, _) = values[7]
            else { continue }
            // The row does not tell whether the sequence is unsigned. SETVAL ignores a value that is out of its range.
            let readings: [Int64] = signed < 0 ? [signed] + [Int64(exactly: unsigned)].compactMap(\.self) : [signed]
            let calls: [SQL] = readings.map { "SETVAL(\(row.table.name.quoted), \($0), 0, \(cycle))" }
            let statement: SQL = "DO \(calls.joined(separator: ", "))"
            events.writeEvent(header, body: QueryEvent.body(statement.text, in: row.table.name.schema, hasNames: true))
        }
        events.writeImmutableBuffer(event.bytes)
        return events
    }
}
