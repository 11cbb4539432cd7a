import NIOCore

/// Why binlog events cannot be decoded.
public struct BinlogDecodingError: Error, Hashable, CustomStringConvertible {
    public let description: String

    public init(_ description: String) { self.description = description }
}

/// Splits a stream of binlog events into transactions. The stream may arrive in pieces of any size.
///
/// Only events that describe the file are dropped. An incomplete transaction, or an event outside any transaction, is
/// returned too, and ``LoggedTransaction`` reports it.
public struct TransactionSplitter: Sendable {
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
        defer { self = TransactionSplitter() }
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
