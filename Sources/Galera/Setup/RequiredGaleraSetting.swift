import ClusterCore
import Logging
import MariaDBClient
import Probes

/// A server variable that a bridge needs, or works better with, on every Galera node.
struct RequiredGaleraSetting {
    var name: String
    var value: String
    /// Whether a wrong value fails the check, instead of causing a warning.
    var isRequired = true
    /// Whether `SET GLOBAL` can change the setting without a restart.
    var isDynamic = true
    var appliesToOrdinaryServer: Bool = true
    var reason: String

    static let all = [
        RequiredGaleraSetting(name: "log_bin", value: "ON", isDynamic: false, reason: "the bridge reads the binlog"),
        RequiredGaleraSetting(name: "binlog_format", value: "ROW", reason: "Galera and the bridge need rows"),
        RequiredGaleraSetting(
            name: "log_slave_updates", value: "ON", isDynamic: false,
            reason: "each node's binlog must hold what the others wrote"),
        RequiredGaleraSetting(
            name: "wsrep_gtid_mode", value: "ON", appliesToOrdinaryServer: false,
            reason: "a transaction must have the same GTID on every node"),
        RequiredGaleraSetting(name: "binlog_checksum", value: "CRC32", reason: "events are checked on the way"),
        RequiredGaleraSetting(
            name: "binlog_row_image", value: "FULL", isRequired: false,
            reason: "rows without a key can't be found otherwise"
        ),
        RequiredGaleraSetting(
            name: "log_bin_trust_function_creators", value: "ON",
            reason: "without it, a CREATE FUNCTION at the other site stops the bridge with error 1418"),
        RequiredGaleraSetting(
            name: "gtid_strict_mode", value: "OFF", isRequired: false, appliesToOrdinaryServer: false,
            reason: "with parallel appliers and schema changes it can dead-lock (MDEV-27568)"),
    ]

    /// The server variables that a ``GaleraSurvey`` reads.
    static let variables =
        all.map(\.name) + [
            "server_id", "gtid_domain_id", "wsrep_gtid_domain_id", "wsrep_mode", "log_bin_basename", "datadir",
            "binlog_expire_logs_seconds", "sync_binlog", "innodb_flush_log_at_trx_commit", "version", "time_zone",
            "system_time_zone", "wsrep_provider", "wsrep_cluster_address", "wsrep_trx_fragment_size",
        ]

    /// The settings for the kind of server that has these variables.
    static func all(for found: [String: String]) -> [RequiredGaleraSetting] {
        ["", "none"].contains(found["wsrep_provider"]?.lowercased()) ? all.filter(\.appliesToOrdinaryServer) : all
    }

    static func unmet(_ found: [String: String]) -> [RequiredGaleraSetting] {
        all(for: found).filter { found[$0.name]?.uppercased() != $0.value }
    }

    /// The `gtid_domain_id` for a node's local transactions, which Galera does not replicate.
    static func localDomain(cluster: UInt32, node: Int) -> UInt32 { cluster &* 1_000 &+ UInt32(clamping: node + 1) }

    static func isLocalDomain(_ domain: UInt32, ofAny clusters: Set<UInt32>) -> Bool {
        domain > 1_000 && clusters.contains(domain / 1_000)
    }

    /// A new `gtid_domain_id`, by node name, for each node that has the default, the cluster's or another node's. A node
    /// may get back a domain that only it has written in.
    static func localDomainChanges(_ nodes: [SurveyedNode], cluster: UInt32) -> [String: UInt32] {
        var taken = Set(nodes.flatMap { $0.seen.slavePosition.gtids.map(\.domain) + [$0.seen.localDomain] })
        var kept: Set<UInt32> = [0, cluster]
        var changes: [String: UInt32] = [:]
        for (index, node) in nodes.enumerated()
        where !node.seen.isOrdinaryServer && !kept.insert(node.seen.localDomain).inserted {
            let others = nodes.filter { $0.name != node.name }.flatMap { $0.seen.position.gtids.map(\.domain) }
            var domain = localDomain(cluster: cluster, node: index)
            while others.contains(domain) || !taken.insert(domain).inserted { domain &+= 1 }
            changes[node.name] = domain
        }
        return changes
    }

    /// Gives each node of `cluster` a distinct `gtid_domain_id`, and turns `log_bin_trust_function_creators` on. A
    /// restart resets these, because the nodes share one option file.
    ///
    /// - Returns: The corrections that failed, with the reasons; nil if none was needed.
    static func correct(_ survey: GaleraSurvey, of cluster: GaleraClusterIdentity, logger: Logger?) -> [String]? {
        let nodes = survey.nodes.filter { $0.seen.stateID == cluster.stateID }
        let domains = localDomainChanges(nodes, cluster: cluster.domain)
        var wasNeeded = false
        var failures: [String] = []
        for node in nodes {
            let trust = "log_bin_trust_function_creators"
            let assignments: [SQL?] = [
                domains[node.name].map { "gtid_domain_id = \($0)" },
                node.settings[trust] == "OFF" ? "\(word: trust) = ON" : nil,
            ]
            for case let assignment? in assignments {
                do {
                    try survey[node].session.query("SET GLOBAL \(assignment)")
                    logger?.notice(
                        "\(node.name) had a setting that the bridge cannot work with; the agent has set \(assignment.text)"
                    )
                } catch {
                    failures.append(
                        """
                        \(node.name): the agent cannot correct a setting: \(error). Run `wolfscale bridge prepare` \
                        at this site
                        """)
                }
                wasNeeded = true
            }
        }
        return wasNeeded ? failures : nil
    }
}
