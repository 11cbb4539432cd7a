import ClusterCore
import MariaDBClient
import MariaDBWire
import NIOCore
import Statements

/// One of a session's two database connections.
enum BackendRole: Equatable, Sendable {
    case leader
    case replica
}

/// The part of a client's session state that one database connection holds.
///
/// Settings can be replayed on another connection. Everything else is lost with this one.
struct BackendSessionState {
    /// Identifies the connection among all that the session has opened.
    let number: UInt64
    /// The leader's epoch; 0 for a replica.
    let epoch: UInt64
    var isReady = false
    var capabilities: MySQLCapabilities = []
    var settings: AppliedSessionSettings
    /// The proxy's internal statement that is in flight on this connection.
    var step: BackendSetupStatement?
    /// The client itself answered the server's authentication challenge, so the proxy cannot repeat the login.
    var hasRelayedLogin = false
    /// Session state that exists only on this connection: user variables, temporary tables, locks and the like.
    var heldState: StatementSessionEffects = []
    var isInTransaction = false
    var untracked = UntrackedSessionState()
    /// The ``CollidingVariables`` that the server has reported for the command in flight; nil if none.
    var reportedCollidingVariables: Set<String>?
    /// The connection has written something for which the server has not reported a GTID yet.
    var hasUnloggedWrite = false
    /// The quoting rules, according to the status flags of the connection's last response.
    var dialect: SQLDialect = []
    /// The statements prepared on this connection, keyed by the client's statement ids.
    var statements: [UInt32: BackendPreparedStatement] = [:]

    // MARK: Replica connections only

    /// The settings that the connection still has from before the client's COM_RESET_CONNECTION. Client pools reset at
    /// each checkout and then repeat the same settings, so most connections need no real reset.
    var settingsBeforeReset: ProxySessionSettings?
    /// The connection needs COM_RESET_CONNECTION before it can take the session's settings.
    var needsReset = false

    /// This connection ran the last statement, so SHOW WARNINGS must go here.
    var hasWarnings = false
    /// This connection ran the statement that FOUND_ROWS() refers to.
    var hasFoundRows = false
    /// The GTID position that the replica is known to have applied.
    var applied = GTIDPosition()
    /// The replica is no longer among those that the cluster offers for reads.
    var isOutdated = false

    init(number: UInt64, epoch: UInt64, schema: String?) {
        self.number = number
        self.epoch = epoch
        settings = AppliedSessionSettings(schema: schema)
    }

    /// The statement that enables session state tracking on the server; nil if the proxy has enabled it.
    private func track(_ wanted: ProxySessionSettings, at role: BackendRole) -> BackendSetupStatement? {
        switch settings.tracking {
        case .nobody:
            // Fail if the server is read-only, as after a switchover, even for accounts that may bypass read_only. The
            // variable is a number or a word, depending on the release; a mixed comparison would leave the client a
            // warning.
            let isOn: SQL =
                role == .replica || settings.isAtLeader ? "1" : "IF(CONCAT(@@global.read_only) IN ('0','OFF'),1,2)"
            let mode: SQL =
                wanted.ignoresSpace && !settings.ignoresSpace ? ",sql_mode=CONCAT(@@sql_mode,',IGNORE_SPACE')" : ""
            let modes: SQL = role == .replica ? "\(mode),\(ProxySessionSettings.replicaModes)" : mode
            return BackendSetupStatement(
                """
                SET SESSION session_track_schema=\(isOn),session_track_state_change=1,\
                session_track_system_variables='*'\(modes)
                """,
                then { ($0.tracking, $0.isAtLeader, $0.ignoresSpace) = (.proxy, role == .leader, wanted.ignoresSpace) }
            )
        case .client:
            return BackendSetupStatement(
                """
                SELECT CONCAT(@@session_track_schema,@@session_track_state_change,\
                @@session_track_transaction_info<>'OFF',@@session_track_system_variables)
                """, .readTracking)
        case .proxy: return nil
        }
    }

    /// The statement that fetches unreported session state from the leader. Nil when all state is known.
    func untrackedStateQuery(_ wanted: ProxySessionSettings) -> BackendSetupStatement? {
        guard untracked != UntrackedSessionState() else { return nil }
        if let step = track(wanted, at: .leader) { return step }
        return untracked.hasVariables
            ? untracked.variablesQuery
            : BackendSetupStatement(UntrackedSessionState.temporaryTablesQuery, .readTables)
    }

    /// The next statement that replays the session's settings on this connection. Nil when it has them all.
    mutating func nextSetupStep(_ wanted: ProxySessionSettings, at role: BackendRole, writes: Bool)
        -> BackendSetupStatement?
    {
        if let settingsBeforeReset {
            self.settingsBeforeReset = nil
            if wanted.hasSameValues(as: settingsBeforeReset) {
                (settings.version, settings.namesVersion) = (wanted.version, wanted.names?.version ?? 0)
                (settings.multiStatements, settings.ignoresSpace) = (wanted.multiStatements, wanted.ignoresSpace)
            } else {
                needsReset = true
            }
        }
        if needsReset {
            return BackendSetupStatement(MySQLCommandCode.resetConnection, ByteBuffer(), .reset, .onePacket)
        }
        if let step = track(wanted, at: role) { return step }
        if settings.isReadOnly, writes {
            // Resetting the version replays the client's own tx_read_only, if any.
            return BackendSetupStatement(
                "SET SESSION tx_read_only=DEFAULT", then { ($0.isReadOnly, $0.version) = (false, 0) })
        }
        if let names = wanted.names, settings.namesVersion < names.version {
            // SET NAMES can assign other variables too, so all variables and a replica's modes are replayed after it.
            return BackendSetupStatement(
                SQL(unchecked: names.value),
                then {
                    ($0.namesVersion, $0.version) = (names.version, 0)
                    if role == .replica, names.value.contains(",") { $0.tracking = .nobody }
                })
        }
        if settings.version < wanted.version {
            if let statement = wanted.statement(since: settings.version, at: role) {
                return BackendSetupStatement(statement, then { $0.version = wanted.version })
            }
            settings.version = wanted.version
        }
        if let schema = wanted.schema, schema.exact != settings.schema?.exact {
            return BackendSetupStatement(
                MySQLCommandCode.initDatabase, ByteBuffer(string: schema), then { $0.schema = schema })
        }
        if let isOn = wanted.multiStatements, isOn != settings.multiStatements {
            return BackendSetupStatement(
                MySQLCommandCode.setOption, ByteBuffer(bytes: [isOn ? 0 : 1, 0]), then { $0.multiStatements = isOn },
                .onePacket)
        }
        return nil
    }

    /// Records a COM_RESET_CONNECTION, which returns the connection to its state after the login.
    mutating func reset() {
        var fresh = BackendSessionState(number: number, epoch: epoch, schema: settings.schema)
        (fresh.isReady, fresh.capabilities, fresh.hasRelayedLogin) = (isReady, capabilities, hasRelayedLogin)
        (fresh.applied, fresh.isOutdated, fresh.dialect) = (applied, isOutdated, dialect)
        fresh.settings.isAtLeader = settings.isAtLeader
        self = fresh
    }

    /// Records that the client has reset its session, while this connection has not been reset yet.
    mutating func willReset(from session: ProxySessionSettings) {
        // Nothing has run on this connection since the client's last reset.
        if settingsBeforeReset != nil { return }
        let hasAll = settings.version == session.version && settings.tracking == .proxy && !needsReset
        // If the session has no SET NAMES, the connection must never have had one.
        let hasNames = session.names.map { settings.namesVersion >= $0.version } ?? (settings.namesVersion == 0)
        if hasAll, hasNames, statements.isEmpty { settingsBeforeReset = session } else { needsReset = true }
        statements = [:]
    }

    func then(_ change: (inout AppliedSessionSettings) -> Void) -> BackendSetupStatement.Purpose {
        var settings = settings
        change(&settings)
        return .settings(settings)
    }
}

/// The settings that a connection was given.
struct AppliedSessionSettings: Equatable {
    /// Who last set `session_track_…`, which decides what the server reports.
    enum SessionTrackingOwner {
        case nobody
        case proxy
        case client
    }

    var tracking = SessionTrackingOwner.nobody
    /// The server was writable after the login. If it is demoted later, it closes the connection.
    var isAtLeader = false
    var schema: String?
    var namesVersion: UInt64 = 0
    var version: UInt64 = 0
    var multiStatements: Bool?
    var ignoresSpace = false
    /// The proxy has set `tx_read_only`, so that a retried command cannot write (``InFlightClientCommand/isRetry``).
    var isReadOnly = false
    /// The ``version`` at which the proxy set `wsrep_sync_wait`. The client may have changed it since.
    var syncWaitVersion: UInt64?
}

/// A statement of the proxy's own that prepares a connection for the client's command.
struct BackendSetupStatement: Equatable {
    enum Purpose: Equatable {
        /// The connection has these settings afterwards.
        case settings(AppliedSessionSettings)
        case reset
        /// Reads the `session_track_…` settings that the client chose.
        case readTracking
        /// Makes the server report session variables whose changes it has not reported.
        case readVariables(Set<String>)
        /// Reads the server's default isolation level into ``ProxySessionMachine/defaultIsolation``.
        case readIsolation
        /// Asks whether the session has made temporary tables.
        case readTables
        case prepare(UInt32)
        /// Asks the leader for the session's last GTID.
        case readPosition
        /// Reads the leader's GTID position. The result goes to ``ProxySessionMachine/leaderReported(_:)``.
        case readLeaderPosition
        /// Waits until the replica has applied the session's own writes, or those of other sessions.
        case awaitPosition(GTIDPosition, isOwn: Bool)
    }

    let payload: ByteBuffer
    let purpose: Purpose
    let shape: MySQLResponseKind

    init(_ command: UInt8, _ body: ByteBuffer, _ purpose: Purpose, _ shape: MySQLResponseKind = .results) {
        (self.payload, self.purpose, self.shape) = (.command(command, body), purpose, shape)
    }

    init(_ sql: SQL, _ purpose: Purpose) { self.init(MySQLCommandCode.query, ByteBuffer(string: sql.text), purpose) }
}
