import ClusterCore
import Keeper
import MariaDBClient
import NodeRuntime
import Probes
import WANLink

/// What can be found wrong before anything is started, so that nothing half-started has to be undone.
struct StartChecks {
    let configuration: Configuration

    func run() throws {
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
        let address = PeerAddress(host: database.host, port: database.port)
        if case .taken(let reason) = PortProbe.tryBinding(address) {
            throw AgentError(
                "MariaDB can't listen on \(address): \(reason); stop what uses it, or correct database.host and database.port"
            )
        }
    }

    /// One that does not run is looked at once `database.start_command` has started it.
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
