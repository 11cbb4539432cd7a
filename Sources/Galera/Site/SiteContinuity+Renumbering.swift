import ClusterCore
import Logging
import MariaDBClient
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication

/// Moves the GTID counters of all nodes to one number that was never used. (Decision 58)
extension SiteContinuity {
    /// What becomes of the site's transactions that precede a renumbering, and are not in the log.
    enum Unshipped {
        /// No other site needs them. If the site is unproven, it stays so.
        case accepted
        /// Every other site must get them from a copy or a resynchronisation. The site is then proven again.
        case inBaseline
    }

    /// Renumbers the primary site, and lets the log continue from there. The capture must be detached.
    ///
    /// - Parameter preparation: Other changes to the site, which must not be left half done either. It returns why the
    ///   site is unproven, if it is.
    func renumber(
        _ unshipped: Unshipped, above floor: UInt64 = 0,
        after preparation: @NodeLoop () async throws -> String? = { nil }
    ) async throws {
        isRenumbering = true
        defer { isRenumbering = false }
        try await site.withoutStrictGTIDs(at: site.usableNodes) {
            try await repair(unshipped, above: floor, after: preparation)
        }
    }

    private func repair(
        _ unshipped: Unshipped, above floor: UInt64, after preparation: @NodeLoop () async throws -> String?
    ) async throws {
        let (earlier, term) = (unproven, cluster.term)
        record.unproven = earlier ?? .init(reason: "a repair of its GTIDs was interrupted", mayHaveOwnWrites: true)
        try await save()
        var reason = try await preparation()
        let end = try await logEnd()
        let before = try await survey(to: end)
        if before.haveMixedServerIDs { try await site.fencing.fenceUsableNodes() }
        let (marker, writes) = try await Self.alignCounters(
            of: before.map { ($0.node, $0.resumePoint.seen) }, above: max(floor, end.sequence))
        let after = try await survey(to: end)
        let seqno = after[0].resumePoint.seen.lastCommitted
        if after[0].resumePoint.seen.writeSetCount != before[0].resumePoint.seen.writeSetCount + writes {
            reason = reason ?? "somebody wrote while its GTIDs were being repaired"
        }
        try await site.syncToDisk(site.usableNodes)
        try await clock.wait(upTo: .seconds(10)) { cluster.membershipLSN <= cluster.committed }

        guard cluster.isLeader, cluster.term == term, var own = cluster.membership[identity.number],
            var galera = site.galeraIdentity
        else {
            throw ServerControlError.wrongState(
                "this agent no longer leads, so it has stopped repairing the site's GTIDs")
        }
        galera.unproven = unshipped == .accepted ? earlier?.reason ?? reason : nil
        switch unshipped {
        case .accepted: galera.accepted = marker.description
        case .inBaseline: galera.baseline = GTIDState(galera.baselineState.gtids + [marker]).description
        }
        own.galera = galera
        try await consensus.members.change(to: cluster.membership.setting(own))
        record.syncPoints = [:]
        for (node, resumePoint) in after where resumePoint.seen.counter.sequence >= marker.sequence {
            setSyncPoint(node, resumePoint.seen, at: marker.sequence)
        }
        let isIdle = after[0].resumePoint.seen.counter.sequence == marker.sequence
        record.idle = isIdle ? NumberedSeqno(seqno: seqno, sequence: marker.sequence) : nil
        (record.syncedSeqno, record.replayStart, record.unproven) = (seqno, nil, galera.unproven == nil ? nil : earlier)
        if let reason = galera.unproven { markUnproven(reason) } else { record.mayLackAfter = [:] }
        try await save()
        logger.notice("all nodes of this site continue with the GTIDs after \(marker)")
        history.record("galera", "all nodes continue with the GTIDs after \(marker)")
        // A fresh read waits for the site's last GTID, so that must be one which is shipped.
        for write in [BookkeepingWrite.createMarkerTable, .marker] { try await after[0].node.connection.commit(write) }
    }

    /// Aligns the counters of the usable nodes. If they log under several server ids, the site must be fenced.
    func alignCounters(above floor: UInt64) async throws {
        try await site.withoutStrictGTIDs(at: site.usableNodes) {
            try await Self.alignCounters(of: survey(to: logEnd()).map { ($0, $1.seen) }, above: floor)
        }
    }

    /// Writes one numbered marker for each server id under which nodes log. If there are several, the site must be fenced.
    ///
    /// - Returns: The GTID of the last marker, and how far this has advanced ``GaleraObservation/writeSetCount``.
    @discardableResult
    static func alignCounters(of nodes: [(node: MonitoredGaleraNode, seen: GaleraObservation)], above floor: UInt64)
        async throws -> (marker: GTID, writes: Int)
    {
        let used = nodes.map { max($1.counter.sequence, $1.binlogState.position.sequence(in: $1.domain)) }
        let sequence = used.reduce(floor, max) + MarkerTransactionTable.sequenceGap
        try await nodes[0].node.connection.commit(.createMarkerTable)
        var (ids, skipped): ([UInt32], UInt64) = ([], 0)
        for (node, seen) in nodes where !ids.contains(seen.counter.server) {
            // This waits until the node has the table and the earlier markers.
            let last: UInt64 = try await node.connection.lastSequence()
            // An ordinary server counts its commits by their GTIDs, so the numbers that the marker skips count too.
            if seen.isOrdinaryServer, last < sequence { skipped = sequence - last - 1 }
            try await node.connection.commit(.marker, as: sequence)
            ids.append(seen.counter.server)
        }
        return (
            GTID(domain: nodes[0].seen.domain, server: ids[ids.count - 1], sequence: sequence),
            1 + ids.count + Int(clamping: skipped)
        )
    }
}

extension GaleraObservation {
    /// Rises with each write set, but not with a change of membership. It is comparable only until the next bootstrap.
    var writeSetCount: Int { Int(clamping: lastCommitted) - Int(clamping: confID) }
}
