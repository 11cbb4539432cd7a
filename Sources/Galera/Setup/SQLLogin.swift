import ClusterCore
import Config
import Logging
import MariaDBClient
import MariaDBWire
import Platform
import TLS
import WANLink

/// The account with which the agent logs in to Galera nodes, and how those connections are encrypted.
package struct SQLLogin: Sendable {
    var user: String
    var password: String?
    /// `proxy.database_tls` for libmariadb, and for the binlog capture.
    private var tls: (sql: SQLConfiguration.TLS, capture: TLSContext)?

    /// A login with the TLS that `proxy.database_tls` asks for.
    package init(user: String, password: String?, encryptedAs configuration: Configuration) throws {
        self.user = user
        self.password = password
        guard let sql = configuration.proxy.sqlTLS else { return }
        let authorities = sql.authorities.map { Authorities.path($0) }
        var trust = TLSContext.Trust.anybody
        if let authorities { trust = .signed(by: authorities) }
        if sql.verifiesServer { trust = .signedForHost(by: authorities ?? .system()) }
        do { tls = (sql, try TLSContext(nil, trusting: trust, from: .v12)) } catch {
            throw AgentError("cannot set up TLS to the Galera nodes: \(error); check proxy.database_tls_ca")
        }
    }

    /// The agent's own account, from `[database]`.
    init(agentOf configuration: Configuration) throws {
        try self.init(
            user: configuration.database.user, password: configuration.databasePassword(), encryptedAs: configuration)
    }

    func configuration(at node: PeerAddress, initStatements: [String] = []) -> SQLConfiguration {
        SQLConfiguration(
            address: .tcp(host: node.host, port: node.port), user: user, password: password, tls: tls?.sql,
            connectTimeout: .seconds(1), initStatements: initStatements)
    }

    /// How to read a node's binlog as the replica `serverID`, from the transaction after `start`.
    func binlogSource(
        at node: PeerAddress, serverID: UInt32, start: GTIDPosition, fragmentBytesMax: Int, logger: Logger
    ) -> BinlogSource.Configuration {
        var source = BinlogSource.Configuration(
            address: .tcp(host: node.host, port: node.port),
            credentials: Credentials(user: user, password: password ?? ""),
            serverID: serverID, start: start, semiSync: false, fragmentBytesMax: fragmentBytesMax,
            heartbeat: .milliseconds(500),
            // The silence limit detects a connection that a firewall dropped. It is long, because the server needs a
            // while to find the start position in a large binlog.
            silenceMax: .seconds(60), connectTimeout: .seconds(3), logger: logger)
        source.tls = tls?.capture
        // Like libmariadb, each connection reloads the CA certificates.
        if let tls, tls.sql.authorities != nil {
            source.tls = (try? TLSContext(nil, trusting: tls.capture.trust, from: .v12)) ?? tls.capture
        }
        return source
    }
}
