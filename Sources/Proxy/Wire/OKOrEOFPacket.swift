import MariaDBWire
import NIOCore

struct OKOrEOFPacket: Equatable {
    var flags: ServerStatusFlags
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
            self.flags = ServerStatusFlags(rawValue: UInt16(flags))
            isOK = false
            return
        }
        guard let affected = reader.lengthEncoded(), let insertID = reader.lengthEncoded() else { return nil }
        flagsAt = reader.position
        guard let flags = reader.integer(bytes: 2), let warnings = reader.integer(bytes: 2)
        else { return nil }
        affectedRows = affected
        lastInsertID = insertID
        self.flags = ServerStatusFlags(rawValue: UInt16(flags))
        self.warnings = UInt16(warnings)
        guard reader.left > 0 else { return }
        messageStart = reader.position
        guard self.flags.contains(.sessionStateChanged), reader.lengthEncodedRange() != nil else { return }
        changes = reader.lengthEncodedRange()
    }
}

extension OKOrEOFPacket {
    /// Whether the statement may have changed rows. Many drivers ask for the number of rows that an UPDATE has matched,
    /// and only its message says that none of them changed.
    func hasChangedRows(_ payload: UnsafeRawBufferPointer) -> Bool {
        guard affectedRows > 0, let messageStart else { return affectedRows > 0 }
        var reader = ByteReader(UnsafeRawBufferPointer(rebasing: payload[messageStart...]))
        guard let message = reader.lengthEncodedText() else { return true }
        // With CLIENT_FOUND_ROWS, an upsert counts an unchanged row as one affected row and one duplicate.
        return !message.hasPrefix("Rows matched: \(affectedRows)  Changed: 0 ")
            && !message.hasPrefix("Records: \(affectedRows)  Duplicates: \(affectedRows) ")
    }
}

/// One entry of an OK packet's session state (`session_track_…`).
enum SessionTrackEntry: Equatable {
    case systemVariable(name: String, value: String)
    case schema(String)
    /// The session changed in a way that no other entry describes, such as a user variable or a temporary table.
    case state
    /// An entry that the proxy skips: transaction characteristics, transaction state or MySQL's GTIDs.
    case other(type: UInt8)

    /// Calls `body` with each session state entry and its byte range, in order. Stops at a malformed entry.
    static func read(_ bytes: UnsafeRawBufferPointer, _ body: (SessionTrackEntry, Range<Int>) -> Void) {
        var reader = ByteReader(bytes)
        while reader.left > 0 {
            let start = reader.position
            guard let type = reader.byte(), let range = reader.lengthEncodedRange() else { return }
            let whole = start..<reader.position
            var entry = ByteReader(UnsafeRawBufferPointer(rebasing: bytes[range]))
            switch type {
            case 0:
                // One entry may hold several name-value pairs.
                while entry.left > 0 {
                    guard let name = entry.lengthEncodedText(), let value = entry.lengthEncodedText() else { break }
                    body(.systemVariable(name: name, value: value), whole)
                }
            case 1: if let name = entry.lengthEncodedText() { body(.schema(name), whole) }
            case 2: body(.state, whole)
            default: body(.other(type: type), whole)
            }
        }
    }
}

/// The client's own `session_track_…` settings. The proxy tracks everything, and filters the reports down to these.
struct ClientSessionTrackSettings: Equatable {
    /// The tracked system variables, in lower case; nil for all (`*`).
    var variables: Set<String>? = Self.defaults
    var schema = true
    var state = false
    var transaction = false
    /// Whether the client set CLIENT_SESSION_TRACK. Without it, no changes are forwarded.
    var isEnabled: Bool

    static let defaults: Set<String> = [
        "autocommit", "character_set_client", "character_set_connection", "character_set_results", "time_zone",
    ]

    /// Parses the client's tracking settings from the result of ``BackendSetupStatement/Purpose/readTracking``.
    mutating func read(_ text: String) {
        let marks = text.utf8.prefix(3).map { $0 == UInt8(ascii: "1") }
        guard marks.count == 3 else { return }
        (schema, state, transaction) = (marks[0], marks[1], marks[2])
        let list = text.dropFirst(3)
        variables = list == "*" ? nil : Set(list.split(separator: ",").map { $0.lowercased().filter { $0 != " " } })
    }

    /// Rewrites an OK packet's payload to keep only the session state entries that the client tracks.
    func filtered(_ payload: UnsafeRawBufferPointer, _ status: OKOrEOFPacket) -> ByteBuffer {
        guard let changes = status.changes, let messageStart = status.messageStart else {
            return ByteBuffer(bytes: payload)
        }
        var kept = ByteBuffer()
        if isEnabled {
            SessionTrackEntry.read(UnsafeRawBufferPointer(rebasing: payload[changes])) { change, range in
                let entry = payload[(changes.lowerBound + range.lowerBound)..<(changes.lowerBound + range.upperBound)]
                let isWanted =
                    switch change {
                    case .systemVariable(let name, _): variables?.contains(name) ?? true
                    case .schema: schema
                    case .state: state
                    case .other: transaction
                    }
                if isWanted { kept.writeBytes(entry) }
            }
        }
        var packet = ByteBuffer()
        var head = ByteReader(UnsafeRawBufferPointer(rebasing: payload[messageStart...]))
        let message = head.lengthEncodedRange().map {
            payload[(messageStart + $0.lowerBound)..<(messageStart + $0.upperBound)]
        }
        var flags = status.flags
        if kept.readableBytes == 0 { flags.remove(.sessionStateChanged) }
        packet.writeInteger(payload[0])
        packet.writeLengthEncodedInteger(status.affectedRows)
        packet.writeLengthEncodedInteger(status.lastInsertID)
        packet.writeInteger(flags.rawValue, endianness: .little)
        packet.writeInteger(status.warnings, endianness: .little)
        if (message?.isEmpty ?? true), kept.readableBytes == 0 { return packet }
        packet.writeLengthEncodedInteger(UInt64(message?.count ?? 0))
        if let message { packet.writeBytes(message) }
        if kept.readableBytes > 0 {
            packet.writeLengthEncodedInteger(UInt64(kept.readableBytes))
            packet.writeBuffer(&kept)
        }
        return packet
    }
}
