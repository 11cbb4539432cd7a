import ClusterCore
import MariaDBWire
import NIOCore
import NIOPosix
import Platform
import ReplicatedLog

/// The connection to which a ``RelayBinlogSender`` writes binlog events.
@NodeLoop
package protocol RelayReplicaConnection: AnyObject, Sendable {
    var isWritable: Bool { get }
    func send(events: ByteBuffer)
    func flush()
    func close(error code: UInt16, sqlState: String, message: String)
}

extension BinlogReplicaSession: RelayReplicaConnection {}

/// Streams the log to one replica, from the cache or from disk, at the pace at which the replica reads.
///
/// A fragmented transaction is sent only when its last fragment is committed. An abandoned one is skipped.
@NodeLoop
final class RelayBinlogSender {
    private enum PauseReason {
        /// A disk read is in flight, or the feed has yielded the loop.
        case busy
        /// The next entry waits for the durability barrier or the DDL barrier.
        case barrier
        /// The replica has enough to apply.
        case backlog
    }

    private let session: any RelayReplicaConnection
    private let log: Log
    private let clock: any NodeClock
    private let threads: any BlockingWorkPool
    private let skipped: ReplicaIgnoredTables
    private let failed: @NodeLoop (any Error) -> Void
    /// The replica's starting position. Transactions up to it are skipped.
    private let skip: GTIDPosition
    /// Merges transactions for a bridge's standby site; nil sends each one separately.
    private var batcher: RowTransactionMerger?
    /// Nil unless parallel appliers get batches.
    private var backlog: ApplierBacklog?
    /// Adds a Galera site's position to each transaction; nil adds nothing.
    private var positions: PositionRowInserter?
    private var sequences: PartialSequenceRowRewriter = PartialSequenceRowRewriter()
    /// An applier that is behind has earlier batches to work on, so the next one may grow meanwhile.
    private var isApplierBehind: Bool = false
    private var sentAtLastProbe: GTIDPosition = GTIDPosition()
    private var batchDeadline: ScheduledTimer?
    private static let batchDelayMax = Duration.milliseconds(200)
    private var next: LSN?
    private var committed: LSN = .zero
    /// The last entry that a delay lets this sender send. It may be in the middle of a batch, and a hold lowers it.
    var released: LSN = .limit
    weak var delay: ApplyDelay?
    private var pause: PauseReason?
    weak var barrier: (any DurabilityBarrier)?
    weak var ddlBarrier: (any DDLBarrier)?
    /// Whether a `CREATE TABLE … SELECT` with rows is held back for good.
    var holdsCreateSelect: Bool = false
    private(set) var heldCreateSelect: GTID?
    var onDefinition: (@NodeLoop (BinlogDDLStatement, GTID) -> Void)?
    /// How many entries of the batch at `next` were passed before a pause.
    private var passedEntries: Int = 0
    /// The fragmented transaction that begins at `next`, as far as it is known.
    private var run: FragmentedTransactionScan?
    /// The last transaction of each domain that was sent, in part or whole.
    private(set) var sent = GTIDPosition()
    private(set) var sentEntries: UInt64 = 0
    private(set) var sentBytes: UInt64 = 0
    private(set) var diskReads = 0

    nonisolated private static let readBytesMax = 1 << 20

    /// A replica that reads quickly must not keep the loop from heartbeats, so the feed yields after this many bytes.
    private static let turnBytesMax: UInt64 = 1 << 20
    private var turnStart: UInt64 = 0
    private var isTurnOver: Bool { sentBytes - turnStart >= Self.turnBytesMax }

    init(
        session: any RelayReplicaConnection, log: Log, threads: any BlockingWorkPool, position: GTIDPosition,
        skipped: ReplicaIgnoredTables = ReplicaIgnoredTables(), batcher: RowTransactionMerger? = nil,
        positions: PositionRowInserter? = nil, clock: any NodeClock = SystemClock(),
        failed: @escaping @NodeLoop (any Error) -> Void
    ) {
        self.session = session
        self.log = log
        self.clock = clock
        self.threads = threads
        self.skip = position
        self.skipped = skipped
        self.batcher = batcher
        if let batcher, batcher.load.threads > 0 { backlog = ApplierBacklog() }
        self.positions = positions
        self.failed = failed
    }

    func begin(committed: LSN) {
        self.committed = committed
        let (log, skip) = (log, skip)
        for events in positions?.begin(at: skip) ?? [] { session.send(events: events) }
        session.flush()
        offLoop({ try log.start(for: skip) }) { feed, start in
            feed.next = start
            feed.advance(committed: feed.committed)
        }
    }

    func advance(committed: LSN) {
        self.committed = max(self.committed, committed)
        var sent = false
        while let next, pause == nil, !isTurnOver, next <= min(self.committed, released), session.isWritable,
            !awaitsFragments()
        {
            guard let batches = log.cached(from: next, bytesMax: Self.readBytesMax) else {
                readFromDisk(from: next)
                break
            }
            if batches.isEmpty || !serve(batches) { break }
            sent = true
        }
        if sent { session.flush() }
        if isTurnOver, pause == nil { yield() }
    }

    func resume() {
        guard pause == .barrier else { return }
        pause = nil
        advance(committed: committed)
    }

    private func yield() {
        pause = .busy
        EventLoopYield.afterNextPoll { [weak self] in
            guard let self else { return }
            (pause, turnStart) = (nil, sentBytes)
            advance(committed: committed)
        }
    }

    /// Whether a large transaction begins at `next` whose last fragment is not known to be committed, or is not released.
    private func awaitsFragments() -> Bool {
        guard let run, run.first == next else { return false }
        if run.isDecided { return run.isWhole && run.scanned > released }
        scan(run)
        return true
    }

    /// Reads the headers of what was committed since the last scan.
    private func scan(_ run: FragmentedTransactionScan) {
        guard run.scanned < committed else { return }
        let (log, through) = (log, committed)
        offLoop({
            var run = run
            try run.scan(log, through: through)
            return run
        }) { feed, run in
            feed.run = run
            if run.isDecided || feed.committed > through { feed.advance(committed: feed.committed) }
        }
    }

    private func readFromDisk(from lsn: LSN) {
        diskReads += 1
        let log = log
        offLoop({ try log.read(from: lsn, bytesMax: Self.readBytesMax) }) { feed, batches in
            if feed.serve(batches) { feed.session.flush() }
            feed.advance(committed: feed.committed)
        }
    }

    /// Sends committed batches. Returns false if none could be sent yet.
    private func serve(_ batches: [LogBatch]) -> Bool {
        var passed = false
        for batch in batches {
            guard batch.last <= committed, session.isWritable && !isTurnOver || !passed else { break }
            guard batch.first <= released, serve(batch) else { break }
            guard passedEntries == 0 else {
                // The rest of this batch is not released yet.
                (next, passed) = (batch.first + passedEntries, true)
                break
            }
            next = batch.last.next
            passed = true
        }
        if isApplierBehind { flushBatchLater() } else { batcher?.flush(to: sendTransaction) }
        return passed
    }

    /// Takes the position from a probe. A replica stores events as fast as they come, so only this shows its backlog.
    func applierReached(_ position: GTIDPosition, load: ApplierLoad) {
        isApplierBehind = !position.covers(sentAtLastProbe)
        sentAtLastProbe = sent
        flushBatch()
        batcher?.load = load
        backlog?.applierReached(position)
        guard pause == .backlog, backlog?.isFull == false else { return }
        pause = nil
        advance(committed: committed)
    }

    /// Whether the replica is applying batches that are sized to overlap their disk reads.
    var overlapsReads: Bool { backlog?.overlapsReads ?? batcher?.overlapsReads ?? false }

    private func flushBatchLater() {
        guard batchDeadline == nil else { return }
        batchDeadline = clock.schedule(at: clock.now + Self.batchDelayMax) { [weak self] in self?.flushBatch() }
    }

    private func flushBatch() {
        batchDeadline.take()?.cancel()
        batcher?.flush(to: sendTransaction)
        session.flush()
    }

    private func serve(_ batch: LogBatch) -> Bool {
        do {
            switch batch.kind {
            case .noOp, .membership: break
            case .transactions:
                if backlog?.isFull == true {
                    pause = .backlog
                    return false
                }
                let end: LSN = min(batch.last, released)
                let entries: [RaftLogEntry] = try Array(batch.entries().prefix(Int(end.next - batch.first)))
                guard admits(entries, through: end) else { return false }
                for entry in entries.dropFirst(passedEntries) {
                    guard passesDDLBarrier(entry) else { return false }
                    send(entry)
                    delay?.didSend(through: batch.first + passedEntries)
                    passedEntries += 1
                }
                if end == batch.last { passedEntries = 0 }
            case .fragmentFirst:
                guard knowsFate(of: batch), let run, !run.isWhole || run.scanned <= released,
                    case let entries = try batch.entries(),
                    admits(entries, through: run.scanned), entries.allSatisfy(passesDDLBarrier)
                else { return false }
                if run.isWhole { delay?.didSend(through: run.scanned) }
                try serveFragment(batch)
            case .fragmentMiddle, .fragmentLast:
                try serveFragment(batch)
            }
            return true
        } catch {
            failed(error)
            next = nil
            return false
        }
    }

    private func admits(_ entries: [RaftLogEntry], through lsn: LSN) -> Bool {
        guard let barrier, entries.contains(where: { GTIDEvent($0.body)?.isAtomic != true }) else { return true }
        if barrier.admits(through: lsn) { return true }
        pause = .barrier
        return false
    }

    /// DDL does not wait for earlier DDL, because every node runs it after all that came before. `CREATE TABLE … SELECT`
    /// has rows too.
    private func passesDDLBarrier(_ entry: RaftLogEntry) -> Bool {
        if holdsCreateSelect, CreateTableSelect(entry.body)?.hasRows == true, let gtid = entry.gtid, !skip.covers(gtid)
        {
            heldCreateSelect = gtid
        } else if !isHeldDDL(entry),
            ddlBarrier?.isOpen != false || GTIDEvent(entry.body)?.flags.isSuperset(of: [.ddl, .standalone]) == true
        {
            return true
        }
        pause = .barrier
        session.flush()
        return false
    }

    private func isHeldDDL(_ entry: RaftLogEntry) -> Bool {
        guard let ddlBarrier, let gtid = entry.gtid, !skip.covers(gtid), BinlogDDLStatement.isDDL(entry.body) else {
            return false
        }
        return !ddlBarrier.admitsDDL()
    }

    private func serveFragment(_ batch: LogBatch) throws {
        guard let run, run.isWhole, batch.first >= run.first, batch.first <= run.scanned else { return }
        for entry in try batch.entries() {
            send(entry)
        }
    }

    private func send(_ entry: RaftLogEntry) {
        guard let gtid = entry.gtid, !skip.covers(gtid) else { return }
        if entry.kind == .transaction {
            let adapted = skipped.adapted(entry.body) ?? FollowerDDLRewriter.adapted(entry.body) ?? entry.body
            let events: ByteBuffer = sequences.rewrite(adapted) ?? adapted
            if batcher == nil { sendTransaction(events) } else { batcher?.append(events, to: sendTransaction) }
        } else {
            batcher?.flush(to: sendTransaction)
            let events: ByteBuffer = sequences.rewrite(entry.body) ?? entry.body
            let head: ByteBuffer? = entry.part == .first ? positions?.adding(to: events, isWhole: false) : nil
            session.send(events: head ?? events)
        }
        if let ddlBarrier, entry.kind == .transaction || entry.part == .first, BinlogDDLStatement.isDDL(entry.body) {
            ddlBarrier.didSend(ddl: gtid, BinlogDDLStatement(entry.body))
        }
        if let onDefinition, entry.kind == .transaction, BinlogDDLStatement.isDDL(entry.body),
            let statement = BinlogDDLStatement(entry.body)
        {
            onDefinition(statement, gtid)
        }
        backlog?.didSend(gtid, overlapsReads: batcher?.overlapsReads == true)
        sent.advance(to: gtid)
        sentEntries += 1
        sentBytes += UInt64(entry.body.readableBytes)
    }

    private func sendTransaction(_ events: ByteBuffer) { session.send(events: positions?.adding(to: events) ?? events) }

    /// Whether the fragmented transaction that starts with `batch` is known to be complete or abandoned.
    private func knowsFate(of batch: LogBatch) -> Bool {
        if run?.first != batch.first { run = FragmentedTransactionScan(first: batch.first) }
        guard let run, !run.isDecided else { return true }
        scan(run)
        return false
    }

    private func offLoop<T: Sendable>(
        _ work: @escaping @Sendable () throws -> T, then: @escaping @NodeLoop @Sendable (RelayBinlogSender, T) -> Void
    ) {
        pause = .busy
        threads.runIfActive(eventLoop: NodeLoop.eventLoop, work).whenComplete { [weak self] result in
            NodeLoop.assumeIsolated {
                guard let self else { return }
                self.pause = nil
                switch result {
                case .success(let value): then(self, value)
                case .failure(let error): self.failed(error)
                }
            }
        }
    }
}

/// The fragments of one large transaction in the log, found by their batch headers.
struct FragmentedTransactionScan {
    let first: LSN
    /// The last entry whose header has been scanned.
    private(set) var scanned: LSN
    private(set) var isDecided = false
    private(set) var isWhole = false

    init(first: LSN) {
        self.first = first
        self.scanned = first
    }

    /// Scans newly committed headers up to the last fragment, or an entry that shows the transaction was abandoned.
    mutating func scan(_ log: Log, through committed: LSN) throws(WALError) {
        while !isDecided && scanned < committed {
            let headers = try log.headers(from: scanned.next, limit: 256)
            if headers.isEmpty { return }
            for header in headers where !isDecided {
                guard header.last <= committed else { return }
                switch header.kind {
                case .fragmentMiddle, .membership: scanned = header.last
                case .fragmentLast:
                    scanned = header.last
                    isWhole = true
                    isDecided = true
                case .noOp, .transactions, .fragmentFirst: isDecided = true
                }
            }
        }
    }
}
