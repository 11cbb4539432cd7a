import ClusterCore
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication

/// Compares the site's GTID history with the log, before the site is promoted or replicated into. (B3, B4)
@NodeLoop
final class SiteGTIDHistoryCheck: GaleraSiteComponent {
    let site: GaleraSite
    /// The furthest position seen on any node, in the bridge's domains. Galera never rolls a commit back, so a node
    /// that is behind it after a sync wait must not get the replica channel.
    var highWaterMark = GTIDPosition()
    /// An upper bound of what was sent to this site's replica channels before this agent started.
    private(set) var sentAtMost = GTIDPosition()

    /// Called when all nodes have crashed, so that the site may have less than it had.
    var onCrash: (@NodeLoop () -> Void)?

    nonisolated static let setBackAdvice: String =
        "it was restored from an older backup, or bootstrapped from a node that was behind, so it takes no writes. "
        + "If the node that you bootstrapped has stopped, start it. If a "
        + "stopped node has a higher seqno, do not start it: stop the others, bootstrap from that one, and delete "
        + "their grastate.dat before you start them. Otherwise this site must be resynchronised; if it "
        + "still leads, first run `wolfscale switchover SITE`"

    init(_ site: GaleraSite) { self.site = site }

    func remember(_ seen: GaleraObservation) { highWaterMark.advance(to: seen.position.restricted(to: site.domains)) }

    /// Whether a node at `held` lacks a transaction of a node at `other`.
    ///
    /// A channel starts after other sites' accepted orphans, which advances the position of its own node alone. So in
    /// their domains, only the transactions of the log count.
    func isBehind(_ held: GTIDPosition, _ other: GTIDPosition) async throws -> Bool {
        if held.covers(other) { return false }
        guard other.gtids.allSatisfy({ held.covers($0) || site.otherDomains.contains($0.domain) }) else { return true }
        return try await readLog { try $0.start(for: held) < $0.start(for: GTIDPosition(held.gtids + other.gtids)) }
    }

    func compare(_ endpoint: MonitoredGaleraNode, through lsn: LSN) async throws -> SiteToLogComparison {
        let domain = try site.requireDomain()
        var seen = try await site.observe(endpoint, inSync: true)
        if try await endpoint.connection.hasReloadMarker() { return .needsCopy(.partlyLoaded) }
        if site.awaitsAdoption { return .needsCopy(.notAdopted) }
        if lsn == .zero {
            // A log that was left behind may end before the site's data, which would then look like orphans.
            if cluster.lacksPurgedEntries, continuity.unproven != nil, !applyDelay.isInForce {
                return .needsCopy(.unproven)
            }
            if site.memory.otherSites == nil { await cluster.awaitFirstReports() }
            if let reason = site.native.competingChannel { throw ServerControlError.wrongState(reason) }
            if try await site.filterGuard.correctOverstatedPositions() {
                (seen, highWaterMark) = (try await site.observe(endpoint, inSync: true), GTIDPosition())
            }
        }
        let (end, readings) = try await checkAfterRestart(endpoint, seen)
        let isStandby = continuity.isStandby(at: end)
        // The site's own transactions are judged by the node with the best binlog. At an unproven site, only those
        // that an export can have count as orphans, because the resynchronisation finds the rest.
        let exportable: SiteContinuity.Reading? = continuity.unproven == nil ? nil : readings.firstUnpurged
        let writer = (exportable ?? readings.first)?.resumePoint.seen ?? seen
        let membership = cluster.membership
        let (baseline, known) = (continuity.requiredBaseline, membership.galeraKnown.position)
        let committed = cluster.committed
        if sentAtMost.isEmpty { sentAtMost = try await site.position(through: committed) }
        let domains = site.domains
        let wasLastPrimary =
            site.lease.isRecorded
            || Self.wasLastPrimary(identity.number, membership, cluster.term, promotedInEra: site.memory.promotedInEra)
        let wanted = try await site.position(through: lsn == .zero ? committed : lsn)
        let wroteLast =
            try await readLog { try Self.lastDomain($0.state(through: committed).position, $0) ?? domain } == domain
        // A node that was stopped before the others crashed may be the furthest ahead afterwards, and shows no crash.
        let hasLostInCrash: Bool =
            readings.contains { !$1.crashes.isEmpty } && !readings.contains { $1.seen.lastLogged >= end.sequence }
        let needsRecovery = !isStandby && (continuity.unproven != nil || readings.haveAllCrashed || hasLostInCrash)
        let ledLast: Bool = continuity.record.ledFrom?.position.covers(wanted.excluding(domain)) == true
        // A node that has kept running was not restored from a backup. Only `RESET MASTER` takes its own GTIDs away.
        let hasResetBinlog: Bool =
            !isStandby && continuity.record.syncPoints[endpoint.name]?.nodeID == seen.nodeID
            && seen.position.sequence(in: domain) < end.sequence
        if needsRecovery || hasResetBinlog, lsn > .zero, wasLastPrimary || wroteLast || ledLast,
            seen.position.covers(baseline.excluding(domain))
        {
            // The start of the capture finds out what the site has.
            return .contained(complete: true)
        }
        if needsRecovery { try await continuity.checkFormerPrimary(readings) }
        let isUnproven = !isStandby && continuity.unproven != nil
        let leadsAlone = lsn > .zero && cluster.authority == .sole
        let needsResync: Bool = continuity.unproven != nil
        let mustBeCompared: Bool = continuity.hasEstimatedPosition && cluster.authority != .sole
        let own = (isUnproven ? end.position : writer.position).restricted(to: [domain])
        seen.provenPosition.advance(to: own)
        if lsn > .zero, !isStandby, !readings.isEmpty, let last = end.position[domain], !seen.position.covers(last) {
            try await site.confirmSetBack(by: readings)
        }
        remember(seen)
        let from = try await site.channelStart(after: seen.position)
        let unlogged: [GTID] = continuity.unproven == nil ? writer.slavePosition.gtids : []
        let written = (writer.binlogState.gtids + unlogged).filter { $0.domain == domain }
        let received = (seen.binlogState.gtids + seen.slavePosition.gtids).filter { $0.domain != domain }
        return try await readLog { [seen] log in
            let logged = try log.state(through: committed).position
            if let need = Self.copyNeed(seen.position, baseline, logged, own: domain) { return .needsCopy(need) }
            var orphans = Set<GTID>()
            for gtid in written + received.filter(seen.position.covers)
            where domains.contains(gtid.domain) && !known.covers(gtid) {
                if let at = try log.locate(gtid) {
                    if at > committed {
                        throw ServerControlError.wrongState(
                            "transaction \(gtid) is in the log, but is not yet known to be committed")
                    }
                } else if try !log.contains(gtid), !logged.covers(gtid) {
                    orphans.insert(gtid)
                }
            }
            // If this site was the last primary, its own writes are not orphans: they can still be captured.
            // Nor does it lose its role over what a native channel has brought from a standby site. (I22)
            if lsn > .zero, wasLastPrimary {
                orphans = []
            } else if lsn > .zero, wroteLast {
                orphans = orphans.filter { $0.domain != domain }
            }
            // Another site's orphans cannot be undone here, and the binlog of an unproven site may not even show them.
            if needsResync, !orphans.isEmpty, orphans.allSatisfy({ $0.domain != domain }), !leadsAlone {
                return .needsCopy(.unproven)
            }
            if !orphans.isEmpty { return .orphans(orphans.sorted { $0.sequence < $1.sequence }) }
            if mustBeCompared { return .needsCopy(.unproven) }
            if isUnproven { return leadsAlone ? .contained(complete: true) : .needsCopy(.unproven) }
            if case .failure(let error) = try log.retainedStart(for: from) {
                return .needsCopy(.logPurged(detail: "\(error)"))
            }
            // This site is complete without the orphans that another site has accepted.
            return .contained(complete: seen.position.covers(Self.required(wanted, logged, baseline)))
        }
    }

    /// Surveys the site, unless the node has run without a break since it was compared with the log.
    ///
    /// - Returns: The end of the committed log, and the surveyed nodes, starting with the best.
    private func checkAfterRestart(_ endpoint: MonitoredGaleraNode, _ seen: GaleraObservation)
        async throws -> (LogEnd, [SiteContinuity.Reading])
    {
        let end = try await continuity.logEnd(through: cluster.committed)
        if continuity.unproven == nil, continuity.resumePoint(of: endpoint, seen, to: end).isUpSinceSyncPoint {
            return (end, [])
        }
        let readings = try await continuity.survey(to: end)
        if readings.haveAllCrashed {
            highWaterMark = GTIDPosition()
            onCrash?()
        }
        if continuity.isStandby(at: end) { try await continuity.checkStandby(readings) }
        return (end, readings.bestFirst)
    }

    /// Whether this site has taken writes since the last switchover, even if none is in the log yet. That is so if it
    /// is the only voter, or if its agent replaces the only voter.
    ///
    /// A site that took over by force is the only voter too, but may hold older orphans. So it counts only once it has
    /// been promoted in the new era.
    nonisolated static func wasLastPrimary(
        _ number: NodeNumber, _ membership: Membership, _ term: Term, promotedInEra: UInt64?
    ) -> Bool {
        if membership[number]?.resumesAsPrimary == true { return true }
        return term.era == promotedInEra ?? 0 && membership.voters.map(\.number) == [number]
    }

    /// Removes other sites' accepted orphans from `wanted`: neither the log nor the baseline has them.
    nonisolated static func required(
        _ wanted: GTIDPosition, _ logged: GTIDPosition, _ baseline: GTIDPosition
    ) -> GTIDPosition {
        GTIDPosition(
            wanted.gtids.compactMap { gtid in
                if logged.covers(gtid) || baseline.covers(gtid) { return gtid }
                return [logged[gtid.domain], baseline[gtid.domain]].compactMap { $0 }.max { $0.sequence < $1.sequence }
            })
    }

    /// Why the log cannot supply what a cluster at `held` lacks; nil if it can.
    nonisolated static func copyNeed(
        _ held: GTIDPosition, _ baseline: GTIDPosition, _ logged: GTIDPosition, own: UInt32
    ) -> CopyNeed? {
        if let gtid = baseline.gtids.first(where: { !held.covers($0) }) { return .behindBaseline(through: gtid) }
        guard let gtid = logged[own], !held.covers(gtid) else { return nil }
        return .lostOwnWrites(
            detail: "this cluster lacks transactions that it wrote itself (through \(gtid)): \(setBackAdvice)")
    }

    /// The domain of the last transaction in the log; nil when there is none.
    private nonisolated static func lastDomain(_ logged: GTIDPosition, _ log: Log) throws -> UInt32? {
        try logged.gtids.compactMap { gtid in try log.locate(gtid).map { (lsn: $0, domain: gtid.domain) } }
            .max { $0.lsn < $1.lsn }?.domain
    }
}
