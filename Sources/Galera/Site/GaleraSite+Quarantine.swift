import ClusterCore
import Logging
import Platform
import Probes
import Replication

/// Keeps a node fenced and unused while its rows may differ from those of its cluster. (I18, I19)
extension GaleraSite {
    func isQuarantined(_ endpoint: MonitoredGaleraNode) -> Bool { quarantineReason(of: endpoint) != nil }

    func quarantineReason(of endpoint: MonitoredGaleraNode) -> String? {
        if hasLostBinlog(endpoint) { return "its binary log was off, so it may differ from the others" }
        return isInconsistent(endpoint) ? "it rejoined by IST with commits that its cluster has lost" : nil
    }

    func quarantineIfNeeded(_ endpoint: MonitoredGaleraNode, _ seen: GaleraObservation) {
        guard seen.domain == expected?.domain else { return }
        if seen.binlog == .failed, !hasLostBinlog(endpoint) {
            memory.quarantined = (memory.quarantined ?? []).union([endpoint.name])
            report("the binary log of \(endpoint.name) has turned itself off; fencing that node")
        }
        guard seen.stateID == expected?.stateID else { return }
        let wasInconsistent: Bool = isInconsistent(endpoint)
        var detector: InconsistentNodeDetector = memory.nodeConsistency ?? InconsistentNodeDetector()
        detector.observe(seen, at: endpoint.name)
        memory.nodeConsistency = detector
        if isInconsistent(endpoint), !wasInconsistent {
            report("\(endpoint.name) was ahead of the bootstrapped node, and has rejoined by IST; fencing that node")
        }
    }

    private func report(_ text: String) {
        logger.error("\(text)")
        history.record("galera", text)
    }

    // MARK: A binary log that turned itself off

    /// Such a node confirms writes that reach neither the bridge nor its own cluster. A restart does not repair it: it
    /// keeps those rows, and its binary log lacks what the other nodes wrote meanwhile. The capture cannot see that gap,
    /// because Galera also skips a GTID for every DDL statement that fails. So an administrator must release it.
    var nodesWithLostBinlog: [MonitoredGaleraNode] { endpoints.filter(hasLostBinlog) }

    private func hasLostBinlog(_ endpoint: MonitoredGaleraNode) -> Bool {
        memory.quarantined?.contains(endpoint.name) == true
    }

    /// Ends the quarantine of the nodes whose binary log is on again.
    func releaseQuarantine() {
        for endpoint in nodesWithLostBinlog where endpoint.isReachable && endpoint.observation?.binlog == .open {
            memory.quarantined?.remove(endpoint.name)
        }
    }

    // MARK: A node that was ahead of a bootstrap

    /// The running nodes that ``InconsistentNodeDetector`` has found. An SST ends their quarantine.
    var inconsistentNodes: [MonitoredGaleraNode] { endpoints.filter { $0.isReachable && isInconsistent($0) } }

    private func isInconsistent(_ endpoint: MonitoredGaleraNode) -> Bool {
        memory.nodeConsistency?.isInconsistent(endpoint.name) == true
    }

    /// The inconsistent node that is the only member of its cluster, so that no donor is left for an SST.
    var soleInconsistentNode: MonitoredGaleraNode? {
        inconsistentNodes.first { node in
            node.observation?.isPrimaryComponent == true && node.observation?.members?.count { !$0.isArbitrator } == 1
        }
    }

    /// Takes an inconsistent node's rows for those of the site, which is then unproven.
    func accept(inconsistent endpoint: MonitoredGaleraNode) async throws {
        continuity.raiseDoubt("\(endpoint.name) is its only node, and differs from the nodes that the agent has used")
        try await continuity.save()
        memory.nodeConsistency?.forget(endpoint.name)
    }
}
