import MariaDBClient

/// The settings of a Galera cluster that was installed without a bridge in mind. The defaults are MariaDB's.
public struct ExistingCluster: Sendable {
    /// The installation that it resembles.
    public enum Profile: CaseIterable, Sendable {
        case plain, mariadbOperator, bitnami, kolla, twoClusterGuide
    }

    public let profile: Profile
    public var nodes: Int
    public var serverID: Int
    /// Whether the nodes count up from ``serverID``.
    public var hasServerIDPerNode: Bool = false
    /// `wsrep_gtid_mode`.
    public var hasGTIDMode: Bool = false
    /// `wsrep_gtid_domain_id`.
    public var domain: Int
    /// The first node's `gtid_domain_id`, from which the others count up; nil leaves it 0 on all.
    public var firstLocalDomain: Int?
    public var hasBinlog: Bool = false
    public var logsSlaveUpdates: Bool = false
    /// Whether binlogs are named after their host, as with a bare `log_bin`.
    public var hasBinlogNamePerNode: Bool = false
    /// `expire_logs_days`; 0 keeps binlogs forever.
    public var retentionDays: Int = 0
    public var timeZone: String = "SYSTEM"
    /// More lines of each node's option file. They override the profile's.
    public var moreOptions: [String] = []
    /// Whether the site is one server without Galera.
    public private(set) var isOrdinaryServer: Bool = false

    public init(_ profile: Profile = .plain, nodes: Int = 1, serverID: Int = 1, domain: Int = 0) {
        (self.profile, self.nodes, self.serverID, self.domain) = (profile, nodes, serverID, domain)
        switch profile {
        case .plain, .mariadbOperator: break
        case .bitnami, .kolla: (hasBinlog, retentionDays) = (true, 14)
        case .twoClusterGuide: (hasBinlog, logsSlaveUpdates, hasGTIDMode) = (true, true, true)
        }
    }

    /// Makes the site one server without Galera, whose `gtid_domain_id` is ``domain``.
    public mutating func removeGalera() {
        (isOrdinaryServer, nodes, firstLocalDomain) = (true, 1, hasGTIDMode ? domain : nil)
        hasGTIDMode = false
    }

    /// Sets what a source of native replication needs.
    public mutating func enableBinlog() { (hasBinlog, logsSlaveUpdates) = (true, true) }

    /// - Parameter node: Counted from 1.
    func options(site: String, node: Int) -> [String] {
        var lines: [String] = [
            "server_id=\(serverID + (hasServerIDPerNode ? node - 1 : 0))", "wsrep_gtid_domain_id=\(domain)",
            "default_time_zone=\(timeZone)", "expire_logs_days=\(retentionDays)",
        ]
        if hasGTIDMode { lines.append("wsrep_gtid_mode=ON") }
        if let firstLocalDomain { lines.append("gtid_domain_id=\(firstLocalDomain + node - 1)") }
        if hasBinlog { lines.append(hasBinlogNamePerNode ? "log_bin=\(site)\(node)-bin" : "log_bin=mysql-bin") }
        if logsSlaveUpdates { lines.append("log_slave_updates=ON") }
        if let account = serviceAccounts.first { lines.append("wsrep_sst_auth=\(account.user):\(Self.password(site))") }
        switch profile {
        case .plain, .twoClusterGuide, .mariadbOperator: lines.append("wsrep_slave_threads=1")
        case .bitnami:
            lines += ["wsrep_slave_threads=4", "character_set_server=utf8", "wsrep_mode=REPLICATE_MYISAM"]
        case .kolla:
            lines += ["wsrep_slave_threads=4", "character_set_server=utf8", "init_connect='SET NAMES utf8'"]
        }
        return lines + moreOptions
    }

    // MARK: Service accounts

    /// The first one makes state transfers.
    private var serviceAccounts: [(user: String, host: String, privileges: String)] {
        switch profile {
        case .plain: []
        case .mariadbOperator:
            [("root", "localhost", "ALL"), ("root", "%", "ALL"), ("healthcheck", "localhost", "USAGE")]
        case .bitnami: [("mariabackup", "localhost", Self.backupPrivileges), ("root", "%", "ALL")]
        case .kolla: [("root", "localhost", "ALL"), ("root", "%", "ALL"), ("haproxy", "%", "USAGE")]
        case .twoClusterGuide: [("mariabackup", "localhost", Self.backupPrivileges)]
        }
    }

    private static let backupPrivileges: String = "RELOAD, PROCESS, LOCK TABLES, BINLOG MONITOR"

    private static func password(_ site: String) -> String { "secret-of-\(site)" }

    /// Installers create them before the cluster starts, so they are not logged.
    func createServiceAccounts(on node: GaleraNode, site: String) throws {
        for (user, host, privileges) in serviceAccounts {
            try node.execute(
                "SET SESSION wsrep_on = OFF, sql_log_bin = 0",
                "GRANT \(privileges) ON *.* TO '\(user)'@'\(host)' IDENTIFIED BY '\(Self.password(site))'")
        }
    }

    func requireServiceAccounts(on node: GaleraNode, site: String) throws {
        let intact: [[String?]] = try node.execute(
            "SELECT User, Host FROM mysql.global_priv WHERE INSTR(Priv, BINARY PASSWORD('\(Self.password(site))'))"
        ).rows
        for (user, host, _) in serviceAccounts where !intact.contains([user, host]) {
            throw LabError("\(user)@\(host) on \(node.name) has lost its site's password")
        }
    }
}

extension ExistingCluster: CustomStringConvertible {
    public var description: String {
        let binlog: String = hasBinlog ? hasBinlogNamePerNode ? "per node" : "on" : "off"
        return """
            \(profile), \(isOrdinaryServer ? "without Galera" : "nodes \(nodes)"), server_id \(serverID)\(hasServerIDPerNode ? "+" : ""), \
            GTID mode \(hasGTIDMode ? "on" : "off"), domain \(domain), local domain \(firstLocalDomain.map { "\($0)+" } ?? "0"), \
            binlog \(binlog), slave updates \(logsSlaveUpdates ? "on" : "off"), retention \(retentionDays), zone \(timeZone)
            """
    }
}
