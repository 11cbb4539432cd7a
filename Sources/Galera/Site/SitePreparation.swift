import ClusterCore
import Config
import Foundation
import MariaDBClient
import Platform
import Probes
import WANLink

/// Makes a running Galera cluster ready for a bridge, as far as that needs no restart. May be repeated.
///
/// The account is made on each node by itself and outside the binlogs, so that the other site never gets it.
package struct SitePreparation {
    package let configuration: Configuration
    package let administrator: SQLLogin
    /// A number of its own for each of the two clusters.
    package let number: UInt32
    package let say: (String) -> Void

    package init(configuration: Configuration, administrator: SQLLogin, number: UInt32, say: @escaping (String) -> Void)
    {
        self.configuration = configuration
        self.administrator = administrator
        self.number = number
        self.say = say
    }

    package struct Outcome {
        /// For the option files of all nodes.
        package var optionFile: String
        /// Nodes that must be restarted with it.
        package var restarts: [String]
    }

    private struct Node {
        var name: String
        var login: SQLConfiguration
        var session: SQLSession
        var settings: [String: String]
    }

    package func run() throws -> Outcome {
        let agent = try BridgeAssembly.login(configuration)
        guard let password = agent.password, !password.isEmpty else {
            throw CommandFailure("database.password_file is not set; the agent's account needs a password")
        }
        let nodes = try connect()
        defer { for node in nodes { node.session.close() } }
        try checkCluster(nodes)
        let domain = try domain(nodes)
        try refuseFilters(nodes)
        let serverID = serverID(nodes, domain)
        let hosts = try agentHosts(nodes)
        for (index, node) in nodes.enumerated() {
            try makeAccount(agent.user, password, hosts: hosts, node)
            try set(index, node, domain: domain, serverID: serverID)
        }
        // Only a session that writes counts; the agent closes the site that is fed.
        let isWritable = try nodes[0].session.query("SELECT \(SQLSession.isReadOnly)").scalar == "0"
        if isWritable { try align(nodes[0], domain: domain) }
        let restarts = nodes.filter { node in
            GaleraSetting.lacking(node.settings).contains { !$0.isDynamic }
        }.map(\.name)
        // No agent runs yet that could make the restarted nodes writable again.
        let fencing = restarts.isEmpty || !isWritable ? Self.readOnlyOption : Self.readOnlyReminder
        return Outcome(optionFile: optionFile(nodes, domain: domain, serverID: serverID) + fencing, restarts: restarts)
    }

    private static let names =
        GaleraSetting.all.map(\.name) + [
            "server_id", "gtid_domain_id", "wsrep_gtid_domain_id", "log_bin_basename", "datadir",
        ]

    private func connect() throws -> [Node] {
        let survey = NodeSurvey(from: configuration.galeraAddresses, login: administrator)
        if let (address, error) = survey.failures.first {
            throw CommandFailure(
                """
                cannot log in at \(address) as \(administrator.user): \(error.message)
                If administrators may log in only on the nodes themselves, run `sudo mariadb` on one of them, and there:
                  CREATE USER wolfscale_setup@'%' IDENTIFIED BY 'a password';
                  GRANT ALL PRIVILEGES ON *.* TO wolfscale_setup@'%' WITH GRANT OPTION;
                Then run this command with --admin wolfscale_setup, and drop that account afterwards
                """)
        }
        if let member = survey.unreachableMembers.first { throw CommandFailure(member) }
        return try survey.nodes.map {
            Node(
                name: $0.name, login: $0.login, session: $0.session,
                settings: try DatabaseProbe.variables($0.session, Self.names))
        }
    }

    private func refuseFilters(_ nodes: [Node]) throws {
        // This command sets wsrep_gtid_mode itself.
        let found = try nodes.flatMap { node in
            try ReplicationFilter.read(node.session).filter { $0.name != "wsrep_gtid_mode" }
                .map { "\(node.name): \($0.effect); \($0.remedy)" }
        }
        guard found.isEmpty else {
            throw CommandFailure((found + ["Then run this command again"]).joined(separator: "\n"))
        }
    }

    private func checkCluster(_ nodes: [Node]) throws {
        var clusters: Set<String> = []
        for node in nodes {
            let status = try node.session.query("SHOW GLOBAL STATUS LIKE 'wsrep_cluster_%'").rows
            func value(_ name: String) -> String { status.first { $0[0] == name }.flatMap { $0[1] } ?? "" }
            guard value("wsrep_cluster_status") == "Primary" else {
                throw CommandFailure("\(node.name) is not in a Galera cluster that works; start the cluster first")
            }
            clusters.insert(value("wsrep_cluster_state_uuid"))
        }
        guard clusters.count == 1 else {
            throw CommandFailure("the nodes in [[galera.endpoint]] belong to \(clusters.count) different clusters")
        }
    }

    /// One that a cluster has already stays: its binlogs are full of it.
    private func domain(_ nodes: [Node]) throws(CommandFailure) -> UInt32 {
        let present = Set(nodes.compactMap { $0.settings["wsrep_gtid_domain_id"].flatMap { UInt32($0) } })
            .subtracting([0])
        guard present.count <= 1 else {
            throw CommandFailure(
                "wsrep_gtid_domain_id differs between the nodes (\(present.sorted())); make it the same")
        }
        return present.first ?? number
    }

    // MARK: On each node

    /// The addresses by which the nodes see this host. A state transfer copies one node's accounts to another, so each node
    /// gets all of them.
    private func agentHosts(_ nodes: [Node]) throws -> [String] {
        let hosts = try nodes.compactMap { try $0.session.query("SELECT SUBSTRING_INDEX(USER(), '@', -1)").scalar }
        return Set(hosts).sorted()
    }

    private func makeAccount(_ user: String, _ password: String, hosts: [String], _ node: Node) throws(SQLError) {
        var login = node.login
        (login.user, login.password) = (user, password)
        if try isLimitedAndComplete(login) { return }
        // A session of its own. On MariaDB 11.8, one that switches wsrep_on back on can send write sets that the other nodes
        // cannot read, and they leave the cluster.
        let session = try SQLSession(node.login)
        defer { session.close() }
        let secret = try session.escape(password)
        try session.query("SET SESSION wsrep_on = OFF, sql_log_bin = 0")
        for host in hosts {
            let account = "\(SQLSession.quoted(user))@\(SQLSession.quoted(host))"
            try session.query("CREATE USER IF NOT EXISTS \(account) IDENTIFIED BY '\(secret)'")
            try session.query("ALTER USER \(account) IDENTIFIED BY '\(secret)'")
            try session.query("GRANT ALL PRIVILEGES ON *.* TO \(account) WITH GRANT OPTION")
        }
        say("\(node.name): made the account \(user) for \(hosts.joined(separator: ", "))")
        let unlimited = try session.query(
            "SELECT 1 FROM mysql.global_priv WHERE User = '\(try session.escape(user))' AND Host = '%'")
        guard unlimited.scalar != nil else { return }
        // Views, routines and other programs may depend on it.
        say(
            "\(node.name): the agent no longer needs \(user)@'%'. Unless something else uses it, run there: "
                + "SET SESSION wsrep_on = OFF, sql_log_bin = 0; DROP USER \(SQLSession.quoted(user))@'%'")
    }

    /// Whether the login reaches an account with all privileges that is limited to certain hosts.
    private func isLimitedAndComplete(_ login: SQLConfiguration) throws(SQLError) -> Bool {
        guard let session = try? SQLSession(login) else { return false }
        defer { session.close() }
        let isLimited = try session.query("SELECT CURRENT_USER()").scalar?.hasSuffix("@%") == false
        return isLimited ? try GaleraChecks.mayDoEverything(session) : false
    }

    private func set(_ index: Int, _ node: Node, domain: UInt32, serverID: String) throws(SQLError) {
        var wanted = GaleraSetting.lacking(node.settings).filter { $0.isDynamic && $0.isNeeded }
            .map { ($0.name, $0.value) }
        func want(_ name: String, _ value: String) {
            if node.settings[name] != value { wanted.insert((name, value), at: 0) }
        }
        want("gtid_domain_id", "\(GaleraSetting.localDomain(cluster: domain, node: index))")
        want("server_id", serverID)
        want("wsrep_gtid_domain_id", "\(domain)")
        for (name, value) in wanted { try node.session.query("SET GLOBAL \(name) = \(value)") }
        guard !wanted.isEmpty else { return }
        say("\(node.name): set " + wanted.map { "\($0.0)=\($0.1)" }.joined(separator: ", "))
    }

    /// One that all nodes have stays. Number 1 is the default, which the other cluster may have as well.
    private func serverID(_ nodes: [Node], _ domain: UInt32) -> String {
        let present = Set(nodes.compactMap { $0.settings["server_id"] })
        if present.count == 1, let common = present.first, common != "1" { return common }
        return "\(domain &* 100 &+ 1)"
    }

    /// From here on, all nodes count transactions alike: a row takes its number along.
    private func align(_ node: Node, domain: UInt32) throws(SQLError) {
        let state = try node.session.query("SELECT @@gtid_binlog_state").scalar.flatMap { GTIDState($0) }
        let last = state?.position[domain]?.sequence ?? 0
        try node.session.query(SiteMarks.definition)
        try node.session.query("SET SESSION wsrep_gtid_seq_no = \(last + Self.room)")
        try SiteMarks.write(node.session)
    }

    /// More than nodes that counted by themselves can be apart.
    private static let room: UInt64 = 1_000_000

    // MARK: The option file

    /// Logs that there are go on under their name.
    private func logName(_ nodes: [Node]) -> String {
        let names = nodes.compactMap { node -> String? in
            guard let name = node.settings["log_bin_basename"], !name.isEmpty else { return nil }
            let folder = node.settings["datadir"] ?? ""
            return name.hasPrefix(folder) ? String(name.dropFirst(folder.count)) : name
        }
        return names.first ?? "binlog"
    }

    private func optionFile(_ nodes: [Node], domain: UInt32, serverID: String) -> String {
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

/// Where an agent writes when it needs a transaction of its own. The other site applies these whatever its table holds.
package enum SiteMarks {
    private static let table = "mysql.wolfscale_marks"
    /// `IF NOT EXISTS` would not be logged where the table exists, and the other site may lack it.
    package static let definition =
        "CREATE OR REPLACE TABLE \(table) (id TINYINT PRIMARY KEY, mark CHAR(36)) ENGINE=InnoDB"

    /// Commits a transaction that leaves the table as it was.
    package static func write(_ session: SQLSession) throws(SQLError) {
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
