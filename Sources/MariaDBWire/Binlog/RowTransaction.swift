import ClusterCore
import NIOCore

/// A transaction that only changes rows of transactional tables. It has the same effect as part of a larger transaction,
/// and a rollback leaves nothing of it.
struct RowTransaction {
    let gtid: GTID
    let gtidHeader: BinlogEventHeader
    /// The events between GTID and XID, without savepoints.
    private(set) var changes = ByteBuffer()
    private(set) var xidEvent = ByteBuffer()
    private(set) var rowCount = 0

    /// The tables of the statement that is being read, by table id.
    private var tables: [UInt64: RowLayout] = [:]

    private static let skipReplicationFlag: UInt16 = 0x8000
    private static let statementEndFlag: UInt16 = 0x01
    /// End of statement, `foreign_key_checks=0`, `unique_checks=0`, complete rows and `check_constraint_checks=0`: a replica
    /// sets these for each statement. A Galera node logs all writes of other nodes with `unique_checks=0`.
    private static let allowedRowFlags: UInt16 = 0x01 | 0x02 | 0x04 | 0x08 | 0x80
    /// An insert without foreign key checks and unique checks can put the whole transaction into InnoDB's bulk mode.
    private static let bulkInsertFlags: UInt16 = 0x02 | 0x04

    /// Nil unless the events decode as a transaction that only changes rows of transactional tables.
    init?(_ events: ByteBuffer) {
        var rest = events
        guard let first = rest.readEvent(), let head = GTIDEvent(header: first.header, body: first.body),
            head.flags.subtracting([.groupCommit, .allowParallel, .waited]) == .transactional
        else { return nil }
        (gtid, gtidHeader) = (head.gtid, first.header)
        changes.reserveCapacity(rest.readableBytes)
        while let event = rest.readEvent(), event.header.flags & Self.skipReplicationFlag == 0 {
            if event.header.type == .xid {
                guard rest.readableBytes == 0, tables.isEmpty, rowCount > 0 else { return nil }
                xidEvent = event.bytes
                return
            }
            guard append(event) else { return nil }
        }
        return nil
    }

    /// - Returns: false if the event rules out batching.
    private mutating func append(_ event: BinlogEvent) -> Bool {
        switch event.header.type {
        case .annotateRows: break
        case .query:
            // A savepoint has no effect unless ROLLBACK TO is logged too, and that is rejected here.
            return tables.isEmpty && QueryEvent(event.bytes)?.text.hasPrefix("SAVEPOINT ") == true
        case .tableMap:
            guard let id = TableMapEvent.id(in: event.bytes),
                let layout = event.body.withUnsafeReadableBytes({ RowLayout(tableMap: $0) }), !layout.mayBeSequence
            else { return false }
            tables[id] = layout
        case .writeRowsV1, .updateRowsV1, .deleteRowsV1: guard countRows(in: event) else { return false }
        default: return false
        }
        changes.writeImmutableBuffer(event.bytes)
        return true
    }

    private mutating func countRows(in event: BinlogEvent) -> Bool {
        guard let layout = TableMapEvent.id(in: event.bytes).flatMap({ tables[$0] }),
            let flags: UInt16 = event.body.getInteger(at: event.body.readerIndex + 6, endianness: .little),
            flags & ~Self.allowedRowFlags == 0,
            event.header.type != .writeRowsV1 || flags & Self.bulkInsertFlags != Self.bulkInsertFlags
        else { return false }
        let count: Int? = event.body.withUnsafeReadableBytes { body in
            RowImages(body, images: RowSection.of(event.header.type).count, columns: layout.columns.count).flatMap {
                $0.rowCount(in: UnsafeRawBufferPointer(rebasing: body[$0.headBytes...]), layout)
            }
        }
        guard let count else { return false }
        rowCount += count
        if flags & Self.statementEndFlag != 0 { tables.removeAll(keepingCapacity: true) }
        return true
    }
}

extension RowLayout {
    /// Whether the columns are those of a SEQUENCE, whose changes are never rolled back. The types of the first four vary.
    fileprivate var mayBeSequence: Bool {
        columns.count == 8 && columns.allSatisfy { $0.kind != .variable }
            && columns.suffix(4).map { Int($0.width) } == [8, 8, 1, 8]
    }
}
