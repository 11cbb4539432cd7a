import API
import AccessControl
import ClusterCore
import Config
import Foundation
import Logging
import MariaDBClient
import MariaDBServer
import NIOCore
import NIOPosix
import Platform
import Proxy
import Reconciler
import ReplicatedLog
import Replication
import WANLink

/// Creates the listeners for a node's clients: the HTTP API and the MySQL proxy.
extension AgentAssembly {
    func makeAPI(_ node: Node, _ readiness: ServiceReadiness, _ proxy: MySQLProxy?) async throws -> HTTPAPI {
        let bind = try PeerAddress(configuration.api.bindAddress, setting: "api.bind_address")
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
        settings.data.readConsistency = configuration.proxy.readConsistency
        settings.data.allowsStaleReads = configuration.proxy.staleReads == .allow
        settings.data.causalTimeout = .milliseconds(configuration.proxy.causalTimeoutMs)
        settings.data.queryTimeout = .milliseconds(configuration.api.queryTimeoutMs)
        settings.data.idempotencyHours = configuration.api.idempotencyHours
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

    /// Creates the node's MySQL proxy, and subscribes it to changes in the cluster.
    func makeProxy(_ node: Node, _ readiness: ServiceReadiness) async throws -> MySQLProxy {
        let hasOwnDatabase = configuration.node.role.hasDatabase && configuration.replication.mode == .quorum
        let ownDatabase = hasOwnDatabase ? try administration() : nil
        let accounts = ProxyAccounts(
            database: { [weak node] in if let ownDatabase { ownDatabase } else { await node?.backend.administration } },
            waitUntilApplied: { [weak node] in await node?.learnAccounts() },
            elsewhere: { [weak node] user in try await node?.leadersAccounts(named: user) ?? [] })
        var settings = try ProxySettings.make(
            configuration, tls: node.credentials.tls, number: node.environment.identity.number.rawValue)
        settings.journal = await node.history.accessLog
        let proxy = MySQLProxy(
            settings, accounts: accounts,
            dialler: configuration.proxy.tunnel ? TunnelDialler(network: node.network) : DirectDialler(),
            finder: RemoteSessionFinder(environment: node.environment), group: MultiThreadedEventLoopGroup.singleton,
            logger: logger
        ) { _ in readiness.reached(.proxy) }
        await NodeLoop.run {
            node.proxy = proxy
            let topology = ProxyTopology(node, proxy: proxy)
            node.cluster.subscribe { event in
                if case .routingChanged = event { topology.refresh() }
                if case .tick = event { topology.renewLease() }
            }
            topology.refresh()
        }
        return proxy
    }

    /// The login with which the proxy reads accounts from the local server.
    private func administration() throws -> SQLConfiguration {
        var login: SQLConfiguration
        if configuration.database.managed {
            let account = try AgentAccount.load(ServerPaths(dataDirectory: configuration.node.dataDirectory))
            login = SQLConfiguration(
                address: .unix(configuration.socketPath ?? ""), user: AgentAccount.name, password: account.password)
        } else {
            login = try configuration.attachedAdministration()
        }
        (login.connectTimeout, login.readTimeout) = (.seconds(2), .seconds(5))
        return login
    }
}

extension Node {
    fileprivate func leadersAccounts(named user: String) async throws -> [AccountRow] {
        switch try await peers.askLeader(.accounts(id: identity.nodeID, user: user)).get() {
        case .accounts(let rows): return rows
        case .refused(let reason), .tryLater(let reason): throw AgentError(reason)
        case .welcome, .done, .askLeader, .certificate, .baseline, .checks, .session, .recovery, .orphans:
            throw AgentError("the leader has changed")
        }
    }

    /// Waits briefly for replication, because an unknown account may just have been created on the leader.
    fileprivate func learnAccounts() async {
        do { _ = try await backend.waitUntilApplied(cluster.last, within: .seconds(1)) } catch {
            logger.debug("stopping while a login waits for the database")
        }
    }
}
