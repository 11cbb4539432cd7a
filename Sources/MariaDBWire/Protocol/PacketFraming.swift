import MariaDBClient
import NIOCore

/// The MySQL packet layer: a 3-byte little-endian length, a sequence number, and the payload. A payload of
/// ``payloadBytesMax`` bytes or more continues in further packets; one that ends exactly at the limit is closed by an
/// empty packet. (MariaDB knowledge base, "0 - Packet".)
package enum PacketFraming {
    @inlinable package static var headerBytes: Int { 4 }
    @inlinable package static var payloadBytesMax: Int { 0xFF_FFFF }
}

/// A protocol message that is sent as one packet.
package protocol PacketEncodable {
    func write(to buffer: inout ByteBuffer)
}

extension PacketEncodable {
    package var payload: ByteBuffer {
        var payload = ByteBuffer()
        write(to: &payload)
        return payload
    }
}

extension ByteBuffer {
    /// The payload of a command: its command byte, then `body`.
    package static func command(_ command: UInt8, _ body: ByteBuffer) -> ByteBuffer {
        var payload = ByteBuffer(integer: command)
        payload.writeImmutableBuffer(body)
        return payload
    }

    /// The payload of a COM_QUERY.
    package static func query(_ sql: SQL) -> ByteBuffer {
        command(MySQLCommandCode.query, ByteBuffer(string: sql.text))
    }

    /// The first byte of a payload, which identifies the command or the kind of response.
    package var firstByte: UInt8? { getInteger(at: readerIndex) }

    /// This payload with its packet header.
    package func framed(sequence: UInt8 = 0) -> ByteBuffer {
        var packet = ByteBuffer()
        packet.writePacket(self, sequence: sequence)
        return packet
    }

    /// Writes `payload` as one logical packet whose first frame has the number `sequence`; returns the number that
    /// follows its last frame.
    @discardableResult
    package mutating func writePacket(_ payload: ByteBuffer, sequence: UInt8) -> UInt8 {
        var rest = payload
        var sequence = sequence
        while true {
            let count = min(rest.readableBytes, PacketFraming.payloadBytesMax)
            writePacketHeader(payloadBytes: count, sequence: sequence)
            sequence &+= 1
            if let part = rest.readSlice(length: count) { writeImmutableBuffer(part) }
            if count < PacketFraming.payloadBytesMax { return sequence }
        }
    }

    package mutating func writePacketHeader(payloadBytes: Int, sequence: UInt8) {
        writeInteger(UInt32(payloadBytes) | UInt32(sequence) << 24, endianness: .little)
    }
}

/// One logical packet, its continuation frames joined.
package struct MySQLPacket: Equatable {
    /// The sequence number of the packet's last frame. The response carries the next number.
    package var sequence: UInt8
    package var payload: ByteBuffer
}

/// Joins frames into logical packets for the phases in which packets are small (handshake, commands, answers).
/// The binlog stream has its own, streaming reader.
package struct MySQLPacketDecoder {
    /// A packet that announces more than this is refused before a byte of it is kept.
    package let payloadBytesMax: Int
    private var joined: ByteBuffer?

    package init(payloadBytesMax: Int) { self.payloadBytesMax = payloadBytesMax }

    /// The next whole packet of `buffer`, nil when more bytes are needed; what was used is consumed.
    package mutating func next(from buffer: inout ByteBuffer) throws(MySQLProtocolError) -> MySQLPacket? {
        while let header = buffer.getInteger(at: buffer.readerIndex, endianness: .little, as: UInt32.self) {
            let count = Int(header & 0xFF_FFFF)
            guard count + (joined?.readableBytes ?? 0) <= payloadBytesMax else {
                throw MySQLProtocolError.packetTooLarge(bytes: count, max: payloadBytesMax)
            }
            guard buffer.readableBytes >= PacketFraming.headerBytes + count else { return nil }
            buffer.moveReaderIndex(forwardBy: PacketFraming.headerBytes)
            guard var part = buffer.readSlice(length: count) else { return nil }
            if joined == nil, count < PacketFraming.payloadBytesMax {
                return MySQLPacket(sequence: UInt8(header >> 24), payload: part)
            }
            joined.setOrWriteBuffer(&part)
            if count < PacketFraming.payloadBytesMax {
                defer { joined = nil }
                return MySQLPacket(sequence: UInt8(header >> 24), payload: joined ?? ByteBuffer())
            }
        }
        return nil
    }
}

/// A protocol violation by a peer. Public errors, such as ``BinlogClientError``, carry only its text.
package enum MySQLProtocolError: Error, Equatable, CustomStringConvertible {
    /// A packet announces more bytes than this phase allows.
    case packetTooLarge(bytes: Int, max: Int)
    /// A packet ends before the field, or the field has no valid value.
    case malformed(String)
    /// A packet that is not valid in this protocol phase.
    case unexpected(String)

    package var description: String {
        switch self {
        case .packetTooLarge(let bytes, let max): "a packet announces \(bytes) bytes, \(max) are allowed here"
        case .malformed(let what): "malformed \(what)"
        case .unexpected(let what): "unexpected \(what)"
        }
    }
}
