import MariaDBWire
import NIOCore
import Statements

/// A statement that the client has prepared.
///
/// With cached metadata, a server leaves column definitions out of an answer when it has sent the same before. The session's other
/// server has not. So the proxy remembers which definitions the client has, and which ones each server believes it has.
struct PreparedStatement {
    /// The SQL text; nil if it is too long to keep. The statement then cannot be prepared on another connection.
    var text: ByteBuffer?
    var summary = StatementSummary.unknown
    let parameterCount: Int
    /// The column definitions that the client has.
    var columns: ColumnsDigest?
    /// The parameters' types. The client sends them once, with its first execute.
    private(set) var types: ByteBuffer?
    /// Counts the changes of ``types``.
    private(set) var typesVersion = 0
    /// The ``ConnectionRecord/number`` of the leader connection that holds COM_STMT_SEND_LONG_DATA chunks; 0 if they
    /// were lost.
    var longDataAt: UInt64?

    mutating func note(types: ByteBuffer) {
        if self.types?.readableBytesView.elementsEqual(types.readableBytesView) == true { return }
        // Copied, because a slice would keep the whole command in memory.
        self.types = ByteBuffer(bytes: types.readableBytesView)
        typesVersion += 1
    }
}

/// What one database knows of a prepared statement.
struct PreparedCopy {
    /// The statement id that this database assigned.
    let id: UInt32
    /// The ``PreparedStatement/typesVersion`` that the database has.
    var typesVersion = 0
    /// The column definitions that the database believes the client has; nil for none.
    var columns: ColumnsDigest?
    /// The column definition packets, kept if the client has not received them.
    var definitions: ByteBuffer?
}

/// Prepared statements. Each database assigns its own statement ids, and prepares a statement when it first has to
/// execute it.
extension SessionMachine {
    private static let idOffset = PacketFraming.headerBytes + 1
    /// The special statement id that means the most recently prepared statement.
    private static let lastPrepared: UInt32 = 0xFFFF_FFFF
    static let ownStatementIDs: ClosedRange<UInt32> = 0x4000_0000...0x7FFF_FFFF
    /// The per-session memory limit for prepared SQL texts. Column definitions have a separate limit of the same size.
    static let statementBytesMax = 16 << 20

    mutating func beginPrepared(_ request: consuming ClientCommand) -> Action {
        let packet = request.packet
        guard
            let given = packet.getInteger(
                at: packet.readerIndex + Self.idOffset, endianness: .little, as: UInt32.self)
        else { return finish(.error(1835, "HY000", "Malformed communication packet")) }
        let id = given == Self.lastPrepared ? lastStatementID : given
        guard let statement = statements[id] else { return unknown(given, request.command) }
        request.statement = id
        request.summary.route = .leader
        switch request.command {
        case Command.execute:
            // Run a prepared KILL as a text query, because its connection id must be translated. The response is the
            // same.
            if case .kill = statement.summary.verb, let text = statement.text {
                return begin(.command(Command.query, text).framed(), isWhole: true)
            }
            request.summary = statement.summary
            let hasCursor = packet.getInteger(at: packet.readerIndex + Self.idOffset + 4, as: UInt8.self) ?? 0 != 0
            request.wantsLeader = hasCursor || statement.longDataAt != nil
            noteTypes(id, request)
        case Command.bulkExecute:
            request.summary = statement.summary
            request.summary.isSingle = false
            request.wantsLeader = true
            noteTypes(id, request)
        case Command.fetch: request.shape = .rows
        case Command.sendLongData: request.shape = nil
        case Command.resetStatement:
            statements[id]?.longDataAt = nil
            guard leader?.statements[id] != nil else { return .finish(.ok) }
        default:
            statementBytes -= statements.removeValue(forKey: id)?.text?.readableBytes ?? 0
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
        Command.execute: "mysqld_stmt_execute", Command.bulkExecute: "mysqld_stmt_bulk_execute",
        Command.fetch: "mysqld_stmt_fetch", Command.resetStatement: "mysqld_stmt_reset",
    ]

    // MARK: Translating commands for a database

    /// Writes the database's statement id into the packet, and the parameter types if the database lacks them. Returns
    /// an action that must run first; nil when the packet can be sent.
    mutating func address(
        _ packet: inout ByteBuffer, _ id: UInt32, _ request: ClientCommand, at place: Place
    ) -> Action? {
        guard let statement = statements[id] else { return .end }
        if let number = statement.longDataAt, number != leader?.number { return loseLongData(request) }
        guard let copy = self[place]?.statements[id] else {
            guard let text = statement.text else { return finish(Self.mustBePrepared) }
            return run(SessionStep(Command.prepare, text, .prepare(id), .prepared), at: place)
        }
        guard copy.fits(statement) else {
            self[place]?.statements[id] = nil
            return .closeStatement(
                atLeader: place == .leader ? copy.id : nil, atReplica: place == .replica ? copy.id : nil)
        }
        let idAt = packet.readerIndex + Self.idOffset
        if packet.getInteger(at: idAt, endianness: .little, as: UInt32.self) != copy.id {
            packet.setInteger(copy.id, at: idAt, endianness: .little)
        }
        guard let at = TypesPlace(request.command, parameters: statement.parameterCount),
            copy.typesVersion != statement.typesVersion
        else { return nil }
        self[place]?.statements[id]?.typesVersion = statement.typesVersion
        return add(statement.types, at, to: &packet) ? nil : .end
    }

    /// The offsets of the "types follow" flag and of the parameter types in an execute packet.
    private struct TypesPlace {
        let flagAt: Int
        let flag: UInt8
        let typesAt: Int

        /// Nil for commands without parameters.
        init?(_ command: UInt8, parameters: Int) {
            switch command {
            case Command.execute:
                // The NULL bitmap follows the cursor type and the iteration count.
                (flagAt, flag) = (idOffset + 4 + 1 + 4 + (parameters + 7) / 8, 0x01)
                typesAt = flagAt + 1
            case Command.bulkExecute: (flagAt, flag, typesAt) = (idOffset + 4, 0x80, idOffset + 4 + 2)
            default: return nil
            }
        }

        func isFlagSet(in packet: ByteBuffer) -> Bool {
            (packet.getInteger(at: packet.readerIndex + flagAt, as: UInt8.self) ?? 0) & flag != 0
        }
    }

    /// Inserts the parameter types into an execute packet; without them the database would read every value as a
    /// string. Returns false if they do not fit.
    private func add(_ types: ByteBuffer?, _ place: TypesPlace, to packet: inout ByteBuffer) -> Bool {
        let (flagAt, typesAt) = (packet.readerIndex + place.flagAt, packet.readerIndex + place.typesAt)
        guard let types, !place.isFlagSet(in: packet),
            let header = packet.getInteger(at: packet.readerIndex, endianness: .little, as: UInt32.self),
            let flags = packet.getInteger(at: flagAt, as: UInt8.self),
            let values = packet.getSlice(at: typesAt, length: packet.writerIndex - typesAt)
        else { return true }
        // The header holds the whole command's length, even if only its start is buffered.
        let count = (header & 0xFF_FFFF) + UInt32(types.readableBytes)
        guard count < PacketFraming.payloadBytesMax else { return false }
        packet.setInteger(count, at: packet.readerIndex, endianness: .little)
        packet.setInteger(flags | place.flag, at: flagAt)
        packet.moveWriterIndex(to: typesAt)
        packet.writeImmutableBuffer(types)
        packet.writeImmutableBuffer(values)
        return true
    }

    private mutating func noteTypes(_ id: UInt32, _ request: ClientCommand) {
        guard let count = statements[id]?.parameterCount, count > 0,
            let place = TypesPlace(request.command, parameters: count), place.isFlagSet(in: request.packet),
            let types = request.packet.getSlice(at: request.packet.readerIndex + place.typesAt, length: count * 2)
        else { return }
        statements[id]?.note(types: types)
    }

    /// Fails a command whose COM_STMT_SEND_LONG_DATA chunks were lost with the leader.
    mutating func loseLongData(_ request: ClientCommand) -> Action {
        if let id = request.statement {
            let isExecuted = request.command == Command.execute || request.command == Command.bulkExecute
            statements[id]?.longDataAt = isExecuted ? nil : 0
        }
        let message = "The leader's database was lost with the long parameters; send them and execute again"
        return finish(.error(1615, "HY000", message))
    }

    private static let mustBePrepared = Reply.error(1615, "HY000", "Prepared statement needs to be re-prepared")

    /// Handles the response when the proxy re-prepares a statement. Returns nil if the client's command can continue.
    mutating func prepared(_ id: UInt32, _ answer: InternalAnswer, at place: Place) -> Action? {
        switch answer {
        case .value, .changes: return .end
        case .error(let error):
            // A READ ONLY transaction on the replica cannot continue on the leader.
            guard place == .replica, replica?.isInTransaction != true else { return finish(.error(error)) }
            current?.wantsLeader = true
            return nil
        case .prepared(let number, let definitions):
            guard let statement = statements[id] else { return .end }
            var copy = PreparedCopy(id: number)
            if self[place]?.capabilities.contains(.cachedMetadata) == true, definitions.readableBytes > 0 {
                copy.columns = ColumnsDigest(packets: definitions)
                let hasRoom = definitionBytes + definitions.readableBytes <= Self.statementBytesMax
                if copy.columns != statement.columns, hasRoom { copy.definitions = definitions }
            }
            self[place]?.statements[id] = copy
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
        guard let request = current, let place = request.place else { return id }
        let own = freeStatementID(like: id)
        lastStatementID = own
        var statement = PreparedStatement(parameterCount: parameters)
        if request.isWhole, let text = request.text, statementBytes + text.readableBytes <= Self.statementBytesMax {
            statement.text = ByteBuffer(bytes: text.readableBytesView)
            statement.summary = summarize(request.packet)
            statementBytes += text.readableBytes
        }
        statements[own] = statement
        self[place]?.statements[own] = PreparedCopy(id: id)
        return own
    }

    /// Chooses the client's statement id: the database's if it is free, so that packets need no rewriting; otherwise
    /// one from a range that no database reaches.
    private mutating func freeStatementID(like id: UInt32) -> UInt32 {
        if id < Self.ownStatementIDs.lowerBound, statements[id] == nil { return id }
        repeat {
            let isLast = lastOwnStatementID == Self.ownStatementIDs.upperBound
            lastOwnStatementID = isLast ? Self.ownStatementIDs.lowerBound : lastOwnStatementID + 1
        } while statements[lastOwnStatementID] != nil
        return lastOwnStatementID
    }

    /// The column definitions that the database will leave out although the client lacks them.
    var missingDefinitions: ByteBuffer? {
        guard let id = current?.statement, let place = current?.place, let copy = self[place]?.statements[id],
            copy.columns != statements[id]?.columns
        else { return nil }
        return copy.definitions
    }

    /// Records which column definitions the client received: those that the database sent, or ``missingDefinitions`` if
    /// the digest is nil.
    mutating func clientKnows(_ told: ColumnsDigest?) {
        guard let request = current, let place = request.place,
            let id = request.command == Command.prepare ? lastStatementID : request.statement, statements[id] != nil
        else { return }
        let columns = told ?? self[place]?.statements[id]?.columns
        self[place]?.statements[id]?.columns = columns
        self[place]?.statements[id]?.definitions = nil
        statements[id]?.columns = columns
    }
}

extension PreparedCopy {
    /// Whether the client has, or can be given, the column definitions that this database's results use.
    fileprivate func fits(_ statement: PreparedStatement) -> Bool {
        columns == nil || columns == statement.columns || definitions != nil
    }
}
