import APIModel
import ClusterCore
import Config
import Galera
import Glibc
import Logging
import MariaDBClient
import Platform
import Reconciler
import ReplicatedLog
import Replication

/// Takes this agent out of its bridge for good: it cleans up its site, answers, and exits. (Decision 80)
@NodeLoop
struct BridgeDeparture {
    let node: Node

    /// Lets the answer reach a caller at another site.
    private static let exitDelay: Duration = .seconds(1)

    func run(_ request: SiteRemovalRequest) async throws -> SiteRemovalReport {
        guard node.configuration.replication.mode == .async else {
            throw AgentError(
                "this node is not part of a Galera bridge; `wolfscale members remove` removes it from its cluster")
        }
        let removal: SiteRemoval = SiteRemoval(node.configuration, request)
        if request.dryRun == true, request.source != nil, node.backend.state != .replica || node.backend.problem != nil
        {
            throw AgentError(
                "native replication must start from a healthy standby site; run `wolfscale repair \(node.identity.nodeID)` first"
            )
        }
        var preview: SiteRemovalReport = try await BlockingThread.run("removal") { try removal.preview() }
        if node.configuration.node.role.hasDatabase,
            try await node.orphanService.hasPendingExport()
        {
            preview.steps.append(
                "leave its undecided orphans as files. To apply them, first run `wolfscale repair \(node.identity.nodeID)`"
            )
        }
        if request.dryRun == true { return preview }
        try removal.begin()
        node.logger.notice("this agent is removed from the bridge, and stops")
        defer { node.clock.schedule(at: node.clock.now + Self.exitDelay) { kill(getpid(), SIGTERM) } }
        try await node.abandonSite()
        return try await BlockingThread.run("removal") { try removal.finish() }
    }

}
