/// The role of the local MariaDB server, or its step in a change of role.
public enum DatabaseRoleState: Sendable, Hashable {
    /// The server is not running or not responding. It is started again after a pause.
    case down(reason: String)
    /// The server is starting with the SLAVE role: read-only, without replica threads or scheduled events. Crash
    /// recovery truncates its unacknowledged transactions (MDEV-33465).
    case starting
    /// The server is running read-only, and its history has not been compared with the log yet.
    case recovering
    /// A restarted agent found the server running as a primary. Its commits wait until the leader is known.
    case adopted
    /// The server applies committed transactions from the log.
    case replica
    case promoting(PromotionStep, term: Term)
    /// The server is writable, and each commit waits for a quorum.
    case primary(term: Term)
    /// The primary is stopping writes for a switchover or a restart.
    case draining(PrimaryDrainStep, term: Term, target: NodeNumber?)
    /// The server is shutting down cleanly, and is then started again.
    case restarting(reason: String)
    /// The server is being killed, because a clean shutdown would complete commits that wait for their ACK.
    case fencing(reason: String)
    /// The database has transactions that are missing from the log. It stays read-only and does not replicate.
    case diverged(reason: String)
    /// The database cannot catch up from the log, and needs a copy from another member.
    case needsProvision(reason: String)
    /// The data directory is being replaced with a copy. No server runs meanwhile.
    case rebuilding(reason: String)
    /// The agent is shutting down, and takes no further action.
    case stopped

    /// The name of the state in `/status`.
    public var name: String { serving.rawValue }

    /// Whether Raft may elect a node whose database is in this state.
    var mayLead: Bool {
        switch self {
        case .recovering, .adopted, .replica, .promoting, .primary, .draining: true
        case .down, .starting, .restarting, .fencing, .diverged, .needsProvision, .rebuilding, .stopped: false
        }
    }

    public var serving: DatabaseServingState {
        switch self {
        case .down, .starting, .restarting: .down
        case .recovering, .adopted: .recovering
        case .replica: .replica
        case .promoting: .promoting
        case .primary: .primary
        case .draining: .draining
        case .fencing: .fencing
        case .diverged: .diverged
        case .needsProvision: .provisioning
        case .rebuilding: .rebuilding
        case .stopped: .down
        }
    }
}

/// The steps that make a server writable, in the order that invariant I3 requires.
public enum PromotionStep: Sendable, Hashable {
    /// The server applies all log entries before this term's no-op.
    case applying
    /// The replica channel is stopped and removed.
    case unfollowing
    /// Semi-sync is enabled, so that every later commit waits for an ACK.
    case holding
    /// The agent connects as the semi-sync replica that commits wait for.
    case attaching
    /// `read_only` is switched off.
    case opening
}

/// The steps by which a primary steps down without being killed and without losing a write.
public enum PrimaryDrainStep: Sendable, Hashable {
    /// `read_only` is switched on.
    case closing
    /// Transactions in flight reach their quorum, until no session waits for an ACK.
    case settling
    /// Semi-sync is switched off and the dump connection closed.
    case releasing
    /// The server is made writable again, because the drain failed.
    case reopening
}
