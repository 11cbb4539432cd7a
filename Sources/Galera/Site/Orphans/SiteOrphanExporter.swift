import APIModel
import ClusterCore
import Foundation
import Logging
import MariaDBWire
import NIOPosix
import Orphans
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication

/// Exports the transactions of this cluster that the log lacks, before anything is done about them. (I6)
@NodeLoop
final class SiteOrphanExporter: GaleraSiteComponent {
    let site: GaleraSite
    var latest: OrphanExport?

    private static let leaderReportTimeout = Duration.seconds(10)

    init(_ site: GaleraSite) {
        self.site = site
        do { try OrphanExportFolder.removeDrafts(in: orphanDirectory) } catch {
            logger.warning("cannot remove an unfinished export: \(error). Delete `.draft*` in \(orphanDirectory)")
        }
    }

    /// Whether the site's orphans were applied or discarded, but could not be undone here.
    var isResolvedWithoutUndo: Bool {
        guard case .diverged = site.state, let folder = latest.map({ OrphanExportFolder(directory: $0.directory) })
        else { return false }
        return [.applied, .discarded].contains(folder.summary.state) && !folder.hasRejoined
    }

    /// Exports the site's orphans, or returns an earlier export of the same ones.
    ///
    /// - Parameter wasSetBack: The cluster was restored or replaced, so its GTIDs may collide with the log's. Then its
    ///   whole GTID domain is exported.
    func exportOrphans(from endpoint: MonitoredGaleraNode, wasSetBack: Bool = false) async throws -> OrphanExport {
        if site.reconciler.machine.divergedAt != nil { try await awaitLeaderReport() }
        var common = try await sharedPosition()
        if wasSetBack { common = common.excluding(site.ownDomain) }
        var endpoint = await node(withBinlogs: site.need(after: common)) ?? endpoint
        if !wasSetBack { endpoint = try await trustedNode(preferring: endpoint) }
        let seen = try await wasSetBack ? endpoint.observe(inSync: true) : site.observe(endpoint, inSync: true)
        let held = seen.binlogState.restricted(to: site.domains)
        var start = Self.exportStart(common, held: seen.binlogState.position)
        // The bridge does not ship other domains, so they hold no orphans. A reload would still discard them.
        let others = GTIDPosition(seen.binlogState.gtids.filter { !wasSetBack && held.position[$0.domain] == nil })
            .excluding(seen.agentDomain)
        let agentWrites: [GTID] = seen.lastAgentGTID.map { [$0] } ?? []
        start.advance(to: GTIDPosition(others.gtids + agentWrites))
        let range = OrphanExportManifest.Site(
            after: GTIDState(start.gtids.filter { held.position[$0.domain] != nil }), through: held,
            isIncomplete: site.need(after: common).missing(whenLogsBeginAfter: seen.binlogStart) != nil)
        let obstacle = wasSetBack ? Self.ambiguous : site.memory.isApplierStopped == true ? Self.correction : nil
        let draft: OrphanExportFolder = .draft(named: "-" + UUID().uuidString, in: orphanDirectory)
        do {
            try await read(endpoint, seen, after: start, to: draft)
            if !others.isEmpty {
                let aside = OrphanExportFolder(directory: draft.directory + "/other-domains")
                let bridged: GTIDPosition = GTIDPosition(held.gtids + agentWrites)
                try await read(endpoint, seen, after: bridged, to: aside, holdsOrphans: false)
                try await threads.runIfActive { [clock] in
                    try OrphanExport.describe(aside)
                    try aside.seal(shared: GTIDState(), at: clock.date)
                }
            }
            let (folder, isNew) = try await threads.runIfActive { [clock, parent = orphanDirectory] in
                try OrphanExport.describe(draft)
                let manifest = try draft.seal(
                    shared: GTIDState(), site: wasSetBack ? nil : range, obstacle: obstacle, at: clock.date)
                return try Self.publish(draft, manifest, in: parent, at: clock.date)
            }
            let summary = try await threads.runIfActive { folder.summary }
            if isNew, summary.transactions != 0 || range.isIncomplete {
                report(folder, isIncomplete: range.isIncomplete)
            }
            let beyond = held.gtids.filter { !common.covers($0) }
            return OrphanExport(
                directory: folder.directory, gtids: beyond.map(\.description).joined(separator: ","),
                count: summary.transactions ?? 0, exportedAt: summary.exportedAt)
        } catch {
            try? FileManager.default.removeItem(atPath: draft.directory)
            throw error
        }
    }

    /// A node whose binlog shows the site's orphans under the right GTIDs. Without one, the site is unproven.
    private func trustedNode(preferring preferred: MonitoredGaleraNode) async throws -> MonitoredGaleraNode {
        // The membership at the last shared entry is known only if it has not changed since.
        let shared: GaleraClusterIdentity? = lastSharedEntry?.membership.membership[identity.number]?.galera
        if lastSharedLSN != nil, let own = site.galeraIdentity,
            shared?.baseline != own.baseline || shared?.accepted != own.accepted
        {
            continuity.markUnproven("its GTIDs may have been repaired after the other site had last heard from it")
        }
        let readings = try await continuity.checkFencedSite(through: sharedLSN)
        let isPreferredUsable = readings.contains { $0.node === preferred }
        guard let (node, resumePoint) = readings.firstUnpurged,
            resumePoint.showsAllWrites || isPreferredUsable
        else { return preferred }
        // Without a sync point, a crash may be older than the bridge.
        let mayHaveHole =
            !resumePoint.crashes.isEmpty && !resumePoint.showsAllWrites
            && (resumePoint.syncPoint != nil || continuity.record.hasLed)
        // Only at a primary site does a sync point vouch for a node's counter.
        let isAudited = resumePoint.isUpSinceSyncPoint && continuity.record.standby == nil
        let mayBeShifted =
            resumePoint.crashes.isEmpty && !isAudited
            && Set(readings.map(\.resumePoint.seen.counter.sequence)).count > 1
        if mayHaveHole || mayBeShifted {
            continuity.markUnproven("no node's binary log is known to show all its orphans")
        }
        try await continuity.save()
        return node
    }

    /// The best node to export from. One that has the binlogs is preferred, even if it has returned too recently to count
    /// as usable.
    private func node(withBinlogs need: BinlogRangeNeededByReader) async -> MonitoredGaleraNode? {
        guard let best = site.best(for: need).id.map({ site[$0] }) else { return nil }
        if best.candidate(for: need).missing == nil { return best }
        for node in site.managedNodes
        where !node.isReachable && !site.discovery.isOutside(node) && !site.quarantine.contains(node) {
            // A node that does not answer is skipped, and the export is then marked as incomplete.
            guard let seen = try? await site.observe(node, inSync: false) else { continue }
            if seen.binlog == .open, need.missing(whenLogsBeginAfter: seen.binlogStart) == nil { return node }
        }
        return best
    }

    /// Whether an export lacks orphans, because the node that it was read from lacked their binlogs.
    func isIncomplete(_ export: OrphanExport) async throws -> Bool {
        try await threads.runIfActive {
            try OrphanExportFolder(directory: export.directory).manifest().site?.isIncomplete == true
        }
    }

    /// An export with every orphan of the diverged site, and the GTID state that it covers. Orphans written since the
    /// last export are exported first. An incomplete export is repeated, because a node with older binlogs may be back.
    func currentExport() async throws -> (folder: OrphanExportFolder, through: GTIDState) {
        try await awaitLeaderReport()
        let endpoint = try divergedEndpoint()
        let seen = try await site.observe(endpoint, inSync: true)
        let held = seen.binlogState.position.restricted(to: site.domains)
        let start = Self.exportStart(try await sharedPosition(), held: held)
        if let folder = latest.map({ OrphanExportFolder(directory: $0.directory) }),
            let range = try await threads.runIfActive({ try? folder.manifest().site }), !range.hasRejoined,
            !range.isIncomplete,
            range.through.position.covers(held), start.covers(range.after.position)
        {
            return (folder, range.through)
        }
        let export = try await exportOrphans(from: endpoint)
        latest = export
        let folder = OrphanExportFolder(directory: export.directory)
        return (folder, try await threads.runIfActive { try folder.manifest().site?.through ?? GTIDState() })
    }

    /// The chosen node. Throws unless the site is diverged.
    func divergedEndpoint() throws -> MonitoredGaleraNode {
        if case .diverged = site.state, let endpoint = site.chosen { return endpoint }
        throw ServerControlError.wrongState(
            """
            the site is \(site.state.name), or none of its nodes is usable, so its orphans cannot be handled now; \
            see `wolfscale status`
            """)
    }

    /// The last entry that a diverged log shares with the leader's; nil when the log has not diverged.
    var lastSharedLSN: LSN? {
        (site.reconciler.machine.divergedAt ?? cluster.divergedAt).map {
            min($0, cluster.firstAbandoned(by: leaderReport) ?? $0).previous
        }
    }

    /// Exports the tail of a diverged log before it is truncated. A restored or replaced cluster lacks orphans that the
    /// log still has.
    ///
    /// - Parameter held: The cluster's position, which its own export covers.
    func exportDivergedLog(unlessIn held: GTIDPosition) throws {
        guard let shared = lastSharedLSN.map({ max($0, cluster.log.first.previous) }) else { return }
        var safe = try cluster.log.state(through: shared).position
        if continuity.unproven == nil { safe.advance(to: held) }
        if try safe.covers(cluster.log.state(through: cluster.log.last).position) { return }
        try consensus.exportAbandoned(from: shared.next)
    }

    /// The leader's report from the current term; nil until it has sent one.
    var leaderReport: PeerStatusReport? {
        guard let report = cluster.leader.flatMap(cluster.report(of:)) else { return nil }
        return report.term.map { $0 == cluster.term } ?? true ? report : nil
    }

    /// Waits for the leader's report, but does not fail without it: a partial export is better than none, and
    /// ``currentExport()`` completes it.
    func awaitLeaderReport() async throws {
        try await clock.wait(upTo: Self.leaderReportTimeout) { cluster.isLeader || leaderReport != nil }
    }

    /// The GTID position that this site shares with the leader's log. Later transactions are orphans.
    private func sharedPosition() async throws -> GTIDPosition {
        try await site.position(through: sharedLSN)
    }

    private var sharedLSN: LSN { max(lastSharedLSN ?? cluster.committed, cluster.log.first.previous) }

    private nonisolated static let ambiguous =
        "the cluster was restored or replaced, so its GTIDs do not tell which of these transactions the primary has"

    private static let correction =
        "it holds a manual fix, made while the applier was stopped, which could destroy correct rows at the primary. "
        + "Run `wolfscale bridge retry --accept-orphans` to keep the fix at this site only"

    private func report(_ folder: OrphanExportFolder, isIncomplete: Bool) {
        logger.critical(
            """
            this cluster holds transactions that the log lacks; they are exported. Run \
            `wolfscale repair` to review them, and to apply or discard them
            """,
            metadata: ["path": "\(folder.directory)"])
        guard isIncomplete else { return }
        logger.error(
            """
            the export in \(folder.directory) lacks transactions whose binary logs were purged. Run \
            `wolfscale repair` to apply the rest, and to resynchronise this site, which exports their rows
            """)
    }

    /// Writes what the node has logged after `start` to the draft's binlog files.
    func read(
        _ endpoint: MonitoredGaleraNode, _ seen: GaleraObservation, after start: GTIDPosition,
        to draft: any BinlogFileStore, holdsOrphans: Bool = true
    ) async throws {
        func read(from position: GTIDPosition) async throws {
            try await threads.runIfActive { try draft.reset() }
            let named = GTIDPosition(position.gtids.compactMap(seen.binlogState.name(of:)))
            do {
                try await endpoint.connection.exportBinlog(after: named, skipping: start, to: draft)
            } catch let error as BinlogClientError where error.isDamagedEvent {
                if holdsOrphans {
                    continuity.markUnproven("the binary log of \(endpoint.name) is damaged, and may hide orphans")
                }
                try await continuity.save()
            }
        }
        let oldest = seen.binlogStart ?? GTIDPosition()
        var first = start
        first.advance(to: oldest)
        do { try await read(from: first) } catch let error as BinlogClientError {
            guard [.positionPurged, .positionUnknown, .positionDiverged].contains(error.code) else { throw error }
            try await read(from: oldest)
        }
    }

    /// Moves a draft export to its final folder, or deletes it if an earlier export has the same orphans.
    private nonisolated static func publish(
        _ draft: OrphanExportFolder, _ manifest: OrphanExportManifest, in parent: String, at date: Date
    ) throws -> (OrphanExportFolder, isNew: Bool) {
        var superseded: [OrphanExportFolder] = []
        for other in try OrphanExportFolder.all(in: parent).reversed() {
            guard let new = manifest.site, let known = try? other.manifest(), let old = known.site, !old.hasRejoined,
                known.state != .superseded
            else { continue }
            if known.fingerprint != nil, known.fingerprint == manifest.fingerprint {
                try other.update { $0.site = new }
                try FileManager.default.removeItem(atPath: draft.directory)
                return (other, false)
            }
            if known.state.isPending, !new.isIncomplete, old.after.position.covers(new.after.position),
                new.through.position.covers(old.through.position)
            {
                superseded.append(other)
            }
        }
        let folder = OrphanExportFolder(directory: OrphanExportFolder.newDirectory(in: parent, at: date))
        try DurableFile.move(draft.directory, to: folder.directory)
        for other in superseded { try other.setState(.superseded) }
        return (folder, true)
    }

    /// The position at which an export starts to read a node's binlog. That must be a GTID which the binlog holds, so
    /// the common position is capped at the node's, whose applier may be stalled, and domains that the node lacks are
    /// dropped.
    nonisolated static func exportStart(_ common: GTIDPosition, held: GTIDPosition) -> GTIDPosition {
        GTIDPosition(
            common.gtids.compactMap { gtid in
                held[gtid.domain].map { $0.sequence < gtid.sequence ? $0 : gtid }
            })
    }
}
