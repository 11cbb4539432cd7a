import ClusterCore
import Foundation
import MariaDBClient

extension BridgeLab {
    /// Empties the data directories of a stopped cluster, and runs `wolfscale bridge seed` for its first node.
    ///
    /// - Returns: What the command printed.
    @discardableResult
    public func seed(_ cluster: GaleraCluster, _ arguments: [String]) throws -> String {
        for node in cluster.nodes { try node.wipe() }
        return try Lab.run(
            Lab.agent, ["bridge", "seed", "--datadir", cluster.nodes[0].data] + arguments, within: .seconds(3_600)
        ).output
    }

    /// Starts a seeded cluster, and gives it the agent's account, as `wolfscale bridge prepare` would.
    public func startSeeded(_ cluster: GaleraCluster) throws {
        let first: GaleraNode = cluster.nodes[0]
        try first.start(joining: [])
        let session: SQLSession = try Lab.eventually("\(first.name) has started") {
            try SQLSession(SQLConfiguration(address: .unix(first.socket), user: "root"))
        }
        defer { session.close() }
        try session.query("SET SESSION wsrep_on = OFF, sql_log_bin = 0")
        try session.query(
            "GRANT ALL ON *.* TO \(GaleraTemplate.user)@'%' IDENTIFIED BY '\(GaleraTemplate.password)' WITH GRANT OPTION"
        )
        try first.waitUntilSynced()
        for node in cluster.nodes.dropFirst() { try cluster.restart(node) }
    }
}

extension LabNode {
    /// Runs a command with this agent's configuration, and returns what it printed.
    @discardableResult
    public func run(_ words: String...) throws -> String {
        try Lab.run(agent, words + ["--config", configuration], within: .seconds(3_600)).output
    }

    /// Commits a transaction at `node`, and waits until it is archived.
    ///
    /// - Returns: Its GTID.
    public func archiveLog(of node: GaleraNode) throws -> String {
        let result: SQLResult = try node.execute(
            "CREATE DATABASE IF NOT EXISTS \(LabNode.schema)", "SELECT @@gtid_binlog_pos, @@wsrep_gtid_domain_id")
        let (position, domain): (String, String) = (result.rows[0][0] ?? "", result.rows[0][1] ?? "")
        guard let gtid = UInt32(domain).flatMap({ GTIDPosition(position)?[$0] }) else {
            throw LabError("\(node.name) has logged nothing: \(position)")
        }
        // The agent commits transactions of its own, so the capture may never be seen at this very GTID.
        try Lab.eventually("the log has \(gtid)") {
            let bridge: [String: Any]? =
                try JSONSerialization.jsonObject(with: http("GET", "/status").body) as? [String: Any]
            let sites: [[String: Any]]? = (bridge?["bridge"] as? [String: Any])?["sites"] as? [[String: Any]]
            let captured: String = (sites?.first?["capture"] as? [String: Any])?["gtid"] as? String ?? ""
            if GTIDPosition(captured)?.covers(gtid) == true { return true }
            throw LabError("the capture is at \(captured)")
        }
        try Lab.eventually("the log is archived", every: .milliseconds(200)) {
            let status: LabStatus = try status()
            return status.backup?.loggedThroughLsn ?? 0 >= status.log.lastLsn
        }
        return gtid.description
    }
}
