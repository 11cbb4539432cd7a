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
import Probes
import Proxy
import Reconciler
import ReplicatedLog
import Replication
import WANLink

/// Creates a node's MySQL proxy, and subscribes it to changes in the cluster.
struct ProxyAssembly {
    let configuration: Configuration
    let logger: Logger

    func make(_ node: Node, _ readiness: ServiceReadiness) async throws -> MySQLProxy {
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
            finder: MemberSessions(environment: node.environment), group: MultiThreadedEventLoopGroup.singleton,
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
        let database = configuration.database
        if database.managed {
            let account = try AgentAccount.load(ServerPaths(dataDirectory: configuration.node.dataDirectory))
            return SQLConfiguration(
                address: .unix(configuration.socketPath ?? ""), user: AgentAccount.name, password: account.password,
                connectTimeout: .seconds(2),
                readTimeout: .seconds(5))
        }
        return SQLConfiguration(
            address: configuration.sqlAddress,
            user: database.user, password: try configuration.databasePassword(), connectTimeout: .seconds(2),
            readTimeout: .seconds(5))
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
