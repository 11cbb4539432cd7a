import APIModel
import ClusterCore
import Logging
import MariaDBClient
import NIOPosix
import Orphans
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication
import WANLink

/// The administrator's commands for a site that cannot recover automatically.
extension GaleraBackend: SiteRepairOperations {
    package var siteRepair: (any SiteRepairOperations)? { self }
    package var reloadStatus: SiteDataReloadStatus { reload.status }
    package var drillStatus: DrillStatus { drill.status }

    package func startDrill(_ request: DrillStartRequest) async throws(AdministrationError) -> DrillStatus {
        try await drill.start(request)
    }

    package func endDrill(_ request: DrillEndRequest) throws(AdministrationError) -> DrillStatus {
        try drill.end(request)
    }

    package var catalogLogin: SQLConfiguration? { site.endpoints.first?.login }
    package func conflict() async throws -> BridgeApplyConflict? { try await bridge.channel.conflict() }

    /// Returns when the node's verdict shows the change, or after a few seconds.
    package func setService(_ request: NodeServiceRequest) async throws(AdministrationError) -> GaleraNodeStatus {
        let node: MonitoredGaleraNode = try site.setService(request)
        try await administer {
            _ = try await clock.wait(upTo: Self.serviceChangeTimeout) {
                guard node.isReachable else { return true }
                if request.inService { return site.isSource ? node.isWritable : node.verdict.isUsable }
                return !node.verdict.isUsable && node.observation?.isReadOnly == true && bridge.inUse != node.id
            }
        }
        return nodeStatus(node)
    }

    private static let serviceChangeTimeout: Duration = .seconds(10)

    /// Runs `wolfscale bridge retry`. Accepted orphans stay in this cluster: they are never shipped, and no longer
    /// block it.
    package func retryBridge(acceptingOrphans: Bool) async throws(AdministrationError) -> BridgeRetryResult {
        let before = site.state.name
        if site.isMismatched {
            try await adoptNewCluster(acceptingOrphans: acceptingOrphans)
        } else if acceptingOrphans, let node = site.soleInconsistentNode {
            try await administer { try await site.accept(inconsistent: node) }
        } else if acceptingOrphans, case .following(.faulted) = site.state {
            try await acceptCorrection()
        } else if acceptingOrphans {
            try await acceptOrphans()
        }
        history.record(
            "bridge.retry", "asked for, while the site was \(before)\(acceptingOrphans ? "; orphans accepted" : "")")
        site.releaseQuarantine()
        bridge.retry()
        return BridgeRetryResult(before: before)
    }

    /// Adopts a cluster with a new UUID, as after a bootstrap without `grastate.dat` or from a copy. No write is
    /// abandoned without an export and the administrator's consent. (I19)
    private func adoptNewCluster(acceptingOrphans: Bool) async throws(AdministrationError) {
        do {
            let found = try await SiteDataReloadTarget.find(bridge)
            guard var known = site.galeraIdentity else {
                throw AgentError("this agent is not a member of the bridge; run `wolfscale join` first")
            }
            let logged = try await site.position(through: cluster.last)
            let match: SiteDataReloadTarget.GTIDHistoryMatch = try await found.history(after: logged)
            let wasPrimary: Bool =
                continuity.record.mayHaveUnshippedWrites || cluster.isLeader && continuity.record.standby == nil
            if wasPrimary, match != .continuesLog, match != .crashed(marked: true) {
                try await NewClusterCheck(site: site, node: found.endpoint.connection).run()
            }
            if match == .unrelated {
                guard acceptingOrphans else { throw AgentError(Self.unrelatedHistory) }
                try await reload.exportOwnWrites(of: found)
                continuity.record.marks = [:]
            }
            // A diverged log would never get the new membership, and a witness that leads cannot change it.
            let canRecord: Bool = cluster.divergedAt == nil && cluster.leaderMember?.isWitness != true
            switch match {
            // Only a primary site's rows can tell what it has.
            case .continuesLog where !canRecord, .empty where wasPrimary, .unrelated where wasPrimary,
                .crashed:
                continuity.changeUUID(to: found.stateID)
                return try await continuity.save()
            case .continuesLog:
                known.stateID = found.stateID
                return try await reload.setGalera(known)
            case .empty: try await requireOwnWrites(in: found)
            case .unrelated: break
            }
            try await found.alignCounters(above: logged.sequence(in: found.domain))
            try await reload.setGalera(found.identity(accepting: nil))
            continuity.record.marks = [:]
        } catch { throw .refused(reason: "\(error)") }
    }

    /// A standby cluster without a history may have been rebuilt. No channel would bring back what it once wrote.
    private func requireOwnWrites(in target: SiteDataReloadTarget) async throws {
        let shipped = try await site.requiredPosition(through: cluster.last)
        guard !cluster.isLeader, let last = shipped[target.domain], try await !site.summary().position.covers(last)
        else { return }
        throw AgentError(
            "this cluster has a new UUID, and its GTID position lacks what this site once wrote (through \(last)). "
                + "Run `wolfscale bridge resync` here")
    }

    private static let unrelatedHistory =
        "this cluster has a new UUID, and its GTIDs do not continue the log, so its new writes cannot be shipped. "
        + "To export them and get the other site's data, run `wolfscale bridge resync` or `wolfscale bridge reload`; if this site leads, first run "
        + "`wolfscale switchover --force` at the other one. To export them and keep this site's data, add --accept-orphans"

    package func reloadSite(_ request: SiteReloadRequest) async throws(AdministrationError) -> SiteDataReloadStatus {
        // A full reload would erase writes that no binlog shows. A resynchronisation exports them. (I19)
        if site.chosen != nil, !site.state.isRunning, !drill.isSetAside, !cluster.isLeader,
            reload.status.state != .running
        {
            _ = try await administer { try await continuity.checkFencedSite(through: cluster.committed) }
        }
        return try await replaceData(
            request, byDifference: continuity.doubt?.mayHaveOwnWrites == true && request.replace == nil)
    }

    package func resyncSite(_ request: SiteReloadRequest) async throws(AdministrationError) -> SiteDataReloadStatus {
        try await replaceData(request, byDifference: true)
    }

    private func replaceData(_ request: SiteReloadRequest, byDifference: Bool) async throws(AdministrationError)
        -> SiteDataReloadStatus
    {
        await cluster.awaitFirstReports()
        if reload.status.state == .running { return reload.status }
        guard !drill.isSetAside || drill.isStuck else {
            throw .refused(reason: "this site is in a drill; run `wolfscale drill end` first")
        }
        if let obstacle = reload.obstacle { throw .refused(reason: obstacle) }
        if let name = request.replace, name != identity.nodeID {
            throw .refused(
                reason:
                    """
                    this is the site of \(identity.nodeID), not of \(name); nothing was changed. Name \
                    \(identity.nodeID), or run the command on the host of \(name)
                    """)
        }
        let (isDryRun, mayErase) = (request.dryRun == true, request.replace != nil)
        var status = reload.status
        var plan: SiteResyncPlan?
        do {
            try await clock.wait(upTo: Self.leaderTimeout) { site.endpoints.allSatisfy(\.isReachable) }
            let clearance: SiteReloadClearance = try await .init(for: site, mayErase: mayErase, withSizes: isDryRun)
            if byDifference { try clearance.requireResync() }
            status.preview = clearance.preview
            // Removing the last native channel for this reload may have started an automatic adoption.
            try await clock.wait(upTo: Self.comparisonTimeout) { !adoption.isRunning }
            if byDifference, !isDryRun { plan = try await reload.planResync() }
        } catch { throw .refused(reason: "\(error)") }
        if adoption.isRunning { throw .refused(reason: "this site is being adopted; see `wolfscale status`") }
        if isDryRun { return status }
        if reload.status.state != .running { reload.begin(mayErase: mayErase, resync: plan) }
        return reload.status
    }

    package var adoptionStatus: SiteAdoptionStatus { adoption.status }

    package func adoptSite(_ request: SiteAdoptionRequest) async throws(AdministrationError) -> SiteAdoptionStatus {
        await cluster.awaitFirstReports()
        do { return try await adoption.begin(request) } catch { throw .refused(reason: "\(error)") }
    }

    /// Call this before a snapshot for another site. It lets the log continue after a gap, which the snapshot covers.
    func skipLostBinlogs() async throws { try await bridge.starter.skipGap() }

    /// Prepares a snapshot for another site, and returns the node at which it is taken.
    package func copySource() async throws -> PeerAddress {
        try await skipLostBinlogs()
        return try await snapshotNode().address
    }
}

/// Lets a diverged site rejoin once its orphans are dealt with.
extension GaleraBackend {
    private static let comparisonTimeout = Duration.seconds(30)
    private static let exportTimeout = Duration.seconds(20)
    private static let leaderTimeout = Duration.seconds(3)

    package var isDiverged: Bool { state == .diverged }
    package var leaderReport: PeerStatusReport? { exporter.leaderReport }
    package func orphanPrivilegeObstacle() async -> String? { await site.privilegeObstacle(to: .repair) }

    /// Compares a site whose applier has stopped with the log, and accepts what was written there since.
    private func acceptCorrection() async throws(AdministrationError) {
        try await requireLeader()
        bridge.retry()
        try await administer {
            try await clock.wait(upTo: Self.comparisonTimeout) { isDiverged || site.state.isRunning }
            try await awaitExport()
        }
        if isDiverged { try await acceptOrphans() }
    }

    /// A site reports that it has diverged a moment before its export is complete.
    package func awaitExport() async throws {
        try await clock.wait(upTo: Self.exportTimeout, pollingEvery: .milliseconds(50)) {
            !isDiverged || orphans.map { OrphanExportFolder(directory: $0.directory).hasRejoined } == false
        }
    }

    /// Throws unless a leader answers, which must record the rejoin. Call this before the site is changed in any way.
    private func requireLeader() async throws(AdministrationError) {
        let answers = try? await clock.wait(upTo: Self.leaderTimeout) {
            cluster.isLeader || cluster.leader.flatMap(cluster.recentReport(of:)) != nil
        }
        if answers == true { return }
        throw .refused(
            reason: "the primary site's agent does not answer, so nothing was changed. Start it, or restore the link. "
                + "If that site is lost, first run `wolfscale switchover --force` here")
    }

    /// Keeps the site's data as it is. Orphans that the primary has applied are undone first, if they are still here:
    /// replication is about to bring them back.
    private func acceptOrphans() async throws(AdministrationError) {
        guard isDiverged, site.chosen != nil, exporter.latest != nil else {
            throw .refused(
                reason:
                    """
                    the site is \(site.state.name): only exported orphans can be accepted. Repeat the command \
                    without --accept-orphans
                    """)
        }
        try await requireLeader()
        try await administer {
            var export = try await exporter.currentExport()
            // If this site leads, the old primary is lost, and will replicate no orphans back.
            let applied = cluster.isLeader ? [] : await findApplied(export.folder)
            if !applied.isEmpty {
                try await site.require(.repair)
                // If the undo is impossible, an administrator has changed those rows, presumably to undo them.
                _ = try await exporter.undoOrphans(of: export.folder, only: applied, isDryRun: false)
                export = try await exporter.currentExport()
            }
            try await exporter.accept(through: export.through)
            try await threads.runIfActive { [folder = export.folder] in
                if folder.summary.state.isPending { try folder.setState(.accepted) }
                try folder.markRejoined()
            }
        }
    }

    /// A site must be able to rejoin while the primary's databases are down, so a failure is only logged.
    private func findApplied(_ folder: OrphanExportFolder) async -> Set<String> {
        do { return try await OrphanTransactionSender(folder, environment).findApplied() } catch {
            logger.warning(
                """
                cannot ask the primary which orphans it has applied; none of them is undone here. If you have \
                applied some at the primary site, the applier here may stop at them: watch `wolfscale status`
                """,
                metadata: ["error": "\(error)"])
            return []
        }
    }

    /// Undoes the orphans in the site's current export, and lets the site follow the primary.
    ///
    /// - Returns: why the site needs a reload instead; nil when it rejoins.
    package func rejoin(undoing folder: OrphanExportFolder, isDryRun: Bool) async throws -> String? {
        if cluster.divergedAt != nil, exporter.lastSharedEntry == nil { return SiteOrphanExporter.noSharedHistory }
        if let obstacle = try await exporter.undoOrphans(of: folder, isDryRun: isDryRun) { return obstacle }
        if isDryRun { return nil }
        try await site.syncToDisk(site.usableNodes)
        // The undo is a transaction too, so the export's GTID range must be extended.
        let export = try await exporter.currentExport()
        guard export.folder.name == folder.name else { throw Self.newerOrphans(export.folder) }
        do { try await exporter.accept(through: export.through) } catch {
            throw AgentError(
                "the orphans are undone at this site and kept in the export, but it has not rejoined: \(error). Repeat this command"
            )
        }
        bridge.retry()
        try await threads.runIfActive { try folder.markRejoined() }
        history.record("bridge.retry", "the orphans in \(folder.name) are undone, and the site rejoins")
        return nil
    }

    package func isWaiting(for folder: OrphanExportFolder) async throws -> Bool {
        guard isDiverged else { return false }
        try await requireLeader()
        try await awaitExport()
        let current = try await exporter.currentExport().folder
        if current.name == folder.name { return true }
        guard try await threads.runIfActive({ folder.summary.state }) == .superseded else { return false }
        throw Self.newerOrphans(current)
    }

    private static func newerOrphans(_ folder: OrphanExportFolder) -> AdministrationError {
        .refused(
            reason: "this site has written more transactions since the export. The export \(folder.name) has them all. "
                + "Stop the clients that ignore read_only, and run the command again")
    }
}
