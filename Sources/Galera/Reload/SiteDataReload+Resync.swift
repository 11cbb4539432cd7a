import ClusterCore
import Jobs
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication

/// Plans a resynchronisation, and resumes or abandons an interrupted one.
extension SiteDataReload {
    /// Resumes an interrupted resynchronisation, even if the site has lost the marker and seems able to follow.
    func resumeResync() {
        // Only a forced takeover makes this agent the sole voter. An elected one gives leadership up again.
        if journal.isIntact, cluster.isLeader, cluster.noOpCommitted, cluster.membership.voters.count == 1,
            case .needsCopy = site.state
        {
            return startCheck.startIfDue { try await self.abandonResync() }
        }
        guard let plan = journal.unfinished, !job.isRunning else { return }
        if case .sourcing = site.state {
            // The site was made the primary as it is.
            startCheck.startIfDue { [self] in try journal.finish() }
        } else if job.state != .failed, obstacle == nil, !cluster.isPaused {
            begin(mayErase: false, resync: plan)
        }
    }

    /// Lets a site that has taken over during a resynchronisation become the primary as it is. If the log has a gap, the
    /// transactions after it cannot be applied, and are exported.
    private func abandonResync() async throws {
        stop()
        await job.waitUntilFinished()
        guard journal.isIntact else { return }
        continuity.raiseDoubt("it took over before it was resynchronised")
        try await continuity.save()
        let target = try await SiteDataReloadTarget.find(bridge)
        try await target.fence()
        var held: GTIDPosition = try await site.observe(target.endpoint, inSync: true).position
        if !held.covers(cluster.membership.galeraBaseline.position) {
            let first: LSN = try await readLog { [held] log in
                if case .success(let start) = try log.retainedStart(for: held) { start } else { log.first }
            }
            try consensus.exportAbandoned(from: first)
            for domain in site.otherDomains { continuity.record.mayLack(after: held.sequence(in: domain), in: domain) }
            held.advance(to: try await site.position(through: cluster.last))
        }
        try await target.begin(above: site.position(through: cluster.last).sequence(in: target.domain))
        try await finish(target, at: held)
        try journal.finish()
        // An empty run takes the place of the cancelled one in the status.
        job.start { [job] in job.step = "abandoned, because this site has taken over" }
        bridge.retry()
    }

    /// The plan for a resynchronisation that starts now.
    func planResync() async throws -> SiteResyncPlan {
        let endpoint: MonitoredGaleraNode = try await SiteDataReloadTarget.find(bridge).endpoint
        if try await endpoint.connection.hasReloadMarker() {
            return journal.latest ?? SiteResyncPlan(held: GTIDPosition(), mayHaveOwnWrites: false)
        }
        let seen: GaleraObservation = continuity.complete(try await endpoint.observe(inSync: true))
        var held: GTIDPosition = seen.position.restricted(to: site.domains)
        let known: GTIDPosition = try await site.position(through: cluster.committed)
        var mayHaveOwnWrites: Bool =
            continuity.record.standby == nil || seen.lastLogged > known.sequence(in: seen.domain)
        if let export = try await awaitExport() { mayHaveOwnWrites = try await bridge.exporter.isIncomplete(export) }
        for (domain, least) in continuity.record.mayLackAfter {
            guard var gtid = held[domain] ?? known[domain] else { continue }
            gtid.sequence = least
            held = GTIDPosition(held.excluding(domain).gtids + [gtid])
        }
        return SiteResyncPlan(
            held: held, mayHaveOwnWrites: mayHaveOwnWrites || continuity.doubt?.mayHaveOwnWrites == true)
    }
}
