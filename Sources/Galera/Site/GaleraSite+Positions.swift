import ClusterCore
import Logging
import MariaDBClient
import Platform
import Probes
import ReplicatedLog
import Replication

/// Relates the GTIDs of the site's nodes to those of the replicated log.
extension GaleraSite {
    /// This site's Galera cluster, as the membership records it, but with the UUID that it has got in a crash since.
    var galeraIdentity: GaleraClusterIdentity? {
        var galera = cluster.membership[identity.number]?.galera
        if let change = continuity.uuidChange { galera?.stateID = change.new }
        return galera
    }
    var ownDomain: UInt32? { galeraIdentity?.domain }
    /// The GTID domains of all Galera clusters in the bridge, and of former primary sites.
    var domains: Set<UInt32> { cluster.membership.galeraDomains }
    var otherDomains: Set<UInt32> { domains.filter { $0 != cluster.membership[identity.number]?.galera?.domain } }

    func requireDomain() throws -> UInt32 {
        if let ownDomain { return ownDomain }
        throw ServerControlError.wrongState(
            "this member's Galera cluster is not in the membership yet; see `wolfscale status`")
    }

    /// Reads a node's state. Throws unless the node is in this site's primary component.
    func observe(_ endpoint: MonitoredGaleraNode, inSync: Bool) async throws -> GaleraObservation {
        let seen = try await endpoint.observe(inSync: inSync)
        let assessment = GaleraNodeAssessment(seen, expected: galeraIdentity)
        if assessment.verdict == .nonPrimary || assessment.verdict == .mismatched {
            throw ServerControlError.wrongState("\(endpoint.name): \(assessment.reason)")
        }
        return continuity.complete(seen)
    }

    /// The log's GTID position at `lsn`, including the transactions that predate the bridge and accepted orphans.
    func position(through lsn: LSN) async throws -> GTIDPosition {
        var position = cluster.membership.galeraKnown.position
        position.advance(to: try await cluster.position(through: lsn))
        return position
    }

    /// What a site must have to be complete through `lsn`. Other sites' accepted orphans are not a part of it.
    func requiredPosition(through lsn: LSN) async throws -> GTIDPosition {
        var position = cluster.membership.galeraBaseline.position
        position.advance(to: try await cluster.position(through: lsn))
        return position
    }

    /// Where a replica channel starts for a site that is at `held`. It skips other sites' accepted orphans, but never a
    /// transaction of the log.
    func channelStart(after held: GTIDPosition) async throws -> GTIDPosition {
        let known = cluster.membership.galeraKnown.position
        let logged = try await cluster.position(through: cluster.last)
        var start = held
        start.advance(to: GTIDPosition(known.gtids.filter { logged[$0.domain].map(held.covers) ?? true }))
        return start
    }

    /// Runs a repair that may log GTIDs out of order.
    func withoutStrictGTIDs(at nodes: [MonitoredGaleraNode], _ repair: @NodeLoop () async throws -> Void) async throws {
        try await strictMode.suspend(at: nodes, during: repair)
    }

    /// The binary logs that a reader needs to resume after `position`.
    func need(after position: GTIDPosition) -> BinlogRangeNeededByReader {
        BinlogRangeNeededByReader(after: position, domains: domains.union(position.gtids.map(\.domain)))
    }
}

extension GTIDPosition {
    func restricted(to domains: Set<UInt32>) -> Self { Self(gtids.filter { domains.contains($0.domain) }) }
    func excluding(_ domain: UInt32?) -> Self { Self(gtids.filter { $0.domain != domain }) }
}

extension GTIDState {
    func restricted(to domains: Set<UInt32>) -> Self { Self(gtids.filter { domains.contains($0.domain) }) }

    /// The GTID under which the node with this binlog state logged `gtid`; nil if it lacks the domain.
    ///
    /// Galera nodes may log one transaction with different server ids: each keeps the id that it had when it joined,
    /// even if `server_id` has changed since. The domain and the sequence number are the same everywhere.
    func name(of gtid: GTID) -> GTID? {
        let known = gtids.filter { $0.domain == gtid.domain }
        if known.isEmpty { return nil }
        let reached = known.filter { $0.sequence >= gtid.sequence }
        if reached.isEmpty || reached.contains(where: { $0.server == gtid.server }) { return gtid }
        // A node uses its server ids in succession, so the first id that reached this sequence number logged it.
        return reached.min { $0.sequence < $1.sequence }.map {
            GTID(domain: gtid.domain, server: $0.server, sequence: gtid.sequence)
        }
    }
}
