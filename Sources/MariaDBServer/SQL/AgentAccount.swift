import Config
import DataTransfer
import Foundation
import MariaDBClient
import MariaDBWire
import Platform

/// The agent's own account in a managed server. Root's password and the applications' accounts are left to the
/// administrator.
///
/// Each server start recreates it with binary logging off, so the agent cannot be locked out permanently.
package struct AgentAccount: Sendable {
    package static let name = "wolfscale_agent"
    package let password: String

    private static func passwordFile(_ paths: MariaDBPaths) -> String { paths.run + "/agent-password" }

    /// Reads the password from the server's folder; nil if it is missing or unreadable.
    package static func existing(_ paths: MariaDBPaths) -> AgentAccount? {
        guard let data = FileManager.default.contents(atPath: passwordFile(paths)), !data.isEmpty else { return nil }
        return AgentAccount(password: String(decoding: data, as: UTF8.self))
    }

    /// Reads the password, or makes one.
    package static func load(_ paths: MariaDBPaths) throws -> AgentAccount {
        if let account = existing(paths) { return account }
        let random = (0..<24).map { _ in String(UInt8.random(in: 0...255), radix: 16) }.joined()
        // The prefix adds upper case, lower case, a digit and a symbol, to satisfy password validation plugins.
        let account = AgentAccount(password: "Ws1-" + random)
        try DurableFile.makeDirectory(paths.run)
        try DurableFile.write(account.password, to: passwordFile(paths))
        return account
    }

    package func login(_ paths: MariaDBPaths, timeout: Duration = .seconds(2)) -> SQLConfiguration {
        SQLConfiguration(address: .unix(paths.socket), user: Self.name, password: password, connectTimeout: timeout)
    }

    /// The password hash, as stored in `mysql.global_priv`.
    var storedPassword: String { NativePassword.stored(password) }

    /// The statements that create the account. They are kept out of the binlog, because each server has its own
    /// password.
    ///
    /// `password_reuse_check` refuses a password that was used before, so a hash is given.
    package var statements: [SQL] {
        // Create the account and its privileges in one statement, so that no session logs in between the two.
        let grant: SQL = """
            GRANT ALL PRIVILEGES ON *.* TO \(literal: Self.name)@'localhost' \
            IDENTIFIED VIA mysql_native_password USING \(literal: storedPassword) WITH GRANT OPTION
            """
        // `default_password_lifetime` would lock the agents out, all on the same day.
        let unlock: SQL = "ALTER USER \(literal: Self.name)@'localhost' ACCOUNT UNLOCK PASSWORD EXPIRE NEVER"
        return ["SET SESSION sql_log_bin = 0"] + PasswordValidation.suspended(for: grant) + [unlock]
    }

    /// Recreates a dropped or changed account. Open sessions keep their privileges, but new ones could not log in.
    func restore(_ session: SQLSession) throws(SQLError) {
        let found = try session.execute(
            """
            SELECT JSON_VALUE(Priv, '$.authentication_string'), JSON_VALUE(Priv, '$.access') > 0, \
            JSON_VALUE(Priv, '$.account_locked') = 0, JSON_VALUE(Priv, '$.password_lifetime') = 0 \
            FROM mysql.global_priv WHERE User = ? AND Host = 'localhost'
            """, [.string(Self.name)]
        ).rows.first
        // The password is compared too: accounts are replicated, so importing a dump gives all members the same one.
        if found == [storedPassword, "1", "1", "1"] { return }
        for statement in statements { try session.query(statement) }
        try session.query("SET SESSION sql_log_bin = 1")
    }

    /// A statement that drops the superuser which earlier releases named after the agent's OS user. An application
    /// account of the same name would be mistaken for it.
    static func removingSuperuser(named user: String) -> SQL? {
        guard user != "root", user.allSatisfy({ $0.isLetter || $0.isNumber || "_-.".contains($0) }) else { return nil }
        return """
            BEGIN NOT ATOMIC IF EXISTS (SELECT 1 FROM mysql.global_priv WHERE User = \(value: user) AND Host = 'localhost' AND \
            JSON_VALUE(Priv, '$.authentication_string') = 'invalid') THEN DROP USER \(literal: user)@'localhost'; END IF; END
            """
    }
}
