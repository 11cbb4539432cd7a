import Dispatch
import MariaDBClient

/// Changes a global variable of a server for as long as this process is connected to it.
///
/// A single compound statement on the server both sets and restores the variable. The statement outlives its client, so
/// the variable is restored even if this process is killed, frozen or cut off.
package final class GlobalVariableOverride: Sendable {
    private let login: SQLConfiguration
    private let test: SQL
    private let setter: SQLSession
    private let setting: OneShotThread<String>
    private let ended: DispatchSemaphore = DispatchSemaphore(value: 0)

    private static let keepaliveInterval: DispatchTimeInterval = .seconds(5)

    /// Returns when the variable has the value.
    ///
    /// - Parameter usual: The value to restore; nil for the present one.
    package init(_ name: SQL, value: SQL, usual: SQL? = nil, at server: SQLConfiguration) throws(SQLError) {
        var login: SQLConfiguration = server
        // The timeout ends the session of a process that is frozen or cut off.
        login.initStatements = ["SET SESSION sql_mode = 0, max_statement_time = 0, wait_timeout = 30"]
        let (holder, setter): (SQLSession, SQLSession) = (try SQLSession(login), try SQLSession(login))
        let id: UInt64 = try holder.query("SELECT CONNECTION_ID()").scalar.flatMap { UInt64($0) } ?? 0
        let statement: SQL = """
            BEGIN NOT ATOMIC \
            DECLARE pause DOUBLE DEFAULT 0.005; \
            DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN SET GLOBAL \(name) = @usual; RESIGNAL; END; \
            SET @usual = \(usual ?? "@@global.\(name)"); \
            SET GLOBAL \(name) = \(value); \
            WHILE EXISTS (SELECT 1 FROM information_schema.PROCESSLIST WHERE ID = \(id)) DO \
            DO SLEEP(pause); SET pause = LEAST(pause * 1.1, 0.2); \
            END WHILE; \
            SET GLOBAL \(name) = @usual; \
            END
            """
        (self.login, self.setter, test) = (login, setter, "SELECT @@global.\(name) = \(value)")
        setting = OneShotThread("override") {
            defer { setter.close() }
            do throws(SQLError) { try setter.query(statement) } catch { return error.message }
            return "the statement ended early"
        }
        while try holder.query(test).scalar != "1" {
            guard setting.isFinished(within: .milliseconds(2)), let reason = try? setting.join() else { continue }
            throw SQLError(kind: .client, message: "cannot set \(name): \(reason)")
        }
        OneShotThread("override") { [ended] in
            defer { holder.close() }
            while ended.wait(timeout: .now() + Self.keepaliveInterval) == .timedOut { try holder.ping() }
        }
    }

    deinit { ended.signal() }

    /// Whether the variable still has the value.
    package func isInEffect() throws(SQLError) -> Bool {
        let session: SQLSession = try SQLSession(login)
        defer { session.close() }
        return try session.query(test).scalar == "1"
    }

    /// Restores the variable.
    package func end() {
        ended.signal()
        // If the server does not answer, it restores the variable without being waited for.
        if !setting.isFinished(within: .seconds(30)) { setter.interrupt() }
    }
}
