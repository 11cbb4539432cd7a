import MariaDBClient
import Probes

/// A setting that a bridge needs on each Galera node.
struct GaleraSetting {
    var name: String
    var value: String
    /// Without it nothing works; else it is advice.
    var isNeeded = true
    /// Whether a running server can change it.
    var isDynamic = true
    var why: String

    static let all = [
        GaleraSetting(name: "wsrep_on", value: "ON", isDynamic: false, why: "it is not a Galera node"),
        GaleraSetting(name: "log_bin", value: "ON", isDynamic: false, why: "the bridge reads the binlog"),
        GaleraSetting(name: "binlog_format", value: "ROW", why: "Galera and the bridge need rows"),
        GaleraSetting(
            name: "log_slave_updates", value: "ON", isDynamic: false,
            why: "each node's binlog must hold what the others wrote"),
        GaleraSetting(
            name: "wsrep_gtid_mode", value: "ON", why: "a transaction must have the same GTID on every node"),
        GaleraSetting(name: "binlog_checksum", value: "CRC32", why: "events are checked on the way"),
        GaleraSetting(
            name: "binlog_row_image", value: "FULL", isNeeded: false, why: "rows without a key can't be found otherwise"
        ),
        GaleraSetting(
            name: "log_bin_trust_function_creators", value: "ON",
            why: "without it, a CREATE FUNCTION at the other site stops the bridge with error 1418"),
        GaleraSetting(
            name: "gtid_strict_mode", value: "OFF", isNeeded: false,
            why: "with parallel appliers and schema changes it can dead-lock (MDEV-27568)"),
    ]

    static func lacking(_ found: [String: String]) -> [GaleraSetting] {
        all.filter { found[$0.name]?.uppercased() != $0.value }
    }

    /// For transactions that a node writes for itself alone.
    static func localDomain(cluster: UInt32, node: Int) -> UInt32 { cluster &* 1_000 &+ UInt32(clamping: node + 1) }

    static func isLocalDomain(_ domain: UInt32, ofAny clusters: Set<UInt32>) -> Bool {
        domain > 1_000 && clusters.contains(domain / 1_000)
    }

    /// Corrects what a restart resets because the nodes share one option file. What cannot be set is left to the checks.
    static func correct(_ nodes: [NodeSurvey.Node]) {
        let names = ["gtid_domain_id", "wsrep_gtid_domain_id", "log_bin_trust_function_creators"]
        let found = nodes.compactMap { node in (try? DatabaseProbe.variables(node.session, names)).map { (node, $0) } }
        var taken = Set(found.compactMap { $0.1["gtid_domain_id"].flatMap { UInt32($0) } })
        var kept: Set<UInt32> = []
        for (index, (node, values)) in found.enumerated() {
            if values["log_bin_trust_function_creators"]?.uppercased() == "OFF" {
                _ = try? node.session.query("SET GLOBAL log_bin_trust_function_creators = ON")
            }
            guard let cluster = values["wsrep_gtid_domain_id"].flatMap({ UInt32($0) }),
                let own = values["gtid_domain_id"].flatMap({ UInt32($0) })
            else { continue }
            if own != 0, own != cluster, kept.insert(own).inserted { continue }
            var domain = localDomain(cluster: cluster, node: index)
            while !taken.insert(domain).inserted { domain &+= 1 }
            _ = try? node.session.query("SET GLOBAL gtid_domain_id = \(domain)")
        }
    }
}
