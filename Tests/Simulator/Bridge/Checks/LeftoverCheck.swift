import ClusterCore
import Config
import ControlPlaneSupport
import Foundation
import GaleraModel
import Platform
import Reconciler
import Replication

/// Finds what an operation has left behind in a bridge that has recovered.
@NodeLoop
enum LeftoverCheck {
    /// The part of `resync.json` that says whether an agent would resume the resynchronisation.
    private struct Journal: Decodable {
        var finished: Bool
    }

    /// - Returns: Nil if nothing temporary is left.
    static func find(in bridge: ModelBridge) throws -> String? {
        for site in bridge.sites {
            if let leftover = try site.nodes.lazy.compactMap(find).first ?? find(at: site) { return leftover }
        }
        return nil
    }

    private static func find(at node: ModelGaleraNode) -> String? {
        if node.hasReloadMarker { return "\(node.name) has the reload marker" }
        if node.rows.keys.contains(where: { $0 < 0 }) { return "\(node.name) has a drill's rows" }
        if node.server?.hasStrictGTIDs == false, node.options.hasStrictGTIDs {
            return "gtid_strict_mode is off on \(node.name)"
        }
        return nil
    }

    private static func find(at site: ModelSite) throws -> String? {
        if site.drillSnapshot != nil { return "\(site.id) has a drill's snapshot" }
        if let data = FileManager.default.contents(atPath: site.host.configuration.node.dataDirectory + "/resync.json"),
            try JSONDecoder().decode(Journal?.self, from: data)?.finished == false
        {
            return "\(site.id) has an unfinished resynchronisation"
        }
        let exports: [String] = (try? FileManager.default.contentsOfDirectory(atPath: site.node.orphanDirectory)) ?? []
        if exports.contains(where: { $0.hasPrefix(".draft") }) { return "\(site.id) has a draft export" }
        let member: Member? = site.cluster.membership[site.number]
        if member?.voteIsLent == true { return "\(site.id) has a lent vote" }
        if member?.resumesAsPrimary == true { return "\(site.id) is still recorded as a new agent" }
        if member?.galera?.awaitsAdoption == true { return "\(site.id) still awaits its adoption" }
        return nil
    }
}
