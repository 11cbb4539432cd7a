import ClusterCore
import Cryptography
import NIOCore

/// A transaction of a binary log, decoded into row changes and statements. Decoding never fails: ``problem`` reports
/// what could not be decoded.
public struct DecodedBinlogTransaction: Sendable {
    /// Nil for an event outside any transaction.
    public private(set) var gtid: GTID?
    /// When the transaction was logged, in UTC.
    public private(set) var time = ""
    /// The changed rows, in binlog order.
    public private(set) var changes: [RowChange] = []
    /// DDL, and whatever else was logged as text. Statements that change no data are not among them.
    public private(set) var statements: [String] = []
    /// Why ``changes`` and ``statements`` are not the whole effect of the transaction.
    public private(set) var problem: String?

    private var tables: [UInt64: BinlogTableDefinition] = [:]
    private var isStandalone = false
    private var hasEnded = false

    /// - Parameter events: One transaction's events, as ``BinlogTransactionSplitter`` returns them.
    public init(_ events: ByteBuffer) {
        var rest = events
        do throws(BinlogDecodingError) {
            while rest.readableBytes > 0 { try readEvent(from: &rest) }
            guard hasEnded else {
                let limit = BinlogTransactionSplitter.transactionBytesMax >> 20
                throw BinlogDecodingError("the transaction is incomplete, or larger than \(limit) MB")
            }
        } catch { problem = error.description }
    }

    /// Identifies the transaction in the binary log of any server. A GTID alone does not: a cluster that was restored
    /// from a backup assigns the same ones again.
    public var digest: String {
        var content = ByteBuffer(string: gtid.map { "\($0.domain)-\($0.sequence)" } ?? "")
        for statement in statements { content.writeLengthEncodedString(statement) }
        for change in changes {
            content.writeLengthEncodedString(change.table.name.schema)
            content.writeLengthEncodedString(change.table.name.name)
            for image in [change.beforeImage, change.afterImage] {
                content.writeLengthEncodedInteger(UInt64(image?.bytes.readableBytes ?? 0))
                if let image { content.writeImmutableBuffer(image.bytes) }
            }
        }
        return CryptoHash.sha256(content.readBytes(length: content.readableBytes) ?? []).prefix(16).hex
    }

    private mutating func readEvent(from rest: inout ByteBuffer) throws(BinlogDecodingError) {
        guard let next = rest.readEvent() else { throw BinlogDecodingError("an event is truncated") }
        guard next.hasValidChecksum else { throw BinlogDecodingError("an event has a wrong checksum") }
        let (header, event, body) = (next.header, next.bytes, next.body)
        guard gtid != nil else {
            guard let head = GTIDEvent(header: header, body: body) else {
                throw BinlogDecodingError("\(header.type) is outside any transaction")
            }
            (gtid, time) = (head.gtid, TableMapColumn.utc(UInt64(header.timestamp)))
            isStandalone = head.flags.contains(.standalone)
            return
        }
        switch header.type {
        case .annotateRows, .intvar, .rand, .userVariable: break
        case .xid: hasEnded = true
        case .xaPrepare: throw BinlogDecodingError("it is an XA transaction")
        case .query, .queryCompressed: try readStatement(event)
        case .tableMap:
            let table = try BinlogTableDefinition(event, body: body)
            tables[table.id] = table
        case let type where type.hasRows:
            guard let table = TableMapEvent.id(in: event).flatMap({ tables[$0] }) else {
                throw BinlogDecodingError("rows lack their table map")
            }
            changes += try RowChange.decode(type, body: body, table: table)
        default: throw BinlogDecodingError("\(header.type) cannot be decoded")
        }
    }

    private mutating func readStatement(_ event: ByteBuffer) throws(BinlogDecodingError) {
        guard let text = QueryEvent(event)?.text else { throw BinlogDecodingError("a statement is damaged") }
        hasEnded = isStandalone || text == "COMMIT" || text == "ROLLBACK"
        let changesNothing =
            text == "BEGIN" || text == "COMMIT" || text.hasPrefix("SAVEPOINT ")
            || MaintenanceStatement.isLogged(in: event)
        if !changesNothing { statements.append(text) }
    }
}

public struct BinlogDecodingError: Error, Hashable, CustomStringConvertible {
    public let description: String

    public init(_ description: String) { self.description = description }
}

/// Splits a stream of binlog events into transactions. The stream may arrive in pieces of any size.
///
/// Only events that describe the file are dropped. An incomplete transaction, or an event outside any transaction, is
/// returned too, and ``DecodedBinlogTransaction`` reports it.
public struct BinlogTransactionSplitter: Sendable {
    /// A transaction larger than this is truncated to its leading events.
    public static let transactionBytesMax = 256 << 20
    private static let eventBytesMax = 1 << 30

    private var pending = ByteBuffer()
    private var open: ByteBuffer?
    private var isStandalone = false
    private var isTruncated = false

    public init() {}

    /// - Returns: the events of each transaction that `bytes` completes.
    public mutating func append(_ bytes: ByteBuffer) throws(BinlogDecodingError) -> [ByteBuffer] {
        pending.discardReadBytes()
        pending.writeImmutableBuffer(bytes)
        var transactions: [ByteBuffer] = []
        while let header = BinlogEventHeader(pending, at: pending.readerIndex) {
            let length = Int(header.length)
            guard (BinlogEvent.bytesMin...Self.eventBytesMax).contains(length)
            else { throw BinlogDecodingError("the binary log is damaged: an event has the length \(length)") }
            guard header.type != .startEncryption else { throw BinlogDecodingError("the binary log is encrypted") }
            guard let event = pending.readSlice(length: length) else { break }
            if header.type.isGroupEvent { add(event, header, to: &transactions) }
        }
        return transactions
    }

    /// - Returns: what remains of a transaction that the stream did not complete.
    public mutating func finish() -> ByteBuffer? {
        defer { self = BinlogTransactionSplitter() }
        return open ?? (pending.readableBytes > 0 ? pending : nil)
    }

    private mutating func add(_ event: ByteBuffer, _ header: BinlogEventHeader, to transactions: inout [ByteBuffer]) {
        if header.type == .gtid {
            if let open { transactions.append(open) }
            (open, isTruncated) = (ByteBuffer(), false)
            isStandalone = GTIDEvent(event)?.flags.contains(.standalone) ?? false
        }
        guard let size = open?.readableBytes else { return transactions.append(event) }
        isTruncated = isTruncated || size + event.readableBytes > Self.transactionBytesMax
        if !isTruncated { open?.writeImmutableBuffer(event) }
        let isLast =
            isStandalone
            ? header.type.endsStandaloneGroup
            : header.type == .xid || header.type == .xaPrepare
                || (header.type == .query && QueryEvent.isCommitOrRollback(event.readableBytesView))
        if isLast, let complete = open.take() { transactions.append(complete) }
    }
}
