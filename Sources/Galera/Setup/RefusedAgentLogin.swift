import MariaDBClient
import Platform
import WANLink

/// Explains why the Galera nodes refuse the agent's password, for status and for `wolfscale validate`.
enum RefusedAgentLogin {
    private static let accessDenied: UInt32 = 1045

    /// It continues "you can".
    static let advice: String = """
        check the user and password in the agent's [database] section. If the password has changed, as when a secret \
        is regenerated, put the earlier one back and restart the agent. To give the account the configured password, \
        or to create it in a cluster that was recreated or restored, run `wolfscale bridge prepare` there with the \
        same --number and --account-host as before
        """

    /// One finding for all nodes that deny the login.
    static func checks(_ failures: [(address: PeerAddress, error: SQLError)], user: String) -> [DiagnosticCheck] {
        let nodes: [String] = failures.filter { $0.error.errno == accessDenied }.map(\.address.description)
        guard !nodes.isEmpty else { return [] }
        let reason: String = "the login of \(user) with the configured password is refused by"
        return [
            DiagnosticCheck("database.password", .warning, "\(reason) \(nodes.joined(separator: ", ")); \(advice)")
        ]
    }
}
