import ClusterCore
import Config
import Logging
import MariaDBClient
import Platform
import Probes
import ReplicatedLog

/// The Galera cluster that a reload writes to: its current identity, and the steps that must reach all its nodes.
@NodeLoop
package struct SiteCluster {
    private let bridge: BridgeDriver
    /// The node through which the copy is written.
    package let endpoint: SiteEndpoint
    /// All nodes of the cluster, starting with ``endpoint``.
    private let endpoints: [SiteEndpoint]
    private let stateID: String
    let domain: UInt32

    /// Whether the cluster's UUID differs from the one in the membership.
    var isNew: Bool { bridge.identity.map { $0.stateID != stateID } ?? false }
    var login: SQLConfiguration { bridge.login(to: endpoint) }
    var nodes: [SQLConfiguration] { endpoints.map { bridge.login(to: $0) } }

    /// Probes the site's cluster, which may have been bootstrapped again. All nodes must answer, because Galera does
    /// not replicate every part of a reload.
    package static func find(_ configuration: Configuration, _ bridge: BridgeDriver) async throws
        -> SiteCluster
    {
        var seen: [(endpoint: SiteEndpoint, observation: GaleraObservation)] = []
        for endpoint in bridge.site.endpoints {
            do {
                let observation = try await endpoint.control.run(deadline: .seconds(8)) {
                    session throws(SQLError) in
                    try GaleraProbe.observe(session, channel: GaleraSite.channelName)
                }
                if EndpointAssessment(observation, expected: nil).verdict != .nonPrimary {
                    seen.append((endpoint, observation))
                }
            } catch {
                bridge.logger.debug("\(endpoint.name) does not answer", metadata: ["error": "\(error)"])
            }
        }
        let usable = seen.filter {
            [.healthy, .degraded].contains(EndpointAssessment($0.observation, expected: nil).verdict)
        }
        guard let best = usable.max(by: { $0.endpoint.weight < $1.endpoint.weight }) else {
            throw ControlError.wrongState("no Galera node of this site is healthy")
        }
        let members = seen.filter { $0.observation.stateID == best.observation.stateID }
        guard members.count == seen.count else {
            throw ControlError.wrongState("the nodes in [[galera.endpoint]] belong to different clusters")
        }
        let size = best.observation.members?.count { !$0.isArbitrator } ?? best.observation.clusterSize
        guard members.count >= size, members.count == usable.count else {
            throw ControlError.wrongState(
                "the cluster has \(size) nodes, and \(usable.count) are ready. All are needed")
        }
        if let known = bridge.identity, known.domain != best.observation.domain {
            throw ControlError.wrongState(
                "wsrep_gtid_domain_id was \(known.domain) at this site, and is \(best.observation.domain) now; set it as it was"
            )
        }
        return SiteCluster(
            bridge: bridge, endpoint: best.endpoint,
            endpoints: [best.endpoint] + members.map(\.endpoint).filter { $0 !== best.endpoint },
            stateID: best.observation.stateID, domain: best.observation.domain)
    }

    /// What a cluster with a new UUID holds in its own GTID domain, compared with the log.
    package enum HistoryMatch {
        /// The cluster's binlogs continue where the log ends, so its later writes can be shipped or exported as usual.
        case continuesLog
        /// The cluster's binlogs hold no writes of its own.
        case empty
        /// The cluster has writes whose GTIDs may belong to other transactions in the log.
        case unrelated
    }

    package func history(after logged: GTIDPosition) async throws -> HistoryMatch {
        var result = HistoryMatch.empty
        for endpoint in endpoints {
            let seen = try await bridge.look(at: endpoint)
            let own = seen.binlogState.position[domain]?.sequence ?? 0
            let start = seen.binlogStart?[domain]?.sequence ?? 0
            let last = logged[domain]?.sequence ?? 0
            // Galera counts from 0 under a new UUID. If the GTIDs began anew too, they have not overtaken that count.
            let keptCounting = last == 0 || own > seen.lastCommitted
            if keptCounting, start <= last, last <= own { return .continuesLog }
            if own > start { result = .unrelated }
        }
        return result
    }

    /// The site's present identity under this cluster's UUID.
    package func renaming(_ known: GaleraIdentity) -> GaleraIdentity {
        var identity = known
        identity.stateID = stateID
        return identity
    }

    /// Fences all nodes, and removes the bridge's replication channel from them.
    func fence() async throws {
        let failures = await bridge.site.failures(at: endpoints) { endpoint in
            try await GaleraSite.fence(endpoint)
            try await ChannelControl.remove(at: endpoint)
        }
        guard failures.isEmpty else {
            throw ControlError.wrongState(
                failures.map { "\($0.endpoint.name): \($0.reason)" }.joined(separator: "; "))
        }
        bridge.grant.revoke()
        bridge.holder = nil
    }

    /// Writes the marker of an unfinished reload, with a GTID above `sequence`, the log's last one in this cluster's
    /// domain.
    func begin(above sequence: UInt64) async throws {
        try await endpoint.control.query(
            "CREATE TABLE IF NOT EXISTS \(ReloadMark.table) (id TINYINT PRIMARY KEY, mark CHAR(36)) ENGINE=InnoDB"
        )
        try await write("REPLACE INTO \(ReloadMark.table) VALUES (1, UUID())", above: sequence)
    }

    /// The identity to record in the membership. It accepts the cluster's own writes through `last`, or all present
    /// ones if that is nil.
    package func identity(accepting last: GTID?) async throws -> GaleraIdentity {
        var state = GTIDState()
        if let last {
            state.advance(to: last)
        } else {
            for endpoint in endpoints {
                let seen = try await bridge.look(at: endpoint)
                state.advance(to: GTIDState(seen.binlogState.gtids.filter { $0.domain == domain }))
            }
        }
        return GaleraIdentity(
            stateID: stateID, domain: domain, baseline: "", accepted: state.description)
    }

    /// Predicts the GTID of the transaction that will remove the reload marker. It is the next one, because the site is
    /// fenced.
    func lastWrite() async throws -> GTID {
        let number = try await write("REPLACE INTO \(ReloadMark.table) VALUES (1, UUID())", above: 0)
        let seen = try await bridge.look(at: endpoint)
        let server = seen.binlogState.position[domain]?.server ?? seen.serverID
        return GTID(domain: domain, server: server, sequence: number + 1)
    }

    /// Sets `gtid_slave_pos` to the copy's position on every node, and removes the reload marker.
    func finish(at position: GTIDPosition, domains: Set<UInt32>, with last: GTID) async throws {
        for endpoint in endpoints {
            let seen = try await bridge.look(at: endpoint)
            var target = GTIDPosition(seen.slavePosition.gtids.filter { !domains.contains($0.domain) })
            // Include the domains of external sources: they show the primary site that the copy has those transactions.
            for gtid in position.gtids where !GaleraSetting.isLocalDomain(gtid.domain, ofAny: domains) {
                target.advance(to: gtid)
            }
            // A server rejects a `gtid_slave_pos` that is behind its own binlog.
            for own in seen.binlogPosition.gtids
            where own.domain == domain || target[own.domain] != nil && !domains.contains(own.domain) {
                target.advance(to: own)
            }
            try await endpoint.control.run(deadline: .seconds(15)) { [target] session throws(SQLError) in
                try session.query("SET GLOBAL gtid_slave_pos = '\(target)'")
            }
        }
        // The marker's table stays, because dropping it would take another GTID.
        let number = try await bridge.write(
            "DELETE FROM \(ReloadMark.table)", as: last.sequence, at: endpoint)
        guard number == last.sequence else {
            throw ControlError.wrongState("somebody has written at \(endpoint.name)")
        }
    }

    /// Writes rows with a GTID above `sequence`. DDL would not carry that number to the other nodes, whose GTIDs would
    /// then diverge.
    @discardableResult
    private func write(_ statement: String, above sequence: UInt64) async throws -> UInt64 {
        let own = try await bridge.look(at: endpoint).binlogState.position[domain]?.sequence ?? 0
        return try await bridge.write(statement, as: max(own, sequence) + 1, at: endpoint)
    }
}

extension BridgeDriver {
    /// Advances the cluster's GTID sequence past the log's. A cluster that was seeded from a copy continues the other
    /// site's count, so its transactions would be mistaken for old ones.
    ///
    /// FLUSH needs no table privilege, but does not carry its sequence number to the other nodes, so it runs on each of
    /// them.
    package func continueCount(at endpoint: SiteEndpoint, _ seen: GaleraObservation, after logged: GTIDPosition)
        async throws
    {
        guard let domain = identity?.domain, let last = logged[domain]?.sequence,
            seen.binlogState.position[domain]?.sequence ?? 0 < last
        else { return }
        let nodes = site.endpoints.filter { !site.isOutside($0) }
        if let missing = nodes.first(where: { !$0.isReachable }) {
            throw ControlError.wrongState(
                "this cluster must continue its GTID sequence after transaction \(last), which needs all its nodes: start \(missing.name)"
            )
        }
        for (index, node) in nodes.enumerated() {
            try await write("FLUSH TABLES mysql.gtid_slave_pos", as: last + 1 + UInt64(index), at: node)
        }
    }

    /// Executes a statement with the GTID sequence number `sequence`, or a higher one if that is taken. A cluster can
    /// be ahead of its binlogs, because transactions that change nothing use up numbers too.
    ///
    /// - Returns: The sequence number that the transaction got.
    @discardableResult
    func write(_ statement: String, as sequence: UInt64, at endpoint: SiteEndpoint) async throws(SQLError) -> UInt64 {
        try await endpoint.control.run(deadline: .seconds(60)) { session throws(SQLError) in
            var (number, step): (UInt64, UInt64) = (sequence, 1)
            while true {
                do throws(SQLError) {
                    try session.query("SET SESSION wsrep_gtid_seq_no = \(number)")
                    break
                } catch {
                    // Error 1231 means that the sequence number is not above the current one.
                    guard error.errno == 1231, step < 1 << 40 else { throw error }
                    (number, step) = (number + step, step * 2)
                }
            }
            try session.query(statement)
            return number
        }
    }

    /// Probes a node without checking which cluster it belongs to.
    package func look(at endpoint: SiteEndpoint) async throws(SQLError) -> GaleraObservation {
        try await endpoint.control.run(deadline: .seconds(8)) { session throws(SQLError) in
            try GaleraProbe.observeInSync(session, channel: GaleraSite.channelName)
        }
    }
}
