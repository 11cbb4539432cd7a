import ClusterCore
import Logging
import MariaDBClient
import Platform
import Probes
import Reconciler
import Replication

/// Starts the capture on a node whose binlog provably continues the log. If there is none, it repairs the site as far as
/// it can, so that the site may take writes. (Decision 58)
@NodeLoop
final class CaptureStarter: GaleraSiteComponent {
    private let capture: BridgeBinlogCapture
    private let recovery: PrimaryCrashRecovery
    /// Makes the next start fence the site for a moment, and renumber it above this sequence number.
    var renumberingFloor: UInt64?
    /// Whether no node continues the log, so that the capture can only resume after a gap.
    private(set) var isStuck: Bool = false { didSet { if !isStuck { binlogsPurgedAt = nil } } }
    /// When the capture got stuck, if the cause is that its binlogs were purged.
    private var binlogsPurgedAt: ClusterCore.Instant?

    /// How long a stuck capture waits for a node that may have the binlogs, while applications can write and while not.
    private static let nodeWaitMax: Duration = .seconds(600)
    private static let nodeWaitWithoutWritesMax: Duration = .seconds(10)

    private static let stuckAdvice: String =
        "If another node of this site is down, start it: it may have the missing binlogs. Otherwise run `wolfscale repair` "
        + "for the other site. That gives up any commit that only those binlogs have"

    init(_ capture: BridgeBinlogCapture, _ channel: BridgeReplicaChannel) {
        self.capture = capture
        recovery = PrimaryCrashRecovery(channel)
    }

    var site: GaleraSite { capture.site }

    /// Whether to give up the purged binlogs without an administrator. The rows are still in the database, so that costs
    /// the other sites a resynchronisation, whereas waiting keeps restarted nodes read-only. (I28)
    var mayGiveUpBinlogs: Bool {
        guard let binlogsPurgedAt else { return false }
        if site.managedNodes.allSatisfy(\.verdict.isUsable) { return true }
        let takesWrites: Bool = site.isSource && site.usableNodes.allSatisfy(\.isWritable)
        return clock.now - binlogsPurgedAt >= (takesWrites ? Self.nodeWaitMax : Self.nodeWaitWithoutWritesMax)
    }

    private enum Progress {
        /// The site may take writes. The capture runs, unless the site is unproven.
        case ready
        /// The cluster is behind the log, as after a restore.
        case behind(SiteToLogComparison)
        /// Something was learned or repaired, so the start begins again.
        case again
    }

    /// - Returns: Nil if the site may take writes. Otherwise it is behind the log, and the result says what it needs.
    func start(at node: MonitoredGaleraNode) async throws -> SiteToLogComparison? {
        while true {
            switch try await continuity.exclusively({ try await step(at: node) }) {
            case .again: continue
            case .behind(let comparison): return comparison
            case .ready:
                if let partial = site.memory.partialTransaction {
                    logger.error("this site becomes the primary with an incomplete transaction: \(partial)")
                }
                (site.memory.isApplierStopped, site.memory.partialTransaction, isStuck) = (nil, nil, false)
                return nil
            }
        }
    }

    private func step(at node: MonitoredGaleraNode) async throws -> Progress {
        try Task.checkCancellation()
        capture.detach()
        let end = try await continuity.logEnd()
        capture.resumePosition = end.position
        for other in site.endpoints where other.defect?.logEnd != end.sequence { other.defect = nil }
        try chooseAgain()
        if continuity.record.replayStart != nil {
            try await recovery.resume(at: node)
            return .again
        }
        if continuity.isStandby(at: end) { return try await leaveStandby(at: node, end) }
        try await continuity.beginLeading(at: end)
        // A change of node must not wait for the cluster, which may be stalled by the node that was lost.
        let resumePoint = continuity.resumePoint(of: node, try await site.observe(node, inSync: false), to: end)
        if continuity.unproven == nil, node.defect == nil, resumePoint.defect == nil, resumePoint.isUpSinceSyncPoint,
            resumePoint.seen.position.covers(end.position), resumePoint.seen.counter.sequence >= end.sequence,
            renumberingFloor == nil
        {
            return try await capture.attach(to: node, along: resumePoint) ? .ready : .again
        }
        return try await investigate(from: node, try await continuity.survey(to: end))
    }

    /// If another node is better now, choosing it cancels this action.
    private func chooseAgain() throws {
        site.choose()
        try Task.checkCancellation()
    }

    /// A standby site has no unshipped writes in its old binlogs, so its earlier crashes do not matter.
    private func leaveStandby(at node: MonitoredGaleraNode, _ end: LogEnd) async throws -> Progress {
        let readings = try await continuity.survey(to: end)
        try await continuity.checkStandby(readings)
        if continuity.hasEstimatedPosition, cluster.authority != .sole { return .behind(.needsCopy(.unproven)) }
        let seen = try readings.resumePoint(of: node).seen
        if let lack = try await lack(of: seen.position, end) { return .behind(lack) }
        try await continuity.correctReplicaPositions(readings)
        continuity.forgetSyncPoints()
        for (node, resumePoint) in readings { continuity.setSyncPoint(node, resumePoint.seen, at: end.sequence) }
        if readings.allSatisfy({ $0.resumePoint.seen.lastLogged <= end.sequence }) {
            continuity.noteIdle(
                at: NumberedSeqno(seqno: readings[0].resumePoint.seen.lastCommitted, sequence: end.sequence))
        }
        try await continuity.beginLeading(at: end)
        renumberingFloor = readings.haveAlignedCounters ? nil : end.sequence
        return try await proceed(at: node, continuity.resumePoint(of: node, seen, to: end))
    }

    private func investigate(from node: MonitoredGaleraNode, _ readings: [SiteContinuity.Reading]) async throws
        -> Progress
    {
        let resumePoint = try readings.resumePoint(of: node)
        let crashed = try noteDefects(readings)
        if readings.contains(where: { $0.node.defect == nil }) {
            try chooseAgain()
            if let defect = node.defect { throw ServerControlError.wrongState("\(node.name): \(defect.cause)") }
            return try await proceed(at: node, resumePoint)
        }
        if crashed.isEmpty { return try await giveUp(at: node, resumePoint, readings) }
        isStuck = false
        if site.galeraIdentity?.unproven == nil, try await shipUpToCrash(crashed) { return .again }
        if let reason = try await recovery.run(crashed, of: readings) {
            return .behind(.needsCopy(.lostOwnWrites(detail: reason)))
        }
        return .again
    }

    /// - Returns: The nodes that do not continue the log because of a crash, or else those that may hide one.
    private func noteDefects(_ readings: [SiteContinuity.Reading]) throws -> [SiteContinuity.Reading] {
        for (node, resumePoint) in readings where node.defect == nil {
            node.defect = resumePoint.defect.map { ($0, resumePoint.end.sequence) }
        }
        let crashed = readings.filter { node, resumePoint in
            !resumePoint.crashes.isEmpty
                && (resumePoint.crashAhead != nil || [.crash, .otherHistory].contains(node.defect?.cause.kind))
        }
        if crashed.isEmpty, readings.mayHideCrash {
            try site.discovery.requireAllMembers(in: readings)
            for (node, resumePoint) in readings where node.defect == nil {
                node.defect = (
                    BinlogDefect(.behind, "its binary log is new, and may hide a crash"), resumePoint.end.sequence
                )
            }
            return readings.filter(\.resumePoint.mayHideCrash)
        }
        // A state transfer passes on the donor's GTID counter, even if the donor has just taken it from a short binlog.
        let hasUncheckedCrash: Bool = readings.contains { $0.defect == nil && $1.anchor != nil && !$1.crashes.isEmpty }
        for (node, resumePoint) in readings where node.defect == nil && !resumePoint.hasEvidence {
            guard !crashed.isEmpty || hasUncheckedCrash && resumePoint.mayHideCrash else { continue }
            node.defect = (
                BinlogDefect(.behind, "its binary log began after another node's crash"), resumePoint.end.sequence
            )
        }
        return crashed
    }

    /// Continues at a node against which nothing is known.
    private func proceed(at node: MonitoredGaleraNode, _ resumePoint: BinlogResumePoint) async throws -> Progress {
        let (seen, end) = (resumePoint.seen, resumePoint.end)
        let held = GTIDPosition(seen.position.gtids + end.position.restricted(to: [end.domain]).gtids)
        let lack: SiteToLogComparison? = try await lack(of: held, end)
        // No capture starts in these cases. But after a restart, another write may have the GTID of the log's last one.
        if lack != nil || continuity.unproven != nil, resumePoint.anchor != nil, !resumePoint.isUpSinceSyncPoint,
            try await !capture.verify(node, along: resumePoint)
        {
            return .again
        }
        if let lack {
            // The site has its own writes, and catches up on the others' as it is.
            try await continuity.becomeStandby(holding: held)
            return .behind(lack)
        }
        if continuity.unproven != nil { return try await openUnproven(resumePoint) }
        guard let floor = renumberingFloor.take() ?? (seen.counter.sequence < end.sequence ? end.sequence : nil) else {
            return try await capture.attach(to: node, along: resumePoint) ? .ready : .again
        }
        logger.notice("fencing this site for a moment, to make its nodes agree on the next GTID")
        try await site.fencing.fenceUsableNodes()
        let fenced = try await site.observe(node, inSync: true)
        let isShipped = try await capture.ship(from: node, along: resumePoint, through: fenced.lastLogged)
        if node.defect != nil { return .again }
        try await continuity.renumber(.accepted, above: floor) {
            let now = try await site.observe(node, inSync: true)
            if fenced.counter.sequence < end.sequence, resumePoint.hasWrittenSinceEnd(fenced) {
                return "it has given used GTIDs to new writes"
            }
            return isShipped && now.counter == fenced.counter ? nil : "its GTIDs were repaired before all was shipped"
        }
        return .again
    }

    /// Ships what the crashed nodes logged before they crashed. Returns whether the log has grown.
    private func shipUpToCrash(_ crashed: [SiteContinuity.Reading]) async throws -> Bool {
        for (node, resumePoint) in crashed where node.defect?.cause.kind == .crash {
            guard let last = resumePoint.lastBeforeCrash, last > resumePoint.end.sequence else { continue }
            _ = try await capture.ship(from: node, along: resumePoint, through: last)
            if capture.captured.sequence(in: resumePoint.end.domain) > resumePoint.end.sequence { return true }
        }
        return false
    }

    /// Handles a site of which no node continues the log, although none has crashed.
    private func giveUp(
        at node: MonitoredGaleraNode, _ resumePoint: BinlogResumePoint, _ readings: [SiteContinuity.Reading]
    )
        async throws -> Progress
    {
        // A node that has not restarted since its sync point cannot have been restored from a backup.
        let misnumbered = readings.first { node, resumePoint in
            let hasKeptRunning: Bool = resumePoint.isUpSinceSyncPoint || resumePoint.hasReplacedBinlogs
            return [.misnumbered, .reset].contains(node.defect?.cause.kind)
                || node.defect?.cause.kind != .purged && hasKeptRunning
        }
        if let node = misnumbered?.node, let defect = node.defect {
            try site.discovery.requireAllMembers(in: readings)
            continuity.markUnproven("no node's binary log continues the agent's log; \(node.name): \(defect.cause)")
        } else if let lack = try await lack(
            of: GTIDPosition(readings.flatMap(\.resumePoint.seen.position.gtids)), resumePoint.end)
        {
            try await site.confirmSetBack(by: readings)
            return .behind(lack)
        } else if readings.allSatisfy({ $0.node.defect?.cause.kind == .behind }) {
            try site.discovery.requireAllMembers(in: readings)
            continuity.markUnproven("its nodes have lost the GTIDs of the agent's own last writes")
        }
        if continuity.unproven != nil { return try await openUnproven(resumePoint) }
        isStuck = true
        // Another history means that the site was restored, and then a standby site may have the better data.
        let defects: [BinlogDefect.Kind] = readings.compactMap(\.node.defect?.cause.kind)
        let isPurged: Bool = defects.contains(.purged) && !defects.contains(.otherHistory)
        binlogsPurgedAt = isPurged ? binlogsPurgedAt ?? clock.now : nil
        throw ServerControlError.wrongState(
            "\(node.name): \(node.defect?.cause.description ?? ""). \(Self.stuckAdvice)")
    }

    /// An unproven site takes writes without a capture. Its GTIDs must still be new, because clients wait for them.
    private func openUnproven(_ resumePoint: BinlogResumePoint) async throws -> Progress {
        if site.galeraIdentity?.unproven == nil || continuity.uuidChange != nil
            || resumePoint.seen.counter.sequence < resumePoint.end.sequence
        {
            try await continuity.renumber(.accepted)
        }
        return .ready
    }

    /// What a cluster at `held` needs before it may take writes; nil if it has the whole log.
    private func lack(of held: GTIDPosition, _ end: LogEnd) async throws -> SiteToLogComparison? {
        if held.covers(end.position) { return nil }
        if let need = SiteGTIDHistoryCheck.copyNeed(held, GTIDPosition(), end.position, own: end.domain) {
            return .needsCopy(need)
        }
        return try await held.covers(site.requiredPosition(through: cluster.last)) ? nil : .contained(complete: false)
    }

    /// Resumes the capture at the present position, if the site is unproven or no node continues the log. The gap is in
    /// the snapshot that the other site is about to get. It becomes part of the baseline, which every site must hold.
    func skipGap() async throws {
        try await clock.wait(upTo: .seconds(15)) { isStuck || site.state.isRunning || capture.isAttached }
        try await continuity.exclusively {
            if capture.isAttached { return }
            let isOpen = if case .sourcing(.running, _) = site.state { true } else { false }
            guard isOpen ? continuity.unproven != nil : isStuck else {
                throw ServerControlError.wrongState(
                    "the primary site is still checking its nodes' binary logs; try again in a moment")
            }
            let readings = try await continuity.survey(to: continuity.logEnd())
            if !isOpen {
                // A node that does not answer may still have the binlogs.
                try site.discovery.requireAllMembers(in: readings)
                try await recovery.runBeforeGap(readings)
            }
            defer { site.reconciler.handle(.captureLost(reason: "it restarts for a resynchronisation")) }
            // An older crash stays visible on a node that was offline during the recovery from it.
            let isCrashNew: Bool = readings.mayHideCrash || readings.allSatisfy { $1.defect != nil }
            if isOpen, readings.haveAllCrashed, isCrashNew {
                throw ServerControlError.wrongState("the primary site has restarted; try again in a moment")
            }
            try await continuity.renumber(.inBaseline, above: renumberingFloor.take() ?? 0)
            isStuck = false
            consensus.claims.releaseOfflineSites()
            let text =
                "the log continues after a gap, so other sites must be resynchronised, and backups need a new base"
            logger.warning("\(text). Follow the resynchronisation with `wolfscale status`")
            history.record("site.reload", text)
        }
    }
}
