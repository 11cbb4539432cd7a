import ClusterCore
import Logging
import MariaDBClient
import Platform
import Probes
import Replication

/// Keeps a filtered native channel from falsifying the site's position.
///
/// All channels of a node share `gtid_slave_pos`, and a channel also advances it for the transactions that it ignores.
/// If those are another site's, the bridge would resume after transactions that were never applied. So from the moment
/// at which such a channel is seen, only the binlogs count as progress.
@NodeLoop
final class FilteredChannelGuard: GaleraSiteComponent {
    let site: GaleraSite

    init(_ site: GaleraSite) { self.site = site }

    /// The native channels that ignore another site's transactions.
    private var filteredChannels: [NativeChannel] {
        (site.native.topology?.channels ?? []).filter { site.native.otherTopologies.contains(where: $0.ignores) }
    }

    /// Called after each probe.
    func trackProvenPosition(_ seen: GaleraObservation) {
        guard seen.stateID == site.expected?.stateID, !site.awaitsAdoption else { return }
        if let proven = site.memory.provenPosition {
            site.memory.provenPosition = GTIDState(
                proven.gtids + seen.binlogPosition.restricted(to: site.otherDomains).gtids)
        } else if filteredChannels.contains(where: \.isRunning) {
            let held = site.ownNodes.flatMap { $0.observation?.position.gtids ?? [] }
            site.memory.provenPosition = GTIDState(held).restricted(to: site.otherDomains)
        }
    }

    /// Whether a node's `gtid_slave_pos` claims transactions that the site has not applied.
    func overstatesPosition(_ seen: GaleraObservation) -> Bool {
        guard let proven = site.memory.provenPosition else { return false }
        let explained = GTIDPosition(proven.gtids + seen.binlogPosition.gtids + cluster.membership.galeraKnown.gtids)
        return !explained.covers(seen.slavePosition.restricted(to: site.otherDomains))
    }

    /// Sets `gtid_slave_pos` back to what the site has applied. Throws while a running channel prevents that.
    ///
    /// - Returns: Whether any node was corrected.
    func correctOverstatedPositions() async throws -> Bool {
        guard site.memory.provenPosition != nil else { return false }
        let wasFiltered = filteredChannels.contains(where: \.isRunning)
        var isCorrected = false
        for node in site.managedNodes where node.verdict.isUsable {
            let seen = try await site.observe(node, inSync: true)
            trackProvenPosition(seen)
            guard overstatesPosition(seen), let proven = site.memory.provenPosition else { continue }
            if let channel = filteredChannels.first(where: { $0.node == node.name && $0.isRunning }) {
                throw ServerControlError.wrongState(
                    "\(channel) ignores the other site's writes, but counts them in gtid_slave_pos, so the bridge "
                        + "would skip them. To remove it, \(channel.removalAdvice)")
            }
            let position = GTIDPosition(
                seen.slavePosition.gtids.filter { !site.otherDomains.contains($0.domain) } + proven.gtids)
            try await node.connection.setReplicaPosition(position)
            logger.warning(
                """
                set gtid_slave_pos of \(node.name) back to \(position); a filtered channel had advanced it. Remove \
                that native channel, if it still exists (SHOW ALL SLAVES STATUS)
                """)
            isCorrected = true
        }
        if !wasFiltered, site.managedNodes.allSatisfy(\.verdict.isUsable) { site.memory.provenPosition = nil }
        return isCorrected
    }
}
