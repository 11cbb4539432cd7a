import ClusterCore
import Config
import Logging
import MariaDBClient
import Platform
import Probes
import WANLink

/// Connects to real Galera nodes with the agent's account.
@NodeLoop
package struct SQLSiteConnector: SiteConnector {
    let configuration: Configuration
    let login: SQLLogin
    /// This agent's number in the bridge.
    let member: NodeNumber
    let clock: any NodeClock
    let logger: Logger
    private let threads: any BlockingWorkPool

    package init(
        _ configuration: Configuration, member: NodeNumber, clock: any NodeClock, threads: any BlockingWorkPool,
        logger: Logger
    ) throws {
        self.configuration = configuration
        login = try SQLLogin(agentOf: configuration)
        self.member = member
        self.clock = clock
        self.threads = threads
        self.logger = logger
    }

    package func node(at address: PeerAddress) -> any SiteNode { SQLGaleraNode(at: address, of: self) }

    package func checkSettings(at addresses: [PeerAddress], of cluster: GaleraClusterIdentity?) async throws
        -> [DiagnosticCheck]
    {
        let checks = GaleraSettingChecks(
            configuration, ofRunningAgentAt: addresses, correcting: cluster, logger: logger)
        return try await threads.runIfActive { checks.run().filter { $0.result != .ok } }
    }

    package func readSettings(at address: PeerAddress) async throws(SQLError) -> NodeSettings? {
        let runner: SQLRunner = SQLRunner(
            login.configuration(at: address, initStatements: GaleraProbe.initStatements), deadline: .seconds(10),
            name: "settings")
        defer { runner.close() }
        return try await runner.run { session throws(SQLError) in try NodeSettings(session) }
    }
}
