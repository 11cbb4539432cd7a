import MariaDBWire
import Statements

/// The databases that a session can use now.
struct AvailableServers: Equatable {
    /// Nil while there is no leader.
    var leaderEpoch: UInt64?
    var hasReplica = false
    /// Whether the leader lease is valid, so that no other leader can have been elected.
    var isLeaderCertain = true
    /// False once the lease of a bridge's primary site has expired: another site may be taking the writes.
    var hasLease = true
    /// The leader still accepts writes, and waits for open transactions before a switchover.
    var isDraining = false
    var isGalera = false
}

/// Routes a command to the leader or a replica, according to the state on the session's connections.
extension SessionMachine {
    enum Route: Equatable {
        case to(Place)
        case awaitLeader
        /// The session's transaction is at a replica, where the statement can't run.
        case refuse
    }

    /// Session state that pins reads to the leader: through a view or a lock, any read can depend on it.
    private static let ties: StatementEffects = [
        .leaderOnly, .temporaryTable, .nextTransaction, .tableLocks, .userVariables, .serverState, .opaque,
    ]
    /// The statement effects that are refused in a READ ONLY transaction on a replica.
    private static let foreignAtReplica: StatementEffects = [
        .userVariables, .temporaryTable, .serverState, .leaderOnly, .lastInsertID, .unreported, .tracking,
    ]

    func route(_ request: ClientCommand) -> Route {
        let summary = request.summary
        if replica?.isInTransaction == true {
            return summary.effects.isDisjoint(with: Self.foreignAtReplica) ? .to(.replica) : .refuse
        }
        if mustFinishAtLeader || isReplicaBehind(for: request) { return .to(.leader) }
        // A transaction stays on its server, even if that is no longer the leader.
        if isInTransaction { return readsAhead(request) ? routeOfReads() ?? .to(.leader) : .to(.leader) }
        let leader: Route = servers.leaderEpoch == nil ? .awaitLeader : .to(.leader)
        if request.wantsLeader { return leader }
        switch summary.route {
        case .leader: return summary.verb == .beginReadOnly ? routeOfReads() ?? leader : leader
        case .asBefore:
            let wasAtReplica = summary.asksFoundRows ? replica?.hasFoundRows : replica?.hasWarnings
            return wasAtReplica == true ? .to(.replica) : leader
        case .anywhere:
            let mayAskReplica = servers.hasReplica && allowsStaleReads && consistency != .leader
            return leader == .awaitLeader && mayAskReplica ? .to(.replica) : leader
        case .replica: return routeOfReads() ?? leader
        }
    }

    private func routeOfReads() -> Route? {
        guard servers.hasReplica, servers.leaderEpoch != nil || allowsStaleReads, consistency != .leader,
            !isTiedToLeader, leader?.holds.isDisjoint(with: Self.ties) ?? true
        else { return nil }
        return .to(.replica)
    }
}
