import APIModel
import ClusterCore
import Foundation
import MariaDBClient
import Platform
import Reconciler

/// Which tables to restore from a backup, and under which names.
package struct TableRestoreRequest: Sendable, Equatable {
    package enum Selection: Sendable, Equatable {
        case tables([TableName])
        case schema(String)
    }

    package let selection: Selection
    /// The schema to restore into; nil keeps each table's original schema.
    private(set) var newSchema: String?
    private var newTable: String?

    private static let nameLengthMax = 64

    /// - Parameter name: `orders_1405` or `shop.orders_1405` for a single table, else a schema.
    package init(_ selection: Selection, as name: String?) throws(CLIError) {
        self.selection = selection
        guard let name else { return }
        let parts = TableName.parts(name) ?? []
        switch (selection, parts.count) {
        case (.tables(let tables), 1) where tables.count == 1: newTable = parts[0]
        case (.tables(let tables), 2) where tables.count == 1: (newSchema, newTable) = (parts[0], parts[1])
        case (_, 1): newSchema = parts[0]
        default:
            throw CLIError(
                "--as takes a new name: of a table for a single one, as shop.orders_old, and of a schema for several, as shop_old"
            )
        }
        if let long = parts.first(where: { $0.unicodeScalars.count > Self.nameLengthMax }) {
            throw CLIError(
                """
                MariaDB takes names of at most \(Self.nameLengthMax) characters, not \(long); choose a shorter one \
                with --as
                """)
        }
    }

    func newName(of table: TableName) -> TableName {
        TableName(schema: newSchema ?? table.schema, name: newTable ?? table.name)
    }

    /// Whether the tables get new names beside the live ones. They then have no triggers, and no foreign keys to live
    /// tables, which would prevent deleting rows there.
    var areCopies: Bool { newSchema != nil || newTable != nil }

    /// The temporary name of a table while it is being filled.
    static func unfinishedName(of table: TableName) -> TableName {
        let ending = "_incomplete"
        return TableName(
            schema: table.schema, name: String(table.name.unicodeScalars.prefix(nameLengthMax - ending.count)) + ending)
    }
}

extension BackupCapableDatabase {
    private nonisolated static var restoreUser: String { "wolfscale_restore_" }
    private nonisolated static var restoreSecondsMax: Int { 7 * 86_400 }

    /// Makes an account that restores tables through any member's proxy. Unlike the agent's own, it cannot write to a server that no
    /// longer leads.
    package func makeRestoreAccount(_ request: RestoreAccountRequest, at date: Date)
        async throws(AdministrationError) -> TemporaryRestoreAccount
    {
        guard request.isValid else {
            throw .invalid(reason: "The field 'password_hash' must be what MariaDB's function PASSWORD gives.")
        }
        guard isPrimary, let runner else {
            throw .unavailable(
                reason:
                    """
                    the leader's database takes no writes now; try again when `wolfscale status` shows a writable \
                    leader
                    """,
                retryAfterSeconds: 2)
        }
        try await requireRestorePrivileges()
        let now = Int(date.timeIntervalSince1970)
        let user = Self.restoreUser + "\(now)_\(UInt16.random(in: 0 ... .max))"
        do throws(SQLError) {
            try await runner.run(deadline: .seconds(60)) { session throws(SQLError) in
                try Self.dropOldAccounts(session, before: now - Self.restoreSecondsMax)
                let name: SQL = "\(literal: user)@'%'"
                // Password validation plugins refuse a hashed password in strict mode.
                try session.query("SET @strict = @@GLOBAL.strict_password_validation")
                try session.query("SET GLOBAL strict_password_validation = OFF")
                let made = Result { () throws(SQLError) in
                    try session.query("CREATE USER \(name) IDENTIFIED BY PASSWORD \(literal: request.passwordHash)")
                }
                try session.query("SET GLOBAL strict_password_validation = @strict")
                _ = try made.get()
                try session.query("GRANT ALL PRIVILEGES ON *.* TO \(name)")
                try session.query("REVOKE SUPER, READ_ONLY ADMIN ON *.* FROM \(name)")
            }
        } catch {
            throw .refused(
                reason: "the account for the restore cannot be made: \(error)".addingRemedy(
                    "Check the leader with `wolfscale status`, and run the restore again"))
        }
        return TemporaryRestoreAccount(user: user)
    }

    /// Drops the accounts that killed restore commands have left behind.
    private nonisolated static func dropOldAccounts(_ session: SQLSession, before time: Int) throws(SQLError) {
        let users = try session.query("SELECT User FROM mysql.global_priv WHERE INSTR(User, \(value: restoreUser)) = 1")
            .rows
        for user in users.compactMap({ $0.first ?? nil }) {
            let parts = user.dropFirst(restoreUser.count).split(separator: "_")
            guard let made = parts.first.flatMap({ Int($0) }), made < time else { continue }
            try session.query("DROP USER IF EXISTS \(literal: user)@'%'")
        }
    }
}
