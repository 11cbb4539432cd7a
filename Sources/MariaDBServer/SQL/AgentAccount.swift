import Config
import Foundation
import MariaDBClient
import MariaDBWire
import Platform

/// The agent's own account in a managed server. Root's password and the application's names are the administrator's business.
///
/// Each start of the server makes it again, without a trace in the binary log, so nobody can lock the agent out for good.
package struct AgentAccount: Sendable {
    package static let name = "wolfscale_agent"
    package let password: String

    /// Reads the password from the server's folder, or makes one.
    package static func load(_ paths: ServerPaths) throws -> AgentAccount {
        let path = paths.run + "/agent-password"
        if let data = FileManager.default.contents(atPath: path), !data.isEmpty {
            return AgentAccount(password: String(decoding: data, as: UTF8.self))
        }
        let random = (0..<24).map { _ in String(UInt8.random(in: 0...255), radix: 16) }.joined()
        // Upper case, lower case, a digit and a sign, for servers that check passwords.
        let account = AgentAccount(password: "Ws1-" + random)
        try DurableFile.makeDirectory(paths.run)
        try DurableFile.write(account.password, to: path)
        return account
    }

    /// As `mysql.global_priv` has it.
    var storedPassword: String { NativePassword.stored(password) }

    /// Makes the account. The first statement keeps the others out of the binary log: they are each server's own.
    ///
    /// Plugins that check passwords refuse one that was used before (`password_reuse_check`), and the server refuses a hash in their
    /// presence unless `strict_password_validation` is off.
    package var statements: [String] {
        [
            "SET SESSION sql_log_bin = 0",
            "SET @strict = @@GLOBAL.strict_password_validation", "SET GLOBAL strict_password_validation = OFF",
            // One statement: an account without its privileges would be of no use to a session that begins just then.
            """
            GRANT ALL PRIVILEGES ON *.* TO '\(Self.name)'@'localhost' \
            IDENTIFIED VIA mysql_native_password USING '\(storedPassword)' WITH GRANT OPTION
            """,
            "SET GLOBAL strict_password_validation = @strict",
            // `default_password_lifetime` would lock the agents out, all on the same day.
            "ALTER USER '\(Self.name)'@'localhost' ACCOUNT UNLOCK PASSWORD EXPIRE NEVER",
        ]
    }

    /// Recreates the account if it was dropped or changed. An open session keeps its privileges, but a new one could not
    /// log in.
    func restore(_ session: SQLSession) throws(SQLError) {
        let found = try session.execute(
            """
            SELECT JSON_VALUE(Priv, '$.authentication_string'), JSON_VALUE(Priv, '$.access') > 0, \
            JSON_VALUE(Priv, '$.account_locked') = 0, JSON_VALUE(Priv, '$.password_lifetime') = 0 \
            FROM mysql.global_priv WHERE User = ? AND Host = 'localhost'
            """, [.string(Self.name)]
        ).rows.first
        // Accounts are replicated, so the import of a dump gives all members the password of one.
        if found == [storedPassword, "1", "1", "1"] { return }
        for statement in statements { try session.query(statement) }
        try session.query("SET SESSION sql_log_bin = 1")
    }

    /// Earlier releases gave the OS user that runs the agent a superuser of its own name. If the application is called the same, it
    /// would be taken for that one.
    static func removingSuperuser(named user: String) -> String? {
        guard user != "root", user.allSatisfy({ $0.isLetter || $0.isNumber || "_-.".contains($0) }) else { return nil }
        return """
            BEGIN NOT ATOMIC IF EXISTS (SELECT 1 FROM mysql.global_priv WHERE User = '\(user)' AND Host = 'localhost' AND \
            JSON_VALUE(Priv, '$.authentication_string') = 'invalid') THEN DROP USER '\(user)'@'localhost'; END IF; END
            """
    }
}
