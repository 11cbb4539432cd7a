import API
import AccessControl
import ClusterCore
import Config
import Logging
import MariaDBClient
import NIOCore
import NIOPosix
import Platform
import Proxy
import ReplicatedLog
import Replication
import WANLink

/// Makes the HTTP API of a node.
struct APIAssembly {
    let configuration: Configuration
    let logger: Logger

    func make(_ node: Node, _ readiness: ServiceReadiness, _ proxy: MySQLProxy?) async throws -> HTTPAPI {
        guard let bind = PeerAddress(configuration.api.bindAddress) else {
            throw AgentError("api.bind_address = \(configuration.api.bindAddress) is not host:port")
        }
        let secret = node.environment.identity.clusterSecret.hex
        var settings = HTTPAPIConfiguration(
            host: bind.host, port: bind.port, token: try configuration.apiSecret().map { APIToken($0) },
            loopbackRole: configuration.loopbackRole, clusterSecret: APIToken(secret),
            nodeID: node.environment.identity.nodeID, writeTimeout: .milliseconds(configuration.api.writeTimeoutMs))
        settings.tokens = node.credentials.apiTokens.directory
        settings.socket = configuration.apiSocket
        settings.members = { [network = node.network] member, loop, setup in
            network.openTunnel(to: NodeNumber(member), on: loop, for: .api, initializer: setup) { _, _ in }
        }
        settings.passes = node.credentials.passes
        settings.requestsPerSecond = configuration.api.rateLimitPerSecond
        (settings.security, settings.trust) = (node.credentials.tls.certificates[.api], node.credentials.tls.apiTrust)
        settings.data = configuration.apiData
        settings.journal = await node.history.accessLog
        let (writes, queries) = try makePools()
        return HTTPAPI(
            settings,
            cluster: NodeInformation(node: node, pool: writes, queries: queries, secret: secret, proxy: proxy),
            administration: NodeAdministration(node: node, secret: secret),
            group: MultiThreadedEventLoopGroup.singleton, logger: logger
        ) { _ in readiness.reached(.api) }
    }

    /// Creates separate pools for writes and reads, so that slow queries do not delay writes.
    private func makePools() throws -> (writes: SQLPool, queries: SQLPool) {
        let database = configuration.database
        var login = SQLConfiguration(
            address: configuration.sqlAddress, user: database.user, password: try configuration.databasePassword(),
            database: database.database)
        if configuration.replication.mode == .async, case .tcp = login.address {
            login.tls = configuration.proxy.sqlTLS
        }
        let writes = SQLPool(
            configuration.writing(login).trackingLastGTID(),
            size: database.poolSize, deadline: .milliseconds(configuration.api.writeTimeoutMs), name: "writes")
        let queries = SQLPool(
            configuration.querying(login), size: database.poolSize,
            deadline: .milliseconds(configuration.api.queryTimeoutMs), name: "queries")
        return (writes, queries)
    }
}
