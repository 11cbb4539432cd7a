import ClusterCore
import Config
import Foundation
import Logging
import MariaDBClient
import MariaDBWire
import NIOPosix
import Platform
import Reconciler
import ReplicatedLog
import Replication

/// Makes the part of a node that keeps its database in its role.
package struct DatabaseAssembly {
    package let configuration: Configuration
    package let threads: NIOThreadPool
    package let logger: Logger

    package init(configuration: Configuration, threads: NIOThreadPool, logger: Logger) {
        self.configuration = configuration
        self.threads = threads
        self.logger = logger
    }

    @NodeLoop
    package func makeDriver(
        _ leadership: Leadership, capture: Capture, relayServer: BinlogServer
    ) throws -> DatabaseDriver {
        let environment = leadership.environment
        let server = try makeServer(number: environment.identity.number)
        let login = server.administration
        let blockSeconds = configuration.replication.maxApplyBlockSeconds
        let settings = DatabaseDriver.Settings(
            number: environment.identity.number, relayPort: relayServer.localPort,
            relayCredentials: relayServer.credentials,
            captureAddress: configuration.socketPath.map { .unix(path: $0) }
                ?? .tcp(host: configuration.database.host, port: configuration.database.port),
            captureCredentials: Credentials(user: login.user, password: login.password ?? ""),
            fragmentBytesMax: configuration.wal.maxFragmentKB << 10,
            paths: ServerPaths(dataDirectory: configuration.node.dataDirectory),
            unresponsiveAfter: .milliseconds(configuration.cluster.electionTimeoutMaxMs * 2),
            stallLimit: configuration.stallLimit,
            applyBlockMax: blockSeconds > 0 ? .seconds(blockSeconds) : nil)
        return DatabaseDriver(
            server: server, leadership: leadership, capture: capture, settings: settings,
            records: DatabaseRecords(environment.history.store, environment.history, logger: logger))
    }

    private func makeServer(number: NodeNumber) throws -> any DatabaseServer {
        let database = configuration.database
        guard !database.managed else {
            let paths = ServerPaths(dataDirectory: configuration.node.dataDirectory)
            return ManagedServer(
                options: ServerOptions(configuration, number: number, user: geteuid() == 0 ? "root" : nil),
                account: try AgentAccount.load(paths), application: database.user, logger: logger, threads: threads)
        }
        guard let server = try attachedServer(number: number) else {
            throw AgentError("this node has no database of its own to run: see database.managed and replication.mode")
        }
        return server
    }

    /// Nil where the agent runs the server itself, or there is none, or it is a Galera node.
    package func attachedServer(number: NodeNumber) throws -> AttachedServer? {
        let database = configuration.database
        guard !database.managed, configuration.replication.mode == .quorum, configuration.node.role.hasDatabase else {
            return nil
        }
        guard let start = database.startCommand, let fence = database.fenceCommand else {
            throw AgentError(
                "with database.managed = false, set database.start_command and database.fence_command, for example to "
                    + "\"systemctl start mariadb\" and \"systemctl kill -s KILL mariadb\"")
        }
        return AttachedServer(
            administration: try configuration.attachedAdministration(), number: number, startCommand: start,
            fenceCommand: fence, logger: logger, threads: threads)
    }
}
