import ClusterCore
import Probes

/// Finds transactions that a whole Galera cluster has committed in a GTID domain that the bridge does not ship: those of
/// a replica channel from a third server. They are fine as long as the other site gets them too.
package struct ForeignDomains {
    /// What another site reports.
    package struct Site {
        /// One position for each node.
        var held: [GTIDPosition]
        /// What its nodes got from a replica channel or a copy; nil for an earlier release.
        var replicated: GTIDPosition?

        package init(held: [GTIDPosition], replicated: GTIDPosition?) {
            self.held = held
            self.replicated = replicated
        }

        /// How far it is in the history that `gtid` belongs to. Its binlogs may have the same domain from an unrelated one.
        fileprivate func progress(towards gtid: GTID) -> GTID? {
            if held.contains(where: { $0[gtid.domain] == gtid }) { return gtid }
            return (replicated ?? GTIDPosition(held.flatMap(\.gtids)))[gtid.domain]
        }
    }

    /// For each domain, a transaction that the other site lacks, and since when.
    private var awaited: [UInt32: (gtid: GTID, since: Instant)] = [:]

    /// How far the other site may lag if it replicates from the same server itself.
    static let lagMax = Duration.seconds(10)

    /// How far all of `nodes` are in the domains that belong neither to a cluster of the bridge nor to a single node.
    static func held(by nodes: [GaleraObservation], clusters: Set<UInt32>) -> GTIDPosition {
        let local = Set(nodes.map(\.localDomain))
        let positions = nodes.map(\.binlogPosition)
        let foreign = (positions.first?.gtids ?? []).map(\.domain).filter { domain in
            if clusters.contains(domain) { return false }
            if nodes.contains(where: { $0.slavePosition[domain] != nil }) { return true }
            return !local.contains(domain) && !GaleraSetting.isLocalDomain(domain, ofAny: clusters)
        }
        return GTIDPosition(
            foreign.compactMap { domain in
                let gtids = positions.compactMap { $0[domain] }
                return gtids.count == positions.count ? gtids.min { $0.sequence < $1.sequence } : nil
            })
    }

    /// How far all of `sites` are in the domains of `held`.
    static func shared(_ held: GTIDPosition, with sites: [Site]) -> GTIDPosition {
        GTIDPosition(
            held.gtids.compactMap { gtid in
                let reached = sites.compactMap { $0.progress(towards: gtid) }
                return reached.count == sites.count ? reached.min { $0.sequence < $1.sequence } : nil
            })
    }

    /// - Parameter baseline: What is older than the bridge, so that the other site has it from its copy.
    /// - Returns: the last transaction of each domain that does not reach the other site.
    mutating func unshipped(
        _ held: GTIDPosition, baseline: GTIDPosition, otherSite: GTIDPosition, now: Instant
    ) -> [GTID] {
        let missing = held.gtids.filter { !baseline.covers($0) && !otherSite.covers($0) }
        awaited = awaited.filter { domain, entry in
            !otherSite.covers(entry.gtid) && missing.contains { $0.domain == domain }
        }
        return missing.filter { gtid in
            let entry = awaited[gtid.domain] ?? (gtid, now)
            awaited[gtid.domain] = entry
            return otherSite[gtid.domain] == nil || now.duration(since: entry.since) >= Self.lagMax
        }
    }
}
