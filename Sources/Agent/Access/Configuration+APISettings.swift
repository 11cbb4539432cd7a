import API
import Config
import MariaDBClient
import WANLink

/// The configuration, as the HTTP API and its callers take it.
extension Configuration {
    /// What callers on this machine may do without a token; nil: nothing.
    package var loopbackRole: APIRole? { api.loopbackExempt ? APIRole(rawValue: api.loopbackRole.rawValue) : nil }

    /// What the node itself takes as the secret that opens everything: not a token of `wolfscale token create`, which may stand in
    /// `api.token_file` for the commands, and keeps its role.
    package func apiSecret() throws(ConfigurationError) -> String? {
        try apiToken().flatMap { IssuedToken($0) == nil ? $0 : nil }
    }

    /// Whom this node believes when it calls another member's API.
    package var apiTrust: APITrust.Roots {
        if let ca = api.tlsCA { return .file(ca) }
        return api.tlsCertificate == nil && usesTLS ? .cluster(tlsFiles.ca) : .system
    }

    /// Whom this machine's commands believe when they call the agent beside them.
    package var localAPITrust: APITrust.Roots {
        guard localAPI?.isLoopback == true, case .some(let own) = api.tlsCertificate else { return apiTrust }
        return .here(api.tlsCA ?? own)
    }

    package var apiData: HTTPDataConfiguration {
        HTTPDataConfiguration(
            readConsistency: proxy.readConsistency,
            allowsStaleReads: proxy.staleReads == .allow,
            causalTimeout: .milliseconds(Int64(proxy.causalTimeoutMs)),
            queryTimeout: .milliseconds(Int64(api.queryTimeoutMs)), idempotencyHours: api.idempotencyHours)
    }

    /// A write waits no longer for a row that another transaction holds than its client waits for the answer.
    package func writing(_ login: SQLConfiguration) -> SQLConfiguration {
        var login = login
        let seconds = max(1, api.writeTimeoutMs / 1_000)
        login.initStatements.append(
            """
            SET SESSION innodb_lock_wait_timeout = LEAST(@@SESSION.innodb_lock_wait_timeout, \(seconds))
            """)
        return login
    }

    /// A query reads one state of the rows, and nothing that a client does makes the agent hold more than one row of it. The bound
    /// on reading is for a server that answers nothing any more; the query's own time limit comes first.
    package func querying(_ login: SQLConfiguration) -> SQLConfiguration {
        var login = login
        login.packetBytesMax = QueryService.rowBytesMax
        login.readTimeout = .milliseconds(Int64(api.queryTimeoutMs)) + .seconds(5)
        login.initStatements.append("SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ")
        return login
    }
}
