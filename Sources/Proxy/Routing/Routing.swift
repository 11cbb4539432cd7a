import MariaDBClient
import MariaDBWire
import NIOCore
import Statements

/// The databases that a session can use now.
struct BackendAvailability: Equatable {
    /// Nil while there is no leader.
    var leaderEpoch: UInt64?
    var hasReplica = false
    /// Whether the leader lease is valid, so that no other leader can have been elected.
    var isLeaderCertain = true
    /// False once the lease of a bridge's primary site has expired: another site may be taking the writes.
    var hasLease = true
    /// The leader still accepts writes, and waits for open transactions before a switchover.
    var isDraining = false
    /// A commit waits for the log's quorum, so only Raft's leader can have newer writes.
    var holdsCommits: Bool = true
    /// Other servers of the primary site take writes too, so a fresh read must first wait for theirs.
    var hasSeveralWriters: Bool = false
    var offersRemoteDurability: Bool = false
}

/// Routes a command to the leader or a replica, according to the state on the session's connections.
extension ProxySessionMachine {
    enum Route: Equatable {
        case to(BackendRole)
        case awaitLeader
        /// The session's transaction is at a replica, where the statement can't run.
        case refuse
    }

    /// Session state that pins reads to the leader: through a view or a lock, any read can depend on it.
    private static let leaderPinningEffects: StatementSessionEffects = [
        .leaderOnly, .temporaryTable, .nextTransaction, .tableLocks, .userVariables, .serverState, .opaque,
    ]
    /// The statement effects that are refused in a READ ONLY transaction on a replica.
    private static let unsupportedOnReplica: StatementSessionEffects = [
        .userVariables, .temporaryTable, .serverState, .leaderOnly, .lastInsertID, .unreported, .tracking,
    ]

    func route(_ request: InFlightClientCommand) -> Route {
        let summary = request.summary
        if replica?.isInTransaction == true {
            return summary.effects.isDisjoint(with: Self.unsupportedOnReplica) ? .to(.replica) : .refuse
        }
        if mustFinishAtLeader || isReplicaBehind(for: request) { return .to(.leader) }
        // A transaction stays on its server, even if that is no longer the leader.
        if isInTransaction {
            return mayReadOnReplicaBeforeWrite(request) ? routeOfReads() ?? .to(.leader) : .to(.leader)
        }
        let leader: Route = servers.leaderEpoch == nil ? .awaitLeader : .to(.leader)
        if request.wantsLeader { return leader }
        switch summary.route {
        case .leader: return summary.verb == .beginReadOnly ? routeOfReads() ?? leader : leader
        case .asBefore:
            let wasAtReplica = summary.asksFoundRows ? replica?.hasFoundRows : replica?.hasWarnings
            return wasAtReplica == true ? .to(.replica) : leader
        case .anywhere:
            let mayAskReplica = servers.hasReplica && reads.allowsStaleReads && reads.consistency != .leader
            return leader == .awaitLeader && mayAskReplica ? .to(.replica) : leader
        case .replica: return routeOfReads() ?? leader
        }
    }

    private func routeOfReads() -> Route? {
        guard servers.hasReplica, servers.leaderEpoch != nil || reads.allowsStaleReads, reads.consistency != .leader,
            !isPinnedToLeader, leader?.heldState.isDisjoint(with: Self.leaderPinningEffects) ?? true
        else { return nil }
        return .to(.replica)
    }
}

/// With `autocommit = 0`, every read belongs to a transaction. Until the transaction writes or locks, its reads can be
/// answered by a replica, if the isolation level is READ COMMITTED: each read then has a snapshot of its own anyway.
/// With REPEATABLE READ, the reads after the first write would see another snapshot than those before it, so all of
/// them go to the leader (decision 32).
///
/// No transaction is open at the replica meanwhile. The client sees the flags that one server would send.
extension ProxySessionMachine {
    static let isolationQuery = BackendSetupStatement("SELECT @@global.tx_isolation", .readIsolation)
    private static let ownSnapshots: Set<String> = ["READ-COMMITTED", "READ-UNCOMMITTED"]

    /// Whether a replica could serve this read of an `autocommit = 0` session, if the isolation level allows.
    func isReadBeforeWrite(_ request: InFlightClientCommand) -> Bool {
        !flags.contains(.autocommit) && leader?.isInTransaction != true && request.summary.route == .replica
            && !request.wantsLeader && replica?.isInTransaction != true && reads.consistency != .leader
    }

    func mayReadOnReplicaBeforeWrite(_ request: InFlightClientCommand) -> Bool {
        guard isReadBeforeWrite(request) else { return false }
        let own = ["tx_isolation", "transaction_isolation"].compactMap { settings.variables[$0] }.max {
            $0.version < $1.version
        }
        return Self.ownSnapshots.contains(own?.value ?? defaultIsolation ?? "")
    }

    /// Ends a transaction that has only read at replicas. Returns false when there is none.
    mutating func endReplicaOnlyTransaction() -> Bool {
        guard flags.contains(.inTransaction), !flags.contains(.autocommit), let leader, !leader.isInTransaction,
            leader.epoch == servers.leaderEpoch, leader.heldState.isEmpty, replica?.isInTransaction != true
        else { return false }
        flags.remove(.inTransaction)
        return true
    }
}

extension ServerStatusFlags {
    /// The status flags that a server with `autocommit = 0` would send after a read.
    var withOpenTransaction: ServerStatusFlags { subtracting(.autocommit).union(.inTransaction) }
}

/// Why a statement was routed to the leader or a replica, as `SHOW WOLFSCALE ROUTE` reports it.
enum QueryRouteReason: String {
    case nothing = "the session has sent no statement yet"
    case reads = "a follower can answer it"
    case tableLocks = "the session holds LOCK TABLES"
    case transaction = "it is part of a transaction that is not READ ONLY"
    case isolation = "autocommit is off, and the isolation level is above READ COMMITTED"
    case sentBack = "the follower was behind, or could not run it"
    case writes = "it may write"
    case needsLeader = "it locks, begins or ends a transaction, or uses user variables or a function with effects"
    case asBefore = "it asks about the statement before it"
    case differs = "members may answer it differently"
    case consistency = "the session has the consistency leader"
    case noFollower = "no follower is fit for reads from this proxy"
    case sessionState = "the session has user variables, temporary tables, locks or settings that only the leader has"
}

extension ProxySessionMachine {
    /// Explains a routing decision. Keep it in step with ``route(_:)``.
    func reason(for request: InFlightClientCommand, at role: BackendRole) -> QueryRouteReason {
        if role == .replica { return .reads }
        if leader?.heldState.contains(.tableLocks) == true { return .tableLocks }
        if request.summary.effects.contains(.writes) { return .writes }
        if leader?.isInTransaction == true { return .transaction }
        if request.wantsLeader || request.missesOthersWrites { return .sentBack }
        switch request.summary.route {
        case .leader where request.summary.verb != .beginReadOnly: return .needsLeader
        case .asBefore: return .asBefore
        case .anywhere: return .differs
        case .leader, .replica:
            if reads.consistency == .leader { return .consistency }
            if !servers.hasReplica { return .noFollower }
            return isInTransaction && !mayReadOnReplicaBeforeWrite(request) ? .isolation : .sessionState
        }
    }

    /// Rewrites `SHOW WOLFSCALE ROUTE` into a SELECT of constants for a database to answer. Nil for other statements.
    func routeQuery(for request: InFlightClientCommand) -> ByteBuffer? {
        guard request.summary.verb == .show, let text = request.text, text.readableBytes < 64,
            String(buffer: text).uppercased().split(whereSeparator: { $0.isWhitespace || $0 == ";" })
                == ["SHOW", "WOLFSCALE", "ROUTE"]
        else { return nil }
        let role: SQL = lastRoute == .nothing ? "NULL" : lastRoute == .reads ? "'follower'" : "'leader'"
        let query: SQL = "SELECT \(role) AS went_to, \(value: lastRoute.rawValue) AS because"
        return .query(query).framed()
    }
}
