public enum DatabaseEvent: RoleEvent, Sendable, Hashable {
    case leadership(LeadershipView)
    case finished(UInt64, DatabaseOutcome)
    /// The server process ended, or was found hanging; never by our order.
    case serverLost(reason: String)
    /// The dump connection ended although the server lives.
    case captureLost(reason: String)
    /// The replica channel stopped with an error that a restart doesn't mend by itself.
    case replicaStopped(reason: String)
    /// A commit went through without its quorum's ACK: somebody killed a waiter or switched semi-sync off.
    case guaranteeBroken(reason: String)
    /// The database is not as its part wants it: somebody has changed it. Taking the part anew puts it right.
    case deviated(reason: String)
    /// The log that it follows is not the cluster's any more: others went on without this node.
    case logDiverged(reason: String)
    /// All that it holds is in the committed log, although more of that is still to come.
    case foundInLog
    /// No member has a database that could be copied, so this one counts as complete although it is in doubt.
    case trusted
    /// Its data is to be replaced by a copy of another member's.
    case rebuild(reason: String)
    /// The server is to be ended in order and started again, as for another release of MariaDB.
    case restart(reason: String)
    /// A planned switchover: drain, then hand leadership to `target` (nil: the most caught-up voter).
    case stepDown(target: NodeNumber?)
    /// No further orders; a planned end.
    case stop
}

/// What the runtime has to do, in this order.
public struct DatabaseEffects: RoleEffects, Sendable, Hashable {
    /// Carry this out; it supersedes the order before it.
    public var order: RoleOrder<DatabaseAction>?
    /// Whether Raft may make this node the leader. Nil: unchanged.
    public var mayLead: Bool?
    /// Give leadership up, to whomever is most caught up, since this database can't serve.
    public var resign: String?
    /// Hand leadership over: the database is drained.
    public var handOver: HandOver?
    /// For the event history.
    public var notes: [DatabaseNotice] = []

    public init() {}

}

/// One line of the event history: what happened to the database, and why.
public struct DatabaseNotice: Sendable, Hashable {
    public enum Kind: String, Sendable, Hashable {
        case started, adopted, lost, fenced, following, promoted, promotionFailed, drained, drainFailed, diverged,
            needsProvision, guaranteeBroken, repairing, rebuilding, rebuilt, rebuildFailed, restarting
    }
    public var kind: Kind
    public var reason: String
}
