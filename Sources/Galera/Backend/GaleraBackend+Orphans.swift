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

/// Lets a diverged site rejoin once its orphans are dealt with.
extension GaleraBackend {
    private static let comparisonTimeout = Duration.seconds(30)
    private static let exportTimeout = Duration.seconds(20)
    private static let leaderTimeout = Duration.seconds(3)

    package var isDiverged: Bool { state == .diverged }
    package var leaderReport: PeerStatusReport? { exporter.leaderReport }
    package func orphanPrivilegeObstacle() async -> String? { await site.privilegeObstacle(to: .repair) }

    /// Compares a site whose applier has stopped with the log, and accepts what was written there since.
    func acceptCorrection() async throws(AdministrationError) {
        try await requireLeader()
        site.retry()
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
                + "If that site is lost, first run `wolfscale failover` here")
    }

    /// Keeps the site's data as it is. Orphans that the primary has applied are undone first, if they are still here:
    /// replication is about to bring them back.
    func acceptOrphans() async throws(AdministrationError) {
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
            try await rowCheck.accept(export.folder)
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
        try operations.runner.admit(.resolveOrphans)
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
        site.retry()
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
