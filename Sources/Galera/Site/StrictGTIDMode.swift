import Jobs
import Logging
import MariaDBClient
import Platform
import Replication

/// Turns `gtid_strict_mode` off for a repair of GTIDs, and on again afterwards, even if the agent restarts in between.
@NodeLoop
final class StrictGTIDMode: GaleraSiteComponent {
    unowned let site: GaleraSite
    private lazy var restoring: Job = jobs.makeJob("turning gtid_strict_mode on again", backoff: .fixed(.seconds(2)))
    private var repairCount: Int = 0

    init(_ site: GaleraSite) { self.site = site }

    func suspend(at nodes: [MonitoredGaleraNode], during repair: @NodeLoop () async throws -> Void) async throws {
        repairCount += 1
        defer { repairCount -= 1 }
        await restoring.waitUntilFinished()
        var failure: (any Error)?
        do {
            for node in nodes where try await node.connection.hasStrictGTIDs() {
                site.memory.strictModeSuspended = (site.memory.strictModeSuspended ?? []).union([node.name])
                try await node.connection.setStrictGTIDs(false)
                logger.notice("gtid_strict_mode is off on \(node.name) while its GTIDs are being repaired")
            }
            try await repair()
        } catch { failure = error }
        for (node, reason) in await site.failures(at: nodes.filter(isSuspended), { try await self.restore($0) }) {
            logger.warning("gtid_strict_mode is still off on \(node.name): \(reason). The agent retries automatically")
        }
        if let failure { throw failure }
    }

    /// Restores what an interrupted repair has left off. Call this periodically.
    func reconcile() {
        guard repairCount == 0, let node = site.endpoints.first(where: { isSuspended($0) && $0.isReachable }) else {
            return
        }
        restoring.startIfDue { try await self.restore(node) }
    }

    private func isSuspended(_ node: MonitoredGaleraNode) -> Bool {
        site.memory.strictModeSuspended?.contains(node.name) == true
    }

    private func restore(_ node: MonitoredGaleraNode) async throws {
        // The node must have applied the repair first.
        _ = try await node.connection.lastSequence()
        try await node.connection.setStrictGTIDs(true)
        site.memory.strictModeSuspended?.remove(node.name)
    }
}
