import ClusterCore
import Config
import Foundation
import Logging
import MariaDBWire
import NIOCore
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication

/// Where a transaction enters a bridge: reads one Galera node's binlog as an asynchronous replica, and proposes the
/// transactions that the log lacks. The cluster commits without waiting; its binlogs are the buffer while the log is
/// full or slow.
@NodeLoop
final class BridgeBinlogCapture: LeaderBinlogCapture, GaleraSiteComponent {
    let site: GaleraSite
    let intake: BinlogProposer
    private let batchEntriesMax: Int
    private let flushInterval: Duration
    private var pacer: BridgeBatchPacer
    private var flush: ScheduledTimer?
    /// The GTID domain of this cluster's writes. No other domain is shipped.
    private var shippedDomain: UInt32 = 0
    /// The position after which the capture must resume; nil while that is unknown.
    var resumePosition: GTIDPosition?
    /// The binlog timestamp of the last transaction that was read.
    private(set) var lastEventTime: Date?
    /// How many unshipped transactions were read in each other domain, as from non-InnoDB tables or RSU.
    private var errant: [UInt32: UInt64] = [:]
    private var recency: CommitRecencyTracker
    private var lastCapturedAt: ClusterCore.Instant = .zero
    /// The last probe that found all of the cluster's writes in the log.
    private(set) var watermark: CaptureWatermark?

    /// The node that is read, or was read last.
    private var node: MonitoredGaleraNode?
    /// Its `wsrep_gcomm_uuid` when the stream began.
    private var nodeID: String = ""
    private var check: BinlogStreamCheck?
    private var progress: BinlogStreamProgress = BinlogStreamProgress()
    /// Why the latest stream has ended.
    private var failure: (any Error)?
    /// Set while the stream is expected to break off, which would drop the batch that is being gathered.
    private var proposesAtOnce: Bool = false
    private var isDryRun: Bool = false

    /// The server may have to search a large binlog for the anchor, which may be a large transaction.
    private static let anchorTimeout: Duration = .seconds(120)
    private static let pollInterval: Duration = .milliseconds(2)
    private static let drainTimeout = Duration.seconds(15)

    init(_ site: GaleraSite) {
        self.site = site
        batchEntriesMax = min(site.configuration.wal.batchSize, LogBatch.entriesMax)
        flushInterval = .milliseconds(site.configuration.wal.flushIntervalMs)
        pacer = BridgeBatchPacer(delayMax: flushInterval)
        intake = BinlogProposer(site.consensus, holdsCommits: false, batchEntriesMax: batchEntriesMax)
        recency = CommitRecencyTracker(probeInterval: site.probeInterval, flushInterval: flushInterval)
        intake.isRecent = { [weak self] in self?.recency.isRecent($0, now: site.clock.now) ?? false }
        intake.onTransactions = { [weak self] in try self?.take($0) }
        intake.onEnd = { [weak self] in
            self?.noteEnd($0, self?.intake.lastError)
            site.reconciler.handle(.captureLost(reason: $0))
        }
    }

    var isAttached: Bool { intake.source != nil }
    /// The GTID position at the end of the log, including the baselines.
    var captured: GTIDPosition { intake.gate.logged }
    /// Whether every transaction that was read is committed in the log.
    private var isSettled: Bool { intake.gate.isIdle }
    var isPaused: Bool { isAttached && intake.gate.isHeld }
    /// Whether the stream is not at the end of the node's binlog and does not move, whatever the GTIDs say.
    var isStalled: Bool { isAttached && progress.isStalled }
    private var streamPosition: NodeBinlogOffset? {
        (intake.source?.position).map { NodeBinlogOffset(name: $0.file, offset: $0.offset) }
    }
    private var isLogFull: Bool { consensus.claims.isLogFull }
    /// Whether the node has restarted since the last transaction that was read.
    var hasRestartAhead: Bool { check?.restarts.isEmpty == false }
    var recent: GTIDToLSNCache { intake.recent }
    /// The count omits what a native channel has brought from another site of the bridge: that site has it.
    var errantCount: UInt64 { errant.filter { !site.otherDomains.contains($0.key) }.values.reduce(0, +) }
    /// Each transaction becomes a batch of its own, so that the other site can stop after any of them.
    var separatesTransactions = false {
        didSet { intake.gate.batchEntriesMax = separatesTransactions ? 1 : batchEntriesMax }
    }

    // MARK: Starting and stopping

    /// Starts reading a node's binlog where the log ends, and waits until the stream has proved to begin there.
    ///
    /// - Returns: False if the binlog does not continue the log. The node then has a ``MonitoredGaleraNode/defect``.
    func attach(to node: MonitoredGaleraNode, along resumePoint: BinlogResumePoint) async throws -> Bool {
        detach()
        (shippedDomain, self.node, check, failure) = (resumePoint.end.domain, node, BinlogStreamCheck(resumePoint), nil)
        nodeID = resumePoint.seen.nodeID
        progress = BinlogStreamProgress()
        let start = resumePoint.startPosition
        do {
            // The stream check decides what is a duplicate, so the gate is told only of the log.
            try await intake.attach(at: resumePoint.end.position, logged: resumePoint.end.position, acknowledging: nil)
            {
                try await node.connection.streamBinlog(after: start, to: $0)
            }
        } catch {
            noteEnd("\(error)", error as? BinlogClientError)
        }
        applyBackpressure()
        // A heartbeat means that the server has sent its whole binlog.
        try await clock.wait(upTo: Self.anchorTimeout, pollingEvery: Self.pollInterval) {
            check?.anchor == nil || intake.source?.heartbeats != 0
        }
        if isAttached, check?.anchor != nil {
            end(with: BinlogDefect(.otherHistory, "its binary log lacks the log's last transaction"))
        }
        if let failure, !(failure is BinlogDefect) { throw failure }
        return isAttached
    }

    /// Checks the node's binlog as ``attach(to:along:)`` does, but ships nothing.
    func verify(_ node: MonitoredGaleraNode, along resumePoint: BinlogResumePoint) async throws -> Bool {
        isDryRun = true
        defer {
            detach()
            isDryRun = false
        }
        return try await attach(to: node, along: resumePoint)
    }

    /// Ships a node's transactions through a GTID sequence number, and detaches.
    ///
    /// - Returns: False if the binlog does not lead there, or if the log is full.
    func ship(from node: MonitoredGaleraNode, along resumePoint: BinlogResumePoint, through last: UInt64) async throws
        -> Bool
    {
        guard last > resumePoint.end.sequence else { return true }
        defer { detach() }
        var isShipped: Bool { captured.sequence(in: shippedDomain) >= last }
        proposesAtOnce = true
        defer { proposesAtOnce = false }
        _ = try await attach(to: node, along: resumePoint)
        while intake.source?.heartbeats == 0, !isShipped, !isLogFull { try await clock.sleep(for: Self.pollInterval) }
        if !isShipped, let failure, !(failure is BinlogDefect) { throw failure }
        return isShipped
    }

    /// A dump connection to a host that lost power stays open. The node must not be taken as captured when it returns.
    func endIfRestarted(_ endpoint: MonitoredGaleraNode, _ seen: GaleraObservation) {
        if isAttached, endpoint === node, seen.nodeID != nodeID { intake.end("\(endpoint.name) has restarted") }
    }

    /// Stops at a transaction that does not continue the log, so that the capture moves to another node.
    private func end(with defect: BinlogDefect) {
        blame(defect)
        intake.end("\(node?.name ?? ""): \(defect)")
    }

    private func noteEnd(_ reason: String, _ error: BinlogClientError?) {
        guard failure == nil else { return }
        if let defect = error.flatMap(BinlogDefect.init) { blame(defect) } else { failure = AgentError(reason) }
    }

    private func blame(_ defect: BinlogDefect) {
        failure = defect
        node?.defect = (defect, captured.sequence(in: shippedDomain))
    }

    /// Waits until the log has committed every write of the fenced cluster. (B5)
    func settle() async throws {
        let domain = try site.requireDomain()
        guard let node, isAttached, node.isReachable, !site.discovery.isOutside(node) else {
            throw ServerControlError.wrongState(
                "the capture has ended, so the last writes cannot be read from the node's binary log")
        }
        let deadline = clock.now + Self.drainTimeout
        var reached = GTIDPosition()
        var fenced: Set<String> = []
        var members: [GaleraMember] = []
        let streamStart: NodeBinlogOffset? = streamPosition
        var binlogEnd: NodeBinlogOffset?
        for endpoint in site.endpoints where endpoint.isReachable && !site.discovery.isOutside(endpoint) {
            let seen = try await site.observe(endpoint, inSync: true)
            endIfRestarted(endpoint, seen)
            try Task.checkCancellation()
            guard seen.isReadOnly else {
                throw ServerControlError.wrongState(
                    """
                    \(endpoint.name) takes writes again although it was fenced; stop the client or tool that turns \
                    read_only off
                    """)
            }
            if endpoint === node || continuity.isInStep(endpoint) {
                reached.advance(to: seen.binlogPosition.restricted(to: [domain]))
            }
            if endpoint === node { binlogEnd = seen.binlogEnd }
            fenced.insert(seen.nodeID)
            members += seen.members ?? []
        }
        if let member = members.first(where: { !$0.isArbitrator && !fenced.contains($0.id) }) {
            throw ServerControlError.wrongState(
                """
                the Galera node \(member.name) is in the cluster, and was not fenced; check that the agent can reach \
                it
                """)
        }
        // The GTIDs of a binlog that was reset are all in the log, so the stream must also pass the end of the binlog.
        func hasPassedEnd() -> Bool {
            guard let streamStart, let binlogEnd, let streamPosition else { return false }
            return streamStart <= binlogEnd && binlogEnd <= streamPosition
        }
        let isDrained = try await clock.wait(upTo: deadline - clock.now, pollingEvery: .milliseconds(5)) {
            if captured.covers(reached), isSettled, hasPassedEnd() { return true }
            guard isAttached else {
                throw ServerControlError.wrongState(
                    "the capture has ended before the last writes were read from the node's binary log")
            }
            return false
        }
        if isDrained { return }
        throw ServerControlError.wrongState(
            hasPassedEnd() || !captured.covers(reached)
                ? "the last writes of this site were not committed to the log within 15 s: written \(reached), captured \(captured)"
                : "the capture has not reached the end of the binary log of \(node.name) within 15 s")
    }

    func detach() {
        flush.take()?.cancel()
        intake.detach()
    }

    // MARK: Reading

    func logSynced() {}

    /// Pauses the capture while too much is in flight or the log is full, and resumes it afterwards.
    func applyBackpressure() {
        guard isAttached else { return }
        let wasPaused = isPaused
        let isFull = isLogFull && check?.anchor == nil
        intake.hold(.disk, isFull)
        intake.applyBackpressure()
        if isFull, !wasPaused {
            logger.warning(
                """
                the log is full; the capture waits until the other members have caught up. New writes wait in the \
                nodes' binary logs: check the other site and the link with `wolfscale status`, or raise \
                wal.max_size_mb
                """)
        }
    }

    /// Compares the capture with the cluster, after a probe of the node that it reads.
    func didProbe(at start: ClusterCore.Instant) {
        guard let domain = site.ownDomain else { return }
        let last = lastWrite(on: site.endpoints.filter(\.verdict.isUsable))
        recency.probed(sequence: last[domain]?.sequence ?? 0, at: start)
        compareOffsets()
        guard isAttached, !isStalled, isSettled, lastCapturedAt < start, captured.covers(last) else { return }
        watermark = CaptureWatermark(
            position: RaftLogPosition(lsn: cluster.last, term: cluster.lastTerm),
            time: clock.date - (clock.now - start) / .seconds(1))
    }

    private func compareOffsets() {
        guard let node, node === site.chosen, let seen = node.observation, seen.binlog == .open,
            let source = intake.source, let streamPosition
        else { return progress = BinlogStreamProgress() }
        progress.probed(
            binlogEnd: seen.binlogEnd, stream: streamPosition, heartbeats: source.heartbeats, now: clock.now)
        if let fault = progress.fault { endStream(after: fault) }
    }

    /// Gives up a stream that will not continue. A new one must prove that it continues the log.
    private func endStream(after fault: BinlogStreamProgress.Fault) {
        flush?.cancel()
        proposeBatch()
        guard isAttached else { return }
        switch fault {
        case .binlogReset: end(with: .reset)
        case .eventsWithheld: intake.end("\(node?.name ?? "") has stopped sending its binary log")
        }
    }

    /// The cluster's last transaction, according to the latest probes of `nodes`.
    func lastWrite(on nodes: [MonitoredGaleraNode]) -> GTIDPosition {
        guard let domain = site.ownDomain else { return GTIDPosition() }
        let written = nodes.filter { $0.defect?.cause.kind != .misnumbered }.compactMap(\.observation).compactMap {
            seen in
            // After a state transfer, a node's binlog may begin at a GTID that nobody wrote.
            seen.binlogPosition[domain].flatMap { seen.binlogStart?.covers($0) == true ? nil : $0 }
        }
        // Transactions from before a binlog rotation count too, if the capture has yet to read them.
        return GTIDPosition(written + [site.chosen?.observation?.binlogPosition[domain]].compactMap(\.self))
    }

    private func take(_ transactions: [CapturedTransaction]) throws {
        lastCapturedAt = clock.now
        for transaction in transactions {
            if transaction.gtid.domain == shippedDomain {
                do {
                    if try check?.admit(transaction) == true, !isDryRun { _ = try intake.take(transaction) }
                } catch let defect as BinlogDefect {
                    try intake.propose()
                    return end(with: defect)
                }
            } else if !captured.covers(transaction.gtid) {
                noteErrant(transaction)
            }
        }
        if let last = transactions.last(where: { $0.part == .whole || $0.part == .first }),
            let header = BinlogEventHeader(last.events, at: last.events.readerIndex)
        {
            lastEventTime = Date(timeIntervalSince1970: TimeInterval(header.timestamp))
        }
        applyBackpressure()
        if proposesAtOnce { return try intake.propose() }
        if isSettled || flush != nil { return }
        // While no other member is reachable, latency does not matter, and larger batches save space in the log.
        let delay = hasReceiver ? pacer.delay(now: clock.now) : flushInterval
        flush = clock.schedule(at: clock.now + delay) { [weak self] in self?.proposeBatch() }
    }

    private var hasReceiver: Bool { cluster.peers.contains { !cluster.isSilent($0.peer) } }

    private func proposeBatch() {
        flush = nil
        pacer.sent(now: clock.now)
        do { try intake.propose() } catch { intake.end("a transaction can't be proposed: \(error)") }
    }

    /// Counts a transaction that is not shipped: a node's local one, or one from another replication source.
    private func noteErrant(_ transaction: CapturedTransaction) {
        guard transaction.part == .whole || transaction.part == .first else { return }
        let domain = transaction.gtid.domain
        // Only the first unshipped transaction of each domain is logged, since there may be many.
        if errant.updateValue((errant[domain] ?? 0) + 1, forKey: domain) == nil {
            if site.otherDomains.contains(domain) {
                // This cluster has applied a transaction of another site that the log never held.
                logger.error(
                    """
                    a transaction of another site is not in the log, so it reached this cluster without the bridge. \
                    Look for a native channel with SHOW ALL SLAVES STATUS, and run `wolfscale verify`
                    """, metadata: ["gtid": "\(transaction.gtid)"])
            } else {
                logger.warning(
                    """
                    transactions that only one node of the cluster has (non-InnoDB tables, RSU) are not shipped, nor \
                    are those of native channels. Repeat such changes at the other site; see \
                    /usr/share/doc/wolfscale/docs/bridge/operate.md#warnings
                    """,
                    metadata: ["gtid": "\(transaction.gtid)"])
            }
        }
    }
}
