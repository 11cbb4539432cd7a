import ClusterCore
import MariaDBClient
import MariaDBWire
import NIOCore
import Statements

/// The state machine of one client's session, without channels or timers. ``ProxySession`` feeds it events and executes
/// its actions.
///
/// A session has up to two database connections, each with a ``BackendSessionState``. When a connection is lost, its
/// record decides whether the session can continue.
struct ProxySessionMachine {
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
        /// After `proxy.failover_wait_ms`, set ``RetryState/hasTimedOut`` and call ``ProxySessionMachine/next()``.
        case awaitLeader
        /// Like ``awaitLeader``, but also clear ``RetryState/isPaused`` after a short delay and call
        /// ``ProxySessionMachine/next()``.
        case pause
        case connect(BackendRole)
        case run(BackendSetupStatement, at: BackendRole)
        /// Send the client's command to a database, and forward the response.
        case send(ByteBuffer, to: BackendRole)
        /// Close a prepared statement under each database's statement id, then call ``ProxySessionMachine/next()``.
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
        case error(MySQLErrorPacket)
        case noLeader

        static func error(_ code: UInt16, _ sqlState: String, _ message: String) -> Reply {
            .error(MySQLErrorPacket(code: code, sqlState: sqlState, message: message))
        }
    }

    /// The progress of the current command, or of the login, through a failover.
    struct RetryState {
        /// Delays reconnecting to the leader, which may be shutting down.
        var isPaused = false
        /// The command or login has timed out waiting for a leader.
        var hasTimedOut = false
        /// How often the current command was retried.
        var count = 0
    }

    var phase = Phase.greeted
    var characterSet: UInt8 = 45
    var settings = ProxySessionSettings()
    var tracking = ClientSessionTrackSettings(isEnabled: false)
    var reads: ReadConsistencyState
    /// The server status flags of the last response.
    var flags: ServerStatusFlags = .autocommit
    /// What quotes and backslashes mean in the session's statements.
    var dialect: SQLDialect = []
    /// The current packet reported `sql_mode`, which overrides its status flags. Those can be wrong: a procedure that
    /// sets the mode changes the flags, but not the session's mode.
    var hasReportedDialect = false
    /// The server's global isolation level; nil until a routing decision needs it.
    var defaultIsolation: String?
    /// All reads go to the leader, because the session's settings cannot be reproduced on a replica.
    var isPinnedToLeader = false
    /// A SET ran on the replica, and the proxy has yet to fetch its values. The session cannot continue without them.
    var hasSettingsOnlyOnReplica = false

    /// The databases that are currently available. Update this before every call that returns an ``Action``.
    var servers = BackendAvailability()
    var leader: BackendSessionState?
    var replica: BackendSessionState?
    private var lastNumber: UInt64 = 0
    /// The kinds of session state that were lost with a leader. A statement that needs one closes the session.
    var lostEffects: StatementSessionEffects = []

    var current: InFlightClientCommand?
    var lastRoute = QueryRouteReason.nothing

    var retry = RetryState()
    var statements = PreparedStatementsByID()

    init(_ configuration: ProxyConfiguration) {
        reads = ReadConsistencyState(
            consistency: configuration.readConsistency, allowsStaleReads: configuration.allowsStaleReads,
            causalTimeout: configuration.causalTimeout)
    }

    /// The record of the leader or replica connection. Accessed in place, because copying it is costly.
    subscript(role: BackendRole) -> BackendSessionState? {
        _read { if role == .leader { yield leader } else { yield replica } }
        _modify { if role == .leader { yield &leader } else { yield &replica } }
    }

    /// The session has a transaction at the leader, or the next statement begins one.
    var isInTransaction: Bool { leader?.isInTransaction == true || !flags.contains(.autocommit) }

    // MARK: Choosing the next action

    mutating func next() -> Action {
        if phase == .connecting { return logIn() }
        guard phase == .ready, let request = current, !request.isSent else { return .wait }
        guard request.summary.effects.isDisjoint(with: lostEffects) else { return .end }
        if hasSettingsOnlyOnReplica, let action = fetchReplicaSettings() { return action }
        if replica?.isInTransaction == true, request.summary.effects.contains(.endsTransaction) {
            // The transaction is READ ONLY, so nothing is lost.
            replica = nil
        }
        if defaultIsolation == nil, isReadBeforeWrite(request), leader?.isReady == true {
            return leader?.step == nil ? run(Self.isolationQuery, at: .leader) : .wait
        }
        switch route(request) {
        case .to(let role): return reach(role) ?? prepare(role, request)
        case .awaitLeader: return awaitLeader()
        case .refuse:
            return finish(
                .error(
                    1792, "25006",
                    "this READ ONLY transaction runs on a replica, where user variables, temporary tables, locks, "
                        + "the role, the timestamp and LAST_INSERT_ID() of the session are unavailable; end it first, "
                        + "or SET @wolfscale_consistency = 'leader'"))
        }
    }

    var mayLogInAtReplica: Bool { phase == .connecting && reads.allowsStaleReads && servers.hasReplica }

    /// Completes the login on a database, which alone can check the default schema, resource limits and account locks.
    private mutating func logIn() -> Action {
        if let leader, leader.epoch != servers.leaderEpoch { self.leader = nil }
        guard leader == nil, replica == nil else { return .wait }
        if retry.hasTimedOut, reads.allowsStaleReads, servers.hasReplica { return connect(.replica) }
        return reach(.leader) ?? .wait
    }

    /// Records a successful database login. The connection has the session's default schema, but no other settings yet.
    mutating func loggedIn(_ role: BackendRole, flags: ServerStatusFlags, _ capabilities: MySQLCapabilities) {
        self[role]?.isReady = true
        self[role]?.capabilities = capabilities
        self[role]?.dialect = flags.dialect
        guard phase == .connecting else { return }
        phase = .ready
        self.flags = flags.subtracting(.sessionStateChanged)
        dialect = flags.dialect
        (retry.hasTimedOut, retry.isPaused) = (false, false)
    }

    private mutating func connect(_ role: BackendRole, epoch: UInt64 = 0) -> Action {
        lastNumber += 1
        self[role] = BackendSessionState(number: lastNumber, epoch: epoch, schema: settings.schema)
        return .connect(role)
    }

    /// The next action towards a usable connection to the leader or replica; nil if it is ready.
    mutating func reach(_ role: BackendRole) -> Action? {
        if let isReady = self[role]?.isReady {
            guard isReady else { return .wait }
            if role == .replica || leader?.epoch == servers.leaderEpoch || mustFinishAtLeader {
                return nil
            }
        }
        if role == .replica { return connect(.replica) }
        guard let epoch = servers.leaderEpoch, !retry.hasTimedOut else { return awaitLeader() }
        guard forgetLeader() else { return .end }
        return retry.isPaused ? .pause : connect(.leader, epoch: epoch)
    }

    mutating func awaitLeader() -> Action {
        guard retry.hasTimedOut else { return .awaitLeader }
        guard let request = current else { return .refuse(.noLeader) }
        return request.command == MySQLCommandCode.sendLongData ? loseLongData(request) : finish(.noLeader)
    }

    // MARK: Before a command is sent

    /// Runs the next setup step that the connection needs for the command, or sends the command.
    private mutating func prepare(_ role: BackendRole, _ request: InFlightClientCommand) -> Action {
        guard self[role]?.step == nil else { return .wait }
        if role == .replica, replica?.isInTransaction == false, let action = fetchUntrackedState() { return action }
        if role == .leader, leader?.untracked.isDue == true, let action = fetchUntrackedState() { return action }
        // Wait for replication before replaying settings, because the schema or a table may be as new as the rows.
        if role == .replica, let action = awaitWrites(request) { return action }
        let step: BackendSetupStatement? =
            switch role {
            case .leader: leader?.nextSetupStep(settings, at: role, writes: !request.isRetry)
            // A replica with an open transaction already has all of the session's settings.
            case .replica where replica?.isInTransaction == true: nil
            case .replica: replica?.nextSetupStep(settings, at: role, writes: false)
            }
        if let step { return run(step, at: role) }
        if role == .leader, !servers.hasLease { return retry.hasTimedOut ? awaitLeader() : .pause }
        if role == .leader, reads.consistency == .fresh, let step = syncWaitStep(for: request) {
            return run(step, at: .leader)
        }
        if role == .leader, request.summary.verb == .select, !isInTransaction, !isLeaderCurrent(for: request) {
            return retry.hasTimedOut ? awaitLeader() : .pause
        }
        if request.isRetry, role == .leader, let leader, !leader.settings.isReadOnly {
            return run(
                BackendSetupStatement("SET SESSION tx_read_only=1", leader.then { $0.isReadOnly = true }), at: .leader)
        }
        var packet = request.packet
        if let id = request.statement, let action = translate(&packet, id, request, at: role) { return action }
        if !request.asksRoute { lastRoute = reason(for: request, at: role) }
        current?.isSent = true
        current?.role = role
        current?.isReplicaReadInTransaction =
            role == .replica && replica?.isInTransaction == false && !flags.contains(.autocommit)
        return .send(packet, to: role)
    }

    mutating func run(_ step: BackendSetupStatement, at role: BackendRole) -> Action {
        self[role]?.step = step
        return .run(step, at: role)
    }

    /// Handles the response to the ``BackendSetupStatement`` in flight on a connection.
    mutating func answered(_ answer: InternalQueryResult, at role: BackendRole) -> Action {
        guard let step = self[role]?.step else { return .wait }
        self[role]?.step = nil
        if case .error(let error) = answer, error.announcesDisconnect {
            self[role]?.isReady = false
            return .wait
        }
        switch step.purpose {
        case .prepare(let id): if let action = prepared(id, answer, at: role) { return action }
        case .readPosition:
            if case .value(let text) = answer {
                reads.positionIsUnknown = false
                if let text, let position = GTIDPosition(text) { reads.position.advance(to: position) }
            } else {
                readAtLeader()
            }
        case .awaitPosition(let position, _) where answer == .value("0"): replica?.applied.advance(to: position)
        case .awaitPosition(_, isOwn: true): readAtLeader()
        case .awaitPosition, .readLeaderPosition: current?.missesOthersWrites = true
        case .readTracking:
            if case .value(let text?) = answer { tracking.read(text) }
            self[role]?.settings.tracking = .nobody
        case .readVariables(let names):
            self[role]?.untracked.markFetched(names)
            switch answer {
            case .changes(let changes): take(changes, from: role)
            case .value, .prepared: break
            // The variables cannot be read back, for example because the account lost the privilege to set them.
            case .error where role == .replica: return .end
            case .error: leader?.heldState.formUnion([.leaderOnly, .unreplayable])
            }
        case .reset: if case .error = answer { replica = nil } else { replica?.reset() }
        case .readIsolation:
            if case .value(let text?) = answer { defaultIsolation = text } else { defaultIsolation = "" }
        case .readTables:
            leader?.untracked.mayHaveTables = false
            if answer != .value("0") { leader?.heldState.insert(.temporaryTable) }
        case .settings(let settings):
            guard case .error(let error) = answer else {
                self[role]?.settings = settings
                if role == .leader, leader?.untracked.mayHaveMore == true, case .changes(let changes) = answer {
                    take(changes)
                }
                break
            }
            if meansReadOnly(error.code, at: role) {
                // The server was demoted, so retry the command on the next leader.
                retry.isPaused = true
                return forgetLeader() ? next() : .end
            }
            // The server rejected the session's settings.
            guard role == .replica else { return .end }
            isPinnedToLeader = true
            replica = nil
        }
        // During a switchover, more unreported session state may remain to fetch from the old leader.
        if current == nil, role == .leader, let action = fetchUntrackedState() { return action }
        return next()
    }

    /// The first step on a leader's connection sets a variable to an invalid value if the server is read-only.
    func meansReadOnly(_ errorCode: UInt16, at role: BackendRole) -> Bool {
        role == .leader && leader?.settings.isAtLeader == false && errorCode == Self.wrongValue
    }

    /// ER_WRONG_VALUE_FOR_VAR.
    private static let wrongValue: UInt16 = 1231

    /// Ends the command with the proxy's own answer.
    mutating func finish(_ reply: Reply) -> Action {
        let isSilent = current.map { $0.shape == nil } ?? false
        forgetCommand()
        return .finish(isSilent ? .nothing : reply)
    }

    mutating func forgetCommand() { (current, retry) = (nil, RetryState()) }
}
