import ClusterCore
import NIOCore

/// A transaction that only changes rows of transactional tables, and sequences. It has the same effect as part of a
/// larger transaction, and it can be repeated after a rollback.
struct RowOnlyTransaction {
    private struct Table {
        let layout: RowImageLayout
        let hash: UInt64
    }

    let gtid: GTID
    let gtidHeader: BinlogEventHeader
    /// The events between GTID and XID, without savepoints.
    private(set) var changes: ByteBuffer = ByteBuffer()
    private(set) var xidEvent: ByteBuffer = ByteBuffer()
    private(set) var rowCount: Int = 0
    /// A hash of each row image. The binlog does not say which columns are the primary key, but the next change of a
    /// row begins with the image that this one has left.
    private(set) var keys: [UInt64] = []
    private(set) var usesSequence: Bool = false

    private let allowsParallel: Bool
    private let findsKeys: Bool
    private var changesTable: Bool = false
    /// The tables of the statement that is being read, by table id.
    private var tables: [UInt64: Table] = [:]

    private static let skipReplicationFlag: UInt16 = 0x8000
    private static let statementEndFlag: UInt16 = 0x01
    /// End of statement, `foreign_key_checks=0`, `unique_checks=0`, complete rows and `check_constraint_checks=0`: a
    /// replica sets these for each statement. A Galera node logs all writes of other nodes with `unique_checks=0`.
    private static let allowedRowFlags: UInt16 = 0x01 | 0x02 | 0x04 | 0x08 | 0x80
    /// An insert without foreign key checks and unique checks can put the whole transaction into InnoDB's bulk mode.
    private static let bulkInsertFlags: UInt16 = 0x02 | 0x04
    /// A table map begins with the table id and flags, which differ between the maps of one table.
    private static let tableMapPrefixBytes: Int = 8

    /// Parallel appliers deadlock over a sequence's metadata lock, and a session can set `skip_parallel_replication`.
    var mustWaitForEarlier: Bool { usesSequence || !allowsParallel }

    /// Nil unless the events decode as such a transaction.
    init?(_ events: ByteBuffer, findingKeys: Bool = false) {
        var rest: ByteBuffer = events
        guard let first = rest.readEvent(), let head = GTIDEvent(header: first.header, body: first.body),
            head.flags.isSubset(of: [.groupCommit, .allowParallel, .waited, .transactional])
        else { return nil }
        gtid = head.gtid
        gtidHeader = first.header
        allowsParallel = head.flags.contains(.allowParallel)
        findsKeys = findingKeys
        changes.reserveCapacity(rest.readableBytes)
        while let event = rest.readEvent(), event.header.flags & Self.skipReplicationFlag == 0 {
            if rest.readableBytes == 0 {
                guard tables.isEmpty, rowCount > 0, end(with: event, isAtomic: head.isAtomic) else { return nil }
                return
            }
            guard append(event) else { return nil }
        }
        return nil
    }

    /// A transaction that changes nothing but sequences ends with `COMMIT`, and may not be flagged as transactional.
    private mutating func end(with event: BinlogEvent, isAtomic: Bool) -> Bool {
        if event.header.type == .xid {
            xidEvent = event.bytes
            return isAtomic
        }
        guard !changesTable, Self.statement(in: event) == "COMMIT" else { return false }
        var header: BinlogEventHeader = event.header
        header.type = .xid
        xidEvent.writeEvent(header, body: ByteBuffer(integer: UInt64(0)))
        return true
    }

    private static func statement(in event: BinlogEvent) -> String? {
        event.header.type == .query || event.header.type == .queryCompressed ? QueryEvent(event.bytes)?.text : nil
    }

    /// - Returns: false if the event rules out batching.
    private mutating func append(_ event: BinlogEvent) -> Bool {
        switch event.header.type {
        case .annotateRows: break
        case .tableMap: guard addTable(event) else { return false }
        case .writeRowsV1, .updateRowsV1, .deleteRowsV1: guard addRows(event) else { return false }
        // A savepoint has no effect unless ROLLBACK TO is logged too, and that is rejected here.
        default: return tables.isEmpty && Self.statement(in: event)?.hasPrefix("SAVEPOINT ") == true
        }
        changes.writeImmutableBuffer(event.bytes)
        return true
    }

    private mutating func addTable(_ event: BinlogEvent) -> Bool {
        let table: Table? = event.body.withUnsafeReadableBytes { body in
            RowImageLayout(tableMap: body).map {
                Table(layout: $0, hash: findsKeys ? Self.hash(body[Self.tableMapPrefixBytes...], seed: 0) : 0)
            }
        }
        guard let table, let id = TableMapEvent.id(in: event.bytes) else { return false }
        tables[id] = table
        if table.layout.mayBeSequence { usesSequence = true } else { changesTable = true }
        return true
    }

    private mutating func addRows(_ event: BinlogEvent) -> Bool {
        guard let table = TableMapEvent.id(in: event.bytes).flatMap({ tables[$0] }),
            let flags: UInt16 = event.body.getInteger(at: event.body.readerIndex + 6, endianness: .little),
            flags & ~Self.allowedRowFlags == 0,
            event.header.type != .writeRowsV1 || flags & Self.bulkInsertFlags != Self.bulkInsertFlags
        else { return false }
        let count: Int? = event.body.withUnsafeReadableBytes { body in
            let images: Int = RowImageKind.of(event.header.type).count
            guard let header = RowsEventHeader(body, images: images, columns: table.layout.columns.count) else {
                return nil
            }
            let rows: UnsafeRawBufferPointer = UnsafeRawBufferPointer(rebasing: body[header.headBytes...])
            return header.rowCount(in: rows, table.layout) { image in
                if findsKeys { keys.append(Self.hash(rows[image], seed: table.hash)) }
            }
        }
        guard let count else { return false }
        rowCount += count
        if flags & Self.statementEndFlag != 0 { tables.removeAll(keepingCapacity: true) }
        return true
    }

    /// `Hasher` is slower, and its random seed would make simulations differ from run to run.
    private static func hash(_ bytes: Slice<UnsafeRawBufferPointer>, seed: UInt64) -> UInt64 {
        func mix(_ value: UInt64) -> UInt64 {
            let product: (high: UInt64, low: UInt64) = value.multipliedFullWidth(by: 0x9E37_79B9_7F4A_7C15)
            return product.high ^ product.low
        }
        var hash: UInt64 = seed ^ UInt64(bytes.count)
        var offset: Int = bytes.startIndex
        while offset + 8 <= bytes.endIndex {
            hash = mix(hash ^ bytes.base.loadUnaligned(fromByteOffset: offset, as: UInt64.self))
            offset += 8
        }
        return mix(mix(hash) ^ bytes[offset...].reduce(0) { $0 << 8 | UInt64($1) })
    }
}
