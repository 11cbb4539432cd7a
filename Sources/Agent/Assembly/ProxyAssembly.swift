import ClusterCore
import Foundation
import Keeper
import Logging
import MariaDBClient
import NIOCore
import NIOPosix
import NodeRuntime
import Probes
import Proxy
import ReplicatedLog
import WANLink

/// Makes the MySQL proxy of a node and keeps it told about the cluster.
struct ProxyAssembly {
    let configuration: Configuration
    let logger: Logger

    func make(_ node: Node, _ readiness: Readiness) async throws -> MySQLProxy {
        let hasOwnDatabase = configuration.node.role.hasDatabase && configuration.replication.mode == .quorum
        let ownDatabase = hasOwnDatabase ? try administration() : nil
        let accounts = ProxyAccounts(
            database: { [weak node] in await node?.bestGaleraNode ?? ownDatabase },
            waitUntilApplied: { [weak node] in await node?.learnAccounts() },
            elsewhere: { [weak node] user in try await node?.context.leadersAccounts(named: user) ?? [] })
        var settings = try ProxySettings.make(
            configuration, tls: node.credentials.tls, number: node.context.identity.number.rawValue)
        settings.journal = node.context.journal
        let proxy = MySQLProxy(
            settings, accounts: accounts,
            dialler: configuration.proxy.tunnel ? TunnelDialler(network: node.context.network) : DirectDialler(),
            finder: MemberSessions(context: node.context), group: MultiThreadedEventLoopGroup.singleton, logger: logger
        ) { _ in readiness.reached(.proxy) }
        await NodeLoop.run {
            node.proxy = proxy
            let topology = ProxyTopology(node, proxy: proxy)
            node.context.onChange = { topology.refresh() }
            node.consensus.onTick = { topology.renewLease() }
            topology.refresh()
        }
        return proxy
    }

    /// Where accounts are read, with the agent's own account or that of an attached server.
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
    fileprivate var bestGaleraNode: SQLConfiguration? {
        guard let bridge = site?.bridge else { return nil }
        return bridge.site.chosen.map(bridge.login)
    }

    /// An account made at the leader a moment ago is on its way to this node's database.
    fileprivate func learnAccounts() async {
        do { _ = try await served.waitUntilApplied(consensus.raft.last, within: .seconds(1)) } catch {
            logger.debug("stopping while a login waits for the database")
        }
    }
}
