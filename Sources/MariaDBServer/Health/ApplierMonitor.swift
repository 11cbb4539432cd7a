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
        guard isStuck, try await runner.run(DatabaseProbe.applierWaitsForLock) else { return blockedSince = nil }
        let waited = clock.now - (blockedSince ?? clock.now)
        blockedSince = blockedSince ?? clock.now
        let limit = Duration.seconds(configuration.replication.maxApplyBlockSeconds)
        guard limit > .zero, waited >= limit, !cluster.isPaused else { return }
        let sessions = try await runner.run { session throws(SQLError) in
            try Self.disconnectBlockers(waited: waited, limit: limit, session)
        }
        guard !sessions.isEmpty else { return }
        logger.warning(
            "disconnected clients whose locks kept this follower from applying the log (replication.max_apply_block_seconds)",
            metadata: ["sessions": "\(sessions.prefix(10).joined(separator: ", "))"])
    }

    /// MariaDB does not show who holds a metadata lock. The first suspects are transactions and statements that are
    /// older than the wait. If it lasts twice the limit, as behind LOCK TABLES, all clients are disconnected. Blocks.
    ///
    /// - Returns: the disconnected sessions, as `12 (app@10.0.0.7:51234)`.
    private nonisolated static func disconnectBlockers(waited: Duration, limit: Duration, _ session: SQLSession)
        throws(SQLError)
        -> [String]
    {
        let seconds = waited.components.seconds
        let suspects: SQL =
            waited >= limit * 2
            ? "TRUE"
            : """
            COMMAND <> 'Sleep' AND TIME >= \(seconds) OR ID IN (SELECT trx_mysql_thread_id \
            FROM information_schema.INNODB_TRX WHERE trx_started <= NOW() - INTERVAL \(seconds) SECOND)
            """
        // `trx_started` is in the host's time zone. The agent's own sessions are spared: they make copies, whose locks
        // are temporary.
        let rows = try session.query(
            """
            SET STATEMENT time_zone = 'SYSTEM' FOR SELECT ID, USER, HOST FROM information_schema.PROCESSLIST \
            WHERE USER NOT IN ('system user', 'event_scheduler', SUBSTRING_INDEX(CURRENT_USER(), '@', 1)) \
            AND COMMAND NOT IN ('Daemon', 'Binlog Dump') AND (\(suspects))
            """
        ).rows
        var disconnected: [String] = []
        for row in rows {
            guard let id = row[0].flatMap({ UInt64($0) }),
                try session.attempt("KILL SOFT CONNECTION \(id)", tolerating: MariaDBErrno.unknownThread)
            else { continue }
            disconnected.append("\(id) (\(row[1] ?? "")@\(row[2] ?? ""))")
        }
        return disconnected
    }
}
