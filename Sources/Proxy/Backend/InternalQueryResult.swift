import MariaDBWire
import NIOCore

/// The decoded response to a statement that the proxy ran for its own purposes.
enum InternalQueryResult: Equatable {
    /// The first value of a result set; nil for NULL, for no rows, and for a plain OK.
    case value(String?)
    /// An OK packet that reports session state changes.
    case changes([SessionTrackEntry])
    /// - Parameter definitions: The prepared statement's column definition packets; empty if it has no columns.
    case prepared(statementID: UInt32, definitions: ByteBuffer)
    case error(MySQLErrorPacket)

    /// - Parameter bytes: The complete response, as delimited by a ``MySQLResponseScanner``.
    static func decode(_ bytes: ByteBuffer, shape: MySQLResponseKind, capabilities: MySQLCapabilities)
        -> InternalQueryResult
    {
        var bytes = bytes
        var decoder = MySQLPacketDecoder(payloadBytesMax: BackendConnection.internalBytesMax)
        var payloads: [ByteBuffer] = []
        do throws(MySQLProtocolError) {
            while let packet = try decoder.next(from: &bytes) { payloads.append(packet.payload) }
            if let error = payloads.first(where: { $0.firstByte == 0xFF }) {
                return .error(try MySQLErrorPacket(error))
            }
        } catch { return .error(MySQLErrorPacket(code: 2027, sqlState: "HY000", message: "\(error)")) }
        guard var head = payloads.first else { return .value(nil) }
        if shape == .prepared, let id: UInt32 = head.getInteger(at: head.readerIndex + 1, endianness: .little) {
            return .prepared(statementID: id, definitions: definitions(payloads, capabilities))
        }
        let changes = Self.sessionChanges(in: head)
        guard changes.isEmpty else { return .changes(changes) }
        guard let columns = head.readLengthEncodedInteger(), columns > 0, head.readableBytes <= 1 else {
            return .value(nil)
        }
        let row = 1 + Int(columns) + (capabilities.contains(.deprecateEOF) ? 0 : 1)
        return .value(row < payloads.count - 1 ? payloads[row].readLengthEncodedString() : nil)
    }

    private static func sessionChanges(in head: ByteBuffer) -> [SessionTrackEntry] {
        var changes: [SessionTrackEntry] = []
        head.withUnsafeReadableBytes { payload in
            guard payload.first == 0x00, let range = OKOrEOFPacket(payload)?.changes else { return }
            SessionTrackEntry.read(UnsafeRawBufferPointer(rebasing: payload[range])) { change, _ in
                changes.append(change)
            }
        }
        return changes
    }

    /// Extracts the column definitions from a COM_STMT_PREPARE response. They follow the parameter definitions; each
    /// list ends with an EOF packet unless CLIENT_DEPRECATE_EOF is set.
    private static func definitions(_ payloads: [ByteBuffer], _ capabilities: MySQLCapabilities) -> ByteBuffer {
        var packets = ByteBuffer()
        let head = payloads[0]
        guard
            let columns = head.getInteger(at: head.readerIndex + 5, endianness: .little, as: UInt16.self),
            let parameters = head.getInteger(at: head.readerIndex + 7, endianness: .little, as: UInt16.self)
        else { return packets }
        let hasEOF = parameters > 0 && !capabilities.contains(.deprecateEOF)
        let rest = payloads.dropFirst(1 + Int(parameters) + (hasEOF ? 1 : 0))
        for payload in rest.prefix(Int(columns)) { packets.writePacket(payload, sequence: 0) }
        return packets
    }
}
