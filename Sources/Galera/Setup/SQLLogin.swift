import Config
import MariaDBClient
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
        let authorities = sql.authorities.map { TrustedCAs.path($0) }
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

    /// The TLS context for a binlog connection. Like libmariadb, each connection reloads the CA certificates.
    func makeCaptureTLS() -> TLSContext? {
        guard let tls, tls.sql.authorities != nil else { return tls?.capture }
        return (try? TLSContext(nil, trusting: tls.capture.trust, from: .v12)) ?? tls.capture
    }
}
