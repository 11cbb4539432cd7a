public enum DatabaseRoleInput: RoleMachineInput, Sendable, Hashable {
    case leadership(LocalLeadershipState)
    case finished(UInt64, RoleActionResult)
    /// The server process exited or hung, without the agent having stopped it.
    case serverLost(reason: String)
    /// The binlog dump connection closed while the server is still running.
    case captureLost(reason: String)
    /// The replica channel stopped with an error that restarting it does not fix.
    case replicaStopped(reason: String)
    /// A commit completed without the quorum's ACK, because a waiting session was killed or semi-sync was disabled.
    case guaranteeBroken(reason: String)
    /// The server's settings or replica channel no longer match its role. Re-entering the role repairs them.
    case deviated(reason: String)
    /// This node's log has diverged from the cluster's, because other members were forced to continue without it.
    case logDiverged(reason: String)
    /// The committed log has all of the database's transactions, so inspection need not wait for catch-up.
    case foundInLog
    /// No member has a database that could be copied, so this one counts as complete although it is in doubt.
    case trusted
    /// Requests that the database be replaced with a copy from another member.
    case rebuild(reason: String)
    /// Requests a clean restart of the server, for example to upgrade MariaDB.
    case restart(reason: String)
    /// A planned switchover: drain, then hand leadership to `target` (nil: the most caught-up voter).
    case stepDown(target: NodeNumber?)
    /// The agent is shutting down, so no further actions are issued.
    case stop
}

public typealias DatabaseEffects = RoleMachineEffects<DatabaseAction, DatabaseHistoryEventKind>
public typealias DatabaseNotice = RoleEventHistoryEntry<DatabaseHistoryEventKind>

/// What happened to the MariaDB server. The raw values appear in the event history.
public enum DatabaseHistoryEventKind: String, Sendable, Hashable {
    case started, adopted, lost, fenced, following, promoted, promotionFailed, drained, drainFailed, diverged,
        needsProvision, guaranteeBroken, repairing, rebuilding, rebuilt, rebuildFailed, restarting
}

/// An operation on the MariaDB server. It returns `.done` on success, unless stated otherwise.
public enum DatabaseAction: Sendable, Hashable {
    /// Starts the server as a read-only replica, or adopts a running one. Returns `.started`.
    case start
    /// Sends the server SIGKILL and waits until it has exited. Returns `.killed`.
    case kill
    /// Shuts the server down cleanly. No commit may be waiting for its semi-sync ACK.
    case shutDown
    /// Compares the server's GTIDs with the committed log. Returns `.inspected`.
    case inspect
    /// Writes the server's transactions that are missing from the log to `<data_dir>/orphans/`.
    case exportOrphans
    /// Points the server's replica channel at the agent's relay, and starts it.
    case follow
    /// Waits until the server has applied the log through this LSN.
    case awaitApplied(through: LSN)
    /// Stops and removes the replica channel, and checks that the server has applied the log through this LSN.
    case unfollow(through: LSN)
    /// Enables semi-sync, so that every commit waits for an ACK.
    case holdCommits
    /// Connects as the server's semi-sync replica at the committed GTID, and verifies that commits wait for it.
    case attachCapture(term: Term)
    /// Turns `read_only` off.
    case openWrites
    /// Turns `read_only` on.
    case closeWrites
    /// Waits until every transaction in the binlog is committed in the log and no session waits for an ACK.
    case settle
    /// Disables semi-sync and closes the binlog dump connection.
    case releaseCommits
    /// Stops the server and replaces its data with a copy from another member.
    case rebuild
    /// Waits before the next attempt.
    case pause

    /// Whether the server must sync each commit before this action begins. See ``DurabilityMachine``.
    public var needsFullDurability: Bool {
        switch self {
        case .start, .kill, .shutDown, .rebuild, .pause, .awaitApplied: false
        case .inspect, .exportOrphans, .follow, .unfollow, .holdCommits, .attachCapture, .openWrites, .closeWrites,
            .settle, .releaseCommits:
            true
        }
    }
}

public enum RoleActionResult: Sendable, Hashable {
    case done
    case started(ServerStateAtStart)
    case killed
    case inspected(DatabaseLogComparison)
    case failed(reason: String)
}

public enum ServerStateAtStart: Sendable, Hashable {
    /// A new, read-only server process has started. Crash recovery has truncated its unacknowledged transactions.
    case fresh
    /// The server was already running, read-only and with semi-sync off.
    case adoptedReplica
    /// The server was already running, and is writable or has semi-sync on.
    case adoptedPrimary
    /// The server refuses to start, because it cannot roll back the unacknowledged tail of its binlog.
    case refused(reason: String)
}

/// How the database's history relates to the committed log.
public enum DatabaseLogComparison: Sendable, Hashable {
    /// Everything that the database holds is in the committed log.
    case contained
    /// The database has transactions that are missing from the committed log.
    case orphans([GTID])
    /// The database must be rebuilt: the log was purged past its position, or its data is in doubt (``DataIntegrityRisk``).
    case purged(reason: String)
}
