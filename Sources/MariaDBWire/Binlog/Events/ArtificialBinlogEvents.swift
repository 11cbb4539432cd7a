import NIOCore

/// Builds the events that a primary generates for each dump connection. They carry the primary's server id, because the
/// replica's id would crash a parallel replica. Their `log_pos` of 0 leaves the replica's position unchanged.
struct ArtificialBinlogEvents {
    let serverID: UInt32
    let serverVersion: String

    /// The ROTATE event that starts a stream and names its nominal binlog file.
    func rotate(file: String, position: UInt64) -> ByteBuffer {
        event(.rotate, flags: BinlogEventHeader.artificialFlag) {
            $0.writeInteger(position, endianness: .little)
            $0.writeString(file)
        }
    }

    /// The FORMAT_DESCRIPTION event. `created` is 0; otherwise the replica would assume a restart and drop its
    /// temporary tables.
    func formatDescription() -> ByteBuffer {
        event(.formatDescription, flags: 0) { body in
            body.writeInteger(UInt16(4), endianness: .little)
            let version = Array(serverVersion.utf8.prefix(49))
            body.writeBytes(version)
            body.writeRepeatingByte(0, count: 50 - version.count)
            body.writeInteger(UInt32(0), endianness: .little)
            body.writeInteger(UInt8(BinlogEventHeader.bytes))
            body.writeBytes(Self.postHeaderBytes)
            body.writeInteger(FormatDescriptionEvent.ChecksumAlgorithm.crc32.rawValue)
        }
    }

    /// An empty GTID_LIST event, which is all that a replica needs.
    func gtidList() -> ByteBuffer {
        event(.gtidList, flags: BinlogEventHeader.artificialFlag) { $0.writeInteger(UInt32(0), endianness: .little) }
    }

    /// A HEARTBEAT event. Its position must not be below the replica's; one over 32 bits goes in a sub-header
    /// (sql/sql_repl.cc, send_heartbeat_event).
    func heartbeat(file: String, position: UInt64) -> ByteBuffer {
        let short = UInt32(exactly: position)
        return event(.heartbeat, logPosition: short ?? 0, flags: 0) {
            if short == nil { $0.writeInteger(position, endianness: .little) }
            $0.writeString(file)
        }
    }

    func event(
        _ type: BinlogEventType, logPosition: UInt32 = 0, flags: UInt16, body write: (inout ByteBuffer) -> Void
    ) -> ByteBuffer {
        var body = ByteBuffer()
        write(&body)
        let header = BinlogEventHeader(type: type, serverID: serverID, logPosition: logPosition, flags: flags)
        var event = ByteBuffer()
        event.writeEvent(header, body: body)
        return event
    }

    /// The post-header length of every event type, from 1 to 172; most have none. A replica refuses types that are
    /// missing here, and overlooks those that it does not know.
    private static let postHeaderBytes: [UInt8] = {
        let some: [Int: UInt8] = [
            1: 56, 2: 13, 4: 8, 6: 18, 8: 4, 9: 4, 10: 4, 11: 4, 12: 18, 15: 229, 17: 4, 18: 26, 19: 8, 23: 8, 24: 8,
            25: 8, 26: 2, 30: 10, 31: 10, 32: 10, 39: 10, 40: 10, 41: 10, 161: 4, 162: 19, 163: 4, 165: 13, 166: 8,
            167: 8, 168: 8, 169: 10, 170: 10, 171: 10, 172: 9,
        ]
        return (1...172).map { some[$0] ?? 0 }
    }()
}

/// Builds a binary log file from transactions, in the format that mariadb-binlog reads.
public enum BinlogFileBuilder {
    private static let magic: [UInt8] = [0xFE, 0x62, 0x69, 0x6E]

    /// - Parameter transactions: The events of each transaction, with checksums.
    public static func bytes(of transactions: [ByteBuffer]) -> ByteBuffer {
        var file = ByteBuffer(bytes: magic)
        let format = ArtificialBinlogEvents(serverID: 0, serverVersion: "10.11.0-MariaDB").formatDescription()
        file.writeImmutableBuffer(format)
        for events in transactions { file.writeImmutableBuffer(events) }
        return file
    }
}
