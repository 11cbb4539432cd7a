import ClusterCore
import Probes

/// Finds transactions that a whole Galera cluster has committed in a GTID domain that the bridge does not ship: those of
/// a replica channel from a third server. They are fine as long as the other site gets them too.
struct ForeignGTIDDomainTracker {
    /// The GTID positions that another site reports.
    struct SitePositions {
        /// The GTID position of each node of the site.
        var held: [GTIDPosition]
        /// The combined `gtid_slave_pos` of the site's nodes; nil if its agent's release does not report it.
        var replicated: GTIDPosition?

        /// The site's last transaction in the history of `gtid`. Its binlogs may use the same domain for an unrelated
        /// history.
        fileprivate func progress(towards gtid: GTID) -> GTID? {
            if held.contains(where: { $0[gtid.domain] == gtid }) { return gtid }
            return (replicated ?? GTIDPosition(held.flatMap(\.gtids)))[gtid.domain]
        }
    }

    /// For each domain, a transaction that the other site lacks, and since when.
    private var awaited: [UInt32: (gtid: GTID, since: Instant)] = [:]

    /// How far the other site may lag if it replicates from the same server itself.
    static let lagMax = Duration.seconds(10)

    /// The position that all `nodes` have reached in the domains that are neither bridged nor node-local.
    static func held(by nodes: [GaleraObservation], clusters: Set<UInt32>) -> GTIDPosition {
        let local = Set(nodes.map(\.localDomain))
        let positions = nodes.map(\.binlogPosition)
        let foreign = (positions.first?.gtids ?? []).map(\.domain).filter { domain in
            if clusters.contains(domain) { return false }
            if nodes.contains(where: { $0.slavePosition[domain] != nil }) { return true }
            return !local.contains(domain) && !NodeLocalDomain.isLocal(domain, ofAny: clusters)
        }
        return GTIDPosition(
            foreign.compactMap { domain in
                let gtids = positions.compactMap { $0[domain] }
                return gtids.count == positions.count ? gtids.min { $0.sequence < $1.sequence } : nil
            })
    }

    /// The position that all `sites` have reached in the GTID domains of `held`.
    static func shared(_ held: GTIDPosition, with sites: [SitePositions]) -> GTIDPosition {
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

/// Warns of transactions that only one Galera node has: RSU schema changes, and writes to non-InnoDB tables. The bridge
/// does not ship them, so they must be repeated at both sites.
enum NodeLocalWriteDetector {
    /// - Parameters:
    ///   - clusters: The domains of the bridge's clusters.
    ///   - otherSite: What the nodes of the other site hold; empty when that is not known.
    static func warnings(
        _ nodes: [(name: String, held: GTIDPosition)], clusters: Set<UInt32>, otherSite: [GTIDPosition]
    ) -> [String] {
        let found = nodes.map { node in
            (node.name, own(node.held, among: nodes.map(\.held), clusters))
        }.filter { !$0.1.isEmpty }
        guard !found.isEmpty else { return [] }
        let list = found.map { "\($0.0) (through \($0.1.map(\.description).joined(separator: ", ")))" }.joined(
            separator: ", ")
        // The other site may have a single node, so its domains are compared with this site's nodes too.
        let isDoneThere = otherSite.contains { !own($0, among: otherSite + nodes.map(\.held), clusters).isEmpty }
        return [
            "the bridge does not carry what a Galera node writes for itself: schema changes with RSU, and tables outside InnoDB. "
                + "There is some on \(list). "
                + (isDoneThere
                    ? "The other site has some, too: make sure that all nodes of both sites have the same schema"
                    : "If it was a schema change, make it on every node of both sites")
        ]
    }

    private static func own(_ held: GTIDPosition, among all: [GTIDPosition], _ clusters: Set<UInt32>) -> [GTID] {
        held.gtids.filter { gtid in !clusters.contains(gtid.domain) && all.contains { $0[gtid.domain] == nil } }
    }
}
