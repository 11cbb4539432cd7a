import MariaDBWire
import NIOCore
import Statements

/// Each database assigns its own statement ids, and prepares a statement when it first has to execute it.
extension ProxySessionMachine {
    private static let idOffset = PacketFraming.headerBytes + 1
    /// The special statement id that means the most recently prepared statement.
    private static let lastPrepared: UInt32 = 0xFFFF_FFFF
    /// The per-session memory limit for prepared SQL texts. Column definitions have a separate limit of the same size.
    static let statementBytesMax = 16 << 20

    mutating func beginPrepared(_ request: consuming InFlightClientCommand) -> Action {
        let packet = request.packet
        guard
            let given = packet.getInteger(
                at: packet.readerIndex + Self.idOffset, endianness: .little, as: UInt32.self)
        else { return finish(.error(1835, "HY000", "Malformed communication packet")) }
        let id = given == Self.lastPrepared ? statements.lastID : given
        guard let statement = statements.byID[id] else { return unknown(given, request.command) }
        request.statement = id
        request.summary.route = .leader
        switch request.command {
        case MySQLCommandCode.execute:
            // A prepared KILL runs as a text query, with the same response, so that its id can be translated.
            if case .kill = statement.summary.verb, let text = statement.text {
                return begin(.command(MySQLCommandCode.query, text).framed(), isWhole: true)
            }
            request.summary = statement.summary
            let hasCursor = packet.getInteger(at: packet.readerIndex + Self.idOffset + 4, as: UInt8.self) ?? 0 != 0
            request.wantsLeader = hasCursor || statement.longDataAt != nil
            noteTypes(id, request)
        case MySQLCommandCode.bulkExecute:
            request.summary = statement.summary
            request.summary.isSingle = false
            request.wantsLeader = true
            noteTypes(id, request)
        case MySQLCommandCode.fetch: request.shape = .rows
        case MySQLCommandCode.sendLongData: request.shape = nil
        case MySQLCommandCode.resetStatement:
            statements.byID[id]?.longDataAt = nil
            guard leader?.statements[id] != nil else { return .finish(.ok) }
        default:
            statements.remove(id)
            return .closeStatement(
                atLeader: leader?.statements.removeValue(forKey: id)?.id,
                atReplica: replica?.statements.removeValue(forKey: id)?.id)
        }
        return plan(request)
    }

    private mutating func unknown(_ id: UInt32, _ command: UInt8) -> Action {
        // COM_STMT_CLOSE and COM_STMT_SEND_LONG_DATA have no answer.
        guard let function = Self.functions[command] else { return .finish(.nothing) }
        return finish(.error(1243, "HY000", "Unknown prepared statement handler (\(id)) given to \(function)"))
    }

    private static let functions = [
        MySQLCommandCode.execute: "mysqld_stmt_execute", MySQLCommandCode.bulkExecute: "mysqld_stmt_bulk_execute",
        MySQLCommandCode.fetch: "mysqld_stmt_fetch", MySQLCommandCode.resetStatement: "mysqld_stmt_reset",
    ]

    // MARK: Translating commands for a database

    /// Writes the database's statement id into the packet, and the parameter types if the database lacks them. Returns
    /// an action that must run first; nil when the packet can be sent.
    mutating func translate(
        _ packet: inout ByteBuffer, _ id: UInt32, _ request: InFlightClientCommand, at role: BackendRole
    ) -> Action? {
        guard let statement = statements.byID[id] else { return .end }
        if let number = statement.longDataAt, number != leader?.number { return loseLongData(request) }
        guard let copy = self[role]?.statements[id] else {
            guard let text = statement.text else { return finish(Self.mustBePrepared) }
            return run(BackendSetupStatement(MySQLCommandCode.prepare, text, .prepare(id), .prepared), at: role)
        }
        guard copy.fits(statement) else {
            self[role]?.statements[id] = nil
            return .closeStatement(
                atLeader: role == .leader ? copy.id : nil, atReplica: role == .replica ? copy.id : nil)
        }
        let idAt = packet.readerIndex + Self.idOffset
        if packet.getInteger(at: idAt, endianness: .little, as: UInt32.self) != copy.id {
            packet.setInteger(copy.id, at: idAt, endianness: .little)
        }
        guard let at = ParameterTypeOffsets(request.command, parameters: statement.parameterCount),
            copy.typesVersion != statement.typesVersion
        else { return nil }
        self[role]?.statements[id]?.typesVersion = statement.typesVersion
        return add(statement.types, at, to: &packet) ? nil : .end
    }

    /// The offsets of the "types follow" flag and of the parameter types in an execute packet.
    private struct ParameterTypeOffsets {
        let flagAt: Int
        let flag: UInt8
        let typesAt: Int

        /// Nil for commands without parameters.
        init?(_ command: UInt8, parameters: Int) {
            switch command {
            case MySQLCommandCode.execute:
                // The NULL bitmap follows the cursor type and the iteration count.
                (flagAt, flag) = (idOffset + 4 + 1 + 4 + (parameters + 7) / 8, 0x01)
                typesAt = flagAt + 1
            case MySQLCommandCode.bulkExecute: (flagAt, flag, typesAt) = (idOffset + 4, 0x80, idOffset + 4 + 2)
            default: return nil
            }
        }

        func isFlagSet(in packet: ByteBuffer) -> Bool {
            (packet.getInteger(at: packet.readerIndex + flagAt, as: UInt8.self) ?? 0) & flag != 0
        }
    }

    /// Inserts the parameter types into an execute packet; without them the database would read every value as a
    /// string. Returns false if they do not fit.
    private func add(_ types: ByteBuffer?, _ offsets: ParameterTypeOffsets, to packet: inout ByteBuffer) -> Bool {
        let (flagAt, typesAt) = (packet.readerIndex + offsets.flagAt, packet.readerIndex + offsets.typesAt)
        guard let types, !offsets.isFlagSet(in: packet),
            let header = packet.getInteger(at: packet.readerIndex, endianness: .little, as: UInt32.self),
            let flags = packet.getInteger(at: flagAt, as: UInt8.self),
            let values = packet.getSlice(at: typesAt, length: packet.writerIndex - typesAt)
        else { return true }
        // The header holds the whole command's length, even if only its start is buffered.
        let count = (header & 0xFF_FFFF) + UInt32(types.readableBytes)
        guard count < PacketFraming.payloadBytesMax else { return false }
        packet.setInteger(count, at: packet.readerIndex, endianness: .little)
        packet.setInteger(flags | offsets.flag, at: flagAt)
        packet.moveWriterIndex(to: typesAt)
        packet.writeImmutableBuffer(types)
        packet.writeImmutableBuffer(values)
        return true
    }

    private mutating func noteTypes(_ id: UInt32, _ request: InFlightClientCommand) {
        guard let count = statements.byID[id]?.parameterCount, count > 0,
            let offsets = ParameterTypeOffsets(request.command, parameters: count),
            offsets.isFlagSet(in: request.packet),
            let types = request.packet.getSlice(at: request.packet.readerIndex + offsets.typesAt, length: count * 2)
        else { return }
        statements.byID[id]?.note(types: types)
    }

    /// Fails a command whose COM_STMT_SEND_LONG_DATA chunks were lost with the leader.
    mutating func loseLongData(_ request: InFlightClientCommand) -> Action {
        if let id = request.statement {
            let isExecuted =
                request.command == MySQLCommandCode.execute || request.command == MySQLCommandCode.bulkExecute
            statements.byID[id]?.longDataAt = isExecuted ? nil : 0
        }
        let message = "The leader's database was lost with the long parameters; send them and execute again"
        return finish(.error(1615, "HY000", message))
    }

    private static let mustBePrepared = Reply.error(1615, "HY000", "Prepared statement needs to be re-prepared")

    /// Handles the response when the proxy re-prepares a statement. Returns nil if the client's command can continue.
    mutating func prepared(_ id: UInt32, _ answer: InternalQueryResult, at role: BackendRole) -> Action? {
        switch answer {
        case .value, .changes: return .end
        case .error(let error):
            // A READ ONLY transaction on the replica cannot continue on the leader.
            guard role == .replica, replica?.isInTransaction != true else { return finish(.error(error)) }
            current?.wantsLeader = true
            return nil
        case .prepared(let number, let definitions):
            guard let statement = statements.byID[id] else { return .end }
            var copy = BackendPreparedStatement(id: number)
            if self[role]?.capabilities.contains(.cachedMetadata) == true, definitions.readableBytes > 0 {
                copy.columns = ColumnDefinitionsDigest(packets: definitions)
                let hasRoom = definitionBytes + definitions.readableBytes <= Self.statementBytesMax
                if copy.columns != statement.columns, hasRoom { copy.definitions = definitions }
            }
            self[role]?.statements[id] = copy
            return copy.fits(statement) ? nil : finish(Self.mustBePrepared)
        }
    }

    private var definitionBytes: Int {
        [leader, replica].reduce(0) { sum, record in
            sum + (record?.statements.values.reduce(0) { $0 + ($1.definitions?.readableBytes ?? 0) } ?? 0)
        }
    }

    /// Handles the response to the client's COM_STMT_PREPARE. Returns the statement id to give the client.
    mutating func prepared(_ id: UInt32, parameters: Int) -> UInt32 {
        guard let request = current, let role = request.role else { return id }
        let own = statements.freeID(like: id)
        statements.lastID = own
        var statement = PreparedStatement(parameterCount: parameters)
        if request.isWhole, let text = request.text, statements.textBytes + text.readableBytes <= Self.statementBytesMax
        {
            statement.text = ByteBuffer(bytes: text.readableBytesView)
            statement.summary = summarize(request.packet)
            statements.textBytes += text.readableBytes
        }
        statements.byID[own] = statement
        self[role]?.statements[own] = BackendPreparedStatement(id: id)
        return own
    }

    /// The column definitions that the database will leave out although the client lacks them.
    var missingDefinitions: ByteBuffer? {
        guard let id = current?.statement, let role = current?.role, let copy = self[role]?.statements[id],
            copy.columns != statements.byID[id]?.columns
        else { return nil }
        return copy.definitions
    }

    /// Records the column definitions that the client received: the database's, or ``missingDefinitions`` for nil.
    mutating func recordSentColumns(_ sent: ColumnDefinitionsDigest?) {
        guard let request = current, let role = request.role,
            let id = request.command == MySQLCommandCode.prepare ? statements.lastID : request.statement,
            statements.byID[id] != nil
        else { return }
        let columns = sent ?? self[role]?.statements[id]?.columns
        self[role]?.statements[id]?.columns = columns
        self[role]?.statements[id]?.definitions = nil
        statements.byID[id]?.columns = columns
    }
}
