import ClusterCore
import Logging
import MariaDBClient
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication

extension SiteDataReload {
    /// Lets the site follow or lead with the rows that it has.
    func abandon(because reason: String) async throws {
        if !site.isSource {
            if cluster.leadsForOwnSite || !isOptional {
                continuity.markUnproven("it took over before it was resynchronised")
            } else if let marked, (try? await marked.target.lastWrite()) != marked.next {
                continuity.markUnproven("a node restarted, or somebody wrote, during an operation that was cancelled")
            }
            try await continuity.save()
            if hasMarked || !isOptional { try await restorePosition() }
        }
        if isResync { try journal.finish() }
        site.endReplacement()
        logger.notice("\(operation.name) is abandoned, because \(reason)")
        history.record(eventKind, "abandoned, because \(reason)")
    }

    /// Removes the reload marker.
    private func restorePosition() async throws {
        let target: SiteDataReloadTarget = try await SiteDataReloadTarget.find(channel)
        try await target.fence()
        var held: GTIDPosition = try await site.observe(target.endpoint, inSync: true).position
        if cluster.leadsForOwnSite, let intact = try await positionBeforeGap(held, at: target) {
            try await exportLog(after: intact)
            held.advance(to: try await site.position(through: cluster.last))
        }
        try await target.begin(above: site.position(through: cluster.last).sequence(in: target.domain))
        try await finish(target, at: held)
    }

    /// Where the site stands if it cannot apply the rest of the log; nil if it can. Either the log has a gap, or a crash
    /// has taken the site's own last transactions, on which the later ones may depend.
    private func positionBeforeGap(_ held: GTIDPosition, at target: SiteDataReloadTarget) async throws -> GTIDPosition?
    {
        if let kept = continuity.record.mayLackAfter[target.domain],
            var last = try await cluster.position(through: cluster.last)[target.domain], last.sequence > kept,
            try await lacksRows(of: last, at: target.endpoint)
        {
            last.sequence = kept
            return GTIDPosition(held.excluding(target.domain).gtids + (kept > 0 ? [last] : []))
        }
        return held.covers(cluster.membership.galeraBaseline.position) ? nil : held
    }

    private func lacksRows(of gtid: GTID, at node: MonitoredGaleraNode) async throws -> Bool {
        let transaction: LoggedTransaction? = try await readLog {
            var reader: ReverseLogReader = try ReverseLogReader($0, from: gtid)
            return try reader.next()
        }
        guard let events = transaction?.events else { return false }
        return try await node.connection.hasRows(.after, [events]) == false
    }

    private func exportLog(after intact: GTIDPosition) async throws {
        let first: LSN = try await readLog { log in
            if case .success(let start) = try log.retainedStart(for: intact) { start } else { log.first }
        }
        try consensus.exportAbandoned(from: first)
        for domain in site.otherDomains {
            continuity.noteThatSiteMayLack(after: intact.sequence(in: domain), in: domain)
        }
    }
}
