import ClusterCore
import Logging
import MariaDBClient
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication

/// Brings a primary site whose nodes have all crashed back in line with the log. (Decision 58)
@NodeLoop
final class PrimaryCrashRecovery: GaleraSiteComponent {
    private let channel: BridgeReplicaChannel

    /// How many transactions are compared with the rows at a time.
    private static let comparedMax: Int = 16
    private static let searchedMax: Int = 256
    private static let pollInterval: Duration = .milliseconds(20)

    init(_ channel: BridgeReplicaChannel) { self.channel = channel }

    var site: GaleraSite { channel.site }

    /// Call this when the log has all that the nodes' binlogs can give.
    ///
    /// - Returns: Why the log cannot bring the site back; nil if the capture can start, or the site is now unproven.
    func run(_ crashed: [SiteContinuity.Reading], of all: [SiteContinuity.Reading]) async throws -> String? {
        let (node, resumePoint) = try witness(among: crashed, of: all)
        let end: LogEnd = resumePoint.end
        guard resumePoint.seen.lastCommitted >= continuity.record.syncedSeqno else { return Self.setBack }
        var state = try await readLog { [idle = continuity.record.idle, seqno = resumePoint.recoveredSeqno] in
            try RecoveredState(seqno: seqno ?? .max, idle: idle, end, $0)
        }
        let replicated: GTIDPosition = try await site.requiredPosition(through: cluster.last).excluding(end.domain)
        var facts: CrashRecoveryFacts = CrashRecoveryFacts(
            hasNewWrites: !resumePoint.isAsRecovered, hasWritableNode: all.contains { !$0.resumePoint.seen.isReadOnly },
            lacksOwnTransactions: state.firstLost != nil,
            lacksReplicatedTransactions: !resumePoint.seen.position.covers(replicated),
            needsRowCheck: resumePoint.needsRowCheck,
            unprovenReason: resumePoint.unprovenReason(given: state))
        while true {
            switch facts.nextStep {
            case .searchForIST:
                let isFound: Bool = try await findTransferred(&state, at: node)
                facts.ist = isFound ? .found(lacksOwnTransactions: state.firstLost != nil) : .notFound
            case .checkRows: facts.rowCheck = try await checkRows(&state, at: node, resumePoint, of: all)
            case .checkLastWrite: facts.lacksLastWrite = try await hasUnplacedLoss(state, at: node)
            case .prepareRepair(let distrustsRecentWrites, let fences):
                if distrustsRecentWrites, let oldest = state.kept.suffix(Self.searchedMax).first {
                    notePossibleLoss(after: oldest.gtid.sequence - 1, in: end.domain)
                }
                if fences { try await site.fencing.fenceUsableNodes() }
                facts.isPrepared = true
            case .checkReplay: facts.isReplaySafe = try await canReplay(state, at: node, resumePoint)
            case .requireAllMembers:
                try site.discovery.requireAllMembers(in: all)
                facts.hasAllMembers = true
            case .resumeCapture:
                continuity.setSyncPointAcrossCrash(node, resumePoint)
                return nil
            case .refuse(let isLossUnbounded):
                if isLossUnbounded { notePossibleLoss(after: end.floor, in: end.domain) }
                return Self.setBack
            case .repair(let repair):
                try await perform(repair, of: state, at: node, resumePoint, replicated: replicated)
                return nil
            }
        }
    }

    private func perform(
        _ repair: CrashRecoveryStep.Repair, of state: RecoveredState, at node: MonitoredGaleraNode,
        _ resumePoint: BinlogResumePoint, replicated: GTIDPosition
    ) async throws {
        let held: GTIDPosition = position(before: state.firstLost, resumePoint.end)
        if case .replay = repair { continuity.noteReplay(after: held) }
        try await continuity.renumber(.accepted) {
            let unprovenReason: String?
            switch repair {
            case .renumber(let reason): unprovenReason = reason
            case .replay(let reason):
                let lost: String =
                    state.lostCount > 0 ? "the last \(state.lostCount) transactions" : "replicated transactions"
                let text: String = "a crash took \(lost) from this site; replaying them from the log"
                logger.warning("\(text). Nothing needs to be done; the site takes writes afterwards")
                history.record("site.recovery", text)
                unprovenReason = try await replay(at: node) ?? reason
            case .export:
                logger.warning(
                    """
                    a crash took this site's last transactions, and a replay could overwrite other rows on \(node.name), \
                    so they are exported instead; run `wolfscale orphans show` here
                    """)
                return try await exportRest(after: GTIDPosition(held.gtids + replicated.gtids))
            }
            let isUntouched: Bool = try await site.observe(node, inSync: true).counter == resumePoint.seen.counter
            return unprovenReason ?? (isUntouched ? nil : "somebody wrote while it was recovering from a crash")
        }
    }

    /// Records that the site may lack the log's transactions after `sequence`.
    private func notePossibleLoss(after sequence: UInt64, in domain: UInt32) {
        continuity.noteThatSiteMayLack(after: sequence, in: domain)
    }

    private static let setBack: String =
        "this cluster is older than a crash can explain: \(SiteGTIDHistoryCheck.setBackAdvice)"

    /// Call this before a gap in the binlogs is given up. If the cluster's seqno has hardly passed the log, the gap may
    /// hide a crash that has also taken logged commits from InnoDB.
    func runBeforeGap(_ readings: [SiteContinuity.Reading]) async throws {
        guard let resumePoint = readings.first?.resumePoint, resumePoint.isNearEndOfLog,
            readings.allSatisfy({ $0.resumePoint.syncPoint == nil })
        else { return }
        if let reason = try await run(readings, of: readings) { throw ServerControlError.wrongState(reason) }
    }

    /// Completes a replay that was interrupted.
    func resume(at node: MonitoredGaleraNode) async throws {
        try await site.fencing.fenceUsableNodes()
        try await channel.clear()
        try await continuity.renumber(.accepted) { try await replay(at: node) }
    }

    /// The node that tells best what the cluster recovered: the one from which it was bootstrapped.
    private func witness(among crashed: [SiteContinuity.Reading], of all: [SiteContinuity.Reading]) throws
        -> SiteContinuity.Reading
    {
        let ordered = crashed.sorted { $0.resumePoint.recoveredSeqno ?? 0 < $1.resumePoint.recoveredSeqno ?? 0 }
        if let unchanged = ordered.last(where: \.resumePoint.isAsRecovered) { return unchanged }
        try site.discovery.requireAllMembers(in: all)
        return ordered[ordered.count - 1]
    }

    /// The site's position in its own domain.
    private func position(before lost: LoggedTransaction?, _ end: LogEnd) -> GTIDPosition {
        guard var gtid = lost?.gtid else { return end.position.restricted(to: [end.domain]) }
        gtid.sequence -= 1
        return GTIDPosition(gtid.sequence > 0 ? [gtid] : [])
    }

    // MARK: Asking the rows

    private func checkRows(
        _ state: inout RecoveredState, at node: MonitoredGaleraNode, _ resumePoint: BinlogResumePoint,
        of all: [SiteContinuity.Reading]
    ) async throws -> CrashRecoveryFacts.RowCheck {
        let lostByPosition: Int = state.lostCount
        if try await confirm(&state, at: node, resumePoint) { return .confirmed }
        if isSetBack(state, resumePoint) { return .noReplayStart }
        guard state.lostCount > lostByPosition else { return .unconfirmed }
        return .moreLost(hasStayedFenced: all.allSatisfy(\.node.hasStayedFenced))
    }

    /// Whether the node has the rows that `state` says it has. If it turns out to have lost more, `state` is corrected.
    ///
    /// Each bootstrap uses up seqnos, so after a second one the seqno is too high.
    private func confirm(_ state: inout RecoveredState, at node: MonitoredGaleraNode, _ resumePoint: BinlogResumePoint)
        async throws
        -> Bool
    {
        let kept = state.kept
        switch try await fits(kept.suffix(min(state.comparableCount, Self.comparedMax)), .after, at: node) {
        case true?: return true
        // A node that has the last transaction has all.
        case nil: return try await fits(kept.suffix(1), .after, at: node) == true
        case false?: break
        }
        if state.isAhead, resumePoint.hasUnloggedCommits { return false }
        // An ordinary server that syncs InnoDB can lose only its last group commit.
        let isShallow: Bool =
            resumePoint.seen.isOrdinaryServer && resumePoint.syncing.engine && !resumePoint.crashes.isEmpty
        let depth: Int = isShallow ? min(kept.count, Self.searchedMax) : kept.count
        logger.notice("comparing the log's last \(depth) transactions with the rows, to find what a crash took")
        for count in 1...depth {
            guard try await fits(kept.dropLast(count).suffix(Self.comparedMax), .after, at: node) != false,
                try await fits([kept[kept.count - count]], .before, at: node) != false,
                try await fits(kept.suffix(count), .before, at: node) != false
            else { continue }
            state.loseLast(count)
            break
        }
        return false
    }

    /// Whether rows that do not confirm `state` leave no point from which to replay.
    private func isSetBack(_ state: RecoveredState, _ resumePoint: BinlogResumePoint) -> Bool {
        // A replay would leave a hole, and the resynchronisation would copy that to the other sites.
        if resumePoint.recoveredSeqno == nil, state.isLossUnbounded, !cluster.otherSites.isEmpty { return true }
        // Nothing tells this from a restore of an old backup.
        return resumePoint.isAsRecovered && resumePoint.crashes.isEmpty && resumePoint.defect?.kind == .behind
            && state.firstLost == nil
    }

    /// Whether the node lacks a write since the site's promotion that `state` counts as kept. The search for the start of a
    /// loss fails if the crash has also taken the replicated rows that those writes changed.
    private func hasUnplacedLoss(_ state: RecoveredState, at node: MonitoredGaleraNode) async throws -> Bool {
        guard state.firstLost == nil, let last = state.kept.last,
            continuity.record.ledFrom?.position.covers(last.gtid) == false
        else { return false }
        return try await fits([last], .after, at: node) == false
    }

    /// Corrects `state` for what the node got by IST from a node that has left since. Returns whether it found any.
    private func findTransferred(_ state: inout RecoveredState, at node: MonitoredGaleraNode) async throws -> Bool {
        let lost = Array((state.lost ?? []).reversed())
        for index in lost.indices.suffix(Self.searchedMax).reversed() where lost[index].seqno != nil {
            let (had, rest) = (lost[...index].suffix(Self.comparedMax), lost[(index + 1)...].prefix(Self.comparedMax))
            guard try await fits(Array(had), .after, at: node) == true,
                try await fits(Array(rest), .before, at: node) == true
            else { continue }
            state.regainFirst(index + 1)
            return true
        }
        return false
    }

    /// Whether a replay would overwrite nothing that was written since the crash.
    private func canReplay(_ state: RecoveredState, at node: MonitoredGaleraNode, _ resumePoint: BinlogResumePoint)
        async throws
        -> Bool
    {
        guard let first = state.firstLost else { return resumePoint.isAsRecovered }
        if resumePoint.isAsRecovered { return try await fits([first], .before, at: node) != false }
        guard let lost = state.lost, try await fits(lost.reversed(), .before, at: node) == true else { return false }
        // An insert into a table without a key fits any number of times.
        return try await fits(lost.reversed(), .after, at: node) == false
    }

    private func fits(_ transactions: [LoggedTransaction], _ moment: RowMoment, at node: MonitoredGaleraNode)
        async throws -> Bool?
    {
        transactions.isEmpty ? true : try await node.connection.hasRows(moment, transactions.compactMap(\.events))
    }

    // MARK: Replaying

    /// Applies the rest of the log through a replica channel. Returns why the site is unproven afterwards, if it is.
    ///
    /// A primary site has no other channel, so this need not wait for a node that is still joining.
    private func replay(at node: MonitoredGaleraNode) async throws -> String? {
        let domain = try site.requireDomain()
        let target = try await cluster.position(through: cluster.last)
        var unprovenReason: String?
        while true {
            let seen = try await site.observe(node, inSync: true)
            let start = continuity.record.replayStart ?? GTIDState()
            // The binlog may claim what InnoDB has lost, so in this site's domain only the channel's progress counts.
            let replayed: [GTID] = seen.slavePosition.gtids + seen.rowPosition.gtids
            let held = GTIDPosition(seen.position.excluding(domain).gtids + replayed + start.gtids)
            if held.covers(target) { return unprovenReason }
            try await channel.replay(at: node, seen, after: held.restricted(to: site.domains))
            let stop = try await awaitEnd(of: node, at: target)
            try await channel.endReplay(at: node)
            guard let failed = stop else { continue }
            // A statement can have taken effect without its position.
            let next = try await readLog { try $0.transaction(after: failed) }
            guard let next, next.isStatement else {
                return try await exportRest(after: failed)
            }
            continuity.record.replayStart?.advance(to: next.gtid)
            unprovenReason = "after a crash of all its nodes, the statement \(next.gtid) could not be repeated"
        }
    }

    /// - Returns: The position at which the applier failed; nil if it has reached `target`.
    private func awaitEnd(of node: MonitoredGaleraNode, at target: GTIDPosition) async throws -> GTIDPosition? {
        while true {
            let seen = try await site.observe(node, inSync: false)
            if seen.slavePosition.covers(target) { return nil }
            if let failure = seen.channel?.sqlFailure, !Self.transientErrors.contains(Int(failure.errno)) {
                logger.warning(
                    """
                    the replay has stopped with error \(failure.errno): \(failure.message). The agent was restoring \
                    transactions that a crash took from \(node.name); when the site runs again, check \
                    `wolfscale orphans list` for those that it could not restore
                    """)
                return try await site.observe(node, inSync: true).slavePosition
            }
            guard let status = seen.channel, status.isApplying, status.io != .stopped, status.ioFailure == nil else {
                let failure = seen.channel?.sqlFailure ?? seen.channel?.ioFailure
                throw ServerControlError.wrongState(
                    """
                    \(node.name) cannot replay the log from `relay.advertise_address`: \
                    \(failure?.message ?? "its channel stopped"). Check that the node can reach that address
                    """
                )
            }
            try await clock.sleep(for: Self.pollInterval)
        }
    }

    /// The node left its cluster, or a lock was not granted.
    private static let transientErrors: Set<Int> = [1047, 1180, 1205, 1213]

    /// Exports what the site has lost and cannot get back by a replay. Returns why that leaves it unproven.
    private func exportRest(after held: GTIDPosition) async throws -> String {
        for domain in site.domains { notePossibleLoss(after: held.sequence(in: domain), in: domain) }
        try consensus.exportAbandoned(from: try await readLog { try $0.start(for: held) })
        return "a crash took its last transactions, and they cannot be replayed; see `wolfscale orphans show` there"
    }
}

extension BinlogResumePoint {
    /// Whether applications have written nothing since the node started. Its recovery may have logged DDL. If the start is
    /// purged, only the remaining binlogs count.
    fileprivate var isAsRecovered: Bool {
        guard let start = seen.restarts.last else {
            return seen.binlogStart?.sequence(in: end.domain) == seen.lastLogged
        }
        return seen.logged(since: start).allSatisfy { $0.domain == 0 && seen.isReadOnly }
    }

    /// Whether the node has committed hardly more than the log has.
    fileprivate var isNearEndOfLog: Bool {
        guard let logged = end.anchor?.seqno else { return false }
        let margin: UInt64 = RecoveredState.membershipChangesMax
        return seen.isOrdinaryServer ? seen.lastLogged <= end.sequence + margin : seen.lastCommitted <= logged + margin
    }

    /// Whether the rows must confirm the position. They cannot while applications change them.
    fileprivate var needsRowCheck: Bool {
        isAsRecovered || seen.isReadOnly && (recoveredSeqno == nil || !(syncing.binlog && syncing.engine))
    }

    /// Whether the node committed nothing between its first crash and its last start.
    private var wasIdleBetweenStarts: Bool {
        crashes.first?.state.restricted(to: [end.domain]) == seen.restarts.last?.state.restricted(to: [end.domain])
    }

    /// The seqno at which the node started; nil if it was not told, or if its data has been replaced since.
    fileprivate var recoveredSeqno: UInt64? { crashes.isEmpty ? nil : seen.startPosition?.seqno }

    /// Whether InnoDB is ahead because of commits that the binlog has lost, rather than because of a second bootstrap.
    /// Only a first recovery loses the GTID counter, or finds it past the log. A state transfer hides earlier ones.
    fileprivate var hasUnloggedCommits: Bool {
        guard !syncing.binlog, syncPoint != nil, crashes.count == 1, let counter = seen.startPosition?.sequence else {
            return false
        }
        // A binlog without any GTID of the site matches the sync point even if a transfer has replaced it since.
        guard crashes[0].state.position[end.domain] != nil else { return false }
        return counter == 0 || counter > end.sequence
    }

    /// Why the site may differ from the log even after a replay.
    fileprivate func unprovenReason(given state: RecoveredState) -> String? {
        if crashes.isEmpty { return "all its nodes have new binary logs, which may hide a crash" }
        let crash = seen.isOrdinaryServer ? "after a crash of its server, " : "after a crash of all its nodes, "
        if seen.isOrdinaryServer {
            // InnoDB reports no position there. But if both files are synced, its recovery follows the binlog.
            guard syncing.binlog, syncing.engine, crashes[0].state.position.sequence(in: end.domain) == end.sequence
            else {
                return crash + "it may have commits that its binary logs have lost"
            }
        } else if recoveredSeqno == nil {
            return crash + "it was started without the position that InnoDB recovered"
        }
        guard wasIdleBetweenStarts, crashes.flatMap(seen.logged(since:)).allSatisfy({ $0.domain == end.domain }) else {
            return crash + "it logged writes that the agent cannot place"
        }
        if state.isNearStatement { return crash + "a statement such as DDL may have taken effect only in part" }
        // With neither file synced, DDL can survive without a trace in the seqno.
        let isExact = syncing.binlog ? lastBeforeCrash ?? 0 <= end.sequence : syncing.engine && !state.isAhead
        return isExact ? nil : crash + "it may have commits that its binary logs have lost"
    }
}

extension SiteContinuity {
    /// Lets the capture continue after the node's restart, because its crash has lost nothing.
    fileprivate func setSyncPointAcrossCrash(_ node: MonitoredGaleraNode, _ resumePoint: BinlogResumePoint) {
        guard let restart = resumePoint.seen.restarts.last else { return }
        var atStart = resumePoint.seen
        atStart.binlogPosition = restart.state.position
        setSyncPoint(node, atStart, at: resumePoint.end.sequence)
    }
}
