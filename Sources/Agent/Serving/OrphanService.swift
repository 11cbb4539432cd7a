import APIModel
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

    private static let exportWaitMax = Duration.seconds(20)

    init(_ context: NodeContext, served: any Served) {
        self.context = context
        self.served = served
    }

    func stop() { intake.stop() }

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
        try await awaitExport()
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
            let report = try await OrphanSender(folder, context).apply(isDryRun: isDryRun)
            return (report, report.conflicts + report.unsupported == 0 ? .applied : .partial)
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
        if let waitingSite {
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
        try await awaitExport()
        let current = try await site.bridge.currentExport().folder
        if current.name == folder.name { return site }
        guard try await consensus.threads.runIfActive({ folder.summary.state }) == .superseded else { return nil }
        throw ServedSite.newerOrphans(current)
    }

    /// A site reports that it has diverged a moment before its export is complete.
    private func awaitExport() async throws {
        let deadline = ContinuousClock.now + Self.exportWaitMax
        while let site, site.isDiverged,
            site.orphans.map({ OrphanFolder(directory: $0.directory).hasRejoined }) ?? true,
            ContinuousClock.now < deadline
        {
            try await Task.sleep(for: .milliseconds(50))
        }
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
