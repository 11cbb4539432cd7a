import ClusterCore
import Config
import Logging
import MariaDBWire
import NIOCore
import Platform
import ReplicatedLog
import Replication

/// Where a transaction enters a bridge: reads the binlog of one Galera node as an asynchronous replica and proposes what the log has
/// not yet. The cluster commits without waiting; its binlogs are the buffer while the log is full or the log's disk is slow.
@NodeLoop
package final class BridgeCapture: TransactionSource {
    private let consensus: Consensus
    private var cluster: ClusterView { consensus.cluster }
    private var clock: any NodeClock { consensus.clock }
    package let intake: LogIntake
    private let logger: Logger
    private let batchEntriesMax: Int
    private let flushInterval: Duration
    private var pacer: BatchPacer
    /// Above it nothing more is read, until every member has what the log holds and it can be cut. (`wal.max_size_mb`)
    private let logBytesMax: UInt64
    /// Called when the source was lost: by its ``BridgeDriver``.
    var onLost: (@NodeLoop (_ reason: String) -> Void)?

    private var domains = Domains(own: 0, foreign: [])
    private var flush: Scheduled<Void>?
    /// Transactions of no known cluster's domain: a node's own (non-InnoDB tables, RSU). Seen, not shipped.
    private(set) var errant: [UInt32: UInt64] = [:]

    init(consensus: Consensus, configuration: Configuration, logger: Logger) {
        self.consensus = consensus
        self.logger = logger
        batchEntriesMax = min(configuration.wal.batchSize, Batch.entriesMax)
        flushInterval = .milliseconds(configuration.wal.flushIntervalMs)
        pacer = BatchPacer(delayMax: flushInterval)
        logBytesMax = UInt64(configuration.wal.maxSizeMB) << 20
        intake = LogIntake(consensus, holdsCommits: false, batchEntriesMax: batchEntriesMax)
        intake.onTransactions = { [weak self] in try self?.take($0) }
        intake.onEnd = { [weak self] in self?.onLost?($0) }
    }

    package var isAttached: Bool { intake.source != nil }
    /// What the log holds, with the baselines.
    var captured: GTIDPosition { intake.gate.logged }
    /// Everything read is committed.
    var isSettled: Bool { intake.gate.isIdle }
    var isPaused: Bool { isAttached && intake.gate.isHeld }
    package var recent: RecentTransactions { intake.recent }
    var transactions: UInt64 { intake.transactions }
    var bytes: UInt64 { intake.bytes }
    var errantCount: UInt64 { errant.values.reduce(0, +) }
    /// Each transaction becomes a batch of its own, so that the other site can stop after any of them.
    package var separatesTransactions = false {
        didSet { intake.gate.batchEntriesMax = separatesTransactions ? 1 : batchEntriesMax }
    }

    struct Domains: Sendable {
        /// The domain of the cluster's own writes; others come from the log, or are a node's own and are not shipped.
        var own: UInt32
        /// Of the other members' clusters.
        var foreign: Set<UInt32>
    }

    /// - Parameter logged: the position at the end of the log, with the baselines.
    func attach(_ configuration: BinlogSource.Configuration, logged: GTIDPosition, domains: Domains) async throws {
        detach()
        self.domains = domains
        try await intake.attach(configuration, logged: logged, acknowledging: nil)
        checkRoom()
    }

    package func detach() {
        flush?.cancel()
        flush = nil
        intake.detach()
    }

    package func logSynced() {}

    /// Stops reading while too much is under way or the log is full, and goes on afterwards. Called now and then, too.
    func checkRoom() {
        guard isAttached else { return }
        let wasPaused = isPaused
        let isFull = cluster.log.sizeBytes > logBytesMax
        intake.hold(.disk, isFull)
        intake.applyBackpressure()
        if isFull, !wasPaused {
            logger.warning("the log is full; the capture waits until the other members have caught up")
        }
    }

    private func take(_ transactions: [CapturedTransaction]) throws {
        for transaction in transactions {
            if transaction.gtid.domain == domains.own {
                _ = try intake.take(transaction)
            } else if !captured.covers(transaction.gtid) {
                noteErrant(transaction)
            }
        }
        checkRoom()
        if isSettled || flush != nil { return }
        // While no site can receive them, larger batches save space in the log.
        let delay = hasReceiver ? pacer.delay(now: clock.now) : flushInterval
        flush = NodeLoop.eventLoop.assumeIsolated().scheduleTask(in: TimeAmount(delay)) { [weak self] in
            NodeLoop.assumeIsolated { self?.proposeGathered() }
        }
    }

    private var hasReceiver: Bool {
        cluster.peers.contains { !cluster.isSilent($0.peer) }
    }

    private func proposeGathered() {
        flush = nil
        pacer.sent(now: clock.now)
        do { try intake.propose() } catch { intake.end("a transaction can't be proposed: \(error)") }
    }

    /// Not of this cluster as a whole: a node's own, or another source's that feeds this cluster too.
    private func noteErrant(_ transaction: CapturedTransaction) {
        guard transaction.part == .whole || transaction.part == .first else { return }
        let domain = transaction.gtid.domain
        // Said once for each domain: there may be many.
        if errant.updateValue((errant[domain] ?? 0) + 1, forKey: domain) == nil {
            if domains.foreign.contains(domain) {
                // Beyond the log: this cluster has applied what the log never held.
                logger.error(
                    "a transaction of another site is not in the log", metadata: ["gtid": "\(transaction.gtid)"])
            } else {
                logger.warning(
                    "transactions that only one node of the cluster has (non-InnoDB tables, RSU) are not shipped",
                    metadata: ["gtid": "\(transaction.gtid)"])
            }
        }
    }
}
