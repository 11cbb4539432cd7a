import AccessControl
import Channels
import Config
import Foundation
import NIOCore
import Platform
import Proxy
import WANLink

/// Derives the proxy's settings from the configuration file.
enum ProxySettings {
    static func make(_ configuration: Configuration, tls: ServiceTLS, number: UInt16) throws -> ProxyConfiguration {
        let proxy = configuration.proxy
        let bind = try PeerAddress(proxy.bindAddress, setting: "proxy.bind_address")
        var settings = ProxyConfiguration(
            host: bind.host == "*" ? "0.0.0.0" : bind.host, port: bind.port, number: number)
        settings.readConsistency = proxy.readConsistency
        settings.connectionsMax = proxy.maxConnections
        settings.failoverWait = .milliseconds(Int64(proxy.failoverWaitMs))
        settings.causalTimeout = .milliseconds(Int64(proxy.causalTimeoutMs))
        settings.resolvesLoopback = resolvesLoopback(configuration.database)
        let loops = max(1, System.coreCount)
        settings.poolMax = (proxy.pool + loops - 1) / loops
        settings.proxyProtocolNetworks = proxy.proxyProtocolNetworks.compactMap { IPNetwork($0) }
        settings.sendsProxyHeader = proxy.proxyProtocolToServer
        settings.databasesAcceptProxyHeader =
            configuration.database.managed && configuration.replication.mode == .quorum
        settings.requiresBinlog = configuration.replication.mode == .quorum
        settings.allowsStaleReads = proxy.staleReads == .allow
        (settings.tls, settings.requiresTLS) = (tls.certificates[.proxy], proxy.tlsRequired)
        (settings.databaseTLS, settings.tunnelledDatabaseTLS) = (tls.databases, tls.tunnelledDatabases)
        return settings
    }

    /// The agent's own servers run with `skip_name_resolve`, unless the user wants it otherwise.
    private static func resolvesLoopback(_ database: Configuration.Database) -> Bool {
        let skips = ServerOptions.value(of: "skip_name_resolve", in: database.serverOptions) ?? "ON"
        return !database.managed || ["OFF", "0", "FALSE"].contains(skips.uppercased())
    }
}

extension PeerAddress {
    /// Parses a listen address. The error names the `setting` that holds it.
    init(_ text: String, setting: String) throws(AgentError) {
        guard let address = PeerAddress(text) else { throw AgentError("\(setting) = \(text) is not host:port") }
        self = address
    }
}
