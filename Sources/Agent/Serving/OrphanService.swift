import APIModel
import ClusterCore
import Foundation
import Keeper
import Logging
import MariaDBClient
import NIOPosix
import NodeRuntime

/// Carries out `wolfscale orphans` on this member's exports, and applies other members' orphans while this one leads.
@NodeLoop
final class OrphanService: NodePart {
    let context: NodeContext
    private let served: any Served
    private let intake = OrphanIntake()
    private var isBusy = false
    private var rejoining: Task<Void, Never>?

    init(_ context: NodeContext, served: any Served) {
        self.context = context
        self.served = served
    }

    func stop() {
        intake.stop()
        rejoining?.cancel()
    }

    /// A forced failover leaves the old site diverged even if no write was lost. Then nobody needs to decide anything.
    func runPeriodicTasks() {
        guard rejoining == nil, let site, site.isDiverged, let export = site.orphans, export.count == 0 else { return }
        rejoining = Task {
            defer { rejoining = nil }
            do { try await rejoin(site, ifEmpty: OrphanFolder(directory: export.directory)) } catch {
                logger.warning(
                    "this cluster holds no orphans, but the site cannot rejoin yet; retrying",
                    metadata: ["error": "\(error)"])
            }
            try? await Task.sleep(for: .seconds(5))
        }
    }

    private func rejoin(_ site: ServedSite, ifEmpty folder: OrphanFolder) async throws {
        let isEmpty = try await consensus.threads.runIfActive {
            let summary = folder.summary
            return summary.transactions == 0 && summary.obstacle == nil && !folder.hasRejoined
        }
        guard isEmpty, !isBusy, site.leaderReport != nil else { return }
        isBusy = true
        defer { isBusy = false }
        guard try await site.rejoin(undoing: folder, isDryRun: false) == nil else { return }
        try await consensus.threads.runIfActive { try folder.setState(.discarded) }
        logger.notice("this cluster holds no orphans, so the site rejoins")
    }

    private var site: ServedSite? { served as? ServedSite }

    /// Of this member's database, or of the Galera node in use.
    private var login: SQLConfiguration? {
        if let bridge = site?.bridge { return bridge.site.chosen.map(bridge.login(to:)) }
        return (served as? ServedDatabase)?.driver.server.administration
    }

    func answer(_ request: OrphanTransfer, from member: String) async -> PeerAnswer {
        await intake.answer(request, from: member, login: served.writableAddress == nil ? nil : login)
    }

    // MARK: Commands

    func list() async throws -> [OrphanExportSummary] {
        try await site?.awaitExport()
        return try await consensus.threads.runIfActive { [parent] in OrphanFolder.all(in: parent).map(\.summary) }
    }

    func show(_ name: String, from first: Int) async throws -> OrphanPage {
        let folder = try await folder(named: name)
        // Just after a start, no Galera node is chosen yet.
        let login = login ?? site.flatMap { $0.bridge.site.endpoints.first.map($0.bridge.login(to:)) }
        return try await consensus.threads.runIfActive {
            guard !folder.binlogs.isEmpty || folder.summary.transactions == 0 else {
                throw AdministrationError.refused(
                    reason: "the export \(name) has no binary log files; read \(folder.directory)/orphans.sql")
            }
            return try OrphanDisplay.page(of: folder, from: first, login: login)
        }
    }

    func apply(_ name: String, isDryRun: Bool) async throws -> OrphanReport {
        try await resolve(name, isDryRun: isDryRun) { folder in
            if let obstacle = try await consensus.threads.runIfActive({ folder.summary.obstacle }) {
                throw AdministrationError.refused(
                    reason: "the export \(name) cannot be applied: \(obstacle). Read \(folder.directory)/orphans.sql")
            }
            if let site, site.isDiverged, consensus.raft.role == .leader {
                try await open(site, undoing: folder, isDryRun)
            }
            do {
                let report = try await OrphanSender(folder, context).apply(isDryRun: isDryRun)
                return (report, report.conflicts + report.unsupported == 0 ? .applied : .partial)
            } catch {
                throw AgentError("\(name) is not applied completely: \(error). It is safe to run the command again")
            }
        }
    }

    /// A site that has taken over by force is its own primary. It must apply the log first, and the orphans on top of that.
    private func open(_ site: ServedSite, undoing folder: OrphanFolder, _ isDryRun: Bool) async throws {
        if let obstacle = try await site.rejoin(undoing: folder, isDryRun: isDryRun) {
            throw AdministrationError.refused(
                reason: "\(obstacle). To keep the orphans as they are, run `wolfscale bridge retry --accept-orphans`")
        }
        guard !isDryRun else {
            throw AdministrationError.refused(
                reason: "conflicts cannot be predicted before this site has applied its log")
        }
        let deadline = ContinuousClock.now + .seconds(60)
        while served.writableAddress == nil, ContinuousClock.now < deadline {
            try await Task.sleep(for: .milliseconds(50))
        }
    }

    func discard(_ name: String, isDryRun: Bool) async throws -> OrphanReport {
        try await resolve(name, isDryRun: isDryRun) { _ in (OrphanReport(name: name, dryRun: isDryRun), .discarded) }
    }

    /// Runs `decide`, and lets a site that waits for this export rejoin. The export stays pending until all that is done,
    /// so that an interrupted command can be repeated.
    private func resolve(
        _ name: String, isDryRun: Bool,
        _ decide: @NodeLoop (OrphanFolder) async throws -> (OrphanReport, OrphanExportSummary.State)
    ) async throws -> OrphanReport {
        guard !isBusy else { throw AdministrationError.refused(reason: "another `wolfscale orphans` is running here") }
        isBusy = true
        defer { isBusy = false }
        let folder = try await folder(named: name)
        let waitingSite = try await siteWaiting(for: folder)
        var (report, state) = try await decide(folder)
        if let waitingSite, waitingSite.isDiverged {
            report.reloadReason = try await waitingSite.rejoin(undoing: folder, isDryRun: isDryRun)
            report.rejoins = report.reloadReason == nil
        }
        if isDryRun { return report }
        try await consensus.threads.runIfActive { [state] in try folder.setState(state) }
        let text =
            state == .discarded
            ? "the orphans in \(name) were discarded; the export is kept"
            : "the orphans in \(name) were sent to the primary: \(report.applied) applied, \(report.alreadyApplied) applied "
                + "before, \(report.conflicts) in conflict, \(report.unsupported) unsupported"
        logger.notice("\(text)")
        context.record("orphans", text)
        return report
    }

    /// This member's site, if it has diverged and `folder` has all its orphans.
    private func siteWaiting(for folder: OrphanFolder) async throws -> ServedSite? {
        guard let site, site.isDiverged else { return nil }
        try await site.requireLeader()
        try await site.awaitExport()
        let current = try await site.bridge.currentExport().folder
        if current.name == folder.name { return site }
        guard try await consensus.threads.runIfActive({ folder.summary.state }) == .superseded else { return nil }
        throw ServedSite.newerOrphans(current)
    }

    private var parent: String { configuration.node.dataDirectory + "/orphans" }

    /// Looks the name up among the exports, so that it cannot lead to another path.
    private func folder(named name: String) async throws -> OrphanFolder {
        let all = try await consensus.threads.runIfActive { [parent] in OrphanFolder.all(in: parent) }
        guard let folder = all.first(where: { $0.name == name }) else {
            throw AdministrationError.notFound(reason: "this member has no such export; see `wolfscale orphans list`")
        }
        return folder
    }
}
