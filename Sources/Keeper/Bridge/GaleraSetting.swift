import MariaDBClient
import NodeRuntime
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
}

/// What the agent may set right itself at its nodes, whenever one has been started.
struct GaleraMending {
    let configuration: Configuration

    func run() {
        guard let login = try? BridgeAssembly.login(configuration) else { return }
        var domains: Set<String> = []
        for (index, endpoint) in configuration.galera.endpoints.enumerated() {
            // One that can't be asked is looked at when it comes back, and what cannot be set is said by the checks.
            try? mend(
                index, login.configuration(host: endpoint.host, port: endpoint.port, initStatements: []), &domains)
        }
    }

    private func mend(_ index: Int, _ login: SQLConfiguration, _ domains: inout Set<String>) throws(SQLError) {
        let session = try SQLSession(login)
        defer { session.close() }
        let names = ["gtid_domain_id", "wsrep_gtid_domain_id", "log_bin_trust_function_creators"]
        let found = try DatabaseProbe.variables(session, names)
        if found["log_bin_trust_function_creators"]?.uppercased() == "OFF" {
            try session.query("SET GLOBAL log_bin_trust_function_creators = ON")
        }
        guard let cluster = found["wsrep_gtid_domain_id"].flatMap({ UInt32($0) }), let own = found["gtid_domain_id"]
        else { return }
        if own != "0", own != "\(cluster)", domains.insert(own).inserted { return }
        let domain = GaleraSetting.localDomain(cluster: cluster, node: index)
        domains.insert("\(domain)")
        try session.query("SET GLOBAL gtid_domain_id = \(domain)")
    }
}
