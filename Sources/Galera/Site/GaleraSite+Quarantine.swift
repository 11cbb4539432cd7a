import ClusterCore
import Logging
import Probes

/// Keeps a node whose binary log has turned itself off fenced and unused, until an administrator releases it. (I18, I19)
///
/// Such a node confirms writes that reach neither the bridge nor its own cluster. A restart does not repair it: it keeps
/// those rows, and its binary log lacks what the other nodes wrote meanwhile. The capture cannot see that gap, because
/// Galera also skips a GTID for every DDL statement that fails.
extension GaleraSite {
    var quarantinedNodes: [SiteEndpoint] { endpoints.filter(isQuarantined) }

    func isQuarantined(_ endpoint: SiteEndpoint) -> Bool { memory.quarantined?.contains(endpoint.name) == true }

    func quarantineIfNeeded(_ endpoint: SiteEndpoint, _ seen: GaleraObservation) {
        guard seen.binlog == .failed, seen.domain == expected?.domain, !isQuarantined(endpoint) else { return }
        memory.quarantined = (memory.quarantined ?? []).union([endpoint.name])
        let text = "the binary log of \(endpoint.name) has turned itself off; fencing that node"
        logger.error("\(text)")
        delegate?.siteRecorded(text)
    }

    /// Releases the nodes that run with a binary log again.
    package func releaseQuarantine() {
        for endpoint in quarantinedNodes where endpoint.isReachable && endpoint.observation?.binlog == .open {
            memory.quarantined?.remove(endpoint.name)
        }
    }
}
