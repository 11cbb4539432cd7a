import ClusterCore
import MariaDBWire
import NIOCore
import Statements

/// The state machine of one client's session, without channels or timers. ``ProxySession`` feeds it events and executes
/// its actions.
///
/// A session has up to two database connections, each with a ``ConnectionRecord``. When a connection is lost, its
/// record decides whether the session can continue.
struct SessionMachine {
    enum Phase: Equatable {
        /// The greeting was sent; the client's handshake response is next.
        case greeted
        /// An authentication switch request was sent to the client.
        case switching
        /// The proxy looks the account up.
        case checking
        /// The proxy logs the client in to a database.
        case connecting
        /// The database's authentication challenge was relayed to the client.
        case relaying
        case ready
        case closed
    }

    enum Action: Equatable {
        /// Do nothing until the next event.
        case wait
        /// After `proxy.failover_wait_ms`, set ``SessionMachine/isWaitOver`` and call ``SessionMachine/next()``.
        case awaitLeader
        /// Like ``awaitLeader``, but also clear ``SessionMachine/isPaused`` after a short delay and call
        /// ``SessionMachine/next()``.
        case pause
        /// Open a new connection to the leader or a replica.
        case connect(Place)
        case run(SessionStep, at: Place)
        /// Send the client's command to a database, and forward the response.
        case send(ByteBuffer, to: Place)
        /// Close a prepared statement under each database's statement id, then call ``SessionMachine/next()``.
        case closeStatement(atLeader: UInt32?, atReplica: UInt32?)
        case kill(query: Bool, id: UInt64)
        case changeUser(ByteBuffer)
        /// Answer the client's command.
        case finish(Reply)
        /// Answer, and end the client's connection.
        case refuse(Reply)
        /// End the client's connection.
        case end
    }

    /// A response that the proxy generates itself.
    enum Reply: Equatable {
        case nothing
        case ok
        case error(ServerError)
        case noLeader

        static func error(_ code: UInt16, _ sqlState: String, _ message: String) -> Reply {
            .error(ServerError(code: code, sqlState: sqlState, message: message))
        }
    }

    struct Commit {
        /// The commit's GTID; nil if the server did not report it.
        var gtid: GTID?
    }

    var phase = Phase.greeted
    var characterSet: UInt8 = 45
    var settings = SessionSettings()
    var tracking = ClientTracking(isEnabled: false)
    var consistency: ReadConsistency
    /// The GTID position that the session's reads must see: its own commits, and `@wolfscale_after`.
    var position = GTIDPosition()
    /// The session has committed a transaction whose GTID it does not know.
    var positionIsUnknown = false
    /// What the proxy had confirmed to any client when the command began. Set this before ``begin(_:isWhole:)``.
    var confirmed = ConfirmedWrites()
    /// The commit that the last OK packet reported, until it is published to the other sessions.
    var unpublishedCommit: Commit?
    /// The server status flags of the last response.
    var flags: ServerStatus = .autocommit
    /// What quotes and backslashes mean in the session's statements.
    var dialect: SQLDialect = []
    /// The current packet reported `sql_mode`, which overrides its status flags. Those can be wrong: a procedure that
    /// sets the mode changes the flags, but not the session's mode.
    var hasToldDialect = false
    /// The server's global isolation level; nil until a routing decision needs it.
    var defaultIsolation: String?
    /// All reads go to the leader, because the session's settings cannot be reproduced on a replica.
    var isTiedToLeader = false

    /// The databases that are currently available. Update this before every call that returns an ``Action``.
    var servers = AvailableServers()
    var leader: ConnectionRecord?
    var replica: ConnectionRecord?
    private var lastNumber: UInt64 = 0
    /// The kinds of session state that were lost with a leader. A statement that needs one closes the session.
    var lostEffects: StatementEffects = []

    var current: ClientCommand?
    var lastRoute = RouteReason.nothing
    /// Delays reconnecting to the leader, which may be shutting down.
    var isPaused = false
    /// The command or login has timed out waiting for a leader.
    var isWaitOver = false
    /// How often the current command was retried.
    var repeats = 0

    var statements: [UInt32: PreparedStatement] = [:]
    var lastStatementID: UInt32 = 0
    var lastOwnStatementID = SessionMachine.ownStatementIDs.lowerBound
    var statementBytes = 0

    let allowsStaleReads: Bool
    let causalTimeout: TimeAmount

    init(_ configuration: ProxyConfiguration) {
        consistency = configuration.readConsistency
        allowsStaleReads = configuration.allowsStaleReads
        causalTimeout = configuration.causalTimeout
    }

    /// The record of the leader or replica connection. Accessed in place, because copying it is costly.
    subscript(place: Place) -> ConnectionRecord? {
        _read { if place == .leader { yield leader } else { yield replica } }
        _modify { if place == .leader { yield &leader } else { yield &replica } }
    }

    /// The session has a transaction at the leader, or the next statement begins one.
    var isInTransaction: Bool { leader?.isInTransaction == true || !flags.contains(.autocommit) }

    // MARK: Choosing the next action

    mutating func next() -> Action {
        if phase == .connecting { return logIn() }
        guard phase == .ready, let request = current, !request.isSent else { return .wait }
        guard request.summary.effects.isDisjoint(with: lostEffects) else { return .end }
        if replica?.isInTransaction == true, request.summary.effects.contains(.endsTransaction) {
            // The transaction is READ ONLY, so nothing is lost.
            replica = nil
        }
        if defaultIsolation == nil, wouldReadAhead(request), leader?.isReady == true {
            return leader?.step == nil ? run(Self.isolationQuestion, at: .leader) : .wait
        }
        switch route(request) {
        case .to(let place): return reach(place) ?? prepare(place, request)
        case .awaitLeader: return awaitLeader()
        case .refuse:
            return finish(
                .error(
                    1792, "25006",
                    "this READ ONLY transaction runs on a replica, where user variables, temporary tables, locks, "
                        + "the role, the timestamp and LAST_INSERT_ID() of the session are not; end it first, "
                        + "or SET @wolfscale_consistency = 'leader'"))
        }
    }

    var mayLogInAtReplica: Bool { phase == .connecting && allowsStaleReads && servers.hasReplica }

    /// Completes the login on a database, because only it can check the default schema, resource limits and account
    /// locks.
    private mutating func logIn() -> Action {
        if let leader, leader.epoch != servers.leaderEpoch { self.leader = nil }
        guard leader == nil, replica == nil else { return .wait }
        if isWaitOver, allowsStaleReads, servers.hasReplica { return connect(.replica) }
        return reach(.leader) ?? .wait
    }

    /// Records a successful database login. The connection has the session's default schema, but no other settings yet.
    mutating func loggedIn(_ place: Place, flags: ServerStatus, _ capabilities: Capabilities) {
        self[place]?.isReady = true
        self[place]?.capabilities = capabilities
        self[place]?.dialect = flags.dialect
        guard phase == .connecting else { return }
        phase = .ready
        self.flags = flags.subtracting(.sessionStateChanged)
        dialect = flags.dialect
        (isWaitOver, isPaused) = (false, false)
    }

    private mutating func connect(_ place: Place, epoch: UInt64 = 0) -> Action {
        lastNumber += 1
        self[place] = ConnectionRecord(number: lastNumber, epoch: epoch, schema: settings.schema)
        return .connect(place)
    }

    /// The next action towards a usable connection to the leader or replica; nil if it is ready.
    mutating func reach(_ place: Place) -> Action? {
        if let isReady = self[place]?.isReady {
            guard isReady else { return .wait }
            if place == .replica || leader?.epoch == servers.leaderEpoch || mustFinishAtLeader {
                return nil
            }
        }
        if place == .replica { return connect(.replica) }
        guard let epoch = servers.leaderEpoch, !isWaitOver else { return awaitLeader() }
        guard forgetLeader() else { return .end }
        return isPaused ? .pause : connect(.leader, epoch: epoch)
    }

    mutating func awaitLeader() -> Action {
        guard isWaitOver else { return .awaitLeader }
        guard let request = current else { return .refuse(.noLeader) }
        return request.command == Command.sendLongData ? loseLongData(request) : finish(.noLeader)
    }

    // MARK: Before a command is sent

    /// Runs the next setup step that the connection needs for the command, or sends the command.
    private mutating func prepare(_ place: Place, _ request: ClientCommand) -> Action {
        guard self[place]?.step == nil else { return .wait }
        if place == .replica, replica?.isInTransaction == false, let action = askLeader() { return action }
        if place == .leader, leader?.untold.isDue == true, let action = askLeader() { return action }
        // Wait for replication before replaying settings, because the schema or a table may be as new as the rows.
        if place == .replica, let action = awaitWrites(request) { return action }
        let step: SessionStep? =
            switch place {
            case .leader: leader?.missing(settings, at: place, writes: !request.isRepeated)
            // A replica with an open transaction already has all of the session's settings.
            case .replica where replica?.isInTransaction == true: nil
            case .replica: replica?.missing(settings, at: place, writes: false)
            }
        if let step { return run(step, at: place) }
        if place == .leader, !servers.hasLease { return isWaitOver ? awaitLeader() : .pause }
        if place == .leader, consistency == .fresh, let step = syncWaitStep(for: request) {
            return run(step, at: .leader)
        }
        if place == .leader, request.summary.verb == .select, !isInTransaction, !isLeaderCurrent(for: request) {
            return isWaitOver ? awaitLeader() : .pause
        }
        if request.isRepeated, place == .leader, let leader, !leader.settings.isReadOnly {
            return run(SessionStep("SET SESSION tx_read_only=1", leader.then { $0.isReadOnly = true }), at: .leader)
        }
        var packet = request.packet
        if let id = request.statement, let action = address(&packet, id, request, at: place) { return action }
        if !request.asksRoute { lastRoute = reason(for: request, at: place) }
        current?.isSent = true
        current?.place = place
        current?.isAhead = place == .replica && replica?.isInTransaction == false && !flags.contains(.autocommit)
        return .send(packet, to: place)
    }

    mutating func run(_ step: SessionStep, at place: Place) -> Action {
        self[place]?.step = step
        return .run(step, at: place)
    }

    /// Handles the response to the ``SessionStep`` in flight on a connection.
    mutating func answered(_ answer: InternalAnswer, at place: Place) -> Action {
        guard let step = self[place]?.step else { return .wait }
        self[place]?.step = nil
        if case .error(let error) = answer, error.isGoodbye {
            self[place]?.isReady = false
            return .wait
        }
        switch step.purpose {
        case .prepare(let id): if let action = prepared(id, answer, at: place) { return action }
        case .readPosition:
            if case .value(let text) = answer {
                positionIsUnknown = false
                if let text, let position = GTIDPosition(text) { self.position.advance(to: position) }
            } else {
                readAtLeader()
            }
        case .awaitPosition(let position, _) where answer == .value("0"): replica?.applied.advance(to: position)
        case .awaitPosition(_, isOwn: true): readAtLeader()
        case .awaitPosition, .readLeaderPosition: current?.missesOthersWrites = true
        case .readTracking:
            if case .value(let text?) = answer { tracking.read(text) }
            self[place]?.settings.tracking = .nobody
        case .readVariables:
            leader?.untold.variables = []
            leader?.untold.isDue = false
            leader?.untold.mayHaveMore = false
            switch answer {
            case .changes(let changes): take(changes)
            case .value, .prepared: break
            // The variables cannot be read back, for example because the account lost the privilege to set them.
            case .error: leader?.holds.formUnion([.leaderOnly, .untold])
            }
        case .reset: if case .error = answer { replica = nil } else { replica?.reset() }
        case .readIsolation:
            if case .value(let text?) = answer { defaultIsolation = text } else { defaultIsolation = "" }
        case .readTables:
            leader?.untold.mayHaveTables = false
            if answer != .value("0") { leader?.holds.insert(.temporaryTable) }
        case .settings(let settings):
            guard case .error(let error) = answer else {
                self[place]?.settings = settings
                if place == .leader, leader?.untold.mayHaveMore == true, case .changes(let changes) = answer {
                    take(changes)
                }
                break
            }
            if meansReadOnly(error.code, at: place) {
                // The server was demoted, so retry the command on the next leader.
                isPaused = true
                return forgetLeader() ? next() : .end
            }
            // The server rejected the session's settings.
            guard place == .replica else { return .end }
            isTiedToLeader = true
            replica = nil
        }
        // During a switchover, more unreported session state may remain to fetch from the old leader.
        if current == nil, place == .leader, let action = askLeader() { return action }
        return next()
    }

    /// The first step on a leader's connection sets a variable to an invalid value if the server is read-only.
    func meansReadOnly(_ errorCode: UInt16, at place: Place) -> Bool {
        place == .leader && leader?.settings.isAtLeader == false && errorCode == Self.wrongValue
    }

    /// ER_WRONG_VALUE_FOR_VAR.
    private static let wrongValue: UInt16 = 1231

    /// Ends the command with the proxy's own answer.
    mutating func finish(_ reply: Reply) -> Action {
        let isSilent = current.map { $0.shape == nil } ?? false
        forgetCommand()
        return .finish(isSilent ? .nothing : reply)
    }

    mutating func forgetCommand() { (current, repeats, isWaitOver, isPaused) = (nil, 0, false, false) }
}
