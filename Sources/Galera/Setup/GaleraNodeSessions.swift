import Config
import DataTransfer
import MariaDBClient
import Platform
import Probes
import TLS
import WANLink

extension GaleraMember {
    /// The address at which the agent can log in to this Galera member; nil if it reports no usable one.
    ///
    /// - Parameter reporter: The node that listed the member.
    func sqlAddress(listedBy reporter: PeerAddress) -> PeerAddress? {
        guard address != "AUTO", !isArbitrator,
            var found = PeerAddress(address) ?? PeerAddress(address + ":0"), !found.isWildcard
        else { return nil }
        // Some releases report no port, or port 0.
        if found.port == 0 { found.port = reporter.port }
        // Another host's loopback address would lead to a server on this one.
        return found.isLoopback && !reporter.isLoopback ? nil : found
    }

    /// Why the agent cannot fence this member, and what to do.
    ///
    /// - Parameter failure: Why the login failed; nil if no address is known.
    func unreachableText(failure: String?) -> String {
        guard let failure else {
            return "the Galera node \(name) is in the cluster but reports no usable address (\(address)), so the agent "
                + "cannot fence it; set its wsrep_node_incoming_address, or list it in [[galera.endpoint]]"
        }
        return
            """
            the Galera node \(name) (\(address)) is in the cluster, but the agent cannot fence it: \(failure). Check \
            that the agent can reach that address, and log in there
            """
    }
}

/// A session with every node of a Galera cluster, found from a few known addresses. Blocks.
struct GaleraNodeSessions {
    struct ConnectedNode {
        var address: PeerAddress
        var login: SQLConfiguration
        var session: SQLSession
        /// `wsrep_gcomm_uuid`; empty on a server without Galera.
        var id: String
        var name: String { address.description }
    }

    private(set) var nodes: [ConnectedNode] = []
    /// The known addresses at which no login succeeded.
    private(set) var failures: [(address: PeerAddress, error: SQLError)] = []
    /// A sentence for each known address at which a server of another product answers.
    private(set) var otherProducts: [String] = []
    /// A sentence for each member of the cluster that is not among ``nodes``.
    private(set) var unreachableMembers: [String] = []
    /// The size of the Galera cluster, including arbitrators.
    private(set) var memberCount = 0

    init(from known: [PeerAddress], login: SQLLogin, initStatements: [SQL] = []) {
        for address in known {
            do { try connect(address, login, initStatements) } catch {
                if let refusal = login.refusal(ofProductAt: address, after: error) {
                    otherProducts.append(refusal)
                } else {
                    failures.append((address, error))
                }
            }
        }
        guard let (reporter, members) = listMembers() else { return }
        memberCount = members.count
        for member in members where !member.isArbitrator && !nodes.contains(where: { $0.id == member.id }) {
            guard let address = member.sqlAddress(listedBy: reporter.address) else {
                unreachableMembers.append(member.unreachableText(failure: nil))
                continue
            }
            do {
                try connect(address, login, initStatements, expecting: member.id)
            } catch { unreachableMembers.append(member.unreachableText(failure: "\(error)")) }
        }
    }

    func close() { for node in nodes { node.session.close() } }

    /// Asks the nodes in turn for the members. Without an answer, any member may be missing from ``nodes``.
    private mutating func listMembers() -> (ConnectedNode, [GaleraMember])? {
        let noSuchTable: UInt32 = 1146
        var failure: SQLError?
        for node in nodes {
            do throws(SQLError) {
                // A server that once ran with Galera still lists its former cluster.
                if try node.session.isOrdinaryServer { continue }
                if let members = try GaleraProbe.membership(node.session)?.members { return (node, members) }
            } catch {
                // A server with `wsrep_on = OFF` may lack the table, and is refused with a better message later.
                if error.errno != noSuchTable { failure = error }
            }
        }
        if let failure { unreachableMembers.append("cannot list the Galera cluster's members: \(failure)") }
        return nil
    }

    private mutating func connect(
        _ address: PeerAddress, _ login: SQLLogin, _ initStatements: [SQL], expecting expected: String? = nil
    ) throws(SQLError) {
        let login = login.configuration(at: address, initStatements: initStatements)
        let session = try SQLSession(login)
        let id = try session.query("SHOW GLOBAL STATUS LIKE 'wsrep_gcomm_uuid'").rows.first?[1] ?? ""
        guard expected == nil || id == expected else {
            session.close()
            throw SQLError(kind: .client, message: "another server answers at that address")
        }
        // Two addresses may lead to one node.
        if !id.isEmpty, nodes.contains(where: { $0.id == id }) { return session.close() }
        nodes.append(ConnectedNode(address: address, login: login, session: session, id: id))
    }
}

/// The account with which the agent logs in to Galera nodes, and how those connections are encrypted.
package struct SQLLogin: Sendable {
    var user: String
    var password: String?
    /// `proxy.database_tls` for libmariadb, and for the binlog capture.
    private var tls: (sql: SQLConfiguration.TLS, capture: TLSContext)?

    /// The `sql_mode` of the agent's sessions. The server's own may be another dialect, or pad and convert values.
    static let usualSQLMode: SQL = "sql_mode = 'STRICT_TRANS_TABLES,NO_AUTO_CREATE_USER,NO_ENGINE_SUBSTITUTION'"

    /// A server's global limits would cut off or refuse the agent's own queries.
    static let withoutQueryLimits: SQL = """
        SET SESSION sql_select_limit = 18446744073709551615, sql_big_selects = 1, sql_safe_updates = 0, \
        max_statement_time = 0, sql_quote_show_create = 1, \(usualSQLMode)
        """

    /// The server ends a transaction or a result that the agent has stopped attending to, and so releases its locks.
    static let deadlines: SQL = """
        SET SESSION idle_transaction_timeout = \(GuardStatement.waitSecondsMax), idle_write_transaction_timeout = 0, \
        idle_readonly_transaction_timeout = 0, net_write_timeout = \(GuardStatement.waitSecondsMax)
        """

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

    func configuration(at node: PeerAddress, initStatements: [SQL] = []) -> SQLConfiguration {
        SQLConfiguration(
            address: .tcp(host: node.host, port: node.port), user: user, password: password, tls: tls?.sql,
            connectTimeout: .seconds(1), initStatements: [Self.withoutQueryLimits, Self.deadlines] + initStatements)
    }

    /// Names the server if a session has failed because that is MySQL or Percona Server; nil otherwise. Blocks.
    func refusal(ofProductAt node: PeerAddress, after error: SQLError) -> String? {
        let unknownVariable: UInt32 = 1193
        var plain: SQLConfiguration = configuration(at: node)
        plain.initStatements = []
        guard error.errno == unknownVariable, let session = try? SQLSession(plain) else { return nil }
        defer { session.close() }
        // Only MariaDB executes this kind of comment. Its version string can be configured.
        guard let row = try? session.query("SELECT 0 /*M! + 1 */, @@version, @@version_comment").rows.first,
            row[0] == "0"
        else { return nil }
        let product: String = row[2]?.contains("Percona") == true ? "Percona Server" : "MySQL"
        return
            "\(node) is \(product) \(row[1] ?? ""), and WolfScale works only with MariaDB, whose GTIDs and binlogs it "
            + "relies on. Migrate that server to MariaDB first"
    }

    /// The TLS context for a binlog connection. Like libmariadb, each connection reloads the CA certificates.
    func makeCaptureTLS() -> TLSContext? {
        guard let tls, tls.sql.authorities != nil else { return tls?.capture }
        return (try? TLSContext(nil, trusting: tls.capture.trust, from: .v12)) ?? tls.capture
    }
}
