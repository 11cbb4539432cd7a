import ClusterCore
import Logging
import MariaDBWire
import NIOCore
import NIOPosix
import Platform
import ReplicatedLog

/// Where a transaction is applied: serves the committed log, and nothing else (I2), to the local server, as its primary.
@NodeLoop
package final class Relay {
    private let log: Log
    private let threads: NIOThreadPool
    private let logger: Logger
    private var feeds: [ObjectIdentifier: RelayFeed] = [:]
    package private(set) var committed: LSN = .zero
    /// While rows are compared: nothing after this entry is sent. It must be the last of its batch.
    package var limit: LSN? { didSet { advance() } }
    /// The listener through which databases connect, which lives as long as the relay.
    package var server: BinlogServer?
    package let skipped = SkippedTables()
    /// Each new session starts with a copy of this batcher. Only a Galera site sets one.
    package var batcher: ApplyBatcher?
    private var end: LSN { limit.map { min($0, committed) } ?? committed }
    /// What the sessions that have ended were sent.
    private var sentBefore = GTIDPosition()
    private var endedEntries: UInt64 = 0
    private var endedBytes: UInt64 = 0

    package init(log: Log, threads: NIOThreadPool, logger: Logger) {
        self.log = log
        self.threads = threads
        self.logger = logger
    }

    package func committed(through lsn: LSN) {
        committed = lsn
        advance()
    }

    private func advance() { for feed in feeds.values { feed.advance(committed: end) } }

    /// Everything that was ever sent to a replica since the agent started.
    package var sentPosition: GTIDPosition {
        var position = sentBefore
        for feed in feeds.values { position.advance(to: feed.sent) }
        return position
    }

    /// Lets batches grow while the applier is behind.
    package func applierReached(_ position: GTIDPosition) { for feed in feeds.values { feed.applierReached(position) } }

    package var sessionCount: Int { feeds.count }
    /// Since the agent started.
    package var sentEntries: UInt64 { feeds.values.reduce(endedEntries) { $0 + $1.sentEntries } }
    package var sentBytes: UInt64 { feeds.values.reduce(endedBytes) { $0 + $1.sentBytes } }

    private func end(_ session: BinlogReplicaSession) {
        guard let feed = feeds.removeValue(forKey: ObjectIdentifier(session)) else { return }
        sentBefore.advance(to: feed.sent)
        endedEntries += feed.sentEntries
        endedBytes += feed.sentBytes
    }

    private func open(_ session: BinlogReplicaSession, at position: GTIDPosition) {
        let feed = RelayFeed(
            session: session, log: log, threads: threads, position: position, skipped: skipped, batcher: batcher
        ) { [weak self] error in
            self?.failed(session, error)
        }
        feeds[ObjectIdentifier(session)] = feed
        logger.debug("the local server asks for the log", metadata: ["position": "\(position)"])
        feed.begin(committed: end)
    }

    private func failed(_ session: BinlogReplicaSession, _ error: any Error) {
        end(session)
        session.close(error: 1236, sqlState: "HY000", message: "wolfscale: \(error)")
        if case WALError.positionPurged = error {
            logger.error(
                "the local database needs a part of the log that was removed", metadata: ["reason": "\(error)"])
        } else {
            logger.error("cannot send the log to the local database", metadata: ["error": "\(error)"])
        }
    }
}

/// The tables whose row changes this server must not apply.
@NodeLoop
package final class SkippedTables {
    /// MEMORY tables whose rows this server lost when it restarted. Changes of those rows would stop replication, again and again,
    /// since no copy has them either. So they are left out until somebody truncates or defines the table.
    private var emptied: Set<TableName> = []
    package var remote = RemoteTables()

    /// Returns false if it is known.
    package func insert(emptied table: TableName) -> Bool { emptied.insert(table).inserted }

    /// - Returns: the transaction as the server can take it; nil when it can stay as it is.
    func adapted(_ events: ByteBuffer) -> ByteBuffer? {
        if !emptied.isEmpty, case .tablesDefined(let defined)? = LoggedChange(events) { emptied.subtract(defined) }
        if remote.update(with: events) { return FollowerEventFilter.noOp(replacing: events) }
        return FollowerEventFilter.filter(events, without: remote.names.isEmpty ? emptied : emptied.union(remote.names))
    }
}

extension Relay: BinlogServerDelegate {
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

/// What the log is applied to.
@NodeLoop
package protocol LogApplier: NodeComponent {
    /// It holds everything of the log through here.
    var appliedLSN: LSN { get }
}

extension LogApplier {
    /// - Returns: whether the local database holds everything of the log through `lsn` by then.
    package func waitUntilApplied(_ lsn: LSN, within limit: Duration) async throws -> Bool {
        try await clock.wait(upTo: limit) { appliedLSN >= lsn }
    }
}
