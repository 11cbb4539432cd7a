import NIOCore

/// The server's greeting (protocol 10).
package struct HandshakeV10: Equatable, Sendable, PacketEncodable {
    package var serverVersion: String
    package var connectionID: UInt32
    /// The authentication challenge: 20 bytes, none of them NUL.
    package var salt: [UInt8]
    package var capabilities: MySQLCapabilities
    package var characterSet: UInt8 = 45
    package var status: UInt16 = 2
    package var plugin: String

    package static let saltBytes = 20

    package init(
        serverVersion: String, connectionID: UInt32, salt: [UInt8], capabilities: MySQLCapabilities, plugin: String
    ) {
        self.serverVersion = serverVersion
        self.connectionID = connectionID
        self.salt = salt
        self.capabilities = capabilities
        self.plugin = plugin
    }

    package init(_ payload: ByteBuffer) throws(MySQLProtocolError) {
        var bytes = payload
        guard bytes.readInteger(as: UInt8.self) == 10, let version = bytes.readNullTerminatedSlice(),
            let connectionID = bytes.readInteger(endianness: .little, as: UInt32.self),
            let first = bytes.readBytes(length: 8), bytes.readInteger(as: UInt8.self) != nil,
            let low = bytes.readInteger(endianness: .little, as: UInt16.self),
            let characterSet = bytes.readInteger(as: UInt8.self),
            let status = bytes.readInteger(endianness: .little, as: UInt16.self),
            let high = bytes.readInteger(endianness: .little, as: UInt16.self),
            let saltCount = bytes.readInteger(as: UInt8.self), bytes.readSlice(length: 6) != nil,
            let extended = bytes.readInteger(endianness: .little, as: UInt32.self),
            let second = bytes.readBytes(length: max(13, Int(saltCount) - 8)), saltCount <= 8 + second.count
        else { throw MySQLProtocolError.malformed("greeting") }
        serverVersion = String(buffer: version)
        self.connectionID = connectionID
        salt = Array((first + second).prefix(Self.saltBytes))
        capabilities = MySQLCapabilities(basic: UInt32(low) | UInt32(high) << 16, extended: extended)
        self.characterSet = characterSet
        self.status = status
        plugin = bytes.readNullTerminatedSlice().map { String(buffer: $0) } ?? NativePassword.plugin
    }

    package func write(to buffer: inout ByteBuffer) {
        buffer.writeInteger(UInt8(10))
        buffer.writeNullTerminatedString(serverVersion)
        buffer.writeInteger(connectionID, endianness: .little)
        buffer.writeBytes(salt.prefix(8))
        buffer.writeInteger(UInt8(0))
        buffer.writeInteger(UInt16(truncatingIfNeeded: capabilities.rawValue), endianness: .little)
        buffer.writeInteger(characterSet)
        buffer.writeInteger(status, endianness: .little)
        buffer.writeInteger(UInt16(truncatingIfNeeded: capabilities.rawValue >> 16), endianness: .little)
        buffer.writeInteger(UInt8(salt.count + 1))
        buffer.writeRepeatingByte(0, count: 6)
        buffer.writeInteger(capabilities.extended, endianness: .little)
        buffer.writeBytes(salt.dropFirst(8))
        buffer.writeInteger(UInt8(0))
        buffer.writeNullTerminatedString(plugin)
    }
}

/// The client's answer to the greeting (protocol 4.1).
package struct HandshakeResponse: Equatable, Sendable, PacketEncodable {
    package var capabilities: MySQLCapabilities
    package var packetBytesMax: UInt32 = 1 << 30
    package var characterSet: UInt8 = 45
    package var user: String
    package var authentication: [UInt8]
    package var database: String?
    package var plugin: String?
    /// The connect attributes as they were sent, their length included; nil when there are none.
    package var attributes: ByteBuffer?

    package init(capabilities: MySQLCapabilities, user: String, authentication: [UInt8], plugin: String?) {
        self.capabilities = capabilities
        self.user = user
        self.authentication = authentication
        self.plugin = plugin
    }

    package init(_ payload: ByteBuffer) throws(MySQLProtocolError) {
        var bytes = payload
        guard let raw = bytes.readInteger(endianness: .little, as: UInt32.self),
            let packetBytesMax = bytes.readInteger(endianness: .little, as: UInt32.self),
            let characterSet = bytes.readInteger(as: UInt8.self), bytes.readSlice(length: 19) != nil,
            let extended = bytes.readInteger(endianness: .little, as: UInt32.self),
            let user = bytes.readNullTerminatedSlice()
        else { throw MySQLProtocolError.malformed("handshake response") }
        capabilities = MySQLCapabilities(basic: raw, extended: extended)
        guard capabilities.contains(.protocol41) else {
            throw MySQLProtocolError.unexpected("client before protocol 4.1")
        }
        self.packetBytesMax = packetBytesMax
        self.characterSet = characterSet
        self.user = String(buffer: user)
        guard let reply = Self.readAuthentication(&bytes, capabilities) else {
            throw MySQLProtocolError.malformed("authentication data")
        }
        authentication = Array(buffer: reply)
        if capabilities.contains(.connectWithDatabase) {
            // Some clients announce a database and send none.
            if bytes.readableBytes > 0 {
                guard let name = bytes.readNullTerminatedSlice() else {
                    throw MySQLProtocolError.malformed("database name")
                }
                database = name.readableBytes > 0 ? String(buffer: name) : nil
            }
        }
        plugin =
            capabilities.contains(.pluginAuthentication)
            ? bytes.readNullTerminatedSlice().map { String(buffer: $0) } : nil
        if capabilities.contains(.connectAttributes) { attributes = Self.readAttributes(bytes) }
    }

    /// The connection attributes with their length prefix; nil if they are truncated.
    private static func readAttributes(_ rest: ByteBuffer) -> ByteBuffer? {
        var bytes = rest
        guard bytes.readLengthEncodedSlice() != nil else { return nil }
        return rest.getSlice(at: rest.readerIndex, length: bytes.readerIndex - rest.readerIndex)
    }

    private static func readAuthentication(_ bytes: inout ByteBuffer, _ capabilities: MySQLCapabilities) -> ByteBuffer?
    {
        if capabilities.contains(.lengthEncodedAuthentication) { return bytes.readLengthEncodedSlice() }
        if capabilities.contains(.secureConnection) {
            guard let count = bytes.readInteger(as: UInt8.self) else { return nil }
            return bytes.readSlice(length: Int(count))
        }
        return bytes.readNullTerminatedSlice()
    }

    /// The SSL request, which is the handshake response up to the user name.
    package var tlsRequest: ByteBuffer { ByteBuffer(payload.readableBytesView.prefix(Self.tlsRequestBytes)) }
    private static let tlsRequestBytes = 32

    package static func isTLSRequest(_ payload: ByteBuffer) -> Bool {
        let flags = payload.getInteger(at: payload.readerIndex, endianness: .little, as: UInt32.self) ?? 0
        return payload.readableBytes == tlsRequestBytes && MySQLCapabilities(rawValue: UInt64(flags)).contains(.tls)
    }

    /// The capabilities must agree with the fields: a database and attributes are written when their flags are set.
    package func write(to buffer: inout ByteBuffer) {
        buffer.writeInteger(UInt32(truncatingIfNeeded: capabilities.rawValue), endianness: .little)
        buffer.writeInteger(packetBytesMax, endianness: .little)
        buffer.writeInteger(characterSet)
        buffer.writeRepeatingByte(0, count: 19)
        buffer.writeInteger(capabilities.extended, endianness: .little)
        buffer.writeNullTerminatedString(user)
        buffer.writeLengthEncodedInteger(UInt64(authentication.count))
        buffer.writeBytes(authentication)
        if capabilities.contains(.connectWithDatabase) { buffer.writeNullTerminatedString(database ?? "") }
        if let plugin { buffer.writeNullTerminatedString(plugin) }
        if capabilities.contains(.connectAttributes), let attributes { buffer.writeImmutableBuffer(attributes) }
    }
}
