import MariaDBWire
import NIOCore

/// A parsed OK or EOF packet.
struct StatusPacket: Equatable {
    var flags: ServerStatus
    /// The offset of the status flags in the payload.
    var flagsAt = 3
    var warnings: UInt16 = 0
    var affectedRows: UInt64 = 0
    var lastInsertID: UInt64 = 0
    /// False for the short EOF packet, which has no room for session state.
    var isOK = true
    /// Whether the packet terminates a result set.
    var endsRows = false
    /// Where the length-encoded message begins, relative to the payload; nil when there is none.
    var messageStart: Int?
    /// The session state changes, relative to the payload, without their length; nil when there are none.
    var changes: Range<Int>?

    /// Parses a payload, starting at its 0x00 or 0xFE byte. Nil if it is neither an OK nor an EOF packet.
    init?(_ payload: UnsafeRawBufferPointer) {
        var reader = ByteReader(payload)
        guard let first = reader.byte(), first == 0x00 || first == 0xFE else { return nil }
        endsRows = first == 0xFE
        if first == 0xFE, payload.count < 7 {
            guard let warnings = reader.integer(bytes: 2), let flags = reader.integer(bytes: 2) else { return nil }
            self.warnings = UInt16(warnings)
            self.flags = ServerStatus(rawValue: UInt16(flags))
            isOK = false
            return
        }
        guard let affected = reader.lengthEncoded(), let insertID = reader.lengthEncoded() else { return nil }
        flagsAt = reader.position
        guard let flags = reader.integer(bytes: 2), let warnings = reader.integer(bytes: 2)
        else { return nil }
        affectedRows = affected
        lastInsertID = insertID
        self.flags = ServerStatus(rawValue: UInt16(flags))
        self.warnings = UInt16(warnings)
        guard reader.left > 0 else { return }
        messageStart = reader.position
        guard self.flags.contains(.sessionStateChanged), reader.lengthEncodedRange() != nil else { return }
        changes = reader.lengthEncodedRange()
    }
}

extension StatusPacket {
    /// Whether the statement may have changed rows. Many drivers ask for the number of rows that an UPDATE has matched, and only its
    /// message says that none of them changed.
    func hasChangedRows(_ payload: UnsafeRawBufferPointer) -> Bool {
        guard affectedRows > 0, let messageStart else { return affectedRows > 0 }
        var reader = ByteReader(UnsafeRawBufferPointer(rebasing: payload[messageStart...]))
        guard let message = reader.lengthEncodedText() else { return true }
        // With CLIENT_FOUND_ROWS, an upsert counts an unchanged row as one affected row and one duplicate.
        return !message.hasPrefix("Rows matched: \(affectedRows)  Changed: 0 ")
            && !message.hasPrefix("Records: \(affectedRows)  Duplicates: \(affectedRows) ")
    }
}
