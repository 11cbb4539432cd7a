import ClusterCore
import WANLink

/// Which nodes of this site's Galera cluster applications reach through the proxies.
extension BridgeDriver {
    /// All sessions write at one node, so that they wait for each other's locks instead of failing when Galera certifies them.
    package var writableNode: PeerAddress? {
        guard isSource, bridge.site.takesWrites else { return nil }
        return site.chosen.map(address)
    }

    /// The node with the channel: it alone can say which of the other site's transactions it has.
    package var readableNode: PeerAddress? {
        guard case .following(.running(let id)) = bridge.state else { return nil }
        return address(site[id])
    }

    private func address(_ endpoint: SiteEndpoint) -> PeerAddress {
        PeerAddress(host: endpoint.host, port: endpoint.port)
    }
}
