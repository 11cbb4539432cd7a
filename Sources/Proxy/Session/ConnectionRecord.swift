import ClusterCore
import MariaDBWire
import NIOCore
import Statements

/// One of a session's two database connections.
enum Place: Equatable, Sendable {
    case leader
    case replica
}

/// What one database connection holds of a client's session.
///
/// Another connection can get the settings. Everything else is lost with this one.
struct ConnectionRecord {
    /// Unique in the session.
    let number: UInt64
    /// The leader's epoch; 0 for a replica.
    let epoch: UInt64
    var isReady = false
    var capabilities: Capabilities = []
    var settings: ConnectionSettings
    /// The proxy's own statement under way.
    var step: SessionStep?
    /// The client itself answered the server's login questions. The proxy can't repeat that.
    var hasAsked = false
    /// User variables, temporary tables, locks and the like.
    var holds: StatementEffects = []
    var isInTransaction = false
    var untold = UntoldChanges()
    /// It has changed something, and the server has not reported a GTID for that yet.
    var hasUnloggedWrite = false
    /// By the flags of its last answer.
    var dialect: SQLDialect = []
    /// The client's prepared statements, by the client's numbers.
    var statements: [UInt32: PreparedCopy] = [:]

    // MARK: Of a replica

    /// After COM_RESET_CONNECTION: what the connection still has of the session before. Pools reset at each checkout and then make the same
    /// settings again, so most connections can stay as they are.
    var before: SessionSettings?
    /// Only a reset can bring it to the session's settings.
    var needsReset = false

    /// It ran the last statement, which SHOW WARNINGS is about.
    var hasWarnings = false
    /// It ran the statement that FOUND_ROWS() is about.
    var hasFoundRows = false
    /// It certainly has these transactions.
    var applied = GTIDPosition()
    /// The cluster no longer offers it for reads.
    var isOutdated = false

    init(number: UInt64, epoch: UInt64, schema: String?) {
        self.number = number
        self.epoch = epoch
        settings = ConnectionSettings(schema: schema)
    }

    /// Makes the server tell the session's changes.
    private func track(_ wanted: SessionSettings, at place: Place) -> SessionStep? {
        switch settings.tracking {
        case .nobody:
            // A leader that has just handed over fails here, also for accounts that may write to a read-only server.
            // The variable is a number or a word, by release. Comparing one with the other would leave the client a warning.
            let isOn =
                place == .replica || settings.isAtLeader ? "1" : "IF(CONCAT(@@global.read_only) IN ('0','OFF'),1,2)"
            let mode =
                wanted.ignoresSpace && !settings.ignoresSpace ? ",sql_mode=CONCAT(@@sql_mode,',IGNORE_SPACE')" : ""
            return SessionStep(
                "SET SESSION session_track_schema=\(isOn),session_track_state_change=1,session_track_system_variables='*'"
                    + mode + (place == .replica ? "," + SessionSettings.replicaModes : ""),
                then { ($0.tracking, $0.isAtLeader, $0.ignoresSpace) = (.proxy, place == .leader, wanted.ignoresSpace) }
            )
        case .client:
            return SessionStep(
                "SELECT CONCAT(@@session_track_schema,@@session_track_state_change,"
                    + "@@session_track_transaction_info<>'OFF',@@session_track_system_variables)", .readTracking)
        case .proxy: return nil
        }
    }

    /// Asks the leader's server for what it did not tell. Nil when everything is known.
    func question(_ wanted: SessionSettings) -> SessionStep? {
        guard untold != UntoldChanges() else { return nil }
        if let step = track(wanted, at: .leader) { return step }
        return untold.hasVariables
            ? SessionStep(untold.statement, .readVariables) : SessionStep(UntoldChanges.tablesQuestion, .readTables)
    }

    /// The next step towards the session's settings. Nil when the connection has them all.
    mutating func missing(_ wanted: SessionSettings, at place: Place, writes: Bool) -> SessionStep? {
        if let before {
            self.before = nil
            if wanted.hasSameValues(as: before) {
                (settings.version, settings.namesVersion) = (wanted.version, wanted.names?.version ?? 0)
                (settings.multiStatements, settings.ignoresSpace) = (wanted.multiStatements, wanted.ignoresSpace)
            } else {
                needsReset = true
            }
        }
        if needsReset { return SessionStep(Command.resetConnection, ByteBuffer(), .reset, .onePacket) }
        if let step = track(wanted, at: place) { return step }
        if settings.isReadOnly, writes {
            // The client's own value, if any, is set again afterwards.
            return SessionStep("SET SESSION tx_read_only=DEFAULT", then { ($0.isReadOnly, $0.version) = (false, 0) })
        }
        if let names = wanted.names, settings.namesVersion < names.version {
            // This can set other variables, too. So all variables and a replica's modes are set again.
            return SessionStep(
                names.value,
                then {
                    ($0.namesVersion, $0.version) = (names.version, 0)
                    if place == .replica, names.value.contains(",") { $0.tracking = .nobody }
                })
        }
        if settings.version < wanted.version {
            if let statement = wanted.statement(since: settings.version, at: place) {
                return SessionStep(statement, then { $0.version = wanted.version })
            }
            settings.version = wanted.version
        }
        if let schema = wanted.schema, schema != settings.schema {
            return SessionStep(Command.initDatabase, ByteBuffer(string: schema), then { $0.schema = schema })
        }
        if let isOn = wanted.multiStatements, isOn != settings.multiStatements {
            return SessionStep(
                Command.setOption, ByteBuffer(bytes: [isOn ? 0 : 1, 0]), then { $0.multiStatements = isOn }, .onePacket)
        }
        return nil
    }

    /// The connection is as after its login.
    mutating func reset() {
        var fresh = ConnectionRecord(number: number, epoch: epoch, schema: settings.schema)
        (fresh.isReady, fresh.capabilities, fresh.hasAsked) = (isReady, capabilities, hasAsked)
        (fresh.applied, fresh.isOutdated, fresh.dialect) = (applied, isOutdated, dialect)
        fresh.settings.isAtLeader = settings.isAtLeader
        self = fresh
    }

    /// Notes that the client has reset its session, and the server not yet.
    mutating func willReset(from session: SessionSettings) {
        // Nothing has run there since the last reset.
        if before != nil { return }
        let hasAll = settings.version == session.version && settings.tracking == .proxy && !needsReset
        // Without names the version of the last ones does not matter.
        let hasNames = session.names.map { settings.namesVersion >= $0.version } ?? (settings.namesVersion == 0)
        if hasAll, hasNames, statements.isEmpty { before = session } else { needsReset = true }
        statements = [:]
    }

    func then(_ change: (inout ConnectionSettings) -> Void) -> SessionStep.Purpose {
        var settings = settings
        change(&settings)
        return .settings(settings)
    }
}

/// The settings that a connection was given.
struct ConnectionSettings: Equatable {
    /// Who last set `session_track_…`, which decides what the server reports.
    enum Tracking {
        case nobody
        case proxy
        case client
    }

    var tracking = Tracking.nobody
    /// The server said after the login that it takes writes. If it hands over later, it ends the connection.
    var isAtLeader = false
    var schema: String?
    var namesVersion: UInt64 = 0
    var version: UInt64 = 0
    var multiStatements: Bool?
    var ignoresSpace = false
    /// The leader must not write for a repeated command (``ClientCommand/isRepeated``).
    var isReadOnly = false
    /// The ``version`` at which the proxy set `wsrep_sync_wait`. The client may have changed it since.
    var syncWaitVersion: UInt64?
}

/// A statement of the proxy's own that prepares a connection for the client's command.
struct SessionStep: Equatable {
    enum Purpose: Equatable {
        /// The connection has these settings afterwards.
        case settings(ConnectionSettings)
        case reset
        /// Asks what the client wants the server to report.
        case readTracking
        /// Lets the server report what it has not yet.
        case readVariables
        /// Asks for ``SessionMachine/defaultIsolation``.
        case readIsolation
        /// Asks whether the session has made temporary tables.
        case readTables
        case prepare(UInt32)
        /// Asks the leader for the session's last GTID.
        case readPosition
        /// Answered through ``SessionMachine/leaderReported(_:)``.
        case readLeaderPosition
        /// Waits for the session's own position, or for that of other sessions.
        case awaitPosition(GTIDPosition, isOwn: Bool)
    }

    let payload: ByteBuffer
    let purpose: Purpose
    let shape: ResponseShape

    init(_ command: UInt8, _ body: ByteBuffer, _ purpose: Purpose, _ shape: ResponseShape = .results) {
        var payload = ByteBuffer(bytes: [command])
        payload.writeImmutableBuffer(body)
        (self.payload, self.purpose, self.shape) = (payload, purpose, shape)
    }

    init(_ text: String, _ purpose: Purpose) { self.init(Command.query, ByteBuffer(string: text), purpose) }
}
