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
    package var reloadStatus: SiteDataReloadStatus { operations.reload.status }
    package var raisedCounters: RaisedCounters { site.counters.result }
    package var drillStatus: DrillStatus { operations.drill.status }

    package func repairPlan(hasPendingOrphans: Bool) -> SiteRepairPlan {
        var policy: SiteRepairPolicy = SiteRepairPolicy(facts: operations.runner.policy.facts, problem: problem)
        policy.hasPendingOrphans = hasPendingOrphans
        policy.hasCorrections = site.memory.isApplierStopped == true
        policy.differingTables = site.memory.differences?.known.map(\.table) ?? []
        policy.standbyForGap =
            monitor.lacksBinlogs ? cluster.succession.nextSite?.id ?? cluster.otherSites.first?.id : nil
        policy.lagSeconds = lagSeconds ?? 0
        policy.progress =
            switch policy.facts.running {
            case .reload?, .resync?: reloadStatus.description + (reloadStatus.failure.map { " (after: \($0))" } ?? "")
            case .adoption?: adoptionStatus.step
            case .drill?, nil: "ending the drill"
            }
        return policy.plan
    }

    package func startDrill(_ request: DrillStartRequest) async throws(AdministrationError) -> DrillStatus {
        try await operations.drill.start(request)
    }

    package func endDrill(_ request: DrillEndRequest) throws(AdministrationError) -> DrillStatus {
        try operations.drill.end(request)
    }

    package func cancelOperation() async throws(AdministrationError) -> SiteCancellation {
        try await refusing { try await operations.cancel() }
    }

    package var catalogLogin: SQLConfiguration? { site.endpoints.first?.login }
    package func conflict() async throws -> BridgeApplyConflict? { try await channel.conflict() }

    /// Returns when the node's verdict shows the change, or after a few seconds.
    package func setService(_ request: NodeServiceRequest) async throws(AdministrationError) -> GaleraNodeStatus {
        try operations.runner.admit(.changeNodeService)
        let node: MonitoredGaleraNode = try site.service.set(request)
        if !request.inService { try await refusing { try await operations.release(node) } }
        try await administer {
            _ = try await clock.wait(upTo: Self.serviceChangeTimeout) {
                guard node.isReachable else { return true }
                if request.inService { return site.isSource ? node.isWritable : node.verdict.isUsable }
                return !node.verdict.isUsable && node.observation?.isReadOnly == true && site.inUse != node.id
            }
        }
        return nodeStatus(node)
    }

    private static let serviceChangeTimeout: Duration = .seconds(10)

    /// Runs `wolfscale bridge retry`. Accepted orphans stay in this cluster: they are never shipped, and no longer
    /// block it.
    package func retryBridge(acceptingOrphans: Bool) async throws(AdministrationError) -> BridgeRetryResult {
        let before = site.state.name
        try operations.runner.admit(acceptingOrphans ? .resolveOrphans : .retry)
        // A reload or a resynchronisation adopts a new cluster itself.
        if site.isMismatched, reloadStatus.state != .running {
            try await refusing {
                try await NewClusterAdoption(channel, exporter).run(acceptingOrphans: acceptingOrphans)
            }
        } else if acceptingOrphans, let node = site.quarantine.soleInconsistentNode {
            try await administer { try await site.quarantine.accept(inconsistent: node) }
        } else if acceptingOrphans, case .following(.faulted) = site.state {
            try await acceptCorrection()
        } else if acceptingOrphans {
            try await acceptOrphans()
        }
        history.record(
            "bridge.retry", "asked for, while the site was \(before)\(acceptingOrphans ? "; orphans accepted" : "")")
        site.quarantine.release()
        site.retry()
        operations.runner.hurry()
        return BridgeRetryResult(before: before)
    }

    package func reloadSite(_ request: SiteReloadRequest) async throws(AdministrationError) -> SiteDataReloadStatus {
        try await refusing { try await operations.reload(request) }
    }

    package func resyncSite(_ request: SiteReloadRequest) async throws(AdministrationError) -> SiteDataReloadStatus {
        try await refusing { try await operations.resync(request) }
    }

    package var adoptionStatus: SiteAdoptionStatus { operations.adoption.status }

    package func adoptSite(_ request: SiteAdoptionRequest) async throws(AdministrationError) -> SiteAdoptionStatus {
        try await refusing { try await operations.adopt(request) }
    }
}
