import API
import Config
import MariaDBClient
import Platform
import WANLink

extension Configuration {
    /// The role of loopback callers without a token; nil if they have no access.
    package var loopbackRole: APIRole? { api.loopbackExempt ? APIRole(rawValue: api.loopbackRole.rawValue) : nil }

    /// The static admin secret in `api.token_file`. Nil if the file holds a token from `wolfscale token create`, which
    /// keeps its own role.
    package func apiSecret() throws(ConfigurationError) -> String? {
        try apiToken().flatMap { IssuedAPIToken($0) == nil ? $0 : nil }
    }

    /// The address of a node's HTTP API, and the access that the configuration alone grants.
    package func apiListener() throws -> HTTPAPIConfiguration {
        let bind = try PeerAddress(api.bindAddress, setting: "api.bind_address")
        var settings = HTTPAPIConfiguration(
            host: bind.host, port: bind.port, token: try apiSecret().map { StaticAPIToken($0) },
            loopbackRole: loopbackRole)
        settings.monitorToken = try apiMonitorToken().map { StaticAPIToken($0) }
        return settings
    }

    /// The CAs that this node trusts when it calls another member's API.
    package var apiTrust: APITrustStore.Roots {
        if let ca = api.tlsCA { return .file(ca) }
        return api.tlsCertificate == nil && usesTLS ? .cluster(tlsFiles.ca) : .system
    }

    /// The CAs that CLI commands trust when they call the local agent.
    package var localAPITrust: APITrustStore.Roots {
        guard localAPI?.isLoopback == true, case .some(let own) = api.tlsCertificate else { return apiTrust }
        return .here(api.tlsCA ?? own)
    }

    /// The SQL login for HTTP writes. Row lock waits are limited to the API's write timeout.
    package func writing(_ login: SQLConfiguration) -> SQLConfiguration {
        var login = login
        let seconds = max(1, api.writeTimeoutMs / 1_000)
        login.initStatements.append(
            """
            SET SESSION innodb_lock_wait_timeout = LEAST(@@SESSION.innodb_lock_wait_timeout, \(seconds))
            """)
        return login
    }

    /// The SQL login for HTTP queries: each reads one snapshot, and the agent buffers at most one row. The read timeout
    /// only catches a hung server; the query's own timeout is shorter.
    package func querying(_ login: SQLConfiguration) -> SQLConfiguration {
        var login = login
        login.packetBytesMax = APIQueryDispatcher.rowBytesMax
        login.readTimeout = .milliseconds(Int64(api.queryTimeoutMs)) + .seconds(5)
        login.initStatements.append("SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ")
        return login
    }
}

extension PeerAddress {
    /// Parses a listen address. The error names the `setting` that holds it.
    package init(_ text: String, setting: String) throws(AgentError) {
        guard let address = PeerAddress(text) else {
            throw AgentError("\(setting) = \(text) is not host:port; write it like 127.0.0.1:8080")
        }
        self = address
    }
}
