import CZlib
import ClusterCore
import NIOCore

/// The tables of the model. Each has the columns `id BIGINT PRIMARY KEY, value BIGINT NOT NULL`.
package enum ModelTable: String, Sendable, CaseIterable {
    case application = "shop.t"
    /// Stands for a SEQUENCE.
    case sequence = "shop.s"
    case marks = "mysql.wolfscale_marks"
    case reloadMarker = "mysql.wolfscale_reload"
    case undoneOrphans = "mysql.wolfscale_undone_orphans"
}

/// An insert, update or delete of one row.
package struct ModelChange: Sendable, Equatable {
    package var table: ModelTable
    package var id: Int
    /// The row's value before and after the change; nil where the row does not exist.
    package var before: Int?
    package var after: Int?

    package init(_ table: ModelTable = .application, id: Int, before: Int? = nil, after: Int?) {
        (self.table, self.id, self.before, self.after) = (table, id, before, after)
    }

    var inverse: ModelChange { ModelChange(table, id: id, before: after, after: before) }
}

/// A transaction in a binary log: row changes, or one statement. It converts to and from real binlog events, without
/// the agent's own codecs.
package struct ModelTransaction: Sendable, Equatable {
    package var gtid: GTID
    package var changes: [ModelChange] = []
    package var statement: String?
    /// What the agent's relay has added. A model node does not log it.
    package var positions: ModelPositionChange = ModelPositionChange()
    /// The Galera seqno in the XID event; nil for a statement, which has no such event.
    package var seqno: UInt64?
    /// The number of the binlog file that holds the transaction.
    var file: Int = 1
}

extension ModelTransaction {
    private enum EventType: UInt8 {
        case query = 2
        case xid = 16
        case tableMap = 19
        case insert = 23
        case update = 24
        case delete = 25
        case gtid = 162
    }

    private static let headerBytes: Int = 19
    private static let checksumBytes: Int = 4
    /// A table id of six bytes, and the flag "end of statement".
    private static let tableIDAndFlags: [UInt8] = [1, 0, 0, 0, 0, 0, 1, 0]
    /// Two columns of type LONGLONG, without metadata, and not nullable.
    private static let columns: [UInt8] = [2, 8, 8, 0, 0]
    private static let bothColumns: UInt8 = 0b11
    private static let transactionalFlags: UInt8 = 0x0C
    private static let standaloneDDLFlags: UInt8 = 0x29

    var events: ByteBuffer {
        var events = ByteBuffer()
        write(.gtid, to: &events) {
            let flags = statement == nil ? Self.transactionalFlags : Self.standaloneDDLFlags
            $0.writeMultipleIntegers(gtid.sequence, gtid.domain, flags, endianness: .little)
            $0.writeRepeatingByte(0, count: 6)
        }
        if let statement {
            write(.query, to: &events) {
                // The fixed fields, and the terminator of an empty default schema.
                $0.writeRepeatingByte(0, count: 14)
                $0.writeString(statement)
            }
            return events
        }
        for change in changes { write(change, to: &events) }
        write(.xid, to: &events) { $0.writeInteger(seqno ?? 0, endianness: .little) }
        return events
    }

    private func write(_ change: ModelChange, to events: inout ByteBuffer) {
        write(.tableMap, to: &events) { body in
            body.writeBytes(Self.tableIDAndFlags)
            for name in change.table.rawValue.utf8.split(separator: UInt8(ascii: ".")) {
                body.writeBytes([UInt8(name.count)] + name + [0])
            }
            body.writeBytes(Self.columns)
        }
        write(change.before == nil ? .insert : change.after == nil ? .delete : .update, to: &events) { body in
            let values = [change.before, change.after].compactMap { $0 }
            body.writeBytes(Self.tableIDAndFlags + [2] + values.map { _ in Self.bothColumns })
            for value in values { body.writeMultipleIntegers(~Self.bothColumns, change.id, value, endianness: .little) }
        }
    }

    private func write(_ type: EventType, to events: inout ByteBuffer, _ writeBody: (inout ByteBuffer) -> Void) {
        var (event, body) = (ByteBuffer(), ByteBuffer())
        writeBody(&body)
        let length = UInt32(Self.headerBytes + body.readableBytes + Self.checksumBytes)
        event.writeMultipleIntegers(
            UInt32(1), type.rawValue, gtid.server, length, UInt32(0), UInt16(0), endianness: .little)
        event.writeBuffer(&body)
        let checksum = event.withUnsafeReadableBytes { crc32_z(0, $0.bindMemory(to: UInt8.self).baseAddress, $0.count) }
        events.writeBuffer(&event)
        events.writeInteger(UInt32(checksum), endianness: .little)
    }

    /// Decodes the events of one transaction. Rows of tables that the model lacks are skipped.
    package init(_ events: ByteBuffer) {
        self.init(gtid: GTID(domain: 0, server: 0, sequence: 0))
        var (rest, name, table) = (events, "", ModelTable?.none)
        while rest.readableBytes > 0 {
            let (type, server, length): (UInt8, UInt32, UInt32) = (rest.next(skipping: 4), rest.next(), rest.next())
            var body = rest.next(bytes: Int(length) - Self.headerBytes - Self.checksumBytes, skipping: 6)
            rest.moveReaderIndex(forwardBy: Self.checksumBytes)
            switch EventType(rawValue: type) {
            case .gtid: (gtid.sequence, gtid.domain, gtid.server) = (body.next(), body.next(), server)
            case .xid: seqno = body.next() as UInt64
            case .query:
                let (schemaBytes, statusBytes): (UInt8, UInt16) = (body.next(skipping: 8), body.next(skipping: 2))
                body.moveReaderIndex(forwardBy: Int(statusBytes) + Int(schemaBytes) + 1)
                statement = String(buffer: body)
            case .tableMap:
                name = "\(body.nextName(skipping: 8)).\(body.nextName(skipping: 1))"
                table = body.readableBytesView.dropFirst().starts(with: Self.columns) ? ModelTable(rawValue: name) : nil
            case .insert where name == "mysql.wolfscale_position":
                precondition(changes.isEmpty, "a position row must be the first row event of its transaction")
                body.moveReaderIndex(forwardBy: 10)
                let generation = body.nextGeneration()
                let (sequence, server): (UInt64, UInt32) = (body.next(), body.next())
                let gtid = GTID(domain: generation.domain, server: server, sequence: sequence)
                positions.inserted.append(.init(generation: generation, gtid: gtid))
            case .delete where name == "mysql.wolfscale_generation":
                body.moveReaderIndex(forwardBy: 10)
                while body.readableBytes > 0 { positions.pruned.append(body.nextGeneration()) }
            case .insert, .update, .delete: if let table { readRows(&body, EventType(rawValue: type), of: table) }
            case nil: break
            }
        }
    }

    private mutating func readRows(_ body: inout ByteBuffer, _ type: EventType?, of table: ModelTable) {
        body.moveReaderIndex(forwardBy: type == .update ? 11 : 10)
        while body.readableBytes > 0 {
            var change = ModelChange(table, id: 0, after: nil)
            if type != .insert { (change.id, change.before) = (body.next(skipping: 1), body.next() as Int) }
            if type != .delete { (change.id, change.after) = (body.next(skipping: 1), body.next() as Int) }
            changes.append(change)
        }
    }
}

/// Reading for events that must be well-formed. A real replica would stop at a truncated one, so the test does too.
extension ByteBuffer {
    fileprivate mutating func next<Value: FixedWidthInteger>(skipping count: Int = 0) -> Value {
        moveReaderIndex(forwardBy: count)
        guard let value: Value = readInteger(endianness: .little) else { preconditionFailure("a truncated event") }
        return value
    }

    fileprivate mutating func next(bytes: Int, skipping count: Int = 0) -> ByteBuffer {
        moveReaderIndex(forwardBy: count)
        guard let slice = readSlice(length: bytes) else { preconditionFailure("a truncated event") }
        return slice
    }

    fileprivate mutating func nextGeneration() -> ModelPositionChange.Generation {
        ModelPositionChange.Generation(site: next(skipping: 1), domain: next(), number: next())
    }

    fileprivate mutating func nextName(skipping count: Int) -> String {
        let length: UInt8 = next(skipping: count)
        return String(buffer: next(bytes: Int(length)))
    }
}
