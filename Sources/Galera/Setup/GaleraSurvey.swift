import ClusterCore
import Config
import Foundation
import MariaDBClient
import Platform
import Probes
import WANLink

/// What a ``GaleraSurvey`` has read from one node.
struct SurveyedNode {
    /// The node's `host:port`.
    var name: String
    var configuration: NodeSettings
    var seen: GaleraObservation
    /// The events that are enabled on this node while its `event_scheduler` is off.
    var dormantEvents: [String] = []

    var settings: [String: String] { configuration.variables }
    /// Whether the node logs all its site's writes in the site's GTID domain, as an ordinary server always does.
    var hasGTIDMode: Bool { seen.isOrdinaryServer || settings["wsrep_gtid_mode"] == "ON" }
    /// The GTID domain in which the node logs the cluster's writes.
    var loggingDomain: UInt32 { hasGTIDMode ? seen.domain : seen.localDomain }
}

extension [SurveyedNode] {
    var topology: SiteTopology {
        SiteTopology(domain: first?.seen.domain ?? 0, nodes: map { $0.seen.native.named($0.name) })
    }

    /// Whether the nodes log one transaction under different server ids.
    var hasMixedServerIDs: Bool { topology.loggedServerIDs.count > 1 }

    func settingFindings(isInBridge: Bool = false) -> SettingFindings {
        SettingFindings(map { ($0.name, $0.configuration) }, isInBridge: isInBridge)
    }

    /// The value of a variable, if all nodes have the same.
    func common(_ variable: String) -> String? {
        Set(map { $0.settings[variable] }).count == 1 ? first?.settings[variable] : nil
    }
}

/// A read-only survey of a Galera cluster, which everything that sets a bridge up begins with. (I22) Blocks.
struct GaleraSurvey {
    /// How long a joining cluster is watched for commits.
    private static let writeWindowSeconds: TimeInterval = 2

    let sessions: GaleraNodeSessions
    private(set) var nodes: [SurveyedNode] = []
    /// A sentence for each server that accepted the login, but could not be read.
    private(set) var unreadable: [String] = []

    init(from addresses: [PeerAddress], login: SQLLogin) {
        sessions = GaleraNodeSessions(from: addresses, login: login, initStatements: GaleraProbe.initStatements)
        unreadable = sessions.otherProducts
        for node in sessions.nodes {
            do throws(SQLError) {
                try OrdinaryServerSetup.requireNoClusterMember(node.session)
                let seen = try GaleraProbe.observe(node.session, channel: ChannelSource.bridgeChannel)
                let settings = try NodeSettings(node.session)
                let events = seen.runsEvents || !seen.isReady ? [] : try Self.enabledEvents(node.session)
                nodes.append(SurveyedNode(name: node.name, configuration: settings, seen: seen, dormantEvents: events))
            } catch { unreadable.append("cannot check \(node.name): \(error)") }
        }
    }

    /// Throws unless all nodes of the cluster, and no others, can be read.
    init(ofAllNodesAt addresses: [PeerAddress], administrator: SQLLogin) throws(CLIError) {
        self.init(from: addresses, login: administrator)
        if let (address, error) = sessions.failures.first {
            // The client's own errors, from 2000 on, mean that no server has refused the login.
            guard error.errno < 2_000 else {
                throw CLIError(
                    "cannot log in at \(address): \(error.message). Start that node, or correct its address or the TLS settings"
                )
            }
            throw CLIError(
                """
                cannot log in at \(address) as \(administrator.user): \(error.message)
                If administrators may log in only on the nodes themselves, run `sudo mariadb` on one of them, and there:
                  CREATE USER wolfscale_setup@'%' IDENTIFIED BY 'a password';
                  GRANT ALL PRIVILEGES ON *.* TO wolfscale_setup@'%' WITH GRANT OPTION;
                Then run this command with --admin wolfscale_setup, and drop that account afterwards
                """)
        }
        if let problem = mixedClusters ?? unreadable.first ?? sessions.unreachableMembers.first {
            throw CLIError(problem)
        }
    }

    private static func enabledEvents(_ session: SQLSession) throws(SQLError) -> [String] {
        try session.query(
            "SELECT CONCAT(RTRIM(db), '.', RTRIM(name)) FROM mysql.event WHERE status = 'ENABLED' LIMIT 20"
        ).rows
            .compactMap { $0[0] }
    }

    func close() { sessions.close() }

    /// The connection over which a node was surveyed.
    subscript(node: SurveyedNode) -> GaleraNodeSessions.ConnectedNode {
        guard let connection = sessions.nodes.first(where: { $0.name == node.name }) else {
            preconditionFailure("\(node.name) is not part of this survey")
        }
        return connection
    }

    /// Explains that the nodes belong to several Galera clusters; nil if they form one.
    var mixedClusters: String? {
        if nodes.count > 1, let server = nodes.first(where: \.seen.isOrdinaryServer) {
            return "\(server.name) is not a Galera node, so it can only be a site of its own; list either that server "
                + "or the nodes of one Galera cluster in [[galera.endpoint]]"
        }
        let clusters = Dictionary(grouping: nodes.filter(\.seen.isPrimaryComponent), by: \.seen.stateID)
        guard clusters.count > 1 else { return nil }
        let groups = clusters.values.map { $0.map(\.name).joined(separator: ", ") }.sorted()
        return "the nodes belong to \(clusters.count) different clusters (\(groups.joined(separator: "; "))); "
            + "list only this site's nodes in [[galera.endpoint]]"
    }

    func summary(watchingForWrites: Bool) throws -> SiteSummary {
        guard let node = nodes.first(where: \.seen.isReady) else {
            let reasons =
                sessions.failures.map { "\($0.address): \($0.error)" } + unreadable
                + nodes.map { "\($0.name) is not ready" }
            throw AgentError(
                "no healthy Galera node to start from: \(reasons.joined(separator: "; ")). If the agent has no account "
                    + "there yet, run `wolfscale bridge prepare`")
        }
        let session = self[node].session
        var summary = SiteSummary(
            nodes.topology, contents: try SiteContents.read(session, withSizes: false), nodes: nodes.map(\.seen))
        // A site that a bridge has served is not refused for its settings, as when its agent is replaced.
        if !nodes.settingFindings().isInBridge { summary.settings = node.configuration.compared.values }
        guard watchingForWrites, summary.isWritable, !summary.contents.isEmpty else { return summary }
        // A native channel may deliver transactions in the same domain, but under another server id.
        func lastWrite() throws(SQLError) -> GTID? {
            try GaleraProbe.observeInSync(session, channel: ChannelSource.bridgeChannel).binlogState.gtids.first {
                $0.domain == node.seen.domain && $0.server == node.seen.native.loggedServerID
            }
        }
        let before = try lastWrite()
        Thread.sleep(forTimeInterval: Self.writeWindowSeconds)
        summary.isTakingWrites = try lastWrite() != before
        return summary
    }

    /// Throws unless the cluster's GTIDs can serve as the starting point of a bridge.
    fileprivate func requirePrepared() throws {
        if let reason = sessions.otherProducts.first ?? mixedClusters { throw AgentError(reason) }
        if case let obstacles = nodes.settingFindings().obstacles, !obstacles.isEmpty {
            throw AgentError(obstacles.joinedAsLines())
        }
        for node in nodes {
            let names: [String] = ["log_bin", "log_slave_updates"] + (node.hasGTIDMode ? [] : ["wsrep_gtid_mode"])
            for name in names where node.settings[name] != "ON" {
                throw AgentError(
                    "this \(node.seen.isOrdinaryServer ? "server" : "Galera cluster") is not ready for a bridge: "
                        + "\(name) is OFF on \(node.name). Run `wolfscale bridge prepare` first")
            }
            guard node.seen.isOrdinaryServer else { continue }
            guard try OrdinaryServerProbe.SiteRecord.read(self[node].session)?.domain == node.seen.domain,
                node.settings["binlog_format"] == "ROW"
            else { throw AgentError("\(node.name) is not ready for a bridge. Run `wolfscale bridge prepare` first") }
            if let sessions = try OrdinaryServerSetup.outdatedSessions(on: self[node]) { throw AgentError(sessions) }
        }
    }
}

extension Configuration {
    /// Where the discovery of the Galera nodes starts.
    var galeraAddresses: [PeerAddress] { galera.endpoints.map { PeerAddress(host: $0.host, port: $0.port) } }

    /// Describes this agent's Galera cluster; nil if it serves none. Throws if the cluster is not prepared for a bridge.
    ///
    /// - Parameter watchingForWrites: Takes a moment to measure ``SiteSummary/isTakingWrites``.
    package func summarizeGaleraCluster(watchingForWrites: Bool = false) async throws -> SiteSummary? {
        guard replication.mode == .async, node.role.hasDatabase else { return nil }
        return try await BlockingThread.run("survey") {
            let survey = GaleraSurvey(from: galeraAddresses, login: try SQLLogin(agentOf: self))
            defer { survey.close() }
            try survey.requirePrepared()
            return try survey.summary(watchingForWrites: watchingForWrites)
        }
    }
}
