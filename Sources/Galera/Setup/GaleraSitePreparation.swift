import ClusterCore
import Config
import Foundation
import MariaDBClient
import Platform

/// Prepares a running Galera cluster for a bridge, as far as that needs no restart. It is safe to repeat.
///
/// The agent's account is created on each node separately and is not logged, so that it never reaches the other site.
package struct GaleraSitePreparation {
    private let configuration: Configuration
    private let administrator: SQLLogin
    /// The site's unique number, which becomes its GTID domain unless it has one.
    private let number: UInt32
    private let say: (String) -> Void
    /// The host patterns of the agent's account; empty for the addresses of this host.
    package var accountHosts: [String] = []
    package var features: [BridgeFeature] = []

    package init(configuration: Configuration, administrator: SQLLogin, number: UInt32, say: @escaping (String) -> Void)
    {
        self.configuration = configuration
        self.administrator = administrator
        self.number = number
        self.say = say
    }

    package struct RemainingSetup {
        /// The text to put into the option file of every node.
        package var optionFile: String
        /// The nodes that need a restart with the new option file.
        package var restarts: [String]
    }

    private typealias ConnectedNode = GaleraNodeSessions.ConnectedNode

    package func run() throws -> RemainingSetup {
        let agent = try SQLLogin(agentOf: configuration)
        let nodes = try connect()
        defer { for node in nodes { node.session.close() } }
        try checkCluster(nodes)
        let domain = try domain(nodes)
        try refuseFilters(nodes)
        let serverID = serverID(nodes, domain)
        let account = try GaleraAgentAccount(agent, hosts: accountHosts, features: features, nodes: nodes)
        for (index, node) in nodes.enumerated() {
            try makeAccount(account, node)
            try set(index, node, domain: domain, serverID: serverID)
        }
        // Aligning the GTIDs takes a write, so a standby site, which the agent has fenced, is skipped.
        let isWritable = try nodes[0].session.query("SELECT \(SQLSession.isReadOnly)").scalar == "0"
        if isWritable { try align(nodes[0], domain: domain) }
        let restarts = nodes.filter { node in
            RequiredGaleraSetting.unmet(node.settings).contains { !$0.isDynamic }
        }.map(\.name)
        // No agent runs yet that could make the restarted nodes writable again.
        let fencing = restarts.isEmpty || !isWritable ? Self.readOnlyOption : Self.readOnlyReminder
        return RemainingSetup(
            optionFile: optionFile(nodes, domain: domain, serverID: serverID) + fencing, restarts: restarts)
    }

    private func connect() throws -> [ConnectedNode] {
        let survey = GaleraNodeSessions(from: configuration.galeraAddresses, login: administrator)
        if let (address, error) = survey.failures.first {
            throw CLIError(
                """
                cannot log in at \(address) as \(administrator.user): \(error.message)
                If administrators may log in only on the nodes themselves, run `sudo mariadb` on one of them, and there:
                  CREATE USER wolfscale_setup@'%' IDENTIFIED BY 'a password';
                  GRANT ALL PRIVILEGES ON *.* TO wolfscale_setup@'%' WITH GRANT OPTION;
                Then run this command with --admin wolfscale_setup, and drop that account afterwards
                """)
        }
        if let member = survey.unreachableMembers.first { throw CLIError(member) }
        return try survey.nodes.map { try $0.readingSettings() }
    }

    private func refuseFilters(_ nodes: [ConnectedNode]) throws {
        let found = try nodes.flatMap { try GaleraSettingChecks.filters(on: $0.name, $0.session) }
        guard found.isEmpty else {
            throw CLIError((found + ["Then run this command again"]).joined(separator: "\n"))
        }
    }

    private func checkCluster(_ nodes: [ConnectedNode]) throws {
        var clusters: Set<String> = []
        for node in nodes {
            let status = try node.session.query("SHOW GLOBAL STATUS LIKE 'wsrep_cluster_%'").rows
            func value(_ name: String) -> String { status.first { $0[0] == name }.flatMap { $0[1] } ?? "" }
            guard value("wsrep_cluster_status") == "Primary" else {
                throw CLIError(
                    "\(node.name) is not in the primary component of a Galera cluster; start the cluster first")
            }
            clusters.insert(value("wsrep_cluster_state_uuid"))
        }
        guard clusters.count == 1 else {
            throw CLIError("the nodes in [[galera.endpoint]] belong to \(clusters.count) different clusters")
        }
    }

    /// Chooses the cluster's GTID domain. An existing one is kept, because the binlogs already use it.
    private func domain(_ nodes: [ConnectedNode]) throws(CLIError) -> UInt32 {
        let present = Set(nodes.compactMap { $0.settings["wsrep_gtid_domain_id"].flatMap { UInt32($0) } })
            .subtracting([0])
        guard present.count <= 1 else {
            throw CLIError(
                "wsrep_gtid_domain_id differs between the nodes (\(present.sorted())); make it the same")
        }
        return present.first ?? number
    }

    // MARK: On each node

    private func makeAccount(_ account: GaleraAgentAccount, _ node: ConnectedNode) throws {
        // The account is created in a separate session. On MariaDB 11.8, a session that turns wsrep_on back on can send
        // write sets that the other nodes cannot read, and they leave the cluster.
        let session = try SQLSession(node.login)
        defer { session.close() }
        try session.query("SET SESSION wsrep_on = OFF, sql_log_bin = 0")
        for change in try account.changes(on: node) {
            for statement in change.statements { try session.query(statement) }
            say("\(node.name): \(change.summary)")
        }
        for note in try account.notes(on: node) { say(note) }
    }

    private func set(_ index: Int, _ node: ConnectedNode, domain: UInt32, serverID: String) throws(SQLError) {
        var wanted = RequiredGaleraSetting.unmet(node.settings).filter { $0.isDynamic && $0.isRequired }
            .map { ($0.name, $0.value) }
        func want(_ name: String, _ value: String) {
            if node.settings[name] != value { wanted.insert((name, value), at: 0) }
        }
        want("gtid_domain_id", "\(RequiredGaleraSetting.localDomain(cluster: domain, node: index))")
        want("server_id", serverID)
        want("wsrep_gtid_domain_id", "\(domain)")
        for (name, value) in wanted { try node.session.query("SET GLOBAL \(name) = \(value)") }
        guard !wanted.isEmpty else { return }
        say("\(node.name): set " + wanted.map { "\($0.0)=\($0.1)" }.joined(separator: ", "))
    }

    /// Chooses the site's `server_id`. One that all nodes share is kept, unless it is the default of 1, which the other
    /// cluster may have too.
    private func serverID(_ nodes: [ConnectedNode], _ domain: UInt32) -> String {
        let present = Set(nodes.compactMap { $0.settings["server_id"] })
        if present.count == 1, let common = present.first, common != "1" { return common }
        return "\(domain &* 100 &+ 1)"
    }

    /// Aligns the GTID sequence numbers of all nodes with a row write, whose number Galera replicates.
    private func align(_ node: ConnectedNode, domain: UInt32) throws(SQLError) {
        let state = try node.session.query("SELECT @@gtid_binlog_state").scalar.flatMap { GTIDState($0) }
        // Galera's own counter also covers writes from before the node had a binlog.
        let seen = try node.session.query("SELECT WSREP_LAST_SEEN_GTID()").scalar.flatMap { GTID($0) }
        let last = max(state?.position[domain]?.sequence ?? 0, seen?.sequence ?? 0)
        try node.session.query(MarkerTransactionTable.definition)
        try node.session.query("SET SESSION wsrep_gtid_seq_no = \(last + Self.sequenceGap)")
        try MarkerTransactionTable.write(node.session)
    }

    /// How far the GTID sequence jumps: further than unaligned nodes can have drifted apart.
    private static let sequenceGap: UInt64 = 1_000_000

    // MARK: The option file

    /// The value for `log_bin`. Existing binary logs keep their base name.
    private func logName(_ nodes: [ConnectedNode]) -> String {
        let names = nodes.compactMap { node -> String? in
            guard let name = node.settings["log_bin_basename"], !name.isEmpty else { return nil }
            let folder = node.settings["datadir"] ?? ""
            return name.hasPrefix(folder) ? String(name.dropFirst(folder.count)) : name
        }
        return names.first ?? "binlog"
    }

    private func optionFile(_ nodes: [ConnectedNode], domain: UInt32, serverID: String) -> String {
        """
        # /etc/mysql/mariadb.conf.d/99-wolfscale.cnf, the same on all nodes of this site
        [mariadb]
        log_bin = \(logName(nodes))
        log_slave_updates = ON
        binlog_format = ROW
        log_bin_trust_function_creators = ON
        server_id = \(serverID)
        wsrep_gtid_mode = ON
        wsrep_gtid_domain_id = \(domain)
        skip_slave_start = ON
        expire_logs_days = 7

        """
    }

    private static let readOnlyOption = """
        # A restarted node takes no writes until the agent of the primary site allows them.
        read_only = ON

        """

    private static let readOnlyReminder = """
        # After the restarts, run `wolfscale bridge prepare` again. It completes this file.

        """
}

/// The table in which the agent writes when it needs a marker transaction. The other site can apply a marker whatever
/// its own copy of the table holds.
enum MarkerTransactionTable {
    private static let table = "mysql.wolfscale_marks"
    /// `IF NOT EXISTS` would not be logged where the table exists, and the other site may lack it.
    static let definition =
        "CREATE OR REPLACE TABLE \(table) (id TINYINT PRIMARY KEY, mark CHAR(36)) ENGINE=InnoDB"

    /// Commits a transaction that leaves the table as it was.
    static func write(_ session: SQLSession) throws(SQLError) {
        try session.query("START TRANSACTION")
        do throws(SQLError) {
            try session.query("INSERT INTO \(table) VALUES (127, UUID())")
            try session.query("DELETE FROM \(table) WHERE id = 127")
        } catch {
            if !session.isLost { try session.query("ROLLBACK") }
            throw error
        }
        try session.query("COMMIT")
    }
}
