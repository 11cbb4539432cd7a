import NIOCore

public struct MySQLErrorPacket: Error, Equatable, Sendable, CustomStringConvertible, PacketEncodable {
    /// MariaDB's errno, for example 1045.
    public let code: UInt16
    /// The five-character SQLSTATE; `HY000` if the server sent none.
    public let sqlState: String
    public let message: String

    public init(code: UInt16, sqlState: String, message: String) {
        self.code = code
        self.sqlState = sqlState
        self.message = message
    }

    public var description: String { "\(message) (\(code), \(sqlState))" }

    /// - Parameter payload: an ERR packet, from its 0xFF on.
    package init(_ payload: ByteBuffer) throws(MySQLProtocolError) {
        var bytes = payload
        guard bytes.readInteger(as: UInt8.self) == 0xFF,
            let code = bytes.readInteger(endianness: .little, as: UInt16.self)
        else { throw MySQLProtocolError.malformed("ERR packet") }
        self.code = code
        if bytes.firstByte == UInt8(ascii: "#"), bytes.readableBytes >= 6 {
            bytes.moveReaderIndex(forwardBy: 1)
            sqlState = bytes.readString(length: 5) ?? "HY000"
        } else {
            sqlState = "HY000"
        }
        message = String(buffer: bytes)
    }

    package func write(to buffer: inout ByteBuffer) {
        buffer.writeInteger(UInt8(0xFF))
        buffer.writeInteger(code, endianness: .little)
        buffer.writeString("#")
        buffer.writeString(sqlState)
        buffer.writeString(message)
    }
}

/// The payloads of minimal OK and EOF packets: no affected rows, no warnings, autocommit on.
enum CannedOKAndEOFPackets {
    static let ok = ByteBuffer(bytes: [0x00, 0x00, 0x00, 0x02, 0x00, 0x00, 0x00])
    static let eof = ByteBuffer(bytes: [0xFE, 0x00, 0x00, 0x02, 0x00])
}

/// The server asks for another authentication method: 0xFE, the plugin's name, its data.
package struct AuthenticationSwitch: Equatable, PacketEncodable {
    package var plugin: String
    package var data: [UInt8]

    package init(_ payload: ByteBuffer) throws(MySQLProtocolError) {
        var bytes = payload
        guard bytes.readInteger(as: UInt8.self) == 0xFE else {
            throw MySQLProtocolError.malformed("authentication switch")
        }
        guard let plugin = bytes.readNullTerminatedSlice() else {
            throw MySQLProtocolError.unexpected(
                "request for a pre-4.1 password: the account uses mysql_old_password instead of mysql_native_password")
        }
        self.plugin = String(buffer: plugin)
        data = Array(buffer: bytes)
        if data.last == 0 { data.removeLast() }
    }

    package init(plugin: String, data: [UInt8]) {
        self.plugin = plugin
        self.data = data
    }

    package func write(to buffer: inout ByteBuffer) {
        buffer.writeInteger(UInt8(0xFE))
        buffer.writeNullTerminatedString(plugin)
        buffer.writeBytes(data)
        buffer.writeInteger(UInt8(0))
    }
}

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
        return [count] + definitions + [CannedOKAndEOFPackets.eof] + rows.map(Self.encode) + [CannedOKAndEOFPackets.eof]
    }

    private static func encode(_ values: [String?]) -> ByteBuffer {
        values.reduce(into: ByteBuffer()) { packet, value in
            if let value { packet.writeLengthEncodedString(value) } else { packet.writeInteger(UInt8(0xFB)) }
        }
    }
}

/// Reads the response to one COM_QUERY, packet by packet.
struct QueryResponseReader {
    enum Answer: Equatable {
        case rows(TextResultSet)
        case error(MySQLErrorPacket)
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
    mutating func receive(_ payload: ByteBuffer) throws(MySQLProtocolError) -> Answer? {
        guard let first = payload.firstByte else { throw MySQLProtocolError.malformed("empty answer") }
        if first == 0xFF { return .error(try MySQLErrorPacket(payload)) }
        let isEOF = first == 0xFE && payload.readableBytes < 9
        switch state {
        case .first:
            if first == 0x00 { return .rows(set) }
            var bytes = payload
            guard let count = bytes.readLengthEncodedInteger(), (1...UInt64(Self.columnsMax)).contains(count) else {
                throw MySQLProtocolError.unexpected("answer to a query")
            }
            state = .columns(left: Int(count))
        case .columns(let left):
            set.columns.append(try Self.columnName(payload))
            state = left > 1 ? .columns(left: left - 1) : .columnsEnd
        case .columnsEnd:
            guard isEOF else { throw MySQLProtocolError.malformed("result set: no EOF after the columns") }
            state = .rows
        case .rows:
            if isEOF { return .rows(set) }
            guard set.rows.count < Self.rowsMax else { throw MySQLProtocolError.unexpected("result set of many rows") }
            set.rows.append(try row(payload))
        }
        return nil
    }

    private static func columnName(_ payload: ByteBuffer) throws(MySQLProtocolError) -> String {
        var bytes = payload
        for _ in 0..<4 where bytes.readLengthEncodedSlice() == nil { throw MySQLProtocolError.malformed("column") }
        guard let name = bytes.readLengthEncodedString() else { throw MySQLProtocolError.malformed("column") }
        return name
    }

    private func row(_ payload: ByteBuffer) throws(MySQLProtocolError) -> [String?] {
        var bytes = payload
        var values: [String?] = []
        for _ in set.columns {
            if bytes.firstByte == 0xFB {
                bytes.moveReaderIndex(forwardBy: 1)
                values.append(nil)
            } else if let value = bytes.readLengthEncodedString() {
                values.append(value)
            } else {
                throw MySQLProtocolError.malformed("row")
            }
        }
        return values
    }
}
