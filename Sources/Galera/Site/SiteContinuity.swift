import ClusterCore
import Jobs
import Logging
import MariaDBClient
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication

/// Keeps a site's ``ContinuityRecord``, and relates the nodes' binlogs to the log. (Decision 58)
@NodeLoop
final class SiteContinuity: GaleraSiteComponent {
    /// A usable node, and the way from the log into its binlog.
    typealias Reading = (node: MonitoredGaleraNode, resumePoint: BinlogResumePoint)

    let site: GaleraSite
    /// Only this type changes it. Changes are saved within a second.
    /// Call ``save()`` before anything depends on one.
    var record: ContinuityRecord { didSet { applyDelay.gap = record.standby?.gap } }
    private var saved: ContinuityRecord
    private var isSaving: Bool = false
    /// Whether the site is being checked or repaired, so that its nodes must not be made writable.
    private(set) var isBusy: Bool = false
    var isRenumbering: Bool = false
    /// The `wsrep_gcomm_uuid` of each node in the last survey. It changes with each start.
    private var surveyedNodes: Set<String> = []
    /// The same for the members that a node with a sync point listed last. The cluster has not crashed while one
    /// of them runs.
    private var knownMembers: Set<String> = []
    private lazy var saving: Job = jobs.makeJob("saving the site's state", backoff: .fixed(.seconds(5)))

    private nonisolated static let key: String = "site_continuity"

    init(_ site: GaleraSite) {
        self.site = site
        record =
            site.loadState(Self.key, "cannot read what is known of the nodes' binary logs; they are checked again")
            ?? ContinuityRecord()
        saved = record
        applyDelay.gap = record.standby?.gap
    }

    func saveIfChanged() { if record != saved { saving.startIfDue { try await self.save() } } }

    /// Returns when the record is on disk.
    func save() async throws {
        while isSaving { try await clock.sleep(for: .milliseconds(2)) }
        guard case let record = record, record != saved else { return }
        isSaving = true
        defer { isSaving = false }
        try await threads.runIfActive { [store = history.store] in try store.save(record, as: Self.key) }
        saved = record
    }

    /// Runs a check or a repair, after any other has ended.
    func exclusively<Value>(_ body: @NodeLoop () async throws -> Value) async throws -> Value {
        while isBusy { try await clock.sleep(for: .milliseconds(2)) }
        isBusy = true
        defer { isBusy = false }
        return try await body()
    }

    // MARK: An unproven site

    /// Why the site is unproven; nil if it is not. The membership has it too, in case this agent is replaced.
    var unproven: ContinuityRecord.UnprovenState? {
        record.unproven ?? site.galeraIdentity?.unproven.map { .init(reason: $0, mayHaveOwnWrites: true) }
    }

    /// Marks the site as unproven, until the sites have been resynchronised.
    func markUnproven(_ reason: String, mayHaveOwnWrites: Bool = true) {
        if let known = record.unproven, known.mayHaveOwnWrites || !mayHaveOwnWrites { return }
        record.unproven = .init(reason: reason, mayHaveOwnWrites: mayHaveOwnWrites)
        let message: String = "this site is unproven, so the sites must be resynchronised: \(reason)".addingRemedy(
            applyDelay.isInForce
                ? "This site is delayed, so it keeps its older data until you decide; see `wolfscale status`"
                : "`wolfscale status` shows whether that starts automatically, and how far it is")
        logger.warning("\(message)")
        history.record("site.unproven", reason)
    }

    /// Call this when the site has the primary site's data.
    func markProven() {
        record.unproven = nil
        record.hasLogGap = nil
        record.mayLackAfter = [:]
    }

    /// Records that the agent's log begins after what the site has applied.
    func noteLogGap() { record.hasLogGap = true }

    func noteThatSiteMayLack(after sequence: UInt64, in domain: UInt32) { record.mayLack(after: sequence, in: domain) }

    /// Records that the site is about to get its own lost transactions from the log.
    func noteReplay(after held: GTIDPosition) { record.replayStart = GTIDState(held.gtids) }

    // MARK: Binlogs

    /// Records a moment at which the log has all of the site's writes.
    func noteIdle(at point: NumberedSeqno) { record.idle = point }

    func forgetSyncPoints() { record.syncPoints = [:] }

    /// Records the GTIDs that a drill's clients have logged in other sites' domains, so that they count for nothing.
    func disown(_ gtids: [GTID]) {
        let earlier: [GTID] = (record.testGTIDs?.gtids ?? []).filter { old in
            !gtids.contains { ($0.domain, $0.server) == (old.domain, old.server) }
        }
        record.testGTIDs = GTIDState(earlier + gtids)
    }

    func logEnd(through lsn: LSN? = nil) async throws -> LogEnd {
        let (domain, known) = (try site.requireDomain(), cluster.membership.galeraKnown.position)
        return try await readLog { [lsn = lsn ?? cluster.last] in
            try LogEnd(of: $0, through: lsn, domain: domain, known: known)
        }
    }

    /// Reads the state of all usable nodes, each after a sync wait.
    func survey(to end: LogEnd) async throws -> [Reading] {
        let readings = try await withThrowingTaskGroup(of: Reading.self) { group in
            for node in site.usableNodes {
                group.addTask { [self] in
                    try await (node, resumePoint(of: node, site.observe(node, inSync: true), to: end))
                }
            }
            var readings: [Reading] = []
            for try await reading in group { readings.append(reading) }
            return readings.sorted { $0.node.id < $1.node.id }
        }
        if readings.isEmpty {
            throw ServerControlError.wrongState(
                "no Galera node of this site is usable; `wolfscale status` shows each node's state")
        }
        surveyedNodes = Set(readings.map(\.resumePoint.seen.nodeID))
        return readings
    }

    /// Returns whether a node has become usable since the last survey, or since the last call.
    func noteReturnedNodes() -> Bool {
        let usable: Set<String> = Set(site.usableNodes.compactMap(\.observation?.nodeID))
        return !exchange(&surveyedNodes, with: usable).isSuperset(of: usable)
    }

    func resumePoint(of node: MonitoredGaleraNode, _ seen: GaleraObservation, to end: LogEnd) -> BinlogResumePoint {
        var seen = seen
        // The log's seqnos belong to the UUID in the membership.
        if seen.startPosition?.stateID != uuidChange?.old ?? seen.stateID { seen.startPosition = nil }
        let syncPoint: BinlogSyncPoint? = record.syncPoints[node.name]
        var resumePoint: BinlogResumePoint = BinlogResumePoint(seen, syncPoint: syncPoint, to: end)
        if syncPoint?.describes(seen) != true, !knownMembers.contains(seen.nodeID) {
            // An agent without sync points has never seen other binlogs, and takes these as they are.
            resumePoint.mayHideCrash =
                uuidChange != nil || !record.syncPoints.isEmpty && !resumePoint.hasEvidence && resumePoint.defect == nil
        }
        return resumePoint
    }

    /// Records that from now on, the node logs exactly what follows `sequence` in the log.
    func setSyncPoint(_ node: MonitoredGaleraNode, _ seen: GaleraObservation, at sequence: UInt64) {
        record.syncPoints[node.name] = BinlogSyncPoint(seen, at: sequence)
        (node.defect, node.syncPointSetAt) = (nil, clock.now)
    }

    /// Moves a sync point to its node's newest binlog file, so that the expiry of older ones does not void it.
    func advanceSyncPoint(of node: MonitoredGaleraNode, _ seen: GaleraObservation) {
        guard seen.isPrimaryComponent, var syncPoint = record.syncPoints[node.name], syncPoint.isCurrent(seen) else {
            return
        }
        (syncPoint.file, syncPoint.nodeID) = (seen.binlogEnd.file, seen.nodeID)
        record.syncPoints[node.name] = syncPoint
        if let members = seen.members { knownMembers = Set(members.map(\.id)) }
    }

    /// Whether the node has been compared with the log since it started, and numbers transactions as the log does.
    func isInStep(_ node: MonitoredGaleraNode) -> Bool {
        guard node.defect == nil, let syncPoint = record.syncPoints[node.name] else { return false }
        return node.observationSinceSyncPoint.map(syncPoint.isCurrent) ?? (node.syncPointSetAt != nil)
    }

    /// Whether the node's sync point is missing, or predates a restart or a change of settings.
    func needsSyncPoint(_ node: MonitoredGaleraNode) -> Bool {
        !isInStep(node) || record.syncPoints[node.name]?.syncing != node.observation?.syncing
    }

    /// Adds what a node is known to hold, whether or not it still reports that.
    func complete(_ seen: GaleraObservation) -> GaleraObservation {
        var seen = seen
        seen.slavePosition = seen.slavePosition.excluding(seen.agentDomain)
        // Until a site is adopted, its rows are from an earlier time in the bridge.
        if !site.awaitsAdoption { seen.rowPosition = site.position(in: seen.positionRows, ofSite: seen.domain) }
        guard seen.stateID == site.expected?.stateID else { return seen }
        if let test = record.testGTIDs?.gtids {
            seen.binlogPosition = GTIDPosition(seen.binlogPosition.gtids.filter { !test.contains($0) })
            seen.binlogState = GTIDState(seen.binlogState.gtids.filter { !test.contains($0) })
        }
        if let synced = record.syncedPosition, seen.lastCommitted >= record.syncedSeqno {
            seen.provenPosition = GTIDPosition(synced.gtids + (record.standby?.own.gtids ?? []))
            seen.replicatedDomains = site.otherDomains
        }
        return seen
    }

    // MARK: The cluster's UUID

    /// The change of UUID that the membership does not have yet.
    var uuidChange: ContinuityRecord.UUIDChange? {
        record.uuidChange.flatMap { $0.old == cluster.membership[identity.number]?.galera?.stateID ? $0 : nil }
    }

    /// Follows the cluster to a new UUID if it was bootstrapped from this site's recovered state. Galera removes the UUID
    /// from `grastate.dat` while DDL runs, so that is what a crash during DDL leads to.
    func noteUUID(of seen: GaleraObservation) {
        guard let own = site.galeraIdentity, seen.isPrimaryComponent, seen.stateID != own.stateID,
            !site.isForeign(seen),
            let start = seen.startPosition, start.stateID == own.stateID, start.seqno >= record.syncedSeqno,
            seen.isUnchangedSinceCrash, !site.awaitsAdoption, site.endpoints.allSatisfy({ $0.probedAt != nil }),
            !site.ownReachableNodes.contains(where: { $0.observation?.stateID == own.stateID })
        else { return }
        changeUUID(to: seen.stateID)
    }

    /// Takes a cluster with a new UUID for this site, which is then unproven. That needs no leader.
    func changeUUID(to new: String) {
        guard let old = cluster.membership[identity.number]?.galera?.stateID else { return }
        (record.uuidChange, record.syncedSeqno) = (.init(old: old, new: new), 0)
        site.expected = site.galeraIdentity
        markUnproven("its cluster has a new UUID, as after a crash during DDL", mayHaveOwnWrites: record.standby == nil)
    }

    /// Forgets all that rests on the site's seqnos, because they restart under a new UUID, or its data is replaced.
    func forgetSeqnos() {
        (record.standby, record.idle, record.syncedSeqno, record.syncedPosition) = (nil, nil, 0, nil)
    }
}

extension [SiteContinuity.Reading] {
    func resumePoint(of node: MonitoredGaleraNode) throws -> BinlogResumePoint {
        if let reading = first(where: { $0.node === node }) { return reading.resumePoint }
        throw ServerControlError.wrongState("\(node.name) is no longer usable; `wolfscale status` shows its state")
    }

    /// Whether the nodes will give the next transaction the same GTID, and a new one. The site must be idle.
    var haveAlignedCounters: Bool {
        allSatisfy {
            $0.resumePoint.seen.counter.sequence
                == Swift.max(self[0].resumePoint.seen.counter.sequence, $0.resumePoint.end.sequence)
        }
    }

    var haveMixedServerIDs: Bool { Set(map(\.resumePoint.seen.counter.server)).count > 1 }
}
