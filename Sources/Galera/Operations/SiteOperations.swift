import APIModel
import ClusterCore
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication

/// The commands that start a site's long operations. Each asks the runner before it surveys the sites, and again before
/// it starts, because another operation may have begun meanwhile.
@NodeLoop
final class SiteOperations: GaleraSiteComponent {
    let runner: SiteOperationRunner
    let reload: SiteDataReload
    let adoption: SiteAdoption
    let drill: SiteDrill
    let automatic: AutomaticOperations

    /// How long a command waits for nodes that have missed a few probes.
    private static let nodeWait: Duration = .seconds(3)
    private static let adoptionWait: Duration = .seconds(30)
    private static let releaseWait: Duration = .seconds(10)
    private static let cancelWait: Duration = .seconds(30)
    /// How long an agent that has just joined may take to receive the log, and to probe its nodes.
    private static let startWait: Duration = .seconds(5)

    init(_ runner: SiteOperationRunner, _ reload: SiteDataReload, _ adoption: SiteAdoption, _ drill: SiteDrill) {
        self.runner = runner
        self.reload = reload
        self.adoption = adoption
        self.drill = drill
        automatic = AutomaticOperations(runner, reload, adoption)
    }

    var site: GaleraSite { reload.site }

    /// Continues what a restart has interrupted. Call this before the site takes any role.
    func start() {
        drill.resume()
        automatic.reconcile()
    }

    func reconcile() {
        let facts: SiteFacts = runner.policy.facts
        // A node that returns may show that a site has only crashed, although it seemed to be restored from a backup.
        if mayOnlyHaveCrashed, facts.running == nil, facts.unfinishedResync == nil, continuity.noteReturnedNodes() {
            site.retry()
        }
        if reload.hasLostSource { runner.interrupt() }
        automatic.reconcile()
        runner.reconcile()
    }

    /// Whether the site needs a copy, and was the primary. A new agent has no record of that, but leads.
    private var mayOnlyHaveCrashed: Bool {
        guard case .needsCopy(let need) = site.state else { return false }
        if case .lostOwnWrites = need, cluster.isLeader { return true }
        return continuity.record.mayHaveUnshippedWrites
    }

    // MARK: Reload and resynchronisation

    func reload(_ request: SiteReloadRequest) async throws -> SiteDataReloadStatus {
        // A full reload would erase writes that no binlog shows. A resynchronisation exports them. (I19)
        if site.chosen != nil, !site.state.isRunning, !cluster.isLeader, runner.policy.facts.running == nil {
            _ = try await continuity.checkFencedSite(through: cluster.committed)
        }
        if case .resync? = runner.policy.facts.running { try runner.admit(.reload) }
        let mustExport: Bool = continuity.unproven?.mayHaveOwnWrites == true
        let holdsTestData: Bool = try await reload.holdsTestData()
        return try await transfer((mustExport || holdsTestData) && request.replace == nil ? .resync : .reload, request)
    }

    func resync(_ request: SiteReloadRequest) async throws -> SiteDataReloadStatus {
        try await transfer(.resync, request)
    }

    private func transfer(_ kind: SiteRequest, _ request: SiteReloadRequest) async throws -> SiteDataReloadStatus {
        if let name = request.replace, name != identity.nodeID {
            throw AgentError(
                """
                this is the site of \(identity.nodeID), not of \(name); nothing was changed. Name \
                \(identity.nodeID), or run the command on the host of \(name)
                """)
        }
        let isDryRun: Bool = request.dryRun == true
        let mayErase: Bool = request.replace != nil
        await cluster.awaitFirstReports()
        try await awaitAutomaticAdoption()
        guard try admit(kind, isDryRun: isDryRun) else { return reload.status }
        try await clock.wait(upTo: Self.nodeWait) { site.endpoints.allSatisfy(\.isReachable) }
        let clearance: SiteReloadClearance = try await .init(for: site, mayErase: mayErase, withSizes: isDryRun)
        if kind == .resync { try clearance.requireResync() }
        if isDryRun {
            var status: SiteDataReloadStatus = reload.status
            status.preview = clearance.preview
            return status
        }
        try await awaitAutomaticAdoption()
        let mode: SiteDataReload.Mode = kind == .resync ? try await reload.planResync() : .copy
        guard try admit(kind, isDryRun: false) else { return reload.status }
        let facts: SiteFacts = runner.policy.facts
        let isHealthy: Bool = facts.state.serving == .replica && !facts.needsResync && !facts.hasAlarm
        try reload.prepare(mode, mayErase: mayErase, isOptional: isHealthy, resumes: false)
        runner.start(reload, isAutomatic: false)
        return reload.status
    }

    /// Removing the last native channel for a reload may have started an automatic adoption.
    private func awaitAutomaticAdoption() async throws {
        try await clock.wait(upTo: Self.adoptionWait) {
            let facts: SiteFacts = runner.policy.facts
            return facts.running != .adoption || !facts.isAutomatic
        }
    }

    /// - Returns: False if the operation is in progress already.
    private func admit(_ request: SiteRequest, isDryRun: Bool) throws -> Bool {
        if try runner.admit(request) { return true }
        if !isDryRun { runner.hurry() }
        return false
    }

    // MARK: Other commands

    func adopt(_ request: SiteAdoptionRequest) async throws -> SiteAdoptionStatus {
        await cluster.awaitFirstReports()
        try await clock.wait(upTo: Self.startWait) { site.state != .waiting }
        guard try runner.admit(.adopt) else { return adoption.status }
        let preview: SiteAdoptionStatus = try await adoption.preview(request)
        if request.dryRun == true { return preview }
        if try runner.admit(.adopt) {
            adoption.prepare(request)
            runner.start(adoption, isAutomatic: false)
        }
        return adoption.status
    }

    /// Makes the running operation continue through another node, because an administrator may now change this one.
    func release(_ node: MonitoredGaleraNode) async throws {
        guard site.referenceNode == node.id, let name = runner.policy.facts.running?.name,
            try await !runner.interrupt(waitingUpTo: Self.releaseWait)
        else { return }
        throw AdministrationError.unavailable(
            reason:
                "\(node.label) is out of service, but \(name) still uses it; repeat this command before you work on it",
            retryAfterSeconds: 5)
    }

    func cancel() async throws -> SiteCancellation {
        try runner.admit(.cancel)
        let name: String = runner.policy.facts.running?.name ?? "the operation"
        let startCount: Int = runner.startCount
        runner.abandon(because: "an administrator has cancelled it")
        let hasStopped: Bool = try await clock.wait(upTo: Self.cancelWait) {
            runner.policy.facts.running == nil || runner.startCount != startCount
        }
        guard hasStopped else {
            throw AdministrationError.unavailable(
                reason: "\(name) is cancelled, but has not stopped yet; `wolfscale status` shows what it waits for",
                retryAfterSeconds: 5)
        }
        return SiteCancellation(operation: name)
    }
}
