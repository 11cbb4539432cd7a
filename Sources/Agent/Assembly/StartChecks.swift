import ClusterCore
import Config
import MariaDBClient
import MariaDBServer
import Platform
import ReplicatedLog
import WANLink

/// Checks settings, keys and ports before anything starts, so that a failure leaves nothing to undo.
struct StartChecks {
    let configuration: Configuration

    func run() throws {
        // Configuration mistakes stop only a new node, so that an upgrade stops no existing member.
        if !configuration.hasLog, let mistake = configuration.mistakes.first { throw AgentError(mistake) }
        // This checks the key of the oldest entries. Opening the log checks the key of the newest.
        try KeyRing(configuration).checkLog(.firstTransactions)
        try checkPorts()
        try checkAttachedServer()
    }

    private func checkPorts() throws {
        if configuration.api.enabled, let bind = PeerAddress(configuration.api.bindAddress),
            case .taken(let reason) = PortProbe.tryBinding(bind)
        {
            throw AgentError(
                "the HTTP API can't listen on \(bind): \(reason); stop what uses it, or set api.bind_address")
        }
        if configuration.proxy.enabled, let bind = PeerAddress(configuration.proxy.bindAddress),
            case .taken(let reason) = PortProbe.tryBinding(bind)
        {
            throw AgentError(
                "the proxy can't listen on \(bind): \(reason); stop what uses it, or set proxy.bind_address, or "
                    + "proxy.enabled = false")
        }
        let database = configuration.database
        let paths = ServerPaths(dataDirectory: configuration.node.dataDirectory)
        guard database.managed, configuration.node.role.hasDatabase,
            !ServerProcess.isRunning(pidFile: paths.pidFile, marker: paths.marker)
        else { return }
        for address in configuration.databaseAddresses {
            guard case .taken(let reason) = PortProbe.tryBinding(address) else { continue }
            throw AgentError(
                "MariaDB can't listen on \(address): \(reason); stop what uses it, or correct database.host and database.port"
            )
        }
    }

    /// Checks the settings of an unmanaged server. A stopped server is checked after `database.start_command`.
    private func checkAttachedServer() throws {
        guard !configuration.database.managed, configuration.node.role.hasDatabase else { return }
        let administration = try configuration.attachedAdministration()
        switch AttachedServerCheck(administration: administration).run() {
        case .notRunning: return
        case .refused(let reason): throw AgentError("the server at \(administration.address): \(reason)")
        case .answered(let found):
            if let complaint = AttachedServerCheck.complaint(found, at: "\(administration.address)") {
                throw AgentError(complaint)
            }
        }
    }
}

extension Configuration {
    /// Throws if the data directory belongs to another node or cluster.
    package func check(_ identity: MemberIdentity) throws(AgentError) {
        if identity.nodeID != node.id {
            throw AgentError(
                "\(node.dataDirectory) belongs to the node \(identity.nodeID), but node.id is "
                    + "\(node.id); correct node.id, or give this node a data_dir of its own")
        }
        if let name = cluster.name, name != identity.clusterName {
            throw AgentError(
                "\(node.dataDirectory) belongs to the cluster \(identity.clusterName), but cluster.name is "
                    + "\(name); correct cluster.name, or give this node a data_dir of its own")
        }
    }
}
