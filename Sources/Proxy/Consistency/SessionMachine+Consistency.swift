import ClusterCore
import NIOCore
import Statements

/// What a read waits for before a replica answers it. (Decision 43)
extension SessionMachine {
    func consistency(of request: ClientCommand) -> ReadConsistency {
        consistency != .leader && request.summary.syncsReads ?? settings.syncsReads ? .fresh : consistency
    }

    /// Returns nil when the replica has all that the command must see.
    mutating func awaitWrites(_ request: ClientCommand) -> Action? {
        guard !request.acceptsOldRows, replica?.isInTransaction == false else { return nil }
        switch consistency(of: request) {
        case .eventual, .leader: return nil
        case .session: return awaitOwnWrites()
        case .causal where hasGivenUpOnLeader: return awaitOwnWrites()
        case .causal, .fresh: return awaitOthersWrites(request) ?? awaitOwnWrites()
        }
    }

    /// Whether causal reads skip other sessions' writes. Without a leader those may never arrive, which must not block
    /// all reads indefinitely.
    private var hasGivenUpOnLeader: Bool { allowsStaleReads && (isWaitOver || confirmed.isLeaderLost) }

    /// Whether the leader must answer, because the replica lacks the writes of other sessions.
    func isReplicaBehind(for request: ClientCommand) -> Bool {
        request.missesOthersWrites && !(hasGivenUpOnLeader && consistency(of: request) == .causal)
    }

    // MARK: Other sessions' writes

    private mutating func awaitOthersWrites(_ request: ClientCommand) -> Action? {
        guard request.takesSnapshot else { return nil }
        if request.leaderPosition == nil, confirmed.hasGap || consistency(of: request) == .fresh {
            return requestLeaderPosition(request)
        }
        let wanted = request.leaderPosition ?? confirmed.position
        guard replica?.applied.covers(wanted) == false else { return nil }
        return run(.awaiting(wanted, isOwn: false, timeout: causalTimeout), at: .replica)
    }

    private mutating func requestLeaderPosition(_ request: ClientCommand) -> Action {
        if let action = reach(.leader) { return action }
        guard leader?.step == nil else { return .wait }
        if let step = leader?.missing(settings, at: .leader, writes: false) ?? syncWaitStep(for: request) {
            return run(step, at: .leader)
        }
        guard isLeaderCurrent(for: request) else { return isWaitOver ? awaitLeader() : .pause }
        current?.hasRequestedPosition = true
        return run(.leaderPosition, at: .leader)
    }

    /// Takes the answer to ``SessionStep/leaderPosition``; nil for an error.
    mutating func leaderReported(_ position: GTIDPosition?) -> Action {
        leader?.step = nil
        // Ignore a position that was requested by an earlier command, which has stopped waiting.
        guard current?.hasRequestedPosition == true else { return next() }
        current?.leaderPosition = position
        current?.missesOthersWrites = position == nil
        if let position, positionIsUnknown {
            self.position.advance(to: position)
            positionIsUnknown = false
        }
        return next()
    }

    /// False if another leader may have confirmed writes that the read must see.
    func isLeaderCurrent(for request: ClientCommand) -> Bool {
        switch consistency(of: request) {
        case .eventual, .session, .causal: true
        case .fresh: servers.isGalera ? servers.hasLease : servers.isLeaderCertain
        case .leader: servers.isLeaderCertain
        }
    }

    /// The statement that sets `wsrep_sync_wait` on the primary site's Galera node for a fresh read. Nil if it is set
    /// or not needed.
    func syncWaitStep(for request: ClientCommand) -> SessionStep? {
        guard servers.isGalera, request.takesSnapshot, consistency(of: request) == .fresh, !syncsAtLeader, let leader
        else { return nil }
        return SessionStep(
            "SET SESSION wsrep_sync_wait=@@wsrep_sync_wait|1", leader.then { $0.syncWaitVersion = settings.version })
    }

    var syncsAtLeader: Bool { settings.syncsReads || leader?.settings.syncWaitVersion == settings.version }

    // MARK: The session's own writes

    private mutating func awaitOwnWrites() -> Action? {
        if positionIsUnknown {
            guard leader?.isReady == true else {
                readAtLeader()
                return next()
            }
            guard leader?.step == nil else { return .wait }
            // A session without a GTID of its own at this leader must see everything in the binlog.
            let question = "SELECT COALESCE(NULLIF(@@last_gtid,''),@@gtid_binlog_pos)"
            return run(SessionStep(question, .readPosition), at: .leader)
        }
        guard replica?.applied.covers(position) == false else { return nil }
        return run(.awaiting(position, isOwn: true, timeout: causalTimeout), at: .replica)
    }

    /// Reroutes the command to the leader, because the replica is lagging. SHOW, SET and USE stay on the replica, since
    /// they only go there when there is no leader.
    mutating func readAtLeader() {
        if current?.summary.route == .anywhere { current?.acceptsOldRows = true } else { current?.wantsLeader = true }
    }
}

extension SessionStep {
    /// The cast and the limit override the session's `character_set_results` and `sql_select_limit`.
    static let leaderPosition = SessionStep("SELECT CAST(@@gtid_binlog_pos AS BINARY) LIMIT 1", .readLeaderPosition)

    static func awaiting(_ position: GTIDPosition, isOwn: Bool, timeout: TimeAmount) -> SessionStep {
        let seconds = Double(timeout.nanoseconds) / 1e9
        return SessionStep("SELECT MASTER_GTID_WAIT('\(position)',\(seconds))", .awaitPosition(position, isOwn: isOwn))
    }
}

extension ClientCommand {
    fileprivate var takesSnapshot: Bool {
        summary.route == .replica || summary.verb == .beginReadOnly || summary.verb == .begin
    }
}
