import ClusterCore
import MariaDBWire
import NIOCore
import Statements

/// The client's command under way.
struct ClientCommand {
    let command: UInt8
    /// The whole packet, or the beginning of a large one.
    let packet: ByteBuffer
    var summary = StatementSummary(verb: .other, route: .anywhere)
    /// Nil for commands without an answer.
    var shape: ResponseShape? = .results
    /// The client's number of the prepared statement.
    var statement: UInt32?
    /// Large commands are not whole here, so they can't be sent again.
    let isWhole: Bool
    /// Replicas can't do it.
    var wantsLeader = false
    /// A replica answers for a transaction that has only read (``SessionMachine/readsAhead(_:)``).
    var isAhead = false
    /// A replica may answer without the session's last writes.
    var acceptsOldRows = false
    /// The replica did not catch up with other sessions' writes in time.
    var missesOthersWrites = false
    var hasRequestedPosition = false
    /// Where the leader was at some moment after the command began.
    var leaderPosition: GTIDPosition?
    /// It stands for `SHOW WOLFSCALE ROUTE`.
    var asksRoute = false
    var isSent = false
    /// The database that has it; nil for a KILL, which has a connection of its own.
    var place: Place?
    /// A lost leader may have done it. It looks like a read, but can write through a view: the next leader must not write.
    var isRepeated = false
    /// The client has a part of the answer.
    var isAnswered = false
    /// The status packet that is being read reports a new GTID.
    var hasGTID = false
    /// A PREPARE that succeeded with warnings.
    var hasPreparedWithWarnings = false

    /// The text of a COM_QUERY or COM_STMT_PREPARE.
    var text: ByteBuffer? {
        packet.getSlice(
            at: packet.readerIndex + PacketFraming.headerBytes + 1,
            length: packet.readableBytes - PacketFraming.headerBytes - 1)
    }

    /// It can be done twice without harm.
    var isRead: Bool {
        guard isWhole else { return false }
        return command == Command.prepare || (summary.route < .asBefore && summary.effects.isEmpty)
    }

    /// A read-only server that refuses it has done nothing.
    var isRefusedWholly: Bool {
        isWhole && summary.isSingle && summary.verb == .atomicWrite
            && summary.effects.subtracting(.endsTransaction) == .writes
    }

    /// COMMIT or ROLLBACK, without AND CHAIN and the like.
    var isPlainEnd: Bool {
        guard summary.verb == .commit || summary.verb == .rollback, summary.isSingle, command == Command.query, let text
        else { return false }
        return text.readableBytes <= "ROLLBACK;".utf8.count
    }

    /// `SET NAMES …` and `SET CHARACTER SET …`.
    var setsNames: Bool {
        guard command == Command.query, summary.verb == .set, summary.isSingle, let text else { return false }
        let words = String(buffer: text.getSlice(at: text.readerIndex, length: min(64, text.readableBytes)) ?? text)
            .uppercased().split(whereSeparator: { " \t\r\n".contains($0) })
        guard words.count > 2, words[0] == "SET" else { return false }
        return words[1] == "NAMES" || words[1] == "CHARSET" || (words[1] == "CHARACTER" && words[2].hasPrefix("SET"))
    }
}

/// From a client's packet to a command.
extension SessionMachine {
    /// Takes the client's next command: its whole packet, or the beginning of a large one.
    mutating func begin(_ packet: ByteBuffer, isWhole: Bool) -> Action {
        let command = packet.getInteger(at: packet.readerIndex + PacketFraming.headerBytes, as: UInt8.self) ?? 0
        var request = ClientCommand(command: command, packet: packet, isWhole: isWhole)
        switch command {
        case Command.query:
            request.summary = isWhole ? summarize(packet) : .unknown
            if let softer = softKill(request) { return begin(softer, isWhole: true) }
            if let query = routeQuery(for: request) {
                request = ClientCommand(command: command, packet: query, isWhole: true, asksRoute: true)
            }
        case Command.prepare:
            // Until it succeeds no statement is the last one, as in the server.
            lastStatementID = 0
            request.summary = isWhole ? summarize(packet) : .unknown
            if let softer = softKill(request) { return begin(softer, isWhole: true) }
            let route = request.summary.route
            request.summary = StatementSummary(verb: .select, route: route == .anywhere ? .leader : route)
            request.shape = .prepared
        case Command.execute, Command.bulkExecute, Command.fetch, Command.sendLongData, Command.resetStatement,
            Command.closeStatement:
            return beginPrepared(request)
        case Command.initDatabase, Command.processInfo: break
        case Command.fieldList: request.shape = .fields
        case Command.statistics: request.shape = .onePacket
        case Command.resetConnection where leader == nil && !isInTransaction && replica?.isInTransaction != true:
            reset()
            return .finish(.ok)
        case Command.setOption, Command.refresh, Command.debug, Command.resetConnection:
            request.summary.route = .leader
            request.shape = .onePacket
            if command == Command.resetConnection { request.summary.effects = .endsTransaction }
        case Command.processKill:
            let id = packet.getInteger(at: packet.readerIndex + 5, endianness: .little, as: UInt32.self) ?? 0
            var query = ByteBuffer()
            query.writePacket(ByteBuffer(bytes: [Command.query] + Array("KILL \(id)".utf8)), sequence: 0)
            return begin(query, isWhole: true)
        case Command.ping:
            // Otherwise a connection that was idle for too long is replaced unseen.
            guard hasStateElsewhere else { return .finish(.ok) }
            request.summary.route = .leader
            request.shape = .onePacket
        case Command.quit: return .end
        case Command.changeUser: return .changeUser(packet)
        default: return finish(.error(1047, "08S01", "Unknown command"))
        }
        return plan(request)
    }

    /// Whether a database holds what the session would lose with its connection. Then a ping must keep that connection alive, or show that it
    /// is gone.
    private var hasStateElsewhere: Bool {
        if isInTransaction || replica?.isInTransaction == true { return true }
        return leader.map { !$0.holds.isEmpty || $0.untold != UntoldChanges() } ?? false
    }

    /// `KILL QUERY` of a commit that waits for its quorum would give that client an OK for a write that no other host has. Drivers send it when
    /// a timeout ends. `KILL SOFT` ends everything but that wait.
    private func softKill(_ request: ClientCommand) -> ByteBuffer? {
        guard let range = request.summary.softRange, let text = request.text else { return nil }
        var payload = ByteBuffer(bytes: [request.command])
        payload.writeBytes(text.readableBytesView.prefix(range.lowerBound))
        payload.writeString(range.isEmpty ? " SOFT" : "SOFT")
        payload.writeBytes(text.readableBytesView.dropFirst(range.upperBound))
        var packet = ByteBuffer()
        packet.writePacket(payload, sequence: 0)
        return packet
    }

    mutating func plan(_ request: consuming ClientCommand) -> Action {
        // The session's other connections would keep the old account.
        if request.summary.effects.contains(.changesAccount) {
            return .finish(
                .error(
                    1235, "42000",
                    "SET SESSION AUTHORIZATION is not supported through the proxy; log in as that account"))
        }
        // The proxy's settings can stand beside other variables, or be prepared.
        if request.summary.consistency != nil || request.summary.after != nil, let error = apply(request.summary) {
            return .finish(error)
        }
        if request.summary.verb == .proxySetting { return .finish(.ok) }
        if request.isPlainEnd, endsReadsAhead() { return .finish(.ok) }
        guard case .kill(let query, let id) = request.summary.verb, request.command == Command.query else {
            current = request
            return next()
        }
        request.isSent = true
        current = request
        return .kill(query: query, id: id)
    }

    /// The number in a KILL is not the proxy's: the leader gets the statement as it is.
    mutating func passKill() -> Action {
        current?.isSent = false
        return next()
    }

    /// Applies `SET @wolfscale_… = …`. Returns an error for a value that makes no sense.
    private mutating func apply(_ summary: StatementSummary) -> Reply? {
        if let text = summary.consistency {
            guard let wanted = ReadConsistency(rawValue: text.lowercased()) else {
                return Self.refusal(
                    of: text, for: "wolfscale_consistency", "use eventual, session, causal, fresh or leader")
            }
            consistency = wanted
        }
        if let text = summary.after {
            guard let position = GTIDPosition(text), !position.isEmpty else {
                return Self.refusal(of: text, for: "wolfscale_after", "wanted: a GTID as '0-1-42'")
            }
            self.position.advance(to: position)
        }
        return nil
    }

    private static func refusal(of value: String, for variable: String, _ hint: String) -> Reply {
        .error(
            1231, "42000",
            "Variable '\(variable)' can't be set to the value of '\(value.prefix(64))'; \(hint)")
    }

    // MARK: Texts

    func summarize(_ packet: ByteBuffer) -> StatementSummary {
        let dialect = dialect
        let isAmbiguous = settings.hasAmbiguousCharacterSet(login: characterSet)
        let isInSystemSchema = settings.schema.map { StatementClassifier.isSystemSchema($0) } ?? false
        return packet.withUnsafeReadableBytes { bytes in
            let text = UnsafeRawBufferPointer(rebasing: bytes[(PacketFraming.headerBytes + 1)...])
            if isAmbiguous, text.contains(where: { $0 >= 0x80 }) { return .unknown }
            var summary = StatementClassifier.summarize(text, dialect: dialect)
            // Each server fills the tables of a system schema by itself.
            if isInSystemSchema { summary.route = max(summary.route, .anywhere) }
            return summary
        }
    }
}

extension ServerStatus {
    var dialect: SQLDialect {
        var dialect: SQLDialect = []
        if contains(.ansiQuotes) { dialect.insert(.ansiQuotes) }
        if contains(.noBackslashEscapes) { dialect.insert(.noBackslashEscapes) }
        return dialect
    }
}
