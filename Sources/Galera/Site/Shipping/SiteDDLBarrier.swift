import ClusterCore
import Jobs
import Logging
import MariaDBWire
import Platform
import Probes
import Replication

/// Holds back the rows after DDL until every synced node has finished that DDL, and holds back DDL during an SST.
///
/// Galera's parallel appliers let a write overtake DDL that does not name its table. If a foreign key connects the two
/// tables, the write takes a lock that the DDL needs, and then waits for its turn to commit. The node hangs until it is
/// killed. A node with a backlog is nearly always far enough behind for that. (decision 64)
///
/// DDL that a donor applies during an SST can leave the joiner with a `.frm` file that disagrees with InnoDB.
@NodeLoop
final class SiteDDLBarrier: GaleraSiteComponent, DDLBarrier {
    let site: GaleraSite
    private(set) var isOpen: Bool = true
    private var lastDDL: GTIDPosition = GTIDPosition()
    /// Whether the current channel has sent DDL. Before that, the barrier is closed only as a precaution.
    private var hasSentDDL: Bool = false
    /// Copies a table from a node to the site's other nodes.
    var copyTable: (@NodeLoop (TableName, MonitoredGaleraNode) async -> Void)?
    /// The table that the last DDL converts to InnoDB, and the only node that has got its earlier changes.
    private var conversion: (table: TableName, source: GaleraNodeID)?
    private lazy var waiting: Job = jobs.makeJob("waiting for all Galera nodes to finish DDL")
    private lazy var holding: Job = jobs.makeJob("holding back DDL during a state transfer")

    /// Short DDL is noticed at once, and long DDL costs few queries.
    private static let pollIntervals: ClosedRange<Duration> = .milliseconds(2) ... .milliseconds(250)
    private static let queryDeadline: Duration = .seconds(2)
    private static let waitBeforeNotice: Duration = .seconds(10)
    private static let nodeSilenceMax: Duration = .seconds(60)

    init(_ site: GaleraSite) { self.site = site }

    /// The last statement of the previous channel may have been DDL.
    ///
    /// - Parameter preamble: The agent's last transaction before those of the log. It is in another GTID domain, so
    ///   parallel appliers would not wait for it.
    func channelWillStart(after preamble: GTID?) {
        lastDDL = GTIDPosition(preamble.map { [$0] } ?? [])
        hasSentDDL = false
        close()
    }

    /// The donor of the state transfer for which DDL is waiting; nil if none is waiting.
    var awaitedDonor: MonitoredGaleraNode? { holding.isRunning ? donorOfJoiner : nil }

    func admitsDDL() -> Bool {
        // The barrier resumes the relay when the copy of a converted table has ended.
        if conversion != nil, !isOpen { return false }
        guard let donor = donorOfJoiner else { return true }
        holding.start { [self] in
            logger.notice("DDL is held back until \(donor.name) has finished its state transfer")
            while donorOfJoiner != nil { try await clock.sleep(for: Self.pollIntervals.upperBound) }
            consensus.relay.resume()
        }
        return false
    }

    /// A node that sends its files to a joining node. The donor waits ten seconds before it begins, so the last probe is
    /// recent enough. A backup lock and the agent's own copies make a donor too, but have no joiner, and are safe.
    private var donorOfJoiner: MonitoredGaleraNode? {
        // A promotion needs the whole log, and must not wait for hours.
        guard case .following = site.state, !cluster.isLeader,
            let donor = site.endpoints.first(where: { $0.isReachable && $0.observation?.isDonor == true })
        else { return nil }
        // A joiner usually accepts no connections until it has the files.
        let hasJoiner: Bool =
            !site.discovery.unreachedMembers.isEmpty || site.endpoints.contains { $0.verdict == .joining }
        return hasJoiner ? donor : nil
    }

    func didSend(ddl: GTID, _ statement: BinlogDDLStatement?) {
        // Only an ordinary server ships changes outside InnoDB. Elsewhere, such a statement just rebuilds a table.
        if site.endpoints.count > 1, cluster.otherSites.contains(where: { $0.galera?.isOrdinaryServer == true }),
            let table = statement?.tableConvertedToInnoDB, let holder = site.channelHolder
        {
            conversion = (table, holder)
        } else if !GaleraDDLOrder.canBeOvertaken(statement?.text ?? "") {
            return
        }
        lastDDL.advance(to: ddl)
        hasSentDDL = true
        close()
    }

    private func close() {
        isOpen = false
        waiting.start { [self] in
            try await waitForNodes()
            if let conversion, site.channelHolder != nil { await copyTable?(conversion.table, site[conversion.source]) }
            try Task.checkCancellation()
            conversion = nil
            isOpen = true
            consensus.relay.resume()
        }
    }

    private func waitForNodes() async throws {
        guard let holder = site.delegate?.channelHolder else { return }
        // One node needs the barrier only for what the relay adds or changes, and only with parallel appliers.
        let mayReorder: Bool = consensus.relay.positions != nil && site[holder].observation?.appliers.threads != 0
        guard site.endpoints.count > 1 || mayReorder else { return }
        func hasChannel() -> Bool { site.delegate?.channelHolder == holder }
        try await poll(site[holder], while: hasChannel) { seen, _ in seen.slavePosition.covers(lastDDL) }
        // One observation takes several queries, so only the next one's seqno is sure to include the DDL.
        var seqno: UInt64 = 0
        try await poll(site[holder], while: hasChannel) { seen, _ in
            seqno = seen.lastCommitted
            return true
        }
        // The cluster does not wait for a donor or a joiner, so the bridge does not either.
        for node in site.endpoints where node.id != holder {
            var isReported: Bool = false
            try await poll(node, while: { node.verdict.isSynced || mayBeOverloaded(node) }) { seen, waited in
                if waited > Self.waitBeforeNotice, !exchange(&isReported, with: true) {
                    logger.notice(
                        """
                        replication is waiting for \(node.name) to finish a DDL statement, and continues when it has. \
                        If SHOW PROCESSLIST there shows no progress, look for "MDL BF-BF conflict" in its error log
                        """)
                }
                return seen.lastCommitted >= seqno
            }
        }
    }

    /// Whether a synced node has stopped answering, but is still in its cluster. A node that is too busy to answer is
    /// also the one that is furthest behind. A promotion does not wait for it.
    private func mayBeOverloaded(_ node: MonitoredGaleraNode) -> Bool {
        hasSentDDL && !cluster.isLeader && !node.isReachable && node.observation?.localState == 4
            && clock.now - node.observedAt < Self.nodeSilenceMax && !site.discovery.isOutside(node)
    }

    private func poll(
        _ node: MonitoredGaleraNode, while matters: () -> Bool, until isDone: (GaleraObservation, Duration) -> Bool
    ) async throws {
        let begun: ClusterCore.Instant = clock.now
        while matters() {
            // A failed query is repeated. The caller decides when a silent node no longer matters.
            let seen: GaleraObservation? = try? await node.observe(inSync: false, deadline: Self.queryDeadline)
            let waited: Duration = clock.now - begun
            if let seen, isDone(seen, waited) { return }
            try await clock.sleep(
                for: min(max(waited / 8, Self.pollIntervals.lowerBound), Self.pollIntervals.upperBound))
        }
    }
}
