import ClusterCore
import MariaDBClient
import NIOCore
import Statements
import Synchronization

/// A session's read consistency, and the writes that its reads must see.
struct ReadConsistencyState {
    var consistency: ReadConsistency
    let allowsStaleReads: Bool
    let causalTimeout: TimeAmount
    /// The GTID position that the session's reads must see: its own commits, and `@wolfscale_after`.
    var position = GTIDPosition()
    /// The session has committed a transaction whose GTID it does not know.
    var positionIsUnknown = false
    /// What the proxy had confirmed to any client when the command began. Set this before
    /// ``ProxySessionMachine/begin(_:isWhole:)``.
    var confirmed = CausalReadWatermark()
    /// The commit that the last OK packet reported, until it is published to the other sessions.
    var unpublishedCommit: SessionCommitGTID?
}

struct SessionCommitGTID {
    /// The commit's GTID; nil if the server did not report it.
    var gtid: GTID?
}

/// What a read waits for before a replica answers it. (Decision 43)
extension ProxySessionMachine {
    func consistency(of request: InFlightClientCommand) -> ReadConsistency {
        reads.consistency != .leader && request.summary.syncsReads ?? settings.syncsReads ? .fresh : reads.consistency
    }

    /// Returns nil when the replica has all that the command must see.
    mutating func awaitWrites(_ request: InFlightClientCommand) -> Action? {
        guard !request.acceptsStaleRows, replica?.isInTransaction == false else { return nil }
        switch consistency(of: request) {
        case .eventual, .leader: return nil
        case .session: return awaitOwnWrites()
        case .causal where hasGivenUpOnLeader: return awaitOwnWrites()
        case .causal, .fresh: return awaitOthersWrites(request) ?? awaitOwnWrites()
        }
    }

    /// Whether causal reads skip other sessions' writes. Without a leader those may never arrive, which must not block
    /// all reads indefinitely.
    private var hasGivenUpOnLeader: Bool {
        reads.allowsStaleReads && (retry.hasTimedOut || reads.confirmed.isLeaderLost)
    }

    /// Whether the leader must answer, because the replica lacks the writes of other sessions.
    func isReplicaBehind(for request: InFlightClientCommand) -> Bool {
        request.missesOthersWrites && !(hasGivenUpOnLeader && consistency(of: request) == .causal)
    }

    // MARK: Other sessions' writes

    private mutating func awaitOthersWrites(_ request: InFlightClientCommand) -> Action? {
        guard request.takesSnapshot else { return nil }
        if request.leaderPosition == nil, reads.confirmed.hasGap || consistency(of: request) == .fresh {
            return requestLeaderPosition(request)
        }
        let wanted = request.leaderPosition ?? reads.confirmed.position
        guard replica?.applied.covers(wanted) == false else { return nil }
        return run(.awaiting(wanted, isOwn: false, timeout: reads.causalTimeout), at: .replica)
    }

    private mutating func requestLeaderPosition(_ request: InFlightClientCommand) -> Action {
        if let action = reach(.leader) { return action }
        guard leader?.step == nil else { return .wait }
        if let step = leader?.nextSetupStep(settings, at: .leader, writes: false) ?? syncWaitStep(for: request) {
            return run(step, at: .leader)
        }
        guard isLeaderCurrent(for: request) else { return retry.hasTimedOut ? awaitLeader() : .pause }
        current?.hasRequestedPosition = true
        return run(.leaderPosition, at: .leader)
    }

    /// Takes the answer to ``BackendSetupStatement/leaderPosition``; nil for an error.
    mutating func leaderReported(_ position: GTIDPosition?) -> Action {
        leader?.step = nil
        // Ignore a position that was requested by an earlier command, which has stopped waiting.
        guard current?.hasRequestedPosition == true else { return next() }
        current?.leaderPosition = position
        current?.missesOthersWrites = position == nil
        if let position, reads.positionIsUnknown {
            reads.position.advance(to: position)
            reads.positionIsUnknown = false
        }
        return next()
    }

    /// False if another leader may have confirmed writes that the read must see.
    func isLeaderCurrent(for request: InFlightClientCommand) -> Bool {
        switch consistency(of: request) {
        case .eventual, .session, .causal: true
        case .fresh: servers.holdsCommits ? servers.isLeaderCertain : servers.hasLease
        case .leader: servers.isLeaderCertain
        }
    }

    /// Sets `wsrep_sync_wait` on the primary site's Galera node for a fresh read. Nil if it is set or not needed.
    func syncWaitStep(for request: InFlightClientCommand) -> BackendSetupStatement? {
        guard servers.hasSeveralWriters, request.takesSnapshot, consistency(of: request) == .fresh, !syncsAtLeader,
            let leader
        else { return nil }
        return BackendSetupStatement(
            "SET SESSION wsrep_sync_wait=@@wsrep_sync_wait|1", leader.then { $0.syncWaitVersion = settings.version })
    }

    var syncsAtLeader: Bool { settings.syncsReads || leader?.settings.syncWaitVersion == settings.version }

    // MARK: The session's own writes

    private mutating func awaitOwnWrites() -> Action? {
        if reads.positionIsUnknown {
            guard leader?.isReady == true else {
                readAtLeader()
                return next()
            }
            guard leader?.step == nil else { return .wait }
            // A session without a GTID of its own at this leader must see everything in the binlog.
            let question: SQL = "SELECT IF(LENGTH(@@last_gtid),@@last_gtid,@@gtid_binlog_pos)"
            return run(BackendSetupStatement(question, .readPosition), at: .leader)
        }
        guard replica?.applied.covers(reads.position) == false else { return nil }
        return run(.awaiting(reads.position, isOwn: true, timeout: reads.causalTimeout), at: .replica)
    }

    /// Reroutes the command to the leader, because the replica is lagging. SHOW, SET and USE stay on the replica, since
    /// they only go there when there is no leader.
    mutating func readAtLeader() {
        if current?.summary.route == .anywhere { current?.acceptsStaleRows = true } else { current?.wantsLeader = true }
    }
}

extension BackendSetupStatement {
    /// The cast and the limit override the session's `character_set_results` and `sql_select_limit`.
    static let leaderPosition = BackendSetupStatement(
        "SELECT CAST(@@gtid_binlog_pos AS BINARY) LIMIT 1", .readLeaderPosition)

    static func awaiting(_ position: GTIDPosition, isOwn: Bool, timeout: TimeAmount) -> BackendSetupStatement {
        let seconds = Double(timeout.nanoseconds) / 1e9
        return BackendSetupStatement(
            "SELECT MASTER_GTID_WAIT(\(value: position),\(seconds))", .awaitPosition(position, isOwn: isOwn))
    }
}

extension InFlightClientCommand {
    fileprivate var takesSnapshot: Bool {
        summary.route == .replica || summary.verb == .beginReadOnly || summary.verb == .begin
    }
}

/// The writes that a proxy has confirmed to any of its clients. A causal read must see them all. (Decision 43)
struct CausalReadWatermark: Equatable {
    /// Covers the writes whose GTIDs are known.
    private(set) var position = GTIDPosition()
    /// Counts the confirmed writes and leader changes that ``position`` does not cover.
    private(set) var gaps: UInt64 = 0
    private var closedGaps: UInt64 = 0
    /// The epoch of the leader from which ``position`` comes.
    private var epoch: UInt64 = 0
    /// A command has timed out waiting for the leader since the last write. Later reads do not wait again.
    private(set) var isLeaderLost = false

    /// Whether ``position`` may miss a confirmed write, so that a causal read must query the leader's position.
    var hasGap: Bool { closedGaps < gaps }

    /// - Parameter gtid: The write's GTID; nil if the server did not report it.
    mutating func confirm(_ gtid: GTID?, epoch: UInt64) {
        isLeaderLost = false
        if let gtid, epoch == self.epoch { position.advance(to: gtid) } else { gaps += 1 }
    }

    /// - Parameter earlier: The confirmed writes when the command began. Any later write proves that the leader was
    ///   reachable.
    mutating func leaderTimedOut(since earlier: CausalReadWatermark) { if self == earlier { isLeaderLost = true } }

    /// A failover between sites can lose writes. No replica would ever reach their GTIDs, so the new leader is asked.
    mutating func leaderAppeared(epoch: UInt64) {
        isLeaderLost = false
        guard epoch > self.epoch else { return }
        if !position.isEmpty { gaps += 1 }
        (self.epoch, position) = (epoch, GTIDPosition())
    }

    /// - Parameter gaps: The value of ``gaps`` before the leader was asked.
    mutating func closeGaps(through gaps: UInt64, leaderPosition: GTIDPosition, epoch: UInt64) {
        guard epoch == self.epoch, gaps > closedGaps else { return }
        position.advance(to: leaderPosition)
        closedGaps = gaps
    }
}

/// The ``CausalReadWatermark`` of all event loops. While nobody writes, readers take no lock.
final class SharedCausalReadWatermark: Sendable {
    private let writes = Mutex(CausalReadWatermark())
    private let version = Atomic<UInt64>(0)

    var current: CausalReadWatermark { writes.withLock { $0 } }

    func update(_ change: (inout CausalReadWatermark) -> Void) {
        writes.withLock { change(&$0) }
        version.add(1, ordering: .releasing)
    }

    /// Returns nil if nothing has changed since the version `seen`, which it advances.
    func changed(since seen: inout UInt64) -> CausalReadWatermark? {
        let latest = version.load(ordering: .acquiring)
        guard latest != seen else { return nil }
        seen = latest
        return current
    }
}
