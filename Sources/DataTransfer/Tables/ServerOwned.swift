import MariaDBClient

/// Recognises the built-in databases and accounts that every server has, and that copies skip.
package enum ServerOwned {
    private static let databases: Set = ["mysql", "sys", "information_schema", "performance_schema"]

    /// The server lists other folders of its data directory, such as `lost+found`, with the prefix `#mysql50#`.
    package static func isDatabase(_ name: String) -> Bool {
        databases.contains(name.lowercased()) || name.hasPrefix("#mysql50#")
    }

    package static func isAccount(user: String, host: String) -> Bool {
        switch user.lowercased() {
        case "root": ["localhost", "127.0.0.1", "::1"].contains(host.lowercased())
        case "mysql", "mariadb.sys": host.lowercased() == "localhost"
        case "wolfscale_agent", "wolfscale_import", "public": true
        default: false
        }
    }

    /// Whether an account is built in. The role `PUBLIC` does not count, because its privileges belong to the
    /// applications.
    package static func isLocalAccount(user: String, host: String) -> Bool {
        user.lowercased() != "public" && isAccount(user: user, host: host)
    }
}

extension SQLSession {
    /// The sorted names of all databases except the system ones.
    package func applicationDatabases() throws(SQLError) -> [String] {
        try query("SELECT SCHEMA_NAME FROM information_schema.SCHEMATA ORDER BY 1").rows.compactMap { $0[0] }
            .filter { !ServerOwned.isDatabase($0) }
    }
}
