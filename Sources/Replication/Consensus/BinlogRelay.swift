import ClusterCore
import Logging
import MariaDBWire
import NIOCore
import NIOPosix
import Platform
import ReplicatedLog

/// Acts as the binlog primary of the local database, and serves it committed entries only. (I2)
@NodeLoop
package final class BinlogRelay: NodeComponent {
    package let environment: NodeEnvironment
    private var feeds: [ObjectIdentifier: RelayBinlogSender] = [:]
    package private(set) var committed: LSN = .zero
    /// The last entry to send while a verification pauses the applier. It must be the last of its batch.
    package var limit: LSN? { didSet { advance() } }
    /// The listener through which databases connect, which lives as long as the relay.
    package var server: BinlogServer?
    package weak var barrier: (any DurabilityBarrier)?
    /// Only a Galera site sets one.
    package weak var ddlBarrier: (any DDLBarrier)?
    /// Called for each DDL statement that a new session sends, with its transaction.
    package var onDefinition: (@NodeLoop (BinlogDDLStatement, GTID) -> Void)?
    package let skipped = ReplicaIgnoredTables()
    /// Each new session starts with a copy of this batcher. Only a bridge sets one.
    package var batcher: RowTransactionMerger?
    /// Each new session starts with a copy of this inserter. Only a Galera site sets one.
    package var positions: PositionRowInserter?
    /// Whether new sessions stop before a `CREATE TABLE … SELECT` with rows, because their replica cannot apply it.
    package var holdsCreateSelect: Bool = false
    private var end: LSN { limit.map { min($0, committed) } ?? committed }
    /// The GTID position sent on sessions that have ended.
    private var sentBefore = GTIDPosition()
    private var endedEntries: UInt64 = 0
    private var endedBytes: UInt64 = 0

    init(_ environment: NodeEnvironment) {
        self.environment = environment
        applyDelay.onChange = { [weak self] in self?.advance() }
    }

    func committed(through lsn: LSN) {
        committed = lsn
        advance()
    }

    private func advance() {
        let released: LSN = applyDelay.limit ?? .limit
        for feed in feeds.values {
            feed.released = released
            feed.advance(committed: end)
        }
    }

    /// Continues with a transaction that ``barrier`` or ``ddlBarrier`` has held back.
    package func resume() { for feed in feeds.values { feed.resume() } }

    /// Everything that was ever sent to a replica since the agent started.
    package var sentPosition: GTIDPosition { feeds.values.reduce(into: sentBefore) { $0.advance(to: $1.sent) } }

    /// Takes a probe's view of the replica, by which the next batches are sized and paced.
    package func applierReached(_ position: GTIDPosition, load: ApplierLoad) {
        batcher?.load = load
        for feed in feeds.values { feed.applierReached(position, load: load) }
    }

    /// Whether a replica is applying batches that are sized to overlap their disk reads.
    package var overlapsReads: Bool { feeds.values.contains { $0.overlapsReads } }

    /// The `CREATE TABLE … SELECT` that a session holds back, once its replica has applied everything before it.
    package func heldCreateSelect(after applied: GTIDPosition) -> GTID? {
        feeds.values.first { $0.heldCreateSelect != nil && applied.covers($0.sent) }?.heldCreateSelect
    }

    package var sessionCount: Int { feeds.count }
    /// The number of entries sent since the agent started.
    package var sentEntries: UInt64 { feeds.values.reduce(endedEntries) { $0 + $1.sentEntries } }
    package var sentBytes: UInt64 { feeds.values.reduce(endedBytes) { $0 + $1.sentBytes } }

    /// Stops sending to a replica whose connection has closed.
    package func end(_ session: any RelayReplicaConnection) {
        guard let feed = feeds.removeValue(forKey: ObjectIdentifier(session)) else { return }
        sentBefore.advance(to: feed.sent)
        endedEntries += feed.sentEntries
        endedBytes += feed.sentBytes
    }

    /// Starts sending the transactions after `position` to a replica.
    package func open(_ session: any RelayReplicaConnection, at position: GTIDPosition) {
        let feed = RelayBinlogSender(
            session: session, log: cluster.log, threads: threads, position: position, skipped: skipped,
            batcher: batcher, positions: positions, clock: clock
        ) { [weak self] error in
            self?.failed(session, error)
        }
        (feed.barrier, feed.ddlBarrier) = (barrier, ddlBarrier)
        feed.holdsCreateSelect = holdsCreateSelect
        feed.onDefinition = onDefinition
        (feed.delay, feed.released) = (applyDelay, applyDelay.limit ?? .limit)
        feeds[ObjectIdentifier(session)] = feed
        logger.debug("the local server asks for the log", metadata: ["position": "\(position)"])
        feed.begin(committed: end)
    }

    private func failed(_ session: any RelayReplicaConnection, _ error: any Error) {
        end(session)
        session.close(error: 1236, sqlState: "HY000", message: "wolfscale: \(error)")
        if case WALError.positionPurged = error {
            logger.error(
                """
                the local database needs a part of the log that was removed, so it needs a copy of another database. \
                `wolfscale status` shows whether the copy starts automatically, or which command starts it
                """, metadata: ["reason": "\(error)"])
        } else {
            logger.error(
                """
                cannot send the log to the local database, so it applies no new writes. If this repeats, check the \
                disk and run `wolfscale wal inspect`
                """, metadata: ["error": "\(error)"])
        }
    }
}

/// The port at which replicas log in to the ``BinlogRelay``. `BinlogServer` documents the requirements.
@NodeLoop
package protocol RelayListener: AnyObject, Sendable {
    var localPort: Int { get }
    var credentials: MariaDBCredentials { get set }
    func disconnectAll()
}

extension BinlogServer: RelayListener {}

/// The tables whose row changes this server must not apply.
@NodeLoop
package final class ReplicaIgnoredTables {
    /// MEMORY tables that a restart has emptied. Their row events would stop replication, and a rebuild would not help,
    /// so they are skipped until the table is truncated or redefined.
    private var emptied: Set<TableName> = []
    package var remote = FederatedTableTracker()

    /// Starts skipping an emptied MEMORY table. Returns false if it was skipped already.
    package func insert(emptied table: TableName) -> Bool { emptied.insert(table).inserted }

    /// Removes the events of skipped tables from a transaction; nil if it needs no change.
    func adapted(_ events: ByteBuffer) -> ByteBuffer? {
        if !emptied.isEmpty, case .tablesDefined(let defined)? = CrashUnsafeChange(events) { emptied.subtract(defined) }
        if remote.update(with: events) { return FollowerBinlogFilter.noOp(replacing: events) }
        return FollowerBinlogFilter.filter(
            events, without: remote.names.isEmpty ? emptied : emptied.union(remote.names))
    }
}

extension BinlogRelay: BinlogServerDelegate {
    package nonisolated func binlogServer(
        _ server: BinlogServer, opened session: BinlogReplicaSession, at position: GTIDPosition, replicaServerID: UInt32
    ) {
        NodeLoop.assumeIsolated { open(session, at: position) }
    }

    package nonisolated func binlogServer(_ server: BinlogServer, writable session: BinlogReplicaSession) {
        NodeLoop.assumeIsolated { feeds[ObjectIdentifier(session)]?.advance(committed: end) }
    }

    package nonisolated func binlogServer(_ server: BinlogServer, closed session: BinlogReplicaSession) {
        NodeLoop.assumeIsolated { end(session) }
    }
}

/// A database that applies the replicated log.
@NodeLoop
package protocol AppliedLSNProvider: NodeComponent {
    /// The last log entry that the database has applied.
    var appliedLSN: LSN { get }
}

extension AppliedLSNProvider {
    /// Returns whether the database has applied the log through `lsn` within `limit`.
    package func waitUntilApplied(_ lsn: LSN, within limit: Duration) async throws -> Bool {
        try await clock.wait(upTo: limit) { appliedLSN >= lsn }
    }
}
