import APIModel
import Foundation
import MariaDBClient
import Reconciler

extension JobDatabase {
    private nonisolated static var restoreUser: String { "wolfscale_restore_" }
    private nonisolated static var restoreSecondsMax: Int { 7 * 86_400 }

    /// Makes an account that restores tables through any member's proxy. Unlike the agent's own, it cannot write to a server that no
    /// longer leads.
    package func makeRestoreAccount(_ request: RestoreAccountRequest, at date: Date)
        async throws(AdministrationError) -> RestoreAccount
    {
        guard request.isValid else {
            throw .invalid(reason: "The field 'password_hash' must be what MariaDB's function PASSWORD gives.")
        }
        guard isPrimary, let runner else {
            throw .unavailable(reason: "the leader's database takes no writes now", retryAfterSeconds: 2)
        }
        let now = Int(date.timeIntervalSince1970)
        let user = Self.restoreUser + "\(now)_\(UInt16.random(in: 0 ... .max))"
        do throws(SQLError) {
            try await runner.run(deadline: .seconds(60)) { session throws(SQLError) in
                try Self.dropOldAccounts(session, before: now - Self.restoreSecondsMax)
                let name = "'\(user)'@'%'"
                // Password validation plugins refuse a hashed password in strict mode.
                try session.query("SET @strict = @@GLOBAL.strict_password_validation")
                try session.query("SET GLOBAL strict_password_validation = OFF")
                let made = Result { () throws(SQLError) in
                    try session.query("CREATE USER \(name) IDENTIFIED BY PASSWORD '\(request.passwordHash)'")
                }
                try session.query("SET GLOBAL strict_password_validation = @strict")
                _ = try made.get()
                try session.query("GRANT ALL PRIVILEGES ON *.* TO \(name)")
                try session.query("REVOKE SUPER, READ_ONLY ADMIN ON *.* FROM \(name)")
            }
        } catch { throw .refused(reason: "the account for the restore cannot be made: \(error)") }
        return RestoreAccount(user: user)
    }

    /// Drops the accounts that killed restore commands have left behind.
    private nonisolated static func dropOldAccounts(_ session: SQLSession, before time: Int) throws(SQLError) {
        let users = try session.query("SELECT User FROM mysql.global_priv WHERE User LIKE 'wolfscale\\_restore\\_%'")
            .rows
        for user in users.compactMap({ $0.first ?? nil }) {
            let parts = user.dropFirst(restoreUser.count).split(separator: "_")
            guard let made = parts.first.flatMap({ Int($0) }), made < time else { continue }
            try session.query("DROP USER IF EXISTS '\(try session.escape(user))'@'%'")
        }
    }
}
