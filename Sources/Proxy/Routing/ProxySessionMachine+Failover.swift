import MariaDBWire
import Statements

/// What happens when a connection is lost. The proxy never repeats a write whose outcome is unknown.
extension ProxySessionMachine {
    /// A connection has ended, or could not be made.
    mutating func lost(_ role: BackendRole, _ reason: BackendCloseReason) -> Action {
        guard phase == .ready else { return lostAtLogin(role, reason) }
        if role == .replica { return lostReplica() }
        // The database rejected a reconnect, for example because the account changed since the client's login.
        if let error = reason.refusal { return current == nil ? .end : .refuse(.error(error)) }
        return lostLeader()
    }

    private mutating func lostAtLogin(_ role: BackendRole, _ reason: BackendCloseReason) -> Action {
        let hasRelayedLogin = self[role]?.hasRelayedLogin == true
        (leader, replica) = (nil, nil)
        if let error = reason.refusal { return .refuse(.error(error)) }
        if hasRelayedLogin { return refuse("The leader's database was lost during the login; try again") }
        if role == .replica {
            return refuse(
                """
                Neither the leader's database nor the replica can be reached: \(reason). Try again; if it persists, \
                see `wolfscale status`
                """)
        }
        retry.isPaused = true
        return next()
    }

    private func refuse(_ message: String) -> Action {
        .refuse(.error(1105, "HY000", message))
    }

    private mutating func lostReplica() -> Action {
        let wasInTransaction = replica?.isInTransaction == true
        replica = nil
        if wasInTransaction { return .end }
        guard let request = current, request.role == .replica else { return next() }
        guard !request.isAnswered, request.isWhole, countRetry() else { return .end }
        // After losing two replicas, retry on the leader.
        if retry.count > 1 { current?.wantsLeader = true }
        markUnsent()
        return next()
    }

    private mutating func lostLeader() -> Action {
        if current?.role == .leader {
            guard canRetry, countRetry() else { return .end }
            retryOnNextLeader()
        } else if leader?.isInTransaction == true {
            return .end
        }
        retry.isPaused = current != nil
        return forgetLeader() ? next() : .end
    }

    /// Whether the current command can be retried elsewhere, even if this server has executed it.
    private var canRetry: Bool {
        guard let request = current else { return false }
        return request.isRead && !request.isAnswered && !(request.role == .leader && isInTransaction)
    }

    /// Retries the command on the next leader, read-only. A prepare is exempt: it is harmless, and MariaDB refuses to
    /// prepare a write on a read-only connection.
    private mutating func retryOnNextLeader() {
        if current?.command != MySQLCommandCode.prepare { current?.isRetry = true }
        markUnsent()
    }

    /// Counts a retry. Retries are limited, because the command itself may be crashing the servers.
    private mutating func countRetry() -> Bool {
        retry.count += 1
        return retry.count <= Self.retriesMax
    }

    private static let retriesMax = 3

    /// Drops the leader connection's record and notes the lost state. False if the session cannot survive the loss.
    mutating func forgetLeader() -> Bool {
        guard let leader else { return true }
        self.leader = nil
        let held = leader.heldState
        // After SET TRANSACTION the next transaction must not run with another isolation level.
        let irreplaceable: StatementSessionEffects = [
            .temporaryTable, .serverState, .unreplayable, .nextTransaction, .tableLocks,
        ]
        guard !leader.hasRelayedLogin, held.isDisjoint(with: irreplaceable), leader.untracked == UntrackedSessionState()
        else {
            return false
        }
        // Triggers and procedures can use user variables, too.
        if held.contains(.userVariables) { lostEffects.formUnion([.userVariables, .writes, .opaque]) }
        if held.contains(.opaque) { lostEffects.insert(.userVariables) }
        if held.contains(.lastInsertID) { lostEffects.insert(.lastInsertID) }
        return true
    }

    /// Handles a new cluster view: disconnects from a former leader unless ``needsOldLeader``, and from a replica that
    /// is no longer offered.
    mutating func serversChanged(offersReplica: Bool) -> Action {
        guard phase == .ready else { return next() }
        // A switchover has begun. Fetch unreported session state while the former leader can still supply it.
        if servers.leaderEpoch == nil, current == nil, let action = fetchUntrackedState() { return action }
        if let epoch = servers.leaderEpoch, let leader, leader.epoch != epoch {
            if current?.role == .leader, canRetry {
                // The former leader may never answer.
                retryOnNextLeader()
            }
            if !needsOldLeader, !forgetLeader() { return .end }
        }
        replica?.isOutdated = !offersReplica
        if !offersReplica, replica?.isInTransaction == false {
            // A withdrawn replica may never respond, so retry its read elsewhere.
            if current?.role == .replica, canRetry { markUnsent() }
            if current?.role != .replica { replica = nil }
        }
        return next()
    }

    /// The client waits for the leader's answer, or has a transaction or locks there.
    var needsOldLeader: Bool { current?.role == .leader || mustFinishAtLeader }

    /// Whether statements still go to the outgoing leader: a switchover waits for the client to commit or unlock.
    var mustFinishAtLeader: Bool {
        if leader?.isInTransaction == true || leader?.heldState.contains(.tableLocks) == true { return true }
        // SET TRANSACTION is the first statement of its transaction.
        return servers.isDraining && leader?.heldState.contains(.nextTransaction) == true
    }

    /// Fetches the session state that the leader has not reported, so that the next leader can get it.
    mutating func prepareForMove() -> Action {
        phase == .ready && !needsOldLeader ? fetchUntrackedState() ?? .wait : .wait
    }
}
