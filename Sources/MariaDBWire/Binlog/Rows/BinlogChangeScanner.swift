import ClusterCore
import NIOCore

/// Reports the changes in a stream of binlog events, which may arrive in pieces of any size. Unlike
/// ``DecodedBinlogTransaction``, it holds only one event in memory, however large a transaction is.
public struct BinlogChangeScanner: Sendable {
    public enum Item: Sendable {
        case row(RowChange)
        case statement(String)
        /// Changes to this table that cannot be decoded; nil if the table is unknown too.
        case undecodable(TableName?)
    }

    private var pending: ByteBuffer = ByteBuffer()
    private var gtid: GTID?
    private var tables: [UInt64: BinlogTableDefinition] = [:]

    private let eventBytesMax: Int
    /// How many bytes of an oversized event are still to come.
    private var bytesToSkip: Int = 0

    /// - Parameter eventBytesMax: A larger event is reported as undecodable, and is never held in memory.
    public init(eventBytesMax: Int = .max) { self.eventBytesMax = eventBytesMax }

    /// Passes each change that `bytes` completes to `body`, with the GTID of its transaction.
    public mutating func scan(_ bytes: ByteBuffer, _ body: (Item, GTID?) throws -> Void) throws {
        pending.discardReadBytes()
        pending.writeImmutableBuffer(bytes)
        while true {
            let skipped: Int = min(bytesToSkip, pending.readableBytes)
            pending.moveReaderIndex(forwardBy: skipped)
            bytesToSkip -= skipped
            if let header = BinlogEventHeader(pending, at: pending.readerIndex), header.length > eventBytesMax {
                bytesToSkip = Int(header.length)
                try body(.undecodable(nil), gtid)
            } else if let event = pending.readEvent() {
                for item in items(in: event) { try body(item, gtid) }
            } else {
                break
            }
        }
        if let header = BinlogEventHeader(pending, at: pending.readerIndex), header.length < BinlogEvent.bytesMin {
            throw BinlogDecodingError("the binary log is damaged: an event has the length \(header.length)")
        }
    }

    private mutating func items(in event: BinlogEvent) -> [Item] {
        switch event.header.type {
        case .gtid: (gtid, tables) = (GTIDEvent(event.bytes)?.gtid, [:])
        case .annotateRows, .intvar, .rand, .userVariable, .xid, .xaPrepare, .beginLoadQuery, .appendBlock: break
        case .tableMap:
            guard let map = TableMapEvent(event.bytes) else { return [.undecodable(nil)] }
            tables[map.id] = try? BinlogTableDefinition(event.bytes, body: event.body)
            if tables[map.id] == nil { return [.undecodable(map.table)] }
        case let type where type.hasRows:
            // A table map that cannot be decoded was reported already.
            guard let table = TableMapEvent.id(in: event.bytes).flatMap({ tables[$0] }) else { break }
            let changes: [RowChange]? = try? RowChange.decode(
                type, body: event.body, table: table, inflatedBytesMax: eventBytesMax)
            return changes?.map(Item.row) ?? [.undecodable(table.name)]
        case .query, .queryCompressed, .executeLoadQuery:
            return [QueryEvent(event.bytes).map { .statement($0.text) } ?? .undecodable(nil)]
        default: return [.undecodable(nil)]
        }
        return []
    }
}
