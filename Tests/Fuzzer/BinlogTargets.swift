import CChecksum
import ClusterCore
import Foundation
import NIOCore
import Replication

@testable import MariaDBWire
@testable import ReplicatedLog

/// The events of one transaction, through everything that reads them.
enum BinlogTarget: FuzzTarget {
    static func seeds(transactions: [ByteBuffer]) -> [ByteBuffer] { transactions }

    static func transactions(inFile path: String) throws -> [ByteBuffer] {
        var splitter = BinlogTransactionSplitter()
        return try splitter.append(ByteBuffer(bytes: Data(contentsOf: URL(filePath: path)).dropFirst(4)))
            .filter { $0.readableBytes <= 4_096 }
    }

    static func run(_ input: ByteBuffer) {
        let events = sealed(input)
        let whole = ByteBuffer(joining: events)
        _ = DecodedBinlogTransaction(whole).changes
        var summary = ReadableTransactionSummary()
        _ = summary.lines(of: whole)
        var sequences = PartialSequenceRowRewriter()
        _ = sequences.rewrite(whole)
        _ = FollowerBinlogFilter.filter(whole, without: [TableName(schema: "shop", name: "t")])
        _ = FollowerBinlogFilter.noOp(replacing: whole)
        _ = BinlogDDLStatement(whole)
        var splitter = BinlogTransactionSplitter()
        _ = try? splitter.append(input)

        var dump = BinlogDumpDecoder(semiSync: false, fragmentBytesMax: 1_024, allocator: ByteBufferAllocator())
        let packets = events.map { event in
            ByteBuffer(joining: [
                ByteBuffer(integer: UInt32(event.readableBytes + 1), endianness: .little), ByteBuffer(bytes: [0]),
                event,
            ])
        }
        for read in ByteBuffer(joining: packets).reads + [input] {
            guard (try? dump.receive(read)) != nil else { break }
            _ = dump.take(now: .uptimeNanoseconds(0))
        }

        // Whatever a link's encodings accept must arrive unchanged.
        guard let batch = try? LogBatchTarget.batch(of: [whole], codec: .none) else { return }
        for bytes in (try? LogBatchTarget.wireForms(of: batch)) ?? [] {
            precondition(LogBatchTarget.decode(bytes).map(\.bytes) == [batch.bytes], "a link has changed a batch")
        }
    }

    /// Splits the input into events with correct checksums, so that mutations reach the code behind those.
    private static func sealed(_ input: ByteBuffer) -> [ByteBuffer] {
        var (rest, events) = (input, [ByteBuffer]())
        while let header = BinlogEventHeader(rest, at: rest.readerIndex), header.length >= BinlogEvent.bytesMin,
            var event = rest.readSlice(length: Int(header.length))
        {
            var checksum = BinlogEventChecksum()
            event.withUnsafeReadableBytes { checksum.update(UnsafeRawBufferPointer(rebasing: $0.dropLast(4))) }
            event.setInteger(checksum.value, at: event.writerIndex - 4, endianness: .little)
            events.append(event)
        }
        return rest.readableBytes > 0 ? events + [rest] : events
    }
}

/// A batch of the log, as on disk or in one of the two encodings of a link.
enum LogBatchTarget: FuzzTarget {
    static func seeds(transactions: [ByteBuffer]) throws -> [ByteBuffer] {
        try zip(transactions, transactions.dropFirst()).flatMap { first, second in
            let plain = try batch(of: [first, second], codec: .none)
            return try [plain.bytes, plain.recoded(.lz4).bytes] + wireForms(of: plain)
        }
    }

    static func batch(of transactions: [ByteBuffer], codec: CompressionCodec) throws -> LogBatch {
        let entries = transactions.enumerated().map { index, events in
            RaftLogEntry(
                kind: .transaction, part: nil, gtid: GTID("0-1-\(index + 1)"),
                source: SourceBinlogPosition(file: "binlog.000001", offset: UInt64(10_000 * (index + 1))), body: events)
        }
        return try LogBatch.encode(entries, first: LSN(1), term: Term(1), codec: codec)
    }

    static func wireForms(of batch: LogBatch) throws -> [ByteBuffer] {
        [
            try SingleBatchWireCodec.write(batch, BinlogCRCPositionStripper.self),
            ByteBuffer(joining: try ColumnarBatchCodec.write([batch], ColumnarBinlogEncoder())),
        ]
    }

    static func decode(_ bytes: ByteBuffer) -> [LogBatch] {
        if ColumnarBatchCodec.hasMagic(bytes) {
            return (try? ColumnarBatchCodec.read(bytes, ColumnarBinlogDecoder.self)) ?? []
        }
        var rest = bytes
        let batch =
            SingleBatchWireCodec.hasMagic(bytes)
            ? try? SingleBatchWireCodec.read(bytes, bytesMax: 16 << 20, BinlogCRCPositionStripper.self)
            : try? LogBatch(parsing: &rest, bytesMax: 16 << 20)
        return batch.map { [$0] } ?? []
    }

    static func run(_ input: ByteBuffer) {
        for batch in decode(sealed(input)) {
            _ = (batch.gtid(at: batch.last), try? batch.entries(), try? batch.membership(), try? batch.descriptor())
            _ = try? batch.recoded(.lz4)
        }
    }

    /// Corrects the checksums of the first batch header, and of the payload if the batch is as on disk.
    private static func sealed(_ input: ByteBuffer) -> ByteBuffer {
        var bytes = input
        guard let start = input.readableBytesView.firstRange(of: "WSB1".utf8)?.lowerBound,
            let length = input.getInteger(at: start + 8, endianness: .little, as: UInt32.self).map(Int.init),
            length >= 48, start + length <= input.readableBytes
        else { return input }
        func store(checksumOf range: Range<Int>, at index: Int) {
            let checksum = bytes.withUnsafeReadableBytes {
                wolfscale_crc32c(0, $0.baseAddress?.advanced(by: range.lowerBound), range.count)
            }
            bytes.setInteger(checksum, at: index, endianness: .little)
        }
        if start == 0 { store(checksumOf: length..<input.readableBytes, at: 40) }
        store(checksumOf: start..<start + length - 4, at: start + length - 4)
        return bytes
    }
}
