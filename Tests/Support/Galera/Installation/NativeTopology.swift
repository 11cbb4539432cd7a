import Foundation
import MariaDBClient

/// The native replica channels of an ``InstallationScenario``, and the ordinary servers that take part in them.
public final class NativeTopology {
    private let lab: BridgeLab
    /// The ordinary replicas of site A.
    public private(set) var replicas: [GaleraNode] = []
    /// The replicas, and the server between the sites.
    public private(set) var servers: [GaleraNode] = []
    private var targets: [GaleraNode] = []

    /// The node of site A that feeds site B.
    public var source: GaleraNode { lab.a.nodes[0] }
    /// The node of site B that has the channel. It is the last one, which an agent does not prefer.
    public var target: GaleraNode { lab.b.nodes[lab.b.nodes.count - 1] }

    init(lab: BridgeLab) { self.lab = lab }

    /// Starts all channels. The clusters must still be empty.
    func start(_ scenario: InstallationScenario) throws {
        // Such a replica stops at a GTID that is out of order.
        let strict: [String] = ["gtid_strict_mode=ON", "log_bin=replica-bin", "log_slave_updates=ON"]
        for positioning in scenario.replicas {
            let replica: GaleraNode = try startServer("replica\(replicas.count + 1)", options: strict)
            replicas.append(replica)
            try connect([lab.a.nodes[lab.a.nodes.count - 1], replica], positioning)
        }
        guard case .replicated(let route, let positioning, _) = scenario.standby else { return }
        let relaying: [String] = ["log_bin=c-bin", "log_slave_updates=ON", "binlog_format=ROW"]
        switch route {
        case .oneWay: try connect([source, target], positioning)
        case .circular: try connect([source, target, source], positioning)
        case .relayed: try connect([source, startServer("c", options: relaying), target], positioning)
        case .ring: try connect([source, target, startServer("c", options: relaying), source], positioning)
        }
    }

    func requireAllRunning() throws { for node in targets { try Self.requireRunningChannel(on: node) } }

    /// Waits until the node's default channel is connected and applies.
    public static func requireRunningChannel(on node: GaleraNode) throws {
        try Lab.eventually("the native channel on \(node.name) runs", within: .seconds(60), every: .milliseconds(200)) {
            let status: [String: String] = try node.execute("SHOW SLAVE STATUS").dictionaries.first ?? [:]
            return status["Slave_IO_Running"] == "Yes" && status["Slave_SQL_Running"] == "Yes"
        }
    }

    private func startServer(_ name: String, options: [String]) throws -> GaleraNode {
        let server: GaleraNode = try GaleraNode(name: name, folder: "\(lab.folder)/\(name)", isBare: true)
        servers.append(server)
        try server.prepare(template: GaleraTemplate.bare(), options: ["server_id=\(900 + servers.count)"] + options)
        try server.start(joining: nil)
        _ = try Lab.eventually("\(name) accepts connections", every: .milliseconds(100)) { try server.execute("DO 1") }
        return server
    }

    /// Makes each server a replica of the one before it.
    private func connect(_ chain: [GaleraNode], _ positioning: InstallationScenario.Positioning) throws {
        for (source, target) in zip(chain, chain.dropFirst()) {
            guard let file = try source.execute("SHOW MASTER STATUS").scalar else {
                throw LabError("\(source.name) has no binlog; call satisfyNativeReplication() on the scenario")
            }
            let start: String =
                positioning == .gtid ? "slave_pos" : "no, MASTER_LOG_FILE = '\(file)', MASTER_LOG_POS = 4"
            try target.execute(
                """
                CHANGE MASTER TO MASTER_HOST = '\(source.place.host)', MASTER_PORT = \(source.port), \
                MASTER_USER = '\(source.login.user)', MASTER_PASSWORD = '\(source.login.password)', \
                MASTER_CONNECT_RETRY = 1, MASTER_SSL = 0, MASTER_USE_GTID = \(start)
                """, "START SLAVE")
            targets.append(target)
        }
    }
}
