import NIOCore

/// An ERR packet: an error as MariaDB reports it.
public struct ServerError: Error, Equatable, Sendable, CustomStringConvertible, PacketEncodable {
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
    package init(_ payload: ByteBuffer) throws(WireError) {
        var bytes = payload
        guard bytes.readInteger(as: UInt8.self) == 0xFF,
            let code = bytes.readInteger(endianness: .little, as: UInt16.self)
        else { throw WireError.malformed("ERR packet") }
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
enum ServerReply {
    static let ok = ByteBuffer(bytes: [0x00, 0x00, 0x00, 0x02, 0x00, 0x00, 0x00])
    static let eof = ByteBuffer(bytes: [0xFE, 0x00, 0x00, 0x02, 0x00])
}

/// The server asks for another authentication method: 0xFE, the plugin's name, its data.
package struct AuthenticationSwitch: Equatable, PacketEncodable {
    package var plugin: String
    package var data: [UInt8]

    package init(_ payload: ByteBuffer) throws(WireError) {
        var bytes = payload
        guard bytes.readInteger(as: UInt8.self) == 0xFE else { throw WireError.malformed("authentication switch") }
        guard let plugin = bytes.readNullTerminatedSlice() else {
            throw WireError.unexpected("request for the password format of before MySQL 4.1")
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
