import APIModel
import ClusterCore
import Foundation
import Jobs
import Logging
import MariaDBClient
import NIOPosix
import Orphans
import Platform
import ReplicatedLog
import Replication

/// What the ``OrphanTransactionService`` needs from the database.
@NodeLoop
package protocol OrphanSource: AnyObject, Sendable {
    /// The latest export of transactions that this database has and the log lacks.
    var orphans: OrphanExport? { get }
    /// A forced recovery is discarding the tail of this node's log, which is saved in `export`.
    func logAbandoned(_ export: OrphanExport)
    /// The agent's own login; nil while no server is usable.
    var administration: SQLConfiguration? { get }
    /// Where this host's proxy sends writes; nil while the database takes none.
    var writableAddress: BackendAddress? { get }
    var siteRepair: (any SiteRepairOperations)? { get }
}

/// Carries out `wolfscale orphans` on this member's exports, and applies other members' orphans while this one leads.
@NodeLoop
package final class OrphanTransactionService: NodeComponent {
    package let environment: NodeEnvironment
    private let backend: any OrphanSource
    private lazy var intake = OrphanApplyReceiver(clock: clock)
    private var isBusy = false
    private lazy var rejoining = jobs.makeJob("rejoin")

    package init(_ environment: NodeEnvironment, backend: any OrphanSource) {
        self.environment = environment
        self.backend = backend
    }

    package func stop() {
        intake.stop()
    }

    /// Rejoins a diverged site automatically if it has no orphans, as after a forced failover that lost no write.
    package func runPeriodicTasks() {
        guard let site, site.isDiverged, let export = backend.orphans, export.count == 0 else { return }
        rejoining.startIfDue { [self] in
            do { try await rejoin(site, ifEmpty: OrphanExportFolder(directory: export.directory)) } catch {
                logger.warning(
                    """
                    this cluster holds no orphans, but the site cannot rejoin yet; retrying every 5 s. If this \
                    repeats, fix the logged error; `wolfscale status` shows the site's state
                    """,
                    metadata: ["error": "\(error)"])
            }
            rejoining.postpone(by: .seconds(5))
        }
    }

    private func rejoin(_ site: any SiteRepairOperations, ifEmpty folder: OrphanExportFolder) async throws {
        let isEmpty = try await threads.runIfActive {
            let summary = folder.summary
            return summary.transactions == 0 && summary.obstacle == nil && !folder.hasRejoined
        }
        guard isEmpty, !isBusy, site.leaderReport != nil else { return }
        isBusy = true
        defer { isBusy = false }
        guard try await site.rejoin(undoing: folder, isDryRun: false) == nil else { return }
        try await threads.runIfActive { try folder.setState(.discarded) }
        logger.notice("this cluster holds no orphans, so the site rejoins")
    }

    private var site: (any SiteRepairOperations)? { backend.siteRepair }

    package func answer(_ request: OrphanApplyRequest, from member: String) async -> PeerAnswer {
        if case .apply(let chunk) = request, chunk.offset == 0, let reason = await site?.orphanPrivilegeObstacle() {
            return .refused(reason: reason)
        }
        return await intake.answer(
            request, from: member, login: backend.writableAddress == nil ? nil : backend.administration)
    }

    /// Exports the log from `first` on, before a forced recovery discards it: clients may have seen those commits.
    /// This is rare enough to block the node's loop.
    ///
    /// - Returns: The error that must stop the node; nil if the entries may be discarded.
    package func exportAbandonedLog(from first: LSN) -> WALError? {
        let directory = OrphanExportFolder.newDirectory(in: orphanDirectory, prefix: "log-", at: clock.date)
        let export: OrphanExport
        do { export = try OrphanExport.write(cluster.log, from: first, to: directory, at: clock.date) } catch {
            logger.critical(
                """
                transactions that only this log has cannot be exported, so this node stops and keeps them. Check the \
                free space and permissions at the logged path, then start the agent again
                """,
                metadata: ["path": "\(directory)", "error": "\(error)"])
            return (error as? WALError) ?? .diskFull(operation: "export", path: directory)
        }
        guard export.count > 0 else { return nil }
        if OrphanExportFolder(directory: directory).repeatsLatestSiteExport, (try? DurableFile.remove(directory)) != nil
        {
            return nil
        }
        backend.logAbandoned(export)
        history.flush()
        let cause: String =
            cluster.isLeader ? "this site cannot apply the end of its log" : "the cluster continued without this node"
        logger.critical(
            """
            \(cause); transactions that only its log had are exported. Review them with `wolfscale orphans show`, then \
            apply or discard them
            """,
            metadata: ["path": "\(directory)"])
        history.record("recovery", "\(export.count) transactions that only this log had are in \(directory)")
        return nil
    }

    /// The unresolved exports of orphans. Each is listed until `wolfscale orphans` resolves it, or its folder is removed.
    package var unresolved: [OrphanExportRecord] { unresolvedFromBinlogs + unresolvedFromComparisons }

    /// A resynchronised or recovered site carries on at once, so only the folders show that it had orphans.
    private var unresolvedFromComparisons: [OrphanExportRecord] {
        // `wolfscale orphans list` reports a directory that cannot be read.
        guard site != nil, let names = try? FileManager.default.names(inDirectory: orphanDirectory) else { return [] }
        return names.filter {
            !$0.hasPrefix(".") && ($0.hasSuffix(RowExportWriter.Kind.orphans.rawValue) || $0.hasPrefix("log-"))
        }.sorted()
            .map { OrphanExportFolder(directory: "\(orphanDirectory)/\($0)").summary }.filter(\.state.isPending)
            .map {
                OrphanExportRecord(
                    gtids: "", transactions: $0.transactions ?? 0, sqlFile: $0.directory + "/orphans.sql",
                    exportedAt: $0.exportedAt)
            }
    }

    private var unresolvedFromBinlogs: [OrphanExportRecord] {
        guard let orphans = backend.orphans, FileManager.default.fileExists(atPath: orphans.directory) else {
            return []
        }
        if [.applied, .discarded, .accepted].contains(OrphanExportFolder(directory: orphans.directory).summary.state) {
            return []
        }
        return [
            OrphanExportRecord(
                gtids: orphans.gtids, transactions: orphans.count, sqlFile: orphans.directory + "/orphans.sql",
                exportedAt: orphans.exportedAt)
        ]
    }

    // MARK: Commands

    package func list() async throws -> [OrphanExportSummary] {
        try await site?.awaitExport()
        return try await storedExports()
    }

    /// Whether an export waits for a decision. Unlike ``list()``, it does not wait for one that is still to be made.
    package func hasPendingExport() async throws -> Bool {
        try await storedExports().contains(where: \.state.isPending)
    }

    private func storedExports() async throws -> [OrphanExportSummary] {
        try await threads.runIfActive { [parent = orphanDirectory] in
            try OrphanExportFolder.all(in: parent).map(\.summary)
        }
    }

    package func show(_ name: String, from first: Int) async throws -> OrphanTransactionPage {
        let folder = try await folder(named: name)
        // Just after a start, no Galera node is chosen yet.
        let login = backend.administration ?? site?.catalogLogin
        return try await threads.runIfActive {
            guard try !folder.binlogs().isEmpty || folder.summary.transactions == 0 else {
                throw AdministrationError.refused(
                    reason: "the export \(name) has no binary log files; read \(folder.directory)/orphans.sql")
            }
            return try OrphanTransactionPager.page(of: folder, from: first, login: login)
        }
    }

    package func apply(_ name: String, isDryRun: Bool) async throws -> OrphanResolutionReport {
        try await resolve(name, isDryRun: isDryRun) { folder in
            if let obstacle = try await threads.runIfActive({ folder.summary.obstacle }) {
                throw AdministrationError.refused(
                    reason: "the export \(name) cannot be applied: \(obstacle). Read \(folder.directory)/orphans.sql")
            }
            if let site, site.isDiverged, cluster.isLeader {
                try await open(site, undoing: folder, isDryRun)
            }
            do {
                let report = try await OrphanTransactionSender(folder, environment).apply(isDryRun: isDryRun)
                return (report, report.conflicts + report.unsupported == 0 ? .applied : .partial)
            } catch {
                throw AgentError("\(name) is not applied completely: \(error). It is safe to run the command again")
            }
        }
    }

    /// A site that has taken over by force is its own primary. It must apply the log first, and the orphans on top of that.
    private func open(_ site: any SiteRepairOperations, undoing folder: OrphanExportFolder, _ isDryRun: Bool)
        async throws
    {
        if let obstacle = try await site.rejoin(undoing: folder, isDryRun: isDryRun) {
            throw AdministrationError.refused(
                reason: "\(obstacle). To keep the orphans as they are, run `wolfscale bridge retry --accept-orphans`")
        }
        guard !isDryRun else {
            throw AdministrationError.refused(
                reason: """
                    conflicts cannot be predicted before this site has applied its log; try again when \
                    `wolfscale status` shows that it has
                    """)
        }
        try await clock.wait(upTo: .seconds(60)) { backend.writableAddress != nil }
    }

    package func discard(_ name: String, isDryRun: Bool) async throws -> OrphanResolutionReport {
        try await resolve(name, isDryRun: isDryRun) { _ in
            (OrphanResolutionReport(name: name, dryRun: isDryRun), .discarded)
        }
    }

    /// Runs `decide`, and lets a site that waits for this export rejoin. The export stays pending until all that is done,
    /// so that an interrupted command can be repeated.
    private func resolve(
        _ name: String, isDryRun: Bool,
        _ decide: @NodeLoop (OrphanExportFolder) async throws -> (OrphanResolutionReport, OrphanExportSummary.State)
    ) async throws -> OrphanResolutionReport {
        guard !isBusy else {
            throw AdministrationError.refused(
                reason: "another `wolfscale orphans` is running here; wait until it has finished, and try again")
        }
        isBusy = true
        defer { isBusy = false }
        let folder = try await folder(named: name)
        let waitingSite = try await site?.isWaiting(for: folder) == true ? site : nil
        if let reason = await waitingSite?.orphanPrivilegeObstacle() {
            throw AdministrationError.refused(reason: reason)
        }
        var (report, state) = try await decide(folder)
        if let waitingSite, waitingSite.isDiverged {
            report.reloadReason = try await waitingSite.rejoin(undoing: folder, isDryRun: isDryRun)
            report.rejoins = report.reloadReason == nil
        }
        if isDryRun { return report }
        try await threads.runIfActive { [state] in
            // Rows that may be outdated never become pending, because a plain `orphans apply` would then pick them.
            if !state.isPending || folder.summary.caution == nil { try folder.setState(state) }
        }
        let text =
            state == .discarded
            ? "the orphans in \(name) were discarded; the export is kept"
            : "the orphans in \(name) were sent to the primary: \(report.applied) applied, \(report.alreadyApplied) applied "
                + "before, \(report.conflicts) in conflict, \(report.unsupported) unsupported"
        logger.notice("\(text)")
        history.record("orphans", text)
        return report
    }

    /// Looks the name up among the exports, so that it cannot lead to another path.
    private func folder(named name: String) async throws -> OrphanExportFolder {
        let all = try await threads.runIfActive { [parent = orphanDirectory] in try OrphanExportFolder.all(in: parent) }
        guard let folder = all.first(where: { $0.name == name }) else {
            throw AdministrationError.notFound(reason: "this member has no such export; see `wolfscale orphans list`")
        }
        return folder
    }
}
