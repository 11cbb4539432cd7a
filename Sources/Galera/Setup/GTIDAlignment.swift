import ClusterCore
import MariaDBClient
import Platform
import Probes

/// Makes a cluster's nodes agree on its GTIDs, so that a reader can move from one node to another. Blocks.
struct GTIDAlignment {
    private enum CounterComparison {
        case equal(UInt64)
        case shifted([UInt64])
        /// Commits arrived during every round of readings, and may hide a small shift.
        case undecided
    }

    /// The cluster before its settings were changed.
    let survey: GaleraSurvey

    /// How often the nodes' GTID counters are compared. Under load, commits arrive between the readings.
    private static let counterReadingsMax: Int = 50

    /// Whether the nodes may give one transaction different GTIDs, or have no GTID that stands for their data.
    func isNeeded(for plan: PreparationPlan, isInBridge: Bool) throws -> Bool {
        let nodes = survey.nodes
        // A write at a bridge's standby site would be an orphan.
        let isFenced = nodes.allSatisfy(\.seen.isReadOnly)
        if isFenced, isInBridge { return false }
        if plan.changesGTIDs { return true }
        // A standby needs no GTID of its own, and circular replication would carry the write to the primary site.
        let isStandby =
            (isFenced || !nodes.topology.replicas.isEmpty) && nodes.contains { !$0.seen.slavePosition.isEmpty }
        if !isStandby, nodes.contains(where: { $0.seen.binlogPosition[plan.domain] == nil }) { return true }
        if nodes.hasMixedServerIDs { return false }
        guard case .equal(let counter) = try compareCounters() else { return true }
        return counter < lastLogged(in: plan.domain)
    }

    /// A numbered write moves only the counters of nodes with its server id, and would shift them against the others.
    /// So a cluster with mixed ids gets an ordinary write. Only its agent can realign it, behind a fence.
    func align(in domain: UInt32) throws {
        let session: SQLSession = survey.sessions.nodes[0].session
        if survey.nodes.hasMixedServerIDs {
            try session.query(MarkerTransactionTable.definition)
            return try MarkerTransactionTable.write(session)
        }
        let floor = try counters(of: survey.nodes).reduce(lastLogged(in: domain), max)
        try MarkerTransactionTable.alignSequence(above: floor, session)
    }

    /// Names counters that are proved to differ, or the reason why they cannot be read.
    func shiftWarning() -> String? {
        do {
            guard case .shifted(let counters) = try compareCounters() else { return nil }
            let readings: [String] = zip(survey.nodes, counters).map { "\($0.name) is at \($1)" }
            return "the nodes' GTID counters are shifted (\(readings.joined(separator: ", "))), so they number one "
                + "transaction differently. The site's agent realigns them automatically"
                + (survey.nodes.hasMixedServerIDs ? " once it runs" : "; without one, run `wolfscale bridge prepare`")
        } catch { return "cannot compare the nodes' GTID counters: \(error). Try again when all nodes are Synced" }
    }

    private func compareCounters() throws -> CounterComparison {
        let nodes: [SurveyedNode] = survey.nodes
        for _ in 0..<Self.counterReadingsMax {
            // Equal counters can only grow from one reading to the next, up to a second reading of the first node.
            let readings: [UInt64] = try counters(of: nodes.count > 1 ? nodes + nodes.prefix(1) : nodes)
            if readings != readings.sorted() { return .shifted(readings) }
            if let counter = readings.first, counter == readings.last { return .equal(counter) }
        }
        return .undecided
    }

    private func counters(of nodes: [SurveyedNode]) throws -> [UInt64] {
        try nodes.map { try MarkerTransactionTable.lastSequence(survey[$0].session) }
    }

    private func lastLogged(in domain: UInt32) -> UInt64 {
        survey.nodes.compactMap { $0.seen.binlogState.position[domain]?.sequence }.max() ?? 0
    }
}

/// Ends the GTID domain that a cluster leaves with the same GTID on all nodes. Blocks.
///
/// Under load, the nodes leave it at different transactions. A replica that later changes nodes would get some of them
/// twice, or error 1236. So each node logs one more statement there, which changes nothing.
struct FormerDomainCloser {
    private let nodes: [SurveyedNode]
    private let sessions: [SQLSession]
    private let serverID: UInt32

    /// Call this before the settings change, because a session can take another server id only without GTID mode.
    init(_ survey: GaleraSurvey) throws {
        nodes = survey.nodes.filter { $0.seen.binlog == .open }
        // In a ring, the statement returns to the node with the channel, which skips only its own server id.
        serverID = (nodes.first { !$0.seen.native.channels.isEmpty } ?? survey.nodes[0]).seen.serverID
        sessions = try nodes.map { try SQLSession(survey[$0].login) }
        // ``finish()`` tries again, and warns if that fails too.
        for session in sessions { try? takeServerID(session) }
    }

    /// - Returns: A warning if the nodes still differ.
    func finish() throws -> String? {
        defer { for session in sessions { session.close() } }
        guard let domain = nodes.first?.loggingDomain, nodes.allSatisfy({ $0.loggingDomain == domain }) else {
            return nil
        }
        let states = try sessions.map { try GaleraProbe.observeInSync($0, channel: ChannelSource.bridgeChannel) }
        let ends = Set(states.compactMap { $0.binlogPosition[domain] })
        guard ends.count > 1, let last = GTIDPosition(states.flatMap(\.binlogState.gtids))[domain] else { return nil }
        let writers = (ends + states.compactMap { $0.slavePosition[domain] }).map(\.server)
        // If another server also writes in the domain, a transaction of this cluster would be out of order.
        guard nodes.topology.serverIDs.isSuperset(of: writers), (try? sessions.forEach(takeServerID)) != nil else {
            return "the nodes' binlogs end differently in the former GTID domain \(domain). Before a replica moves to "
                + "another node, set that domain in its gtid_slave_pos to the value in that node's gtid_binlog_pos"
        }
        for session in sessions {
            try session.query("SET SESSION wsrep_on = OFF, gtid_domain_id = \(domain)")
            try session.query("SET SESSION gtid_seq_no = \(last.sequence + 1)")
            try session.query("DROP TABLE IF EXISTS mysql.wolfscale_end_of_domain")
        }
        return nil
    }

    private func takeServerID(_ session: SQLSession) throws {
        guard try session.query("SELECT @@SESSION.server_id").scalar != "\(serverID)" else { return }
        try session.query("SET SESSION server_id = \(serverID)")
    }
}
