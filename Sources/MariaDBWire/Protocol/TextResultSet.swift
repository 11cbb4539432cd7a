import NIOCore

/// A small result set in the text protocol, as primary and replica exchange before a binlog dump. NULL is nil.
struct TextResultSet: Equatable {
    var columns: [String]
    var rows: [[String?]]

    /// The payloads of the result set's packets, including the EOF packets.
    var payloads: [ByteBuffer] {
        var count = ByteBuffer()
        count.writeLengthEncodedInteger(UInt64(columns.count))
        let definitions = columns.map { column in
            var packet = Self.encode(["def", "", "", "", column, ""])
            packet.writeInteger(UInt8(0x0C))
            packet.writeInteger(UInt16(45), endianness: .little)
            packet.writeInteger(UInt32(1024), endianness: .little)
            packet.writeInteger(UInt8(0xFD))  // VAR_STRING
            packet.writeInteger(UInt16(0), endianness: .little)
            packet.writeInteger(UInt8(0))
            packet.writeInteger(UInt16(0), endianness: .little)
            return packet
        }
        return [count] + definitions + [ServerReply.eof] + rows.map(Self.encode) + [ServerReply.eof]
    }

    private static func encode(_ values: [String?]) -> ByteBuffer {
        values.reduce(into: ByteBuffer()) { packet, value in
            if let value { packet.writeLengthEncodedString(value) } else { packet.writeInteger(UInt8(0xFB)) }
        }
    }
}

/// Reads the response to one COM_QUERY, packet by packet.
struct QueryAnswerReader {
    enum Answer: Equatable {
        case rows(TextResultSet)
        case error(ServerError)
    }
    private enum State {
        case first
        case columns(left: Int)
        case columnsEnd
        case rows
    }
    /// Result set limits, far above what a replication handshake needs. A peer that exceeds them is refused.
    static let columnsMax = 64
    static let rowsMax = 10_000

    private var state = State.first
    private var set = TextResultSet(columns: [], rows: [])

    /// Consumes the next packet, and returns the result once it is complete. An OK packet is an empty result set.
    mutating func receive(_ payload: ByteBuffer) throws(WireError) -> Answer? {
        guard let first = payload.firstByte else { throw WireError.malformed("empty answer") }
        if first == 0xFF { return .error(try ServerError(payload)) }
        let isEOF = first == 0xFE && payload.readableBytes < 9
        switch state {
        case .first:
            if first == 0x00 { return .rows(set) }
            var bytes = payload
            guard let count = bytes.readLengthEncodedInteger(), (1...UInt64(Self.columnsMax)).contains(count) else {
                throw WireError.unexpected("answer to a query")
            }
            state = .columns(left: Int(count))
        case .columns(let left):
            set.columns.append(try Self.columnName(payload))
            state = left > 1 ? .columns(left: left - 1) : .columnsEnd
        case .columnsEnd:
            guard isEOF else { throw WireError.malformed("result set: no EOF after the columns") }
            state = .rows
        case .rows:
            if isEOF { return .rows(set) }
            guard set.rows.count < Self.rowsMax else { throw WireError.unexpected("result set of many rows") }
            set.rows.append(try row(payload))
        }
        return nil
    }

    private static func columnName(_ payload: ByteBuffer) throws(WireError) -> String {
        var bytes = payload
        for _ in 0..<4 where bytes.readLengthEncodedSlice() == nil { throw WireError.malformed("column") }
        guard let name = bytes.readLengthEncodedString() else { throw WireError.malformed("column") }
        return name
    }

    private func row(_ payload: ByteBuffer) throws(WireError) -> [String?] {
        var bytes = payload
        var values: [String?] = []
        for _ in set.columns {
            if bytes.firstByte == 0xFB {
                bytes.moveReaderIndex(forwardBy: 1)
                values.append(nil)
            } else if let value = bytes.readLengthEncodedString() {
                values.append(value)
            } else {
                throw WireError.malformed("row")
            }
        }
        return values
    }
}
