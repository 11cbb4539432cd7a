import ClusterCore
import MariaDBClient
import MariaDBWire
import NIOCore
import Statements

struct InFlightClientCommand {
    let command: UInt8
    /// The whole packet, or the beginning of a large one.
    let packet: ByteBuffer
    var summary = StatementClassification(verb: .other, route: .anywhere)
    /// Nil for commands without an answer.
    var shape: MySQLResponseKind? = .results
    /// The prepared statement's id, as the client knows it.
    var statement: UInt32?
    /// False for a large command that is streamed, and so cannot be retried.
    let isWhole: Bool
    /// The command must run on the leader.
    var wantsLeader = false
    /// A replica serves this read for a transaction that has not written yet
    /// (``ProxySessionMachine/mayReadOnReplicaBeforeWrite(_:)``).
    var isReplicaReadInTransaction = false
    /// A replica may answer without the session's last writes.
    var acceptsStaleRows = false
    /// The replica did not catch up with other sessions' writes in time.
    var missesOthersWrites = false
    var hasRequestedPosition = false
    /// The leader's GTID position, sampled after the command began.
    var leaderPosition: GTIDPosition?
    /// The command is a rewritten `SHOW WOLFSCALE ROUTE`.
    var asksRoute = false
    var isSent = false
    /// The database that the command was sent to; nil for a KILL, which has its own connection.
    var role: BackendRole?
    /// The command is a retry that a lost leader may have executed. It looks like a read but could write through a
    /// view, so the next leader runs it read-only.
    var isRetry = false
    /// Part of the response was already forwarded to the client.
    var isAnswered = false
    /// The status packet that is being read reports a new GTID.
    var hasGTID = false
    /// What the end of the response waits for; nil unless the command may have committed with remote durability.
    var remoteWait: RemoteWaitTarget?
    /// A PREPARE that succeeded with warnings.
    var hasPreparedWithWarnings = false

    /// The text of a COM_QUERY or COM_STMT_PREPARE.
    var text: ByteBuffer? {
        packet.getSlice(
            at: packet.readerIndex + PacketFraming.headerBytes + 1,
            length: packet.readableBytes - PacketFraming.headerBytes - 1)
    }

    /// The command's payload, with a byte range of its SQL text replaced.
    func payload(replacing range: Range<Int>, with replacement: String) -> ByteBuffer {
        let text = packet.readableBytesView.dropFirst(PacketFraming.headerBytes + 1)
        var payload = ByteBuffer.command(command, ByteBuffer(text.prefix(range.lowerBound)))
        payload.writeString(replacement)
        payload.writeBytes(text.dropFirst(range.upperBound))
        return payload
    }

    /// Whether the command is safe to execute twice.
    var isRead: Bool {
        guard isWhole else { return false }
        return command == MySQLCommandCode.prepare || (summary.route < .asBefore && summary.effects.isEmpty)
    }

    /// Whether a `read_only` error guarantees that the command had no effect.
    var failsAtomically: Bool {
        isWhole && summary.isSingle && summary.verb == .atomicWrite
            && summary.effects.subtracting(.endsTransaction) == .writes
    }

    /// COMMIT or ROLLBACK, without AND CHAIN and the like.
    var isPlainEnd: Bool {
        guard summary.verb == .commit || summary.verb == .rollback, summary.isSingle, command == MySQLCommandCode.query,
            let text
        else { return false }
        return text.readableBytes <= "ROLLBACK;".utf8.count
    }

    /// Whether the command is `SET NAMES …` or `SET CHARACTER SET …`.
    var setsNames: Bool {
        guard command == MySQLCommandCode.query, summary.verb == .set, summary.isSingle, let text else { return false }
        let words = String(buffer: text.getSlice(at: text.readerIndex, length: min(64, text.readableBytes)) ?? text)
            .uppercased().split(whereSeparator: { " \t\r\n".contains($0) })
        guard words.count > 2, words[0] == "SET" else { return false }
        return words[1] == "NAMES" || words[1] == "CHARSET" || (words[1] == "CHARACTER" && words[2].hasPrefix("SET"))
    }
}

/// Parses client packets into commands.
extension ProxySessionMachine {
    /// Takes the client's next command: its whole packet, or the beginning of a large one.
    mutating func begin(_ packet: ByteBuffer, isWhole: Bool) -> Action {
        let command = packet.getInteger(at: packet.readerIndex + PacketFraming.headerBytes, as: UInt8.self) ?? 0
        var request = InFlightClientCommand(command: command, packet: packet, isWhole: isWhole)
        switch command {
        case MySQLCommandCode.query:
            request.summary = isWhole ? summarize(packet) : .unknown
            if let softer = softKill(request) { return begin(softer, isWhole: true) }
            if let query = routeQuery(for: request) {
                request = InFlightClientCommand(command: command, packet: query, isWhole: true, asksRoute: true)
            }
        case MySQLCommandCode.prepare:
            // As in MariaDB, there is no "last prepared statement" until this prepare succeeds.
            statements.lastID = 0
            request.summary = isWhole ? summarize(packet) : .unknown
            if let softer = softKill(request) { return begin(softer, isWhole: true) }
            let route = request.summary.route
            request.summary = StatementClassification(verb: .select, route: route == .anywhere ? .leader : route)
            request.shape = .prepared
        case MySQLCommandCode.execute, MySQLCommandCode.bulkExecute, MySQLCommandCode.fetch,
            MySQLCommandCode.sendLongData, MySQLCommandCode.resetStatement,
            MySQLCommandCode.closeStatement:
            return beginPrepared(request)
        case MySQLCommandCode.initDatabase, MySQLCommandCode.processInfo: break
        case MySQLCommandCode.fieldList: request.shape = .fields
        case MySQLCommandCode.statistics: request.shape = .onePacket
        case MySQLCommandCode.resetConnection
        where leader == nil && !isInTransaction && replica?.isInTransaction != true:
            reset()
            return .finish(.ok)
        case MySQLCommandCode.setOption, MySQLCommandCode.refresh, MySQLCommandCode.debug,
            MySQLCommandCode.resetConnection:
            request.summary.route = .leader
            request.shape = .onePacket
            if command == MySQLCommandCode.resetConnection { request.summary.effects = .endsTransaction }
        case MySQLCommandCode.processKill:
            let id = packet.getInteger(at: packet.readerIndex + 5, endianness: .little, as: UInt32.self) ?? 0
            return begin(.query("KILL \(id)").framed(), isWhole: true)
        case MySQLCommandCode.ping:
            // Without server-side state a timed-out connection is replaced transparently, so the proxy answers.
            guard hasServerSideState else { return .finish(.ok) }
            request.summary.route = .leader
            request.shape = .onePacket
        case MySQLCommandCode.quit: return .end
        case MySQLCommandCode.changeUser: return .changeUser(packet)
        default: return finish(.error(1047, "08S01", "Unknown command"))
        }
        return plan(request)
    }

    /// Whether a database holds what the session would lose with its connection. Then a ping must keep that connection
    /// alive, or show that it is gone.
    private var hasServerSideState: Bool {
        if isInTransaction || replica?.isInTransaction == true { return true }
        return leader.map { !$0.heldState.isEmpty || $0.untracked != UntrackedSessionState() } ?? false
    }

    /// Rewrites KILL to `KILL SOFT`, which interrupts everything except the wait for the quorum. Drivers send `KILL
    /// QUERY` on a timeout; for a waiting commit, it would confirm a write that no other host has.
    private func softKill(_ request: InFlightClientCommand) -> ByteBuffer? {
        guard let range = request.summary.softRange else { return nil }
        return request.payload(replacing: range, with: range.isEmpty ? " SOFT" : "SOFT").framed()
    }

    mutating func plan(_ request: consuming InFlightClientCommand) -> Action {
        // The session's other connections would keep the old account.
        if request.summary.effects.contains(.changesAccount) {
            return .finish(
                .error(
                    1235, "42000",
                    "SET SESSION AUTHORIZATION is not supported through the proxy; log in as that account"))
        }
        // A `@wolfscale_…` variable can be set together with other variables, or in a prepared statement.
        if request.summary.setsProxyVariables, let error = apply(request.summary) {
            return .finish(error)
        }
        if request.summary.verb == .proxySetting { return .finish(.ok) }
        if request.isPlainEnd, endReplicaOnlyTransaction() { return .finish(.ok) }
        guard case .kill(let query, let id) = request.summary.verb, request.command == MySQLCommandCode.query else {
            current = request
            return next()
        }
        request.isSent = true
        current = request
        return .kill(query: query, id: id)
    }

    /// Forwards a KILL to the leader unchanged, because its id is not a proxy's connection id.
    mutating func passKill() -> Action {
        current?.isSent = false
        return next()
    }

    /// Applies `SET @wolfscale_… = …`. Returns an error for an invalid value.
    private mutating func apply(_ summary: StatementClassification) -> Reply? {
        if let text = summary.consistency {
            guard let wanted = ReadConsistency(rawValue: text.lowercased()) else {
                return Self.refusal(
                    of: text, for: "wolfscale_consistency", "use eventual, session, causal, fresh or leader")
            }
            reads.consistency = wanted
        }
        if let text = summary.durability {
            guard let wanted = Durability(requested: text) else {
                return Self.refusal(of: text, for: "wolfscale_durability", "use the literal 'local' or 'remote'")
            }
            guard wanted == .local || servers.offersRemoteDurability else {
                return Self.refusal(of: text, for: "wolfscale_durability", Durability.remoteRequirement)
            }
            settings.durability = wanted
        }
        if let text = summary.after {
            guard let position = GTIDPosition(text), !position.isEmpty else {
                return Self.refusal(of: text, for: "wolfscale_after", "wanted: a GTID as '0-1-42'")
            }
            reads.position.advance(to: position)
        }
        return nil
    }

    private static func refusal(of value: String, for variable: String, _ hint: String) -> Reply {
        .error(
            1231, "42000",
            "Variable '\(variable)' can't be set to the value of '\(value.prefix(64))'; \(hint)")
    }

    // MARK: Classifying statements

    func summarize(_ packet: ByteBuffer) -> StatementClassification {
        let dialect = dialect
        let isAmbiguous = settings.hasAmbiguousCharacterSet(login: characterSet)
        let isInSystemSchema = settings.schema.map { StatementClassifier.isSystemSchema($0) } ?? false
        return packet.withUnsafeReadableBytes { bytes in
            let text = UnsafeRawBufferPointer(rebasing: bytes[(PacketFraming.headerBytes + 1)...])
            if isAmbiguous, text.contains(where: { $0 >= 0x80 }) { return .unknown }
            var summary = StatementClassifier.summarize(text, dialect: dialect)
            // The tables of a system schema differ from server to server.
            if isInSystemSchema { summary.route = max(summary.route, .anywhere) }
            return summary
        }
    }
}

extension ServerStatusFlags {
    var dialect: SQLDialect {
        var dialect: SQLDialect = []
        if contains(.ansiQuotes) { dialect.insert(.ansiQuotes) }
        if contains(.noBackslashEscapes) { dialect.insert(.noBackslashEscapes) }
        return dialect
    }
}
