import ClusterCore
import Config
import Logging
import MariaDBClient
import MariaDBWire
import Platform
import TLS

/// The account with which the agent logs in to Galera nodes, and how those connections are encrypted.
package struct SQLLogin: Sendable {
    package var user: String
    package var password: String?
    /// `proxy.database_tls` for libmariadb, and for the binlog capture.
    private var tls: (sql: SQLConfiguration.TLS, capture: TLSContext)?

    /// A login without TLS.
    package init(user: String, password: String? = nil) {
        self.user = user
        self.password = password
    }

    /// A login with the TLS that `proxy.database_tls` asks for.
    package init(user: String, password: String?, encryptedAs configuration: Configuration) throws {
        self.init(user: user, password: password)
        guard let sql = configuration.proxy.sqlTLS else { return }
        let authorities = sql.authorities.map { Authorities.path($0) }
        var trust = TLSContext.Trust.anybody
        if let authorities { trust = .signed(by: authorities) }
        if sql.verifiesServer { trust = .signedForHost(by: authorities ?? .system()) }
        do { tls = (sql, try TLSContext(nil, trusting: trust, from: .v12)) } catch {
            throw AgentError("cannot set up TLS to the Galera nodes: \(error); check proxy.database_tls_ca")
        }
    }

    package func configuration(host: String, port: Int, initStatements: [String]) -> SQLConfiguration {
        SQLConfiguration(
            address: .tcp(host: host, port: port), user: user, password: password, tls: tls?.sql,
            connectTimeout: .seconds(1), initStatements: initStatements)
    }

    /// How to read a node's binlog as the replica `serverID`, from the transaction after `start`.
    func binlogSource(
        host: String, port: Int, serverID: UInt32, start: GTIDPosition, fragmentBytesMax: Int, logger: Logger
    ) -> BinlogSource.Configuration {
        var source = BinlogSource.Configuration(
            address: .tcp(host: host, port: port), credentials: Credentials(user: user, password: password ?? ""),
            serverID: serverID, start: start, semiSync: false, fragmentBytesMax: fragmentBytesMax,
            heartbeat: .milliseconds(500),
            // A firewall may have dropped the connection. Finding the start in a large file takes a while.
            silenceMax: .seconds(60), connectTimeout: .seconds(3), logger: logger)
        source.tls = tls?.capture
        // Like libmariadb, each connection reads the authorities again.
        if let tls, tls.sql.authorities != nil {
            source.tls = (try? TLSContext(nil, trusting: tls.capture.trust, from: .v12)) ?? tls.capture
        }
        return source
    }
}
