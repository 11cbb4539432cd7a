import APIModel
import Config
import Foundation
import MariaDBClient
import MariaDBWire

/// Compares the configured password of `database.user` with the account in a managed server.
///
/// The agent sets that password only when it creates the account, so a regenerated secret breaks all logins. The check
/// compares hashes, because failed logins would count for `max_password_errors`.
package enum ApplicationPasswordCheck {
    /// The fields of `mysql.global_priv.Priv` that decide which password an account accepts.
    private struct Authentication: Decodable {
        var plugin: String?
        var hash: String?
        var alternatives: [Authentication]?

        enum CodingKeys: String, CodingKey {
            case plugin
            case hash = "authentication_string"
            case alternatives = "auth_or"
        }

        /// Whether the password is certain to be refused. The hashes of other plugins cannot be compared.
        func refuses(_ stored: String) -> Bool {
            // An alternative without a plugin stands for the account's own plugin and hash.
            (alternatives ?? [self]).map { $0.plugin == nil ? self : $0 }.allSatisfy {
                ["", NativePassword.plugin].contains($0.plugin ?? "") && $0.hash?.uppercased() != stored
            }
        }
    }

    /// Blocks. Returns nil if the password works, or if the account does not exist yet.
    ///
    /// - Parameter session: A session that may read `mysql.global_priv`.
    package static func problem(_ configuration: Configuration, _ session: SQLSession) throws -> Problem? {
        guard let password = try configuration.databasePassword() else { return nil }
        let user: String = configuration.database.user
        let rows = try session.execute("SELECT Host, Priv FROM mysql.global_priv WHERE User = ?", [.string(user)]).rows
        return problem(
            user: user, password: password, file: configuration.database.passwordFile,
            accounts: rows.map { (host: $0[0] ?? "", privileges: $0[1] ?? "") })
    }

    static func problem(
        user: String, password: String, file: String?, accounts: [(host: String, privileges: String)]
    ) -> Problem? {
        let stored: String = password.isEmpty ? "" : NativePassword.stored(password)
        let isRefused: Bool = accounts.allSatisfy {
            (try? JSONDecoder().decode(Authentication.self, from: Data($0.privileges.utf8)))?.refuses(stored) == true
        }
        guard isRefused, let account = accounts.first(where: { $0.host == "%" }) ?? accounts.first else { return nil }
        let source: String = file.map { "database.password_file (\($0))" } ?? "database.password"
        return Problem(
            .passwordMismatch,
            reason: """
                the password in \(source) is not that of the account \(user) in the database, as after a secret was \
                regenerated. Logins with it fail, and so do the HTTP API's statements
                """,
            advice: """
                put the earlier password back, and restart the agents one at a time. To keep the new password \
                instead, run `wolfscale sql` on the leader, and in it: ALTER USER \
                \(SQL(identifier: user))@\(SQL(identifier: account.host)) IDENTIFIED BY 'the new password'. That locks \
                out applications that still use the earlier one
                """)
    }
}
