import ClusterCore
import Logging
import Platform
import Probes
import Replication

/// Keeps a node fenced and unused while its rows may differ from those of its cluster. (I18, I19)
@NodeLoop
final class NodeQuarantine: GaleraSiteComponent {
    let site: GaleraSite

    init(_ site: GaleraSite) { self.site = site }

    func contains(_ endpoint: MonitoredGaleraNode) -> Bool { reason(for: endpoint) != nil }

    func reason(for endpoint: MonitoredGaleraNode) -> String? {
        if hasLostBinlog(endpoint) { return "its binary log was off, so it may differ from the others" }
        return isInconsistent(endpoint) ? "its rows may differ from those of its cluster, so it needs an SST" : nil
    }

    func observe(_ endpoint: MonitoredGaleraNode, _ seen: GaleraObservation) {
        // Galera counts the writes that a node does not log. On an ordinary server, they leave no trace.
        if seen.isOrdinaryServer, seen.stateID == site.expected?.stateID, !seen.isReadOnly,
            seen.binlog != .open || seen.domain != site.expected?.domain
        {
            continuity.markUnproven("its server was writable without a binary log, or in another GTID domain")
        }
        guard seen.domain == site.expected?.domain else { return }
        if seen.binlog == .failed, !hasLostBinlog(endpoint) {
            site.memory.quarantined = (site.memory.quarantined ?? []).union([endpoint.name])
            let text: String = "the binary log of \(endpoint.name) has turned itself off; fencing that node"
            logger.error(
                """
                \(text). Its error log has the cause, usually a full disk. The node needs an SST; see \
                /usr/share/doc/wolfscale/docs/bridge/runbook.md#a-nodes-binary-log-turned-itself-off
                """
            )
            history.record("galera", text)
        }
        guard seen.stateID == site.expected?.stateID else { return }
        var detector: InconsistentNodeDetector = site.memory.nodeConsistency ?? InconsistentNodeDetector()
        detector.observe(seen, at: endpoint.name)
        if case .needsCopy = site.state, continuity.record.mayHaveUnshippedWrites, continuity.unproven == nil {
            detector.noteCluster(isSetBack: true)
        }
        if site.state.isRunning { detector.noteCluster(isSetBack: false) }
        site.memory.nodeConsistency = detector
    }

    // MARK: A binary log that turned itself off

    /// Such a node confirms writes that reach neither the bridge nor its own cluster. A restart does not repair it: it
    /// keeps those rows, and its binary log lacks what the other nodes wrote meanwhile. The capture cannot see that gap,
    /// because Galera also skips a GTID for every DDL statement that fails. So an administrator must release it.
    var nodesWithLostBinlog: [MonitoredGaleraNode] { site.endpoints.filter(hasLostBinlog) }

    private func hasLostBinlog(_ endpoint: MonitoredGaleraNode) -> Bool {
        site.memory.quarantined?.contains(endpoint.name) == true
    }

    /// Ends the quarantine of the nodes whose binary log is on again.
    func release() {
        for endpoint in nodesWithLostBinlog where endpoint.isReachable && endpoint.observation?.binlog == .open {
            site.memory.quarantined?.remove(endpoint.name)
        }
    }

    // MARK: A node that Galera has admitted with other rows

    /// The running nodes that ``InconsistentNodeDetector`` has found. An SST ends their quarantine.
    var inconsistentNodes: [MonitoredGaleraNode] { site.endpoints.filter { $0.isReachable && isInconsistent($0) } }

    private func isInconsistent(_ endpoint: MonitoredGaleraNode) -> Bool {
        site.memory.nodeConsistency?.isInconsistent(endpoint.name) == true
    }

    /// The inconsistent node that is the only member of its cluster, so that no donor is left for an SST.
    var soleInconsistentNode: MonitoredGaleraNode? {
        inconsistentNodes.first { node in
            node.observation?.isPrimaryComponent == true && node.observation?.members?.count { !$0.isArbitrator } == 1
        }
    }

    /// Takes an inconsistent node's rows for those of the site, which is then unproven. Such a site must not be the
    /// primary while another has the writes that the node lacks. (B8)
    func accept(inconsistent endpoint: MonitoredGaleraNode) async throws {
        if let other = cluster.sourceSite, cluster.recentReport(of: other.number)?.database != .primary {
            throw AgentError(
                "\(endpoint.name) may lack confirmed writes, so the other site must be the primary first. Run "
                    + "`wolfscale failover` on \(other.id), and repeat this command. If that site is lost for good, "
                    + "run `wolfscale members remove \(other.id)` instead")
        }
        continuity.markUnproven("\(endpoint.name) is its only node, and differs from the nodes that the agent has used")
        try await continuity.save()
        site.memory.nodeConsistency?.trustOnly(endpoint.name)
    }
}
