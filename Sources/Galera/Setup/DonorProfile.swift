import Config
import MariaDBClient
import Platform
import Probes
import ServerSettings
import WANLink

/// The settings of a Galera node that decide whether, and how, it can donate a physical copy to the agent.
struct DonorProfile {
    let nodeName: String
    let clusterName: String
    let stateID: String
    /// `wsrep_sst_method`.
    let method: String
    private let isOrdinaryServer: Bool
    private let variables: [String: String]
    private let providerOptions: [String: String]

    static let mariabackup: String = "mariabackup"
    /// `mariadb-backup` needs all rows of `SHOW VARIABLES`.
    private static let selectLimitMin: UInt64 = 1_000
    /// The variables that rule a physical copy out. Another `wsrep_sst_method` need not.
    private static let restricted: [RestrictedSetting] = SettingCatalog.requirements(of: .variable).filter {
        $0.requirement.enforcement == .whenUsed && $0.name != "wsrep_sst_method"
    }

    init(_ session: SQLSession) throws(SQLError) {
        variables = try DatabaseProbe.variables(
            session,
            ["wsrep_node_name", "wsrep_cluster_name", "wsrep_sst_method", "sql_select_limit"]
                + Self.restricted.map(\.name))
        nodeName = variables["wsrep_node_name"] ?? ""
        clusterName = variables["wsrep_cluster_name"] ?? ""
        method = variables["wsrep_sst_method"] ?? ""
        isOrdinaryServer = try session.isOrdinaryServer
        stateID = try session.query("SHOW GLOBAL STATUS LIKE 'wsrep_cluster_state_uuid'").rows.first?[1] ?? ""
        providerOptions = try NodeSettings.providerOptions(session)
    }

    var usesTLS: Bool { ["YES", "TRUE", "1", "ON"].contains(providerOptions["socket.ssl"]?.uppercased()) }
    var segment: Int { providerOptions["gmcast.segment"].flatMap { Int($0) } ?? 0 }

    /// The port of the group communication.
    var groupPort: Int {
        let listening: Substring? = providerOptions["gmcast.listen_addr"]?.firstMatch(of: /:([0-9]+)$/)?.1
        return listening.flatMap { Int($0) } ?? providerOptions["base_port"].flatMap { Int($0) } ?? 4567
    }

    /// Why the node cannot donate to an agent on this host, and what to do; nil if it can.
    ///
    /// - Parameter requiresMethod: Whether the cluster must use `mariadb-backup` for its own state transfers. Only that
    ///   shows beforehand that the node has the program, and an account for it.
    func obstacle(_ settings: Configuration.Galera, requiresMethod: Bool) -> String? {
        if isOrdinaryServer {
            return "\(nodeName) is an ordinary server, whose files the agent cannot reach. Copies and backups by SQL "
                + "work; for a physical copy, set up a replica with mariadb-backup, and run `wolfscale bridge adopt` there"
        }
        if requiresMethod, !method.hasPrefix(Self.mariabackup) {
            return
                """
                \(nodeName) has wsrep_sst_method = \(method), so it may lack mariadb-backup, socat or \
                wsrep_sst_auth; set those up, and wsrep_sst_method = mariabackup
                """
        }
        for setting in Self.restricted {
            guard let value = variables[setting.name], !setting.requirement.accepts(value) else { continue }
            return "\(nodeName) has \(setting.name) = \(value): \(setting.reason); \(setting.remedy)"
        }
        if let limit = variables["sql_select_limit"].flatMap({ UInt64($0) }), limit < Self.selectLimitMin {
            return
                "\(nodeName) has sql_select_limit = \(limit), with which mariadb-backup crashes; SET GLOBAL sql_select_limit=DEFAULT"
        }
        if usesTLS, settings.tlsCertificate == nil || settings.tlsPrivateKey == nil {
            return
                "the cluster uses TLS between its nodes; set galera.tls_certificate, galera.tls_private_key and galera.tls_ca"
        }
        guard MariaDBExecutable.find("garbd") == nil else { return nil }
        return "garbd is not installed on the agent's host; \(LinuxFamily.current.installationAdvice(for: "garbd"))"
    }
}
