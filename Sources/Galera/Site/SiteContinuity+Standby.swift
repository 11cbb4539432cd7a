import ClusterCore
import Logging
import MariaDBClient
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication

/// What a crash means for a site that is a standby, or is about to become one. (Decision 58)
extension SiteContinuity {
    /// Whether the site has followed another since its last write in the log.
    func isStandby(at end: LogEnd) -> Bool {
        record.standby.map { standby in end.last.map(standby.own.position.covers) ?? true } ?? false
    }

    /// Puts the site's own writes on disk before it follows, because no channel would bring them back.
    ///
    /// - Parameter held: What the site has of the other sites' writes.
    func becomeStandby(holding held: GTIDPosition) async throws {
        let end = try await logEnd()
        let own = GTIDState(end.position.restricted(to: [end.domain]).gtids)
        guard record.standby?.own != own else { return }
        let readings = try await survey(to: end)
        // The new sync points would hide a hole among writes that have yet to be shipped.
        if cluster.isLeader, readings.contains(where: { $1.seen.lastLogged > end.sequence }),
            readings.contains(where: { $1.crashAhead != nil })
        {
            markUnproven("a node crashed while the site had unshipped writes, and another site has led since")
        }
        try await site.syncToDisk(site.usableNodes)
        let baseline = record.standby?.baseline ?? cluster.membership.galeraBaseline
        record.standby = .init(own: own, baseline: baseline, gap: record.standby?.gap)
        (record.syncPoints, record.idle, record.replayStart) = ([:], nil, nil)
        record.syncedSeqno = readings[0].resumePoint.seen.lastCommitted
        record.syncedPosition = GTIDState(held.restricted(to: site.otherDomains).gtids)
        for (node, resumePoint) in readings { setSyncPoint(node, resumePoint.seen, at: end.sequence) }
        try await save()
    }

    /// Sets a node's `gtid_slave_pos`. The server empties that table durably, but does not sync the new rows. So the
    /// record gets the position first.
    func setReplicaPosition(_ target: GTIDPosition, at node: MonitoredGaleraNode, _ seen: GaleraObservation)
        async throws
    {
        let held = seen.position.restricted(to: site.otherDomains)
        if record.replayStart != nil || record.syncedPosition?.position.covers(held) != true {
            try await site.syncToDisk(site.usableNodes)
            (record.syncedSeqno, record.syncedPosition) = (seen.lastCommitted, GTIDState(held.gtids))
            record.replayStart?.advance(to: GTIDState(target.gtids).restricted(to: site.domains))
            try await save()
        }
        try await node.connection.setReplicaPosition(target)
    }

    /// Advances each `gtid_slave_pos` that is behind its node's position row. No channel will do that after the promotion,
    /// and the HTTP API's reads and other programs know only that variable.
    func correctReplicaPositions(_ readings: [Reading]) async throws {
        for (node, resumePoint) in readings where !resumePoint.seen.slavePosition.covers(resumePoint.seen.rowPosition) {
            let seen: GaleraObservation = resumePoint.seen
            let target = GTIDPosition(seen.slavePosition.gtids + seen.position.restricted(to: site.domains).gtids)
            do { try await setReplicaPosition(target, at: node, seen) } catch {
                try Task.checkCancellation()
                logger.warning(
                    """
                    gtid_slave_pos of \(node.name) is behind its data, and cannot be set to \(target): \(error). \
                    The bridge does not depend on it. Set it before you start a native channel there
                    """)
            }
        }
    }

    /// Records that the site may have unshipped writes from now on.
    func beginLeading(at end: LogEnd) async throws {
        if record.standby != nil { record.ledFrom = GTIDState(end.position.gtids) }
        (record.standby, record.hasLed) = (nil, true)
        try await save()
    }

    /// Keeps the record of a standby site current. Call this periodically while its channel runs.
    func watchStandby(hasStrayWrites: Bool) {
        guard let standby = record.standby, let domain = site.ownDomain else { return }
        if hasStrayWrites { record.standby?.hasStrayWrites = true }
        let own = max(
            standby.own.position.sequence(in: domain), cluster.membership.galeraKnown.position.sequence(in: domain))
        let nodes = site.usableNodes
        for node in nodes {
            guard let seen = node.observationSinceSyncPoint else { continue }
            if let syncPoint = record.syncPoints[node.name], syncPoint.describes(seen),
                seen.lastLogged != syncPoint.nodeSequence,
                seen.lastLogged <= syncPoint.sequence
            {
                markUnproven("somebody has written at this standby site, under a GTID that was used before")
            }
            if needsSyncPoint(node), nodes.allSatisfy({ $0.observation?.lastLogged ?? 0 <= own }) {
                setSyncPoint(node, seen, at: own)
            }
        }
        if !standby.baseline.position.covers(cluster.membership.galeraBaseline.position.excluding(domain)) {
            markUnproven("the primary site's log has a gap", mayHaveOwnWrites: false)
        }
    }

    /// Records where the log has a gap, so that the site applies its backlog up to there and no further. Call this with
    /// each change of the membership.
    func note(_ membership: Membership, at lsn: LSN) {
        guard let standby = record.standby else { return }
        let baseline: GTIDPosition = membership.galeraBaseline.position.excluding(site.ownDomain)
        record.standby?.gap = standby.baseline.position.covers(baseline) ? nil : min(standby.gap ?? lsn, lsn)
        saveIfChanged()
    }

    /// Call this when the agent starts. If it has stopped before it could record a gap, the site applies nothing more.
    func noteUnrecordedGap() { if record.standby?.gap == nil { note(cluster.membership, at: .zero) } }

    /// What a site must hold before it applies the log. A delayed site that stops at a gap need not hold the gap.
    var requiredBaseline: GTIDPosition {
        guard applyDelay.isInForce, let standby = record.standby, standby.gap != nil else {
            return cluster.membership.galeraBaseline.position
        }
        return standby.baseline.position
    }

    /// Blames an applier's error on the last crash, if the transaction may have been in flight then.
    func applierStopped(after applied: LSN) {
        guard let end = record.standby?.logEndAtCrash, applied < end else { return }
        markUnproven("after a crash of all its nodes, it cannot apply the next transaction", mayHaveOwnWrites: false)
    }

    /// Marks the site as unproven if a crashed standby site's position may not tell all about its data.
    func checkStandby(_ readings: [Reading]) async throws {
        guard readings.haveAllCrashed, let resumePoint = readings.first?.resumePoint else { return }
        record.standby?.logEndAtCrash = cluster.last
        if readings.haveUnshippedWrites || record.standby?.hasStrayWrites == true {
            markUnproven("all its nodes crashed after somebody had written at this standby site")
        }
        if resumePoint.seen.isOrdinaryServer, resumePoint.seen.appliers.threads > 0,
            !(resumePoint.syncing.binlog && resumePoint.syncing.engine)
        {
            // Its recovery can commit the prepared transaction of one applier without that of an earlier one.
            markUnproven(
                "its server crashed with parallel appliers, and does not sync each commit", mayHaveOwnWrites: false)
        }
        estimateLostPosition(of: resumePoint.seen)
        let (held, logged) = (resumePoint.seen.position, readings.map(\.resumePoint.seen.binlogState.position))
        // Other nodes store a statement's position before they run it, and the channel's node afterwards.
        let unlogged = held.restricted(to: site.otherDomains).gtids.filter { gtid in
            !resumePoint.seen.rowPosition.covers(gtid) && !logged.contains { $0.covers(gtid) }
        }
        let isNearStatement = try await readLog { log in
            guard case .success = try log.retainedStart(for: held) else { return false }
            let last = try unlogged.map { gtid in
                var reader = try ReverseLogReader(log, from: gtid)
                return try reader.next()
            }
            return try last.contains { $0?.isStatement == true } || log.hasStatement(after: held)
        }
        if isNearStatement {
            markUnproven("all its nodes crashed while it may have been applying DDL", mayHaveOwnWrites: false)
        }
        try await save()
    }

    /// A node without the channel deletes the old rows of `mysql.gtid_slave_pos` before it commits the new one. If the
    /// crash has left none, and there is no position row, the binlog gives the best estimate, but no proof.
    private func estimateLostPosition(of seen: GaleraObservation) {
        guard seen.startPosition?.seqno ?? .max > record.syncedSeqno else { return }
        for gtid in seen.binlogState.position.restricted(to: site.otherDomains).gtids
        where (seen.slavePosition[gtid.domain] ?? seen.rowPosition[gtid.domain]) == nil
            && !seen.provenPosition.covers(gtid)
        {
            markUnproven("all its nodes crashed, and the crash emptied mysql.gtid_slave_pos", mayHaveOwnWrites: false)
            record.mayLack(after: seen.provenPosition.sequence(in: gtid.domain), in: gtid.domain)
            record.syncedPosition?.advance(to: gtid)
        }
    }

    /// Whether a standby site may lack transactions that its position includes. It must then neither apply the next ones,
    /// nor be elected. (B3)
    var hasEstimatedPosition: Bool {
        record.standby != nil && unproven != nil && record.mayLackAfter.keys.contains(where: site.otherDomains.contains)
    }

    /// Marks the site as unproven unless some node's binlog shows all that a former primary site has beyond the log.
    func checkFormerPrimary(_ readings: [Reading]) async throws {
        guard let end = readings.first?.resumePoint.end else { return }
        // An earlier release kept no record, and a new host has none. A channel began at the site's last own transaction.
        let hasFollowed = end.last.map { last in readings.contains { $1.seen.slavePosition.covers(last) } } ?? true
        // It may have been promoted since, and a crash may have taken all its new writes from the binlogs.
        let hasFollowedSinceCrash: Bool = readings.allSatisfy { _, resumePoint in
            resumePoint.crashes.last.map(resumePoint.seen.logged(since:))?.contains {
                site.otherDomains.contains($0.domain)
            } ?? true
        }
        guard record.hasLed || !hasFollowed || !hasFollowedSinceCrash || readings.haveUnshippedWrites else { return }
        if readings.haveAllCrashed, !readings.contains(where: \.resumePoint.showsAllWrites) {
            markUnproven("all its nodes crashed, so it may have commits that its binary logs have lost")
        }
        if unproven != nil {
            let least = try await leastOwnSequence(readings, end)
            record.mayLack(after: least, in: end.domain)
        }
        try await save()
    }

    private func leastOwnSequence(_ readings: [Reading], _ end: LogEnd) async throws -> UInt64 {
        if let start = record.replayStart { return start.position.sequence(in: end.domain) }
        guard readings.haveAllCrashed else { return end.sequence }
        let margin: UInt64 = RecoveredState.membershipChangesMax
        let recovered =
            readings.filter { !$1.crashes.isEmpty }.compactMap(\.resumePoint.seen.startPosition?.seqno).max() ?? 0
        let state = try await readLog { try RecoveredState(seqno: max(recovered, margin) - margin, idle: nil, end, $0) }
        return state.firstLost.map { $0.gtid.sequence - 1 } ?? end.sequence
    }

    /// Checks a site that must not take writes, and marks it as unproven if its binlogs may not show all its orphans.
    ///
    /// - Parameter shared: The last entry of the log that the other sites have too.
    /// - Returns: The usable nodes, starting with those whose binlogs are best.
    func checkFencedSite(through shared: LSN) async throws -> [Reading] {
        let end = try await logEnd(through: shared)
        let readings = try await survey(to: end)
        if isStandby(at: end) { try await checkStandby(readings) } else { try await checkFormerPrimary(readings) }
        return readings.bestFirst
    }
}

extension [SiteContinuity.Reading] {
    /// The nodes whose binlogs agree with their rows, then those that have not crashed, then the others.
    var bestFirst: Self {
        func rank(_ resumePoint: BinlogResumePoint) -> (Int, UInt64) {
            (resumePoint.showsAllWrites ? 2 : resumePoint.crashes.isEmpty ? 1 : 0, resumePoint.seen.lastLogged)
        }
        return sorted { rank($0.resumePoint) > rank($1.resumePoint) }
    }

    /// The first node whose binlogs reach back to the end of the log.
    var firstUnpurged: Element? { first { $1.defect?.kind != .purged } }

    /// Whether a node's binlog or its recovered position shows an own transaction after the end of the log.
    var haveUnshippedWrites: Bool {
        contains { Swift.max($1.seen.startPosition?.sequence ?? 0, $1.seen.lastLogged) > $1.end.sequence }
    }

    /// Whether some node has crashed or may have, and none is known to have outlived that.
    var haveAllCrashed: Bool {
        mayHideCrash || contains { !$1.crashes.isEmpty } && !contains { $1.syncPoint != nil && $1.crashes.isEmpty }
    }

    /// Whether only new binlogs are left, as when the bootstrapped node has stopped after the others' state transfers.
    var mayHideCrash: Bool { contains { $1.mayHideCrash } && allSatisfy { $1.mayHideCrash || $1.defect != nil } }
}

extension BinlogResumePoint {
    /// Whether the node's binlog agrees with its rows: it has not crashed, or it had synced both and is unchanged since.
    var showsAllWrites: Bool {
        guard let crash = crashes.first else { return syncPoint != nil }
        return syncing.binlog && syncing.engine
            && seen.logged(since: crash).isEmpty
    }
}
