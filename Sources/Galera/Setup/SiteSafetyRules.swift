import ClusterCore
import Platform
import Probes
import ServerSettings

/// Decides whether a step at one site of a bridge could harm data that is in use. (I22) Each rule returns why the step
/// is refused, with the remedy, or nil if it is safe.
enum SiteSafetyRules {
    /// Refuses a new site that looks like production, which means that the bridge was started at the wrong end. A
    /// cluster that a person has made read-only is admitted.
    ///
    /// - Parameter id: The `node.id` of the primary site's agent.
    static func obstacle(toAdmitting site: SiteSummary, to primary: SiteSummary, of id: String) -> String? {
        guard site.isWritable, !site.contents.isEmpty else { return nil }
        let feedsPrimary = !primary.topology.channels(from: site.topology, by: [.direct, .relayed]).isEmpty
        let evidence: String? =
            if primary.contents.isEmpty {
                "has data, and the primary site is empty"
            } else if site.isTakingWrites {
                "is taking writes"
            } else if feedsPrimary, site.topology.channels.isEmpty, site.replicated.isEmpty {
                "is the source from which the primary site replicates"
            } else { nil }
        return evidence.map {
            "this Galera cluster \($0), but would become a read-only standby. If it is meant to be the primary site, "
                + "run `wolfscale bridge remove` on \(id), and then `wolfscale bridge create` here, and let the other site "
                + "join. If it is meant to be the standby, run SET GLOBAL read_only = ON on its nodes, and join again"
        }
    }

    /// Refuses a new site with which replication cannot work, because a setting differs from the primary site's.
    static func obstacle(toAdmitting site: ComparedSettings, to primary: ComparedSettings) -> String? {
        list(
            "this site has other settings than the primary site. Put the primary site's values under [mariadb] on all "
                + "nodes here, restart them, and join again:",
            site.differences(from: primary).filter { $0.family.comparison?.isRequired == true }.map {
                "\($0.description). Otherwise \($0.family.note)"
            })
    }

    /// Requires proof that nothing which a reload writes at `target` can reach `source`.
    ///
    /// A third server may relay it, or a stopped channel may fetch it from the binlogs days later. So the only proof is
    /// that no channel into the source, running or not, leads to the target or accepts its transactions.
    static func obstacle(toWritingAt target: SiteTopology, protecting source: SiteTopology) -> String? {
        let silent = source.unsurveyed.map {
            "\($0) at the primary site does not answer, and may have a native channel. Start it, or remove it from "
                + "[[galera.endpoint]] there and restart that agent"
        }
        let known = source.channels(from: target, by: [.direct, .relayed]).map {
            "\($0) would repeat it at the primary site. To remove it, \($0.removalAdvice)"
        }
        let possible = source.channels(from: target, by: [.unknown]).map {
            "\($0) could bring it to the primary site by way of another server. To rule that out, "
                + $0.advice(toIgnore: target)
        }
        return list("a change to the standby site's data must not reach the primary site:", silent + known + possible)
    }

    /// Checks both directions before `target` is replaced by a copy of `source`.
    static func obstacle(toReloading target: SiteTopology, from source: SiteTopology) -> String? {
        if let reason = obstacle(toDisconnecting: target, from: source) { return reason }
        let known = target.channels(from: source, by: [.direct, .relayed])
        let inbound =
            known.map { "\($0) would apply the primary site's writes twice. To remove it, \($0.removalAdvice)" }
            + target.channels.filter { $0.isRunning && !known.contains($0) }.map {
                "\($0) would write into the copy. To stop it, on \($0.node) run: STOP SLAVE \($0.quotedName);"
            }
        let heading = known.isEmpty ? "" : ", which `wolfscale bridge adopt` can take over without a copy"
        let reasons = [
            list("this site has native replication\(heading):", inbound),
            obstacle(toWritingAt: target, protecting: source),
        ].compactMap(\.self)
        return reasons.isEmpty ? nil : reasons.joined(separator: "\n")
    }

    /// Refuses to remove the channels between two sites while commits at either one wait for them.
    static func obstacle(toDisconnecting one: SiteTopology, from other: SiteTopology) -> String? {
        let waiting = [(one, other), (other, one)].flatMap { replica, source -> [String] in
            var acknowledging = replica
            acknowledging.nodes.removeAll { !$0.acknowledgesCommits }
            if acknowledging.channels(from: source, by: [.direct]).isEmpty { return [] }
            return source.nodes.filter(\.waitsForOneReplica).compactMap(\.addresses.first)
        }
        return list(
            "the native link is semi-synchronous, so commits would hang without it. A bridge is asynchronous, except for "
                + "sessions that ask for remote durability. If you accept that, correct the option files, and",
            waiting.map { "on \($0) run: SET GLOBAL rpl_semi_sync_master_enabled = OFF;" })
    }

    private static func list(_ heading: String, _ items: [String]) -> String? {
        items.isEmpty ? nil : ([heading] + items).joinedAsLines(indent: "  ")
    }
}
