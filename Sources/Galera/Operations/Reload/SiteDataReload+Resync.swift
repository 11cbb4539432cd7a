import ClusterCore
import Orphans
import Probes
import ReplicatedLog
import Replication

extension SiteDataReload {
    /// Whether the site holds a drill's writes. A full copy would keep the drill's accounts as the site's own, so such a
    /// site is resynchronised.
    func holdsTestData() async throws -> Bool {
        guard site.state == .drilling || site.state == .needsCopy(.partlyLoaded) else { return false }
        return try await site.chosen?.connection.hasDrillMarker() == true
    }

    /// The plan for a resynchronisation that starts now. An interrupted one keeps its earlier plan.
    func planResync() async throws -> Mode {
        let endpoint: MonitoredGaleraNode = try await SiteDataReloadTarget.find(channel).endpoint
        if try await endpoint.connection.hasReloadMarker() {
            let unknown: SiteResyncPlan = SiteResyncPlan(held: GTIDPosition(), mayHaveOwnWrites: false)
            return .resync(journal.latest ?? unknown, isIntact: false)
        }
        let seen: GaleraObservation = continuity.complete(try await endpoint.observe(inSync: true))
        var held: GTIDPosition = seen.position.restricted(to: site.domains)
        let known: GTIDPosition = try await site.position(through: cluster.committed)
        var mayHaveOwnWrites: Bool =
            continuity.record.standby == nil || seen.lastLogged > known.sequence(in: seen.domain)
        if let export = try await awaitExport() { mayHaveOwnWrites = try await exporter.isIncomplete(export) }
        for (domain, least) in continuity.record.mayLackAfter {
            guard var gtid = held[domain] ?? known[domain] else { continue }
            gtid.sequence = least
            held = GTIDPosition(held.excluding(domain).gtids + [gtid])
        }
        let plan: SiteResyncPlan = SiteResyncPlan(
            held: held, mayHaveOwnWrites: mayHaveOwnWrites || continuity.unproven?.mayHaveOwnWrites == true)
        return .resync(plan, isIntact: true)
    }
}
