import ClusterCore
import Config
import Logging
import MariaDBClient
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication

/// Watches a replica's applier for stalls, for client locks that block it, and for writes that bypass it.
@NodeLoop
final class ApplierMonitor: UsesLocalDatabase {
    let database: LocalDatabase
    /// Since when a replica has applied nothing although the log has more.
    private var idleSince: ClusterCore.Instant?
    /// Since when a client's lock has kept a replica from applying the log.
    private var blockedSince: ClusterCore.Instant?
    /// When the agent last searched for that client, and the sessions that it could not rule out.
    private var lastSearch: (at: ClusterCore.Instant, possible: Set<UInt64>)?
    /// The GTIDs with this server's ID in its binlog state, as of the last poll.
    private var ownTransactions: [GTID] = []
    /// A transaction that was written directly to this replica, and is missing from the log.
    private(set) var localWrite: GTID?

    init(_ database: LocalDatabase) { self.database = database }

    var isStalled: Bool { idleSince.map { clock.now - $0 > timeouts.applierStall } ?? false }
    var waitsForLock: Bool { blockedSince != nil }

    /// Whether a client's lock has blocked the applier for longer than ordinary reads and backups do.
    var isBlockedForLong: Bool { blockedSince.map { clock.now - $0 > configuration.stallLimit } ?? false }

    func recordProgress(isBehind: Bool, hasAdvanced: Bool) {
        guard isBehind else { return idleSince = nil }
        if hasAdvanced || idleSince == nil { idleSince = clock.now }
    }

    /// Detects a transaction written directly to the replica, which `read_only` allows an administrator to do.
    func findLocalWrite(
        _ seen: DatabaseObservation, _ role: ServerRoleRequirements.ServerRole?
    ) async throws {
        guard role == .replica else { return (ownTransactions, localWrite) = ([], nil) }
        let transactions = seen.binlogState.gtids.filter { $0.server == seen.serverID }
        guard transactions != ownTransactions else { return }
        (ownTransactions, localWrite) = (
            transactions, try await readLog { log in try transactions.first { try !log.contains($0) } }
        )
    }

    /// Disconnects clients whose locks block the applier for too long, as PostgreSQL does after
    /// `max_standby_streaming_delay`.
    ///
    /// - Parameter isStuck: Whether the replica is behind, and has applied nothing since the last poll.
    func checkLocks(isStuck: Bool, _ runner: SQLRunner) async throws {
        guard isStuck, try await runner.run(DatabaseProbe.applierWaitsForLock) else {
            return (blockedSince, lastSearch) = (nil, nil)
        }
        let since: ClusterCore.Instant = blockedSince ?? clock.now
        blockedSince = since
        let limit = Duration.seconds(configuration.replication.maxApplyBlockSeconds)
        guard limit > .zero, clock.now - (lastSearch?.at ?? since) >= limit, !cluster.isPaused else { return }
        let earlier: Set<UInt64> = lastSearch?.possible ?? []
        lastSearch = (clock.now, [])
        let blockers: ApplierBlockers
        do throws(SQLError) { blockers = try await runner.run(ApplierBlockers.init) } catch {
            guard error.kind == .server else { throw error }
            return database.warnOnce(
                """
                cannot find the client whose lock blocks the applier: \(error). Look for it with SHOW PROCESSLIST on \
                this member, and end its transaction
                """)
        }
        lastSearch?.possible = blockers.possible
        // A statement need not name all that it locks. Then only sessions that had a lock at two searches in a row are suspects.
        let ids: Set<UInt64> = blockers.certain.isEmpty ? blockers.possible.intersection(earlier) : blockers.certain
        let sessions = try await runner.run { session throws(SQLError) in try ApplierBlockers.disconnect(ids, session) }
        guard !sessions.isEmpty else { return }
        logger.warning(
            """
            disconnected clients whose locks kept this follower from applying the log \
            (replication.max_apply_block_seconds). End transactions on followers sooner, or raise that setting
            """,
            metadata: ["sessions": "\(sessions.prefix(10).joined(separator: ", "))"])
    }
}
