import MariaDBClient

/// Changes a global variable of a server for as long as this process is connected to it.
///
/// A single ``GuardStatement`` both sets and restores the variable.
package final class GlobalVariableOverride: Sendable {
    private let login: SQLConfiguration
    private let test: SQL
    private let statement: GuardStatement

    /// Returns when the variable has the value.
    ///
    /// - Parameter usual: The value to restore; nil for the present one.
    package init(_ name: SQL, value: SQL, usual: SQL? = nil, at server: SQLConfiguration) throws(SQLError) {
        var login: SQLConfiguration = server
        login.initStatements = ["SET SESSION sql_mode = 0, max_statement_time = 0"]
        self.login = login
        test = "SELECT @@global.\(name) = \(value) LIMIT 1"
        do throws(SQLError) {
            statement = try GuardStatement(at: server) { pinged in
                """
                BEGIN NOT ATOMIC \
                DECLARE pause DOUBLE DEFAULT 0.005; \
                DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN SET GLOBAL \(name) = @usual; RESIGNAL; END; \
                SET @usual = \(usual ?? "@@global.\(name)"); \
                SET GLOBAL \(name) = \(value); \
                WHILE EXISTS (SELECT 1 FROM information_schema.PROCESSLIST WHERE ID = \(pinged)) DO \
                DO SLEEP(pause); SET pause = LEAST(pause * 1.1, 0.2); \
                END WHILE; \
                SET GLOBAL \(name) = @usual; \
                END
                """
            }
        } catch {
            guard error.kind == .client else { throw error }
            throw SQLError(kind: .client, message: "cannot set \(name): \(error.message)")
        }
    }

    /// Whether the variable still has the value.
    package func isInEffect() throws(SQLError) -> Bool {
        let session: SQLSession = try SQLSession(login)
        defer { session.close() }
        return try session.query(test).scalar == "1"
    }

    /// Restores the variable.
    package func end() { statement.endAndWait() }
}
