import ClusterCore
import Foundation
import MariaDBWire
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication

/// Relates a site's position rows to its bridge. (I26, decision 70)
extension GaleraSite {
    /// The position that `rows` show for the site of this bridge that has the GTID domain.
    func position(in rows: [UInt32: GTIDState]?, ofSite domain: UInt32) -> GTIDPosition {
        rows?[PositionRowEvents(bridge: identity.clusterID, domain: domain).siteID]?.position ?? GTIDPosition()
    }

    /// Describes a `CREATE TABLE … SELECT` that a node has logged, but whose position row it has rolled back with the other
    /// rows. A channel would start after it.
    func rolledBackCreateSelect(at node: MonitoredGaleraNode, _ seen: GaleraObservation) async throws -> String? {
        let stored: GTIDPosition = GTIDPosition(seen.slavePosition.gtids + seen.rowPosition.gtids)
        let held: GTIDPosition = seen.position.restricted(to: domains)
        for logged in held.restricted(to: otherDomains).gtids where !stored.covers(logged) {
            guard seen.rowPosition[logged.domain] != nil, let last = stored[logged.domain] else { continue }
            let before: GTIDPosition = try await channelStart(
                after: GTIDPosition(held.excluding(logged.domain).gtids + [last]))
            guard try await readLog({ try $0.createSelect(after: before) }) == logged else { continue }
            return "\(node.name): the CREATE TABLE … SELECT \(logged) has lost its rows in a rollback, and cannot be "
                + "repeated, because the node has logged its GTID"
        }
        return nil
    }

    /// What adds the position rows for a channel that starts at `start`. Nil for an ordinary server, whose
    /// `gtid_slave_pos` commits with the rows.
    func makePositionInserter(for seen: GaleraObservation, at start: GTIDPosition) -> PositionRowInserter? {
        if seen.isOrdinaryServer { return nil }
        let now: UInt32 = UInt32(clamping: Int(clock.date.timeIntervalSince1970))
        // A node's binlog forgets the domain in a state transfer, but the site's replicas do not. So the clock counts too.
        let used: [UInt64] = ([seen] + endpoints.compactMap(\.observation)).compactMap(\.lastAgentGTID?.sequence)
        let first: GTID = GTID(
            domain: seen.agentDomain, server: CaptureServerID.of(identity.number),
            sequence: used.reduce(UInt64(now), max) + 1)
        return PositionRowInserter(
            PositionRowEvents(bridge: identity.clusterID, domain: seen.domain),
            stored: seen.positionRows == nil ? nil : seen.rowPosition, held: start.restricted(to: otherDomains),
            firstGTID: first, timestamp: now)
    }
}
