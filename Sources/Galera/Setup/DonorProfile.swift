import Config
import MariaDBClient
import Platform
import Probes
import WANLink

/// The settings of a Galera node that decide whether, and how, it can donate a physical copy to the agent.
struct DonorProfile {
    let nodeName: String
    let clusterName: String
    let stateID: String
    /// `wsrep_sst_method`.
    let method: String
    private let rejectsQueries: Bool
    private let isOrdinaryServer: Bool
    private let ariaBlockBytes: String
    private let providerOptions: [String: String]

    static let mariabackup: String = "mariabackup"
    private static let usualAriaBlockBytes: String = "8192"

    init(_ session: SQLSession) throws(SQLError) {
        let values: [String: String] = try DatabaseProbe.variables(
            session,
            [
                "wsrep_node_name", "wsrep_cluster_name", "wsrep_sst_method", "wsrep_sst_donor_rejects_queries",
                "wsrep_provider_options", "aria_block_size",
            ])
        (nodeName, clusterName) = (values["wsrep_node_name"] ?? "", values["wsrep_cluster_name"] ?? "")
        (method, rejectsQueries) = (values["wsrep_sst_method"] ?? "", values["wsrep_sst_donor_rejects_queries"] == "ON")
        ariaBlockBytes = values["aria_block_size"] ?? Self.usualAriaBlockBytes
        isOrdinaryServer = try session.isOrdinaryServer
        stateID = try session.query("SHOW GLOBAL STATUS LIKE 'wsrep_cluster_state_uuid'").rows.first?[1] ?? ""
        // The variable's value in SHOW VARIABLES may be cut off.
        let options: String = try session.query("SELECT @@global.wsrep_provider_options").scalar ?? ""
        providerOptions = Dictionary(options.matches(of: /([\w.]+) = ([^;]*)/).map { (String($0.1), String($0.2)) }) {
            $1
        }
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
        if ariaBlockBytes != Self.usualAriaBlockBytes {
            return "\(nodeName) has aria_block_size = \(ariaBlockBytes), and mariadb-backup can read only "
                + "\(Self.usualAriaBlockBytes). Use copies and backups by SQL"
        }
        if rejectsQueries {
            return
                "\(nodeName) would reject all queries during the copy; SET GLOBAL wsrep_sst_donor_rejects_queries = OFF"
        }
        if usesTLS, settings.tlsCertificate == nil || settings.tlsPrivateKey == nil {
            return
                "the cluster uses TLS between its nodes; set galera.tls_certificate, galera.tls_private_key and galera.tls_ca"
        }
        guard MariaDBExecutable.find("garbd") == nil else { return nil }
        return "garbd is not installed on the agent's host; \(LinuxFamily.current.installationAdvice(for: "garbd"))"
    }
}
