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

    /// Removes the reload marker. A site that has taken over cannot apply what follows a gap in the log, or the loss of
    /// its own commits, and so exports that.
    private func restorePosition() async throws {
        let target: SiteDataReloadTarget = try await SiteDataReloadTarget.find(channel)
        try await target.fence()
        var held: GTIDPosition = try await site.observe(target.endpoint, inSync: true).position
        let hasGap: Bool = !held.covers(cluster.membership.galeraBaseline.position)
        if cluster.leadsForOwnSite {
            let beforeLoss: GTIDPosition? = try await positionBeforeOwnLoss(held, at: target)
            // While the binlogs are as the crash has left them, the promotion replays what it took.
            if beforeLoss != nil, !hasGap, try await !target.endpoint.connection.hasReloadMarker() { return }
            if let intact = beforeLoss ?? (hasGap ? held : nil) {
                try await exportLog(after: intact)
                held.advance(to: try await site.position(through: cluster.last))
            }
        }

        try await target.begin(above: site.position(through: cluster.last).sequence(in: target.domain))
        try await finish(target, at: held)
    }

    /// What the site certainly has, if a crash has taken its own last commits; otherwise nil.
    private func positionBeforeOwnLoss(_ held: GTIDPosition, at target: SiteDataReloadTarget) async throws
        -> GTIDPosition?
    {
        guard let kept = continuity.record.mayLackAfter[target.domain],
            var last = try await cluster.position(through: cluster.last)[target.domain], last.sequence > kept,
            try await lacksRows(of: last, at: target.endpoint)
        else { return nil }
        last.sequence = kept
        return GTIDPosition(held.excluding(target.domain).gtids + (kept > 0 ? [last] : []))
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
