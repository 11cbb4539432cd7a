import MariaDBClient

/// The privileges of an account that the agent creates for applications.
package enum ApplicationGrants {
    private static let patternCharactersMax: Int = 64

    /// Grants full access to the application's schemas only: no account management, no host files, no bypass of
    /// `read_only`.
    ///
    /// Without `database`, this covers all but the system schemas. The server uses the most specific grant for a
    /// schema, so a harmless grant on `mysql` overrides the wildcard there.
    package static func statements(to name: SQL, on database: String?) -> [SQL] {
        if let database {
            // The server's limit includes the escapes. In a name that has no room for them, `_` stays a wildcard.
            let pattern: SQL = SQL(schemaPattern: database)
            let fits: Bool = pattern.text.unicodeScalars.count <= patternCharactersMax + "``".count
            return ["GRANT ALL PRIVILEGES ON \(fits ? pattern : SQL(identifier: database)).* TO \(name)"]
        }
        return [
            "GRANT CREATE TEMPORARY TABLES ON `mysql`.* TO \(name)", "GRANT SELECT, EXECUTE ON `sys`.* TO \(name)",
            "GRANT ALL PRIVILEGES ON `%`.* TO \(name)",
        ]
    }
}
