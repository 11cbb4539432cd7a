import ClusterCore
import Jobs
import MariaDBClient
import Orphans
import Platform
import Probes
import Reconciler
import Replication

/// Exports the writes that only this site has, before a reload replaces them.
extension SiteDataReload {
    /// Waits for the automatic export of a diverged site's orphans; nil if the site has not diverged.
    func awaitExport() async throws -> OrphanExport? {
        try await clock.wait(upTo: timeouts.export, pollingEvery: timeouts.poll) {
            // A cluster that was recreated has no node from which that export could be read.
            guard case .diverged = site.state, exporter.latest == nil, !site.isMismatched else { return true }
            progress.step = "exporting the writes that only this site has"
            return false
        }
        guard case .diverged = site.state else { return nil }
        // An administrator may have written more since the first export.
        if site.chosen != nil { _ = try await exporter.currentExport() }
        return exporter.latest
    }

    func exportOrphans(of target: SiteDataReloadTarget, unless exported: OrphanExport?) async throws
        -> OrphanExport?
    {
        let endpoint = site.chosen ?? target.endpoint
        guard try await !endpoint.connection.hasReloadMarker() else { return nil }
        if target.isNew {
            // A new cluster may have restarted its GTID sequence, so its GTIDs cannot be compared with the log.
            return try await Self.isEmpty(endpoint)
                ? nil : exporter.exportOrphans(from: endpoint, wasSetBack: true)
        }
        if let exported {
            // All nodes answer by now, and one may have binlogs that the first export could not read. (I19)
            return try await exporter.isIncomplete(exported)
                ? exporter.exportOrphans(from: endpoint) : exported
        }
        if try await wasSetBack(endpoint) {
            return try await exporter.exportOrphans(from: endpoint, wasSetBack: true)
        }
        return try await hasOrphans(endpoint) ? exporter.exportOrphans(from: endpoint) : nil
    }

    private func hasOrphans(_ endpoint: MonitoredGaleraNode) async throws -> Bool {
        switch try await channel.comparator.compare(endpoint, through: .zero) {
        case .orphans: return true
        case .contained: return false
        case .needsCopy:
            // A site that lacks something may still hold writes that no other site has.
            guard let domain = site.ownDomain, try await !Self.isEmpty(endpoint),
                let own = try await site.observe(endpoint, inSync: true).binlogState.position[domain]
            else { return false }
            return try await !site.position(through: cluster.committed).covers(own)
        }
    }

    /// Whether the cluster wrote under GTIDs that the log has already.
    private func wasSetBack(_ endpoint: MonitoredGaleraNode) async throws -> Bool {
        guard let domain = site.ownDomain else { return false }
        let seen = try await site.observe(endpoint, inSync: true)
        let logged = try await site.position(through: cluster.committed)
        guard let own = seen.binlogState.position[domain], let last = logged[domain] else {
            return false
        }
        return own.sequence < last.sequence && !seen.slavePosition.covers(last)
    }

    static func isEmpty(_ endpoint: MonitoredGaleraNode) async throws(SQLError) -> Bool {
        try await endpoint.connection.contents(withSizes: false).isEmpty
    }
}
