import ClusterCore

/// The nodes of one Galera cluster may log the same transaction with different server ids: each goes on with the one that it had when
/// it joined, whatever `server_id` says since. Domain and sequence number are the same everywhere.
extension GTIDState {
    /// What the server of this state calls a transaction of the cluster; nil when it does not know the domain.
    func name(of gtid: GTID) -> GTID? {
        let known = gtids.filter { $0.domain == gtid.domain }
        if known.isEmpty { return nil }
        let reached = known.filter { $0.sequence >= gtid.sequence }
        if reached.isEmpty || reached.contains(where: { $0.server == gtid.server }) { return gtid }
        // One server id after the other: the first that came so far.
        return reached.min { $0.sequence < $1.sequence }.map {
            GTID(domain: gtid.domain, server: $0.server, sequence: gtid.sequence)
        }
    }
}
