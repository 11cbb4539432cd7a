import ClusterCore
import Config
import MariaDBClient
import Platform
import Probes
import WANLink

/// The result of `wolfscale bridge check`: a Galera cluster as it is, and what a bridge would change there.
package struct BridgeCheckReport: Encodable {
    package struct NodeEntry: Encodable {
        package var address: String
        package var name: String
        package var state: String
        package var readOnly: Bool
        package var gtidPosition: String
        package var settings: [String: String]
        package var channels: [NativeChannel]
        package var replicas: [AttachedReplica]
        /// The `user@host` of each connection that reads the binlog: replicas, CDC tools, backups and agents.
        package var binlogReaders: [String]
        /// What `wolfscale bridge prepare` would change while the node runs.
        package var changes: [String]
        /// The settings that need a restart of the node.
        package var restartFor: [String]
    }

    package var cluster: String
    package var clusterID: String
    /// Whether the site is one server without Galera.
    package var isOrdinaryServer: Bool
    package var nodes: [NodeEntry]
    package var contents: SiteContents
    /// The accounts that this site would keep if it were loaded with a copy of another.
    package var serviceAccounts: [String]
    /// Why an agent on this host cannot copy the cluster physically; nil if it can.
    package var physicalCopyObstacle: String?
    /// What a copy by SQL cannot reproduce.
    package var logicalCopyLimits: [String]
    package var findings: [DiagnosticCheck]
    /// Whether `wolfscale bridge prepare` would write a transaction to align the nodes' GTIDs.
    package var changesGtids: Bool

    private static let reportedVariables: Set<String> = [
        "binlog_checksum", "binlog_expire_logs_seconds", "binlog_format", "binlog_row_image", "datadir",
        "gtid_domain_id",
        "gtid_strict_mode", "innodb_flush_log_at_trx_commit", "log_bin", "log_bin_basename",
        "log_bin_trust_function_creators", "log_slave_updates", "server_id", "sync_binlog", "system_time_zone",
        "time_zone",
        "version", "wsrep_cluster_address", "wsrep_gtid_domain_id", "wsrep_gtid_mode", "wsrep_mode", "wsrep_provider",
        "wsrep_trx_fragment_size",
    ]

    /// Surveys the cluster of the node at `address`. Changes nothing. Blocks.
    ///
    /// - Parameter number: The number that `wolfscale bridge prepare` would be given.
    package init(from address: PeerAddress, login: SQLLogin, number: UInt32?, renumbers: Bool = false) throws {
        let survey = GaleraSurvey(from: [address], login: login)
        defer { survey.close() }
        if let error = survey.sessions.failures.first?.error {
            throw CLIError(
                "cannot log in at \(address) as \(login.user): \(error.message). Check the address and --admin")
        }
        guard let first = survey.nodes.first else { throw CLIError(survey.unreadable.joinedAsLines()) }
        let session = survey[first].session
        let plan = PreparationPlan(survey.nodes, PreparationPlan.Numbering(number: number, replacesDomain: renumbers))
        try Self.requirePrivileges(session)
        if first.configuration.systemTableFailure != nil {
            // The server then refuses the queries for the rest of the report.
            let obstacles: [String] = survey.nodes.settingFindings().refusals.map(\.message)
            throw CLIError(obstacles.joinedAsLines())
        }
        (cluster, clusterID, changesGtids) = (first.seen.clusterName, first.seen.stateID, plan.changesGTIDs)
        isOrdinaryServer = first.seen.isOrdinaryServer
        nodes = try survey.nodes.map { try Self.entry($0, plan, survey[$0].session) }
        contents = try SiteContents.read(session, withSizes: true)
        serviceAccounts = try ServiceAccounts.find(session, configured: [])
        physicalCopyObstacle = try survey.nodes.compactMap {
            try DonorProfile(survey[$0].session).obstacle(Configuration().galera, requiresMethod: true)
        }.first
        logicalCopyLimits = try SiteCopyLimits.ofTables(session) + SiteCopyLimits.ofViews(session)
        let obstacles = survey.unreadable + survey.sessions.unreachableMembers + plan.obstacles
        findings = obstacles.map { DiagnosticCheck("galera", .failed, $0) }
        findings += plan.notes.map { DiagnosticCheck("galera", .warning, $0) }
        if !plan.changesGTIDs, let shift = GTIDAlignment(survey: survey).shiftWarning() {
            findings.append(DiagnosticCheck("galera", .warning, shift))
        }
        findings += PowerCutCheck.findings(survey.nodes) + GaleraReleaseCheck.findings(survey.nodes)
        findings += ApplierSettings.findings(survey.nodes)
        findings += GaleraSettingChecks.channels(survey.nodes.topology)
        findings += GaleraSettingChecks.majority(survey.sessions.memberCount)
        findings += try GaleraSettingChecks.tables(of: first, session)
        findings += survey.nodes.settingFindings().beforePreparation
        for node in survey.nodes where node.seen.binlog == .open {
            findings += GaleraProductionChecks.retention(of: node.name, node.settings).filter { $0.result != .ok }
        }
    }

    /// Without these privileges, the server would silently hide replicas, readers and tables.
    private static func requirePrivileges(_ session: SQLSession) throws(CLIError) {
        do {
            try session.query("SHOW SLAVE HOSTS")
            try session.query("SHOW MASTER STATUS")
            try session.query("SHOW ENGINE INNODB STATUS")
            try session.query("SELECT 1 FROM mysql.global_priv LIMIT 1")
        } catch {
            throw CLIError(
                "the check would be incomplete: \(error.message). It needs SELECT, PROCESS, BINLOG MONITOR, "
                    + "SLAVE MONITOR and REPLICATION MASTER ADMIN on *.*")
        }
    }

    private static func entry(_ node: SurveyedNode, _ plan: PreparationPlan, _ session: SQLSession) throws -> NodeEntry
    {
        let readers = try session.query(
            "SELECT CONCAT(USER, '@', HOST) FROM information_schema.PROCESSLIST WHERE COMMAND LIKE 'Binlog Dump%'")
        let native = node.seen.native.named(node.name)
        return NodeEntry(
            address: node.name, name: node.seen.nodeName, state: node.seen.localStateComment,
            readOnly: node.seen.isReadOnly, gtidPosition: node.seen.position.description,
            settings: node.settings.filter { reportedVariables.contains($0.key) },
            channels: native.channels, replicas: native.replicas, binlogReaders: readers.rows.compactMap { $0[0] },
            changes: plan.changes(on: node).map(\.summary), restartFor: plan.restartReasons(of: node))
    }
}
