import MariaDBClient
import NIOCore
import Statements

/// Session state that the leader's session tracking has missed or misreported. The proxy fetches it only before another
/// server takes over, so it costs nothing for sessions that stay on the leader.
///
/// MariaDB reports changed variables only in OK packets, with the values that they have at that moment:
///
/// | statement | what MariaDB reports |
/// |---|---|
/// | `SET name = …`, `SET @@session.name = …` | the new value |
/// | `SET @@name = …` | nothing |
/// | a `SET` that also changes `session_track_…` | nothing certain |
/// | a CALL that changes variables and then fails | nothing, until another statement changes something |
/// | `SET STATEMENT name = … FOR …` | the temporary value; the old one with the next change |
/// | a CALL that runs `CREATE TEMPORARY TABLE … AS SELECT` | nothing |
/// | a `SET` of one of the ``CollidingVariables`` | possibly another one |
struct UntrackedSessionState: Equatable {
    /// The session variables whose current values the proxy does not know.
    var variables: Set<String> = []
    /// Further variables may have changed. The server reports them with the next tracked change.
    var mayHaveMore = false
    var mayHaveTables = false
    /// Fetch the variables before the next command. Drivers change `session_track_…` when they connect, and Java's
    /// sends `SET @@sql_select_limit`; unless fetched early, their sessions could not survive the loss of the leader's
    /// host.
    var isDue = false

    var hasVariables: Bool { mayHaveMore || !variables.isEmpty }

    /// The next SET that assigns unknown variables to themselves, which makes the server report their values.
    var variablesQuery: BackendSetupStatement {
        var names = variables.subtracting(CollidingVariables.fetchable)
        var tracking: SQL = "session_track_schema=1"
        // Colliding variables go one by one, and last, because resetting the tracker discards pending reports.
        if names.isEmpty, !mayHaveMore, let name = variables.min() {
            (names, tracking) = ([name], "session_track_system_variables='*'")
        }
        let assignments: [SQL] = [tracking] + names.sorted().map { "\(identifier: $0)=@@session.\(identifier: $0)" }
        return BackendSetupStatement("SET SESSION \(assignments.joined(separator: ","))", .readVariables(names))
    }

    mutating func markFetched(_ names: Set<String>) {
        variables.subtract(names)
        mayHaveMore = false
        if variables.isEmpty { isDue = false }
    }

    static let temporaryTablesQuery: SQL =
        "SELECT VARIABLE_VALUE FROM information_schema.SESSION_STATUS WHERE VARIABLE_NAME='COM_CREATE_TEMPORARY_TABLE'"
}

extension ProxySessionMachine {
    /// Queries the leader before another server takes over. Nil if no session state is untracked.
    mutating func fetchUntrackedState() -> Action? {
        guard let leader, leader.isReady, let step = leader.untrackedStateQuery(settings) else { return nil }
        return leader.step == nil ? run(step, at: .leader) : .wait
    }

    /// Queries the replica for the variables that it has misreported. Nil once all are known.
    mutating func fetchReplicaSettings() -> Action? {
        guard let replica else { return .end }
        hasSettingsOnlyOnReplica = replica.untracked.hasVariables
        guard hasSettingsOnlyOnReplica else { return nil }
        return replica.step == nil ? run(replica.untracked.variablesQuery, at: .replica) : .wait
    }

    /// Records the session state that a finished command may have changed without the leader reporting it.
    mutating func recordUntrackedState(_ request: InFlightClientCommand, failed: Bool) {
        let effects = request.summary.effects
        if request.summary.mayCreateTemporaryTables {
            leader?.untracked.mayHaveTables = true
            if failed { leader?.untracked.mayHaveMore = true }
        }
        guard !failed, !effects.isDisjoint(with: [.tracking, .unreported]) else { return }
        if let names = assignedVariables(request) {
            leader?.untracked.variables.formUnion(names.subtracting(ProxySessionSettings.ignored))
            let isDrivers = effects.contains(.tracking) || names == ["sql_select_limit"]
            if isDrivers, leader?.untracked.variables.isEmpty == false { leader?.untracked.isDue = true }
        } else {
            leader?.heldState.formUnion([.leaderOnly, .unreplayable])
        }
    }

    /// Records the variables that a finished command may have changed while the server reported others.
    mutating func recordCollisions(_ request: InFlightClientCommand, at role: BackendRole) {
        guard let reported = self[role]?.reportedCollidingVariables.take(), let text = text(of: request) else { return }
        if request.summary.usesSetStatement, request.summary.isSingle { return }
        let names = CollidingVariables.unknown(in: text, reported: reported)
        guard !names.isEmpty else { return }
        self[role]?.untracked.variables.formUnion(names)
        if role == .replica { hasSettingsOnlyOnReplica = true }
        // After a multi-statement command, an early fetch would change ROW_COUNT().
        if request.summary.isSingle { self[role]?.untracked.isDue = true }
    }

    private func text(of request: InFlightClientCommand) -> ByteBuffer? {
        request.statement.map { statements.byID[$0]?.text } ?? request.text
    }

    private func assignedVariables(_ request: InFlightClientCommand) -> Set<String>? {
        text(of: request)?.withUnsafeReadableBytes { SetVariableNameParser.names(in: $0, dialect: dialect) }
    }

    /// Whether a reported variable only has its value for the current `SET STATEMENT … FOR …`.
    func isTemporary(_ name: String) -> Bool {
        guard let request = current, request.summary.usesSetStatement, let names = assignedVariables(request) else {
            return false
        }
        return names.contains(name) || Self.aliases[name].map(names.contains) == true
    }

    private static let aliases = [
        "tx_read_only": "transaction_read_only", "transaction_read_only": "tx_read_only",
        "default_storage_engine": "storage_engine", "storage_engine": "default_storage_engine",
    ]
}
