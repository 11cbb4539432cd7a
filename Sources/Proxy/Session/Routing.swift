import MariaDBWire
import Statements

/// The databases that a session can use now.
struct AvailableServers: Equatable {
    /// Nil while there is no leader.
    var leaderEpoch: UInt64?
    var hasReplica = false
    /// No other leader can have been elected in the meantime.
    var isLeaderCertain = true
    /// False once the lease of a bridge's primary site has expired: another site may be taking the writes.
    var hasLease = true
    /// The leader still takes writes, and waits for open transactions before a planned move.
    var isDraining = false
    var isGalera = false
}

/// Chooses the database for a command by what the session's connections hold.
extension SessionMachine {
    enum Route: Equatable {
        case to(Place)
        case awaitLeader
        /// The session's transaction is at a replica, where the statement can't run.
        case refuse
    }

    /// With these at the leader, reads go there, too: a view or a lock can make any read depend on them.
    private static let ties: StatementEffects = [
        .leaderOnly, .temporaryTable, .nextTransaction, .tableLocks, .userVariables, .serverState, .opaque,
    ]
    /// A READ ONLY transaction at a replica can't use these.
    private static let foreignAtReplica: StatementEffects = [
        .userVariables, .temporaryTable, .serverState, .leaderOnly, .lastInsertID, .unreported, .tracking,
    ]

    func route(_ request: ClientCommand) -> Route {
        let summary = request.summary
        if replica?.isInTransaction == true {
            return summary.effects.isDisjoint(with: Self.foreignAtReplica) ? .to(.replica) : .refuse
        }
        if mustFinishAtLeader || isReplicaBehind(for: request) { return .to(.leader) }
        // Even if that server leads no more.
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
