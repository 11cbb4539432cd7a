import MariaDBWire
import NIOCore

enum MySQLResponseKind: Equatable, Sendable {
    /// OK, ERR, a request for a local file, or result sets with rows in text or binary form.
    case results
    /// The answer to COM_STMT_PREPARE.
    case prepared
    /// Rows of an open cursor.
    case rows
    /// Column definitions up to an EOF.
    case fields
    /// Exactly one packet of any kind.
    case onePacket
}

/// Finds the end of a server's response and the session status in it. It inspects only headers and first bytes, so rows
/// of any number and size pass unparsed. (MariaDB knowledge base, "Client/Server Protocol".)
///
/// Pure: bytes in, events out. Malformed input yields ``Event/broken(_:)``, never a trap.
struct MySQLResponseScanner {
    enum Event: Equatable {
        /// An OK packet, or the EOF packet that closes rows or columns; the range is its payload's.
        case status(OKOrEOFPacket, payload: Range<Int>, isLast: Bool)
        case error(payload: Range<Int>)
        /// The start of a result set whose column definitions are omitted, because the server assumes that the client
        /// has cached them. Only reported with ``MySQLResponseScanner/reportsOmittedColumns``.
        case withoutDefinitions(payload: Range<Int>)
        case prepared(statementID: UInt32, payload: Range<Int>, isLast: Bool)
        /// LOAD DATA LOCAL: the server wants the file; its OK or ERR follows.
        case wantsFile(payload: Range<Int>)
        /// The response ended without a status packet to report.
        case done
        case broken(String)
    }

    private enum Phase: Equatable {
        case head
        case columns(left: UInt64, hasRows: Bool)
        case columnsEnd(hasRows: Bool)
        case rows
        case preparedHead
        case parameters(left: Int, columns: Int)
        case parametersEnd(columns: Int)
        case fields
        case one
        case ended
    }

    /// An OK, EOF or ERR packet that declares a larger size is malformed.
    static let statusBytesMax = 16 << 20

    private let deprecatesEOF: Bool
    private let cachesMetadata: Bool
    private var phase: Phase
    /// The bytes of the current packet that remain to be skipped.
    private var skip = 0
    /// Whether the next packet continues the one before (its length was the maximum).
    private var continues = false
    private let digestsColumns: Bool
    private var digest = ColumnDefinitionsDigest()
    /// Whether the current packet is a column definition that goes into the digest.
    private var isDigested = false
    /// The digest of the latest column definitions; nil if there were none, or no digest was requested.
    private(set) var columns: ColumnDefinitionsDigest?
    var reportsOmittedColumns = false

    /// - Parameter digestsColumns: Whether to hash the column definitions into ``columns``.
    init(_ shape: MySQLResponseKind, capabilities: MySQLCapabilities, digestsColumns: Bool = false) {
        self.digestsColumns = digestsColumns
        deprecatesEOF = capabilities.contains(.deprecateEOF)
        cachesMetadata = capabilities.contains(.cachedMetadata)
        phase =
            switch shape {
            case .results: .head
            case .prepared: .preparedHead
            case .rows: .rows
            case .fields: .fields
            case .onePacket: .one
            }
    }

    var isEnded: Bool { phase == .ended && skip == 0 }

    /// Parses from `start` until the next event or the end of the input.
    ///
    /// - Returns: The offset up to which bytes were parsed; for an event with a payload, the payload's end. Pass the
    ///   remaining bytes again, together with new input.
    mutating func scan(_ bytes: UnsafeRawBufferPointer, from start: Int) -> (end: Int, event: Event?) {
        var position = start
        while !isEnded {
            if skip > 0 {
                let step = min(skip, bytes.count - position)
                if isDigested { digest.add(UnsafeRawBufferPointer(rebasing: bytes[position..<(position + step)])) }
                skip -= step
                position += step
                if skip > 0 { return (position, nil) }
                if isDigested { columns = digest }
                // With CLIENT_DEPRECATE_EOF, a prepare response ends with its last definition.
                if phase == .ended { return (position, .done) }
                continue
            }
            guard bytes.count - position >= PacketFraming.headerBytes else { return (position, nil) }
            let count = Int(bytes[position]) | Int(bytes[position + 1]) << 8 | Int(bytes[position + 2]) << 16
            let payload = position + PacketFraming.headerBytes
            let willContinue = count == PacketFraming.payloadBytesMax
            if continues {
                skip = count
                continues = willContinue
                position = payload
                continue
            }
            guard count > 0 else {
                // An empty packet is only valid after a packet of maximum length.
                return (position, .broken("an empty packet"))
            }
            guard bytes.count > payload else { return (position, nil) }
            if isBulk(first: bytes[payload], count: count) {
                skip = count
                continues = willContinue
                position = payload
                isDigested = digestsColumns && isColumn
                passed()
                continue
            }
            guard count < Self.statusBytesMax - 1 else {
                return (position, .broken("a status packet of \(count) bytes"))
            }
            guard bytes.count - payload >= count else { return (position, nil) }
            let end = payload + count
            let event = read(UnsafeRawBufferPointer(rebasing: bytes[payload..<end]), payload..<end)
            position = end
            if let event { return (end, event) }
        }
        return (position, nil)
    }

    /// Whether the packet can be skipped without parsing: a row, or a column or parameter definition.
    private func isBulk(first: UInt8, count: Int) -> Bool {
        switch phase {
        case .rows:
            if first == 0xFF { return false }
            // A row may begin with FE too: a value of 16 MB or more, whose packet is then of full size.
            return !(first == 0xFE && (deprecatesEOF ? count < PacketFraming.payloadBytesMax : count < 9))
        case .columns, .parameters: return first != 0xFF
        case .fields: return first != 0xFF && !(first == 0xFE && count < PacketFraming.payloadBytesMax)
        case .head, .columnsEnd, .preparedHead, .parametersEnd, .one, .ended: return false
        }
    }

    private var isColumn: Bool {
        if case .columns = phase { true } else { false }
    }

    /// Advances the phase past a row or definition packet that is skipped unparsed.
    private mutating func passed() {
        switch phase {
        case .columns(let left, let hasRows):
            if left > 1 {
                phase = .columns(left: left - 1, hasRows: hasRows)
            } else if deprecatesEOF {
                phase = hasRows ? .rows : .ended
            } else {
                phase = .columnsEnd(hasRows: hasRows)
            }
        case .parameters(let left, let columns):
            if left > 1 {
                phase = .parameters(left: left - 1, columns: columns)
            } else if deprecatesEOF {
                phase = columns > 0 ? .columns(left: UInt64(columns), hasRows: false) : .ended
            } else {
                phase = .parametersEnd(columns: columns)
            }
        case .head, .columnsEnd, .rows, .preparedHead, .parametersEnd, .fields, .one, .ended: break
        }
    }

    private mutating func read(_ payload: UnsafeRawBufferPointer, _ range: Range<Int>) -> Event? {
        let first = payload[0]
        if phase == .one {
            phase = .ended
            if first == 0xFF { return .error(payload: range) }
            if first == 0x00 || first == 0xFE, let status = OKOrEOFPacket(payload) {
                return .status(status, payload: range, isLast: true)
            }
            return .done
        }
        if first == 0xFF {
            // 0xFFFF is a progress report before the real answer.
            if payload.count >= 3, payload[1] == 0xFF, payload[2] == 0xFF { return nil }
            phase = .ended
            return .error(payload: range)
        }
        switch phase {
        case .head: return head(payload, range)
        case .columnsEnd(let hasRows): return columnsEnd(payload, range, hasRows: hasRows)
        case .rows: return finish(payload, range)
        case .preparedHead: return preparedHead(payload, range)
        case .parametersEnd(let columns):
            phase = columns > 0 ? .columns(left: UInt64(columns), hasRows: false) : .ended
            return phase == .ended ? .done : nil
        case .fields:
            phase = .ended
            return .done
        case .columns, .parameters, .one, .ended: return .broken("a packet out of place")
        }
    }

    private mutating func head(_ payload: UnsafeRawBufferPointer, _ range: Range<Int>) -> Event? {
        switch payload[0] {
        case 0x00, 0xFE: return finish(payload, range)
        case 0xFB: return .wantsFile(payload: range)
        default:
            var reader = ByteReader(payload)
            // A SELECT without a table can have more than 65,535 columns.
            guard let count = reader.lengthEncoded(), count > 0 else {
                return .broken("an invalid column count")
            }
            // With cached metadata a byte says whether the definitions follow.
            guard cachesMetadata, reader.byte() == 0 else {
                digest = ColumnDefinitionsDigest()
                phase = .columns(left: count, hasRows: true)
                return nil
            }
            phase = deprecatesEOF ? .rows : .columnsEnd(hasRows: true)
            return reportsOmittedColumns ? .withoutDefinitions(payload: range) : nil
        }
    }

    private mutating func columnsEnd(
        _ payload: UnsafeRawBufferPointer, _ range: Range<Int>, hasRows: Bool
    ) -> Event? {
        guard let status = OKOrEOFPacket(payload) else { return .broken("an invalid EOF packet after the columns") }
        // With a cursor, the rows are fetched later. Loops in a stored procedure also set the cursor flag, but more
        // results follow there.
        let isLast = !hasRows || (status.flags.contains(.cursorExists) && !status.flags.contains(.moreResults))
        phase = isLast ? .ended : .rows
        return isLast ? .status(status, payload: range, isLast: true) : nil
    }

    private mutating func finish(_ payload: UnsafeRawBufferPointer, _ range: Range<Int>) -> Event? {
        guard let status = OKOrEOFPacket(payload) else { return .broken("an invalid OK packet") }
        let isLast = !status.flags.contains(.moreResults)
        phase = isLast ? .ended : .head
        return .status(status, payload: range, isLast: isLast)
    }

    private mutating func preparedHead(_ payload: UnsafeRawBufferPointer, _ range: Range<Int>) -> Event? {
        var reader = ByteReader(payload)
        guard reader.byte() == 0, let id = reader.integer(bytes: 4), let columns = reader.integer(bytes: 2),
            let parameters = reader.integer(bytes: 2)
        else { return .broken("an invalid COM_STMT_PREPARE response") }
        if parameters > 0 {
            phase = .parameters(left: Int(parameters), columns: Int(columns))
        } else {
            phase = columns > 0 ? .columns(left: columns, hasRows: false) : .ended
        }
        return .prepared(statementID: UInt32(id), payload: range, isLast: phase == .ended)
    }
}

/// A fingerprint of column definitions: the 64-bit FNV-1a hash of their packets' payloads, computed incrementally.
/// (draft-eastlake-fnv, "The FNV Non-Cryptographic Hash Algorithm".)
struct ColumnDefinitionsDigest: Equatable {
    private var value: UInt64 = 0xCBF2_9CE4_8422_2325

    init() {}

    /// - Parameter packets: Complete column definition packets, with headers.
    init(packets: ByteBuffer) {
        var rest = packets
        while let header = rest.readInteger(endianness: .little, as: UInt32.self),
            let payload = rest.readSlice(length: Int(header & 0xFF_FFFF))
        {
            payload.withUnsafeReadableBytes { add($0) }
        }
    }

    mutating func add(_ bytes: UnsafeRawBufferPointer) {
        for byte in bytes { value = (value ^ UInt64(byte)) &* 0x100_0000_01B3 }
    }
}
