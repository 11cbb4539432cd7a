import APIModel
import ArgumentParser

struct BridgeDisableCommand: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "disable", abstract: "Take one Galera node of this site out of service.",
        discussion: """
            The node stays in its cluster. The agent keeps it read-only, and neither replication nor the proxy uses it, \
            also across restarts.
            """)

    @OptionGroup var options: CLIRequestOptions
    @Argument(help: "The node's wsrep_node_name, or its HOST:PORT.") var node: String

    func run() async throws { try await options.setService(of: node, to: false) }
}

struct BridgeEnableCommand: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "enable", abstract: "Put a Galera node of this site back in service.")

    @OptionGroup var options: CLIRequestOptions
    @Argument(help: "The node's wsrep_node_name, or its HOST:PORT.") var node: String

    func run() async throws { try await options.setService(of: node, to: true) }
}

extension CLIRequestOptions {
    fileprivate func setService(of name: String, to inService: Bool) async throws {
        let request: NodeServiceRequest = NodeServiceRequest(node: name, inService: inService)
        try await show(.post, "/bridge/nodes", body: request, timeout: .seconds(30)) { (node: GaleraNodeStatus) in
            let state: String =
                node.verdict == "unreachable" ? "does not answer" : node.readOnly ? "is read-only" : "is writable"
            guard inService || node.readOnly || node.verdict == "unreachable" else {
                return
                    "\(name) is out of service, but still writable. Look for a table lock or a long write with SHOW PROCESSLIST there. The agent keeps trying to set read_only."
            }
            return inService
                ? "\(name) is back in service, and \(state)."
                : "\(name) is out of service, and \(state). To put it back, run `wolfscale bridge enable \(name)`."
        }
    }
}
