import ClusterCore
import Logging
import MariaDBClient
import Platform
import Probes
import Replication
import WANLink

/// The Galera cluster that a reload writes to: its current identity, and the steps that must reach all its nodes.
@NodeLoop
struct SiteDataReloadTarget {
    private let channel: BridgeReplicaChannel
    /// The node through which the copy is written.
    let endpoint: MonitoredGaleraNode
    /// All nodes of the cluster, starting with ``endpoint``.
    private let endpoints: [MonitoredGaleraNode]
    let stateID: String
    let domain: UInt32
    /// Changes with each start of the server at ``endpoint``.
    private let nodeID: String

    private var site: GaleraSite { channel.site }

    /// Whether the cluster's UUID differs from the one in the membership.
    var isNew: Bool { site.galeraIdentity.map { $0.stateID != stateID } ?? false }
    /// All nodes of the cluster, including one that has just missed a health probe.
    var nodes: [MonitoredGaleraNode] { site.endpoints.filter { node in endpoints.contains { $0 === node } } }
    /// The addresses of all nodes, starting with that of ``endpoint``.
    var addresses: [PeerAddress] { endpoints.map { $0.address } }

    /// Probes the site's cluster, which may have been bootstrapped again. All nodes must answer, because Galera does
    /// not replicate every part of a reload.
    static func find(_ channel: BridgeReplicaChannel) async throws -> SiteDataReloadTarget {
        let site: GaleraSite = channel.site
        var seen: [(endpoint: MonitoredGaleraNode, observation: GaleraObservation)] = []
        for endpoint in site.endpoints {
            do {
                let observation = try await endpoint.observe(inSync: false)
                if GaleraNodeAssessment(observation, expected: nil).verdict != .nonPrimary,
                    !site.isForeign(observation)
                {
                    seen.append((endpoint, observation))
                }
            } catch {
                site.logger.debug("\(endpoint.name) does not answer", metadata: ["error": "\(error)"])
            }
        }
        let usable = seen.filter {
            GaleraNodeAssessment($0.observation, expected: nil).verdict.isSynced
        }
        guard let cluster = usable.first?.observation else {
            throw ServerControlError.wrongState(
                """
                no Galera node of this site is healthy and has wsrep_gtid_domain_id \
                \(try site.requireDomain()); `wolfscale validate` shows what the nodes lack
                """
            )
        }
        guard seen.allSatisfy({ $0.observation.stateID == cluster.stateID }) else {
            throw ServerControlError.wrongState(
                """
                the nodes in [[galera.endpoint]] belong to different clusters; list only this site's nodes there, \
                and restart the agent
                """)
        }
        let size = cluster.members?.count { !$0.isArbitrator } ?? cluster.clusterSize
        guard seen.count >= size, seen.count == usable.count else {
            let unready: String = seen.filter { node in !usable.contains { $0.endpoint === node.endpoint } }
                .map { "; \($0.endpoint.name) is \($0.observation.localStateComment)" }.joined()
            throw ServerControlError.wrongState(
                """
                the cluster has \(size) nodes, and \(usable.count) are ready\(unready). All are needed: wait until each \
                is Synced, and check that the agent can reach it and that wsrep_desync is off
                """)
        }
        if let known = site.galeraIdentity, known.domain != cluster.domain {
            throw ServerControlError.wrongState(
                "wsrep_gtid_domain_id was \(known.domain) at this site, and is \(cluster.domain) now; set it as it was"
            )
        }
        let nodes: [MonitoredGaleraNode] = try ReferenceNodeChoice.forWriting(among: seen.map(\.endpoint), at: site)
        site.referenceNode = nodes[0].id
        return SiteDataReloadTarget(
            channel: channel, endpoint: nodes[0], endpoints: nodes, stateID: cluster.stateID, domain: cluster.domain,
            nodeID: seen.first { $0.endpoint === nodes[0] }?.observation.nodeID ?? "")
    }

    /// Throws if ``endpoint`` has been disabled or quarantined since it was chosen.
    func requireReference() throws {
        guard let objection = ReferenceNodeChoice.objection(to: endpoint, at: site) else { return }
        throw ServerControlError.wrongState("\(objection), so another node is compared instead")
    }

    /// What a cluster with a new UUID holds in its own GTID domain, compared with the log.
    enum GTIDHistoryMatch: Equatable {
        /// The cluster's binlogs continue where the log ends, so its later writes can be shipped or exported as usual.
        case continuesLog
        /// The cluster has crashed. Only the recovery from that can tell what it has. It has a sync point if a
        /// node still has the binlogs that this agent last saw.
        case crashed(hasSyncPoint: Bool)
        /// The cluster's binlogs hold no writes of its own.
        case empty
        /// The cluster has writes whose GTIDs may belong to other transactions in the log.
        case unrelated
    }

    func history(after logged: GTIDPosition) async throws -> GTIDHistoryMatch {
        var nodes: [GaleraObservation] = []
        for endpoint in endpoints { nodes.append(try await endpoint.observe(inSync: true)) }
        // Only the bootstrapped node shows the crash, because the others have had a state transfer.
        let end: LogEnd = try await site.continuity.logEnd()
        let resumePoints: [BinlogResumePoint] = zip(endpoints, nodes).map {
            site.continuity.resumePoint(of: $0, $1, to: end)
        }
        if resumePoints.contains(where: { $0.syncPoint != nil && !$0.crashes.isEmpty }) {
            return .crashed(hasSyncPoint: true)
        }
        if nodes.contains(where: { !$0.binlogState.isEmpty && $0.isUnchangedSinceCrash }) {
            return .crashed(hasSyncPoint: false)
        }
        var result = GTIDHistoryMatch.empty
        for seen in nodes {
            let own = seen.binlogState.position[domain]?.sequence ?? 0
            let start = seen.binlogStart?[domain]?.sequence ?? 0
            let last = logged[domain]?.sequence ?? 0
            // Galera counts from 0 under a new UUID. If the GTIDs restarted too, they have not overtaken that count.
            let keptCounting = last == 0 || own > seen.lastCommitted
            if keptCounting, start <= last, last <= own { return .continuesLog }
            if own > start { result = .unrelated }
        }
        return result
    }

    /// Fences all nodes, and removes the bridge's replication channel from them.
    func fence() async throws {
        let failures = await site.failures(at: endpoints) { endpoint in
            try await endpoint.fence()
            try await endpoint.removeChannel()
        }
        try site.requireNone(failures)
        channel.revokeLogin()
        channel.holder = nil
    }

    /// Writes the reload marker, and continues with GTIDs above `sequence`, the log's last one in this cluster's domain.
    ///
    /// - Parameter syncs: False if the membership has accepted these GTIDs already.
    func begin(above sequence: UInt64, syncs: Bool = true) async throws {
        try await site.withoutStrictGTIDs(at: endpoints) {
            try await endpoint.connection.commit(.createReloadTable)
            try await endpoint.connection.commit(.setReloadMarker)
        }
        try await alignCounters(above: sequence, syncs: syncs)
    }

    /// Gives all nodes the same GTID counter, above `sequence`. That is on their disks before the membership accepts it.
    func alignCounters(above sequence: UInt64, syncs: Bool = true) async throws {
        var nodes: [(node: MonitoredGaleraNode, seen: GaleraObservation)] = []
        for node in endpoints { nodes.append((node, try await node.observe(inSync: true))) }
        try await site.withoutStrictGTIDs(at: endpoints) {
            try await SiteContinuity.alignCounters(of: nodes, above: sequence)
        }
        if syncs { try await site.syncToDisk(endpoints) }
    }

    /// The identity to record in the membership. It accepts the cluster's own writes through `last`, or all present
    /// ones if that is nil.
    func identity(accepting last: GTID?) async throws -> GaleraClusterIdentity {
        var state = GTIDState()
        if let last {
            state.advance(to: last)
        } else {
            for endpoint in endpoints {
                let seen = try await endpoint.observe(inSync: true)
                state.advance(to: seen.binlogState.restricted(to: [domain]))
            }
        }
        // The baseline stays, because it shows a third site that the log has a gap.
        let baseline: String = site.galeraIdentity?.baseline ?? ""
        return GaleraClusterIdentity(stateID: stateID, domain: domain, baseline: baseline, accepted: state.description)
    }

    /// The GTID that the removal of the reload marker will get: the next one, because the site is fenced.
    func lastWrite() async throws -> GTID {
        let seen = try await endpoint.observe(inSync: true)
        // A crash may have taken back a part of the copy, although every statement succeeded.
        guard seen.nodeID == nodeID else {
            throw ServerControlError.wrongState(
                "\(endpoint.name) has restarted while the site was fenced, so it may have lost a part of the data")
        }
        return GTID(domain: domain, server: seen.counter.server, sequence: seen.counter.sequence + 1)
    }

    /// Sets `gtid_slave_pos` to the copy's position on every node, and removes the reload marker.
    func finish(at position: GTIDPosition, domains: Set<UInt32>, with last: GTID) async throws {
        for endpoint in endpoints {
            let seen = try await endpoint.observe(inSync: true)
            var target = GTIDPosition(seen.slavePosition.gtids.filter { !domains.contains($0.domain) })
            // Include the domains of external sources: they show the primary site that the copy has those transactions.
            for gtid in position.gtids where !NodeLocalDomain.isLocal(gtid.domain, ofAny: domains) {
                target.advance(to: gtid)
            }
            // A server rejects a `gtid_slave_pos` that is behind its own binlog.
            for own in seen.binlogPosition.gtids
            where own.domain == domain || target[own.domain] != nil && !domains.contains(own.domain) {
                target.advance(to: own)
            }
            try await endpoint.connection.setReplicaPosition(target)
        }
        // After a power cut, an IST would bring a node the marker's removal, but not its position.
        try await site.syncToDisk(endpoints)
        guard try await lastWrite() == last else {
            throw ServerControlError.wrongState(
                """
                somebody has written at \(endpoint.name) while the site was fenced; stop the clients that ignore \
                read_only
                """)
        }
        // The marker's table stays, because dropping it would take another GTID.
        try await endpoint.connection.commit(.clearReloadMarker)
    }
}
