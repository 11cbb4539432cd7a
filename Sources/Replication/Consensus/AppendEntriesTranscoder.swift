import ClusterCore
import MariaDBWire
import NIOCore
import ReplicatedLog
import WANLink

/// Converts append messages to a form that compresses better on a link, and back.
///
/// The sender removes each batch's LZ4 layer and the derivable fields of its binlog events. A large message becomes one
/// group, with row values sorted by table and column. The receiver restores the leader's exact entries, which the batch
/// checksum verifies end to end.
package struct AppendEntriesTranscoder: LinkPayloadTranscoder {
    /// The compression with which this node stores received batches.
    let codec: CompressionCodec
    private let recent = RowLayoutCache()

    /// Columns of a few rows don't compress better than rows.
    static let groupBytesMin = 2 << 10

    package init(codec: CompressionCodec) { self.codec = codec }

    package func expand(_ parts: [ByteBuffer], bytesMax: Int, groups: Bool) throws -> [ByteBuffer] {
        try change(parts.joined()) { stored throws(WALError) in
            var batches: [LogBatch] = []
            var expandedBytes = 0
            for bytes in stored {
                var rest = bytes
                batches.append(try LogBatch(parsing: &rest, bytesMax: ReplicatedLog.batchBytesMax))
            }
            let fitting = batches.prefix {
                expandedBytes += $0.header.rawBytes
                return expandedBytes <= bytesMax
            }
            let expanded = try expand(Array(fitting), groups: groups)
            return expanded + batches.dropFirst(fitting.count).map { [$0.bytes] }
        }
    }

    private func expand(_ batches: [LogBatch], groups: Bool) throws(WALError) -> [[ByteBuffer]] {
        let rawBytes = batches.reduce(0) { $0 + $1.header.rawBytes }
        if groups, rawBytes >= Self.groupBytesMin {
            return [try ColumnarBatchCodec.write(batches, ColumnarBinlogEncoder(recent: recent))]
        }
        var expanded: [[ByteBuffer]] = []
        for batch in batches {
            expanded.append([try SingleBatchWireCodec.write(batch, BinlogCRCPositionStripper.self)])
        }
        return expanded
    }

    package func pack(_ payload: ByteBuffer) throws -> ByteBuffer {
        try change(payload) { received throws(WALError) in
            var packed: [[ByteBuffer]] = []
            for bytes in received {
                for batch in try batches(in: bytes) { packed.append([try batch.recoded(codec).bytes]) }
            }
            return packed
        }.joined()
    }

    private func batches(in bytes: ByteBuffer) throws(WALError) -> [LogBatch] {
        if ColumnarBatchCodec.hasMagic(bytes) { return try ColumnarBatchCodec.read(bytes, ColumnarBinlogDecoder.self) }
        if SingleBatchWireCodec.hasMagic(bytes) {
            return [
                try SingleBatchWireCodec.read(
                    bytes, bytesMax: ReplicatedLog.batchBytesMax, BinlogCRCPositionStripper.self)
            ]
        }
        var rest = bytes
        return [try LogBatch(parsing: &rest, bytesMax: ReplicatedLog.batchBytesMax)]
    }

    private func change(
        _ payload: ByteBuffer, _ batches: ([ByteBuffer]) throws(WALError) -> [[ByteBuffer]]
    ) throws -> [ByteBuffer] {
        let decoded = try RaftMessageCodec.decode(payload)
        guard case .append(let append) = decoded.message, !decoded.batches.isEmpty else { return [payload] }
        return RaftMessageCodec.encodeAppend(append, batches: try batches(decoded.batches))
    }
}

extension BinlogCRCPositionStripper: RecomputableFieldStripper {}
extension ColumnarBinlogEncoder: ColumnarEntrySplitter {}
extension ColumnarBinlogDecoder: ColumnarEntryJoiner {}

extension [ByteBuffer] {
    fileprivate func joined() -> ByteBuffer {
        if count == 1 { return self[0] }
        var whole = ByteBuffer()
        whole.reserveCapacity(reduce(0) { $0 + $1.readableBytes })
        for part in self { whole.writeImmutableBuffer(part) }
        return whole
    }
}
