import APIModel
import ClusterCore
import DataTransfer
import Foundation
import MariaDBClient
import Platform

/// The temporary account of a table restore. Its name is the only record of it, so that any later leader can clean up:
/// the name says when the account was made and whether it has a lease, and the unfinished tables are named after it.
package struct RestoreAccount: Sendable, Hashable {
    package let user: String
    let createdAt: Date
    let isLeased: Bool

    private static let prefix: String = SystemSchemasAndAccounts.restoreAccountPrefix

    init(createdAt: Date, isLeased: Bool) {
        let seconds: Int = Int(createdAt.timeIntervalSince1970)
        user = "\(Self.prefix)\(seconds)_\(isLeased ? "leased" : "")\(UInt32.random(in: 0 ... .max))"
        self.createdAt = createdAt
        self.isLeased = isLeased
    }

    /// Nil unless `user` has the form of a restore's account.
    package init?(user: String) {
        guard let name = user.wholeMatch(of: /wolfscale_restore_([0-9]{1,12})_(leased)?[0-9]{1,10}/),
            let seconds = Double(name.1)
        else { return nil }
        self.user = user
        createdAt = Date(timeIntervalSince1970: seconds)
        isLeased = name.2 != nil
    }

    package static func == (left: Self, right: Self) -> Bool { left.user == right.user }
    package func hash(into hasher: inout Hasher) { hasher.combine(user) }

    package var quoted: SQL { "\(literal: user)@'%'" }

    /// The name under which the restore fills its table number `index`.
    func unfinishedTable(_ index: Int, in schema: String) -> TableName {
        TableName(schema: schema, name: "\(user)_\(index)")
    }

    // MARK: Statements at the leader

    static func all(_ session: SQLSession) throws(SQLError) -> [RestoreAccount] {
        try session.query("SELECT User FROM mysql.global_priv WHERE INSTR(User, \(value: prefix)) = 1 AND Host = '%'")
            .rows.compactMap { $0[0].flatMap(RestoreAccount.init(user:)) }
    }

    /// The account gets the client's password last, so that it cannot log in anywhere before it has its privileges.
    func create(_ request: RestoreAccountRequest, _ session: SQLSession) throws(SQLError) {
        let unknownHash: String = "*" + (0..<20).map { _ in UInt8.random(in: 0...255) }.hex.uppercased()
        try Self.setHash("CREATE USER \(quoted) IDENTIFIED BY PASSWORD \(literal: unknownHash)", session)
        if let schemas = request.schemas {
            try grant(schemas, session)
        } else {
            try session.query("GRANT ALL PRIVILEGES ON *.* TO \(quoted)")
            try session.query("REVOKE SUPER, READ_ONLY ADMIN ON *.* FROM \(quoted)")
        }
        try Self.setHash("ALTER USER \(quoted) IDENTIFIED BY PASSWORD \(literal: request.passwordHash)", session)
    }

    private func grant(_ schemas: [String], _ session: SQLSession) throws(SQLError) {
        // CONNECTION ADMIN skips `init_connect`, whose statements may need any privilege.
        var global: [SQL] = ["SELECT", "CONNECTION ADMIN"]
        if !schemas.isEmpty {
            // Foreign keys and views may refer to any schema, and stored programs keep their definers.
            global += ["REFERENCES", "EXECUTE", "SHOW VIEW", "SET USER"]
            // The values of generated columns are written by BINLOG statements.
            global.append("BINLOG REPLAY")
        }
        try session.query("GRANT \(global.joined(separator: ", ")) ON *.* TO \(quoted)")
        for schema in schemas {
            try session.query("GRANT ALL PRIVILEGES ON \(identifier: Self.pattern(for: schema)).* TO \(quoted)")
        }
    }

    /// `GRANT` takes a pattern of at most 64 characters. If the exact one is too long, `_` stands for each wildcard.
    static func pattern(for schema: String) -> String {
        func replacingWildcards(_ replacement: (Unicode.Scalar) -> String) -> String {
            schema.unicodeScalars.map { "_%\\".unicodeScalars.contains($0) ? replacement($0) : String($0) }.joined()
        }
        let exact: String = replacingWildcards { "\\" + String($0) }
        return exact.unicodeScalars.count <= 64 ? exact : replacingWildcards { _ in "_" }
    }

    private static func setHash(_ statement: SQL, _ session: SQLSession) throws(SQLError) {
        for step in PasswordValidation.suspended(for: statement) { try session.query(step) }
    }

    /// Drops the unfinished tables, and then the account. If a table is in use, the account is locked instead, and
    /// stays as the record for the next attempt.
    func drop(_ session: SQLSession) throws(SQLError) {
        do throws(SQLError) { try dropUnfinishedTables(session) } catch {
            try session.query("ALTER USER IF EXISTS \(quoted) ACCOUNT LOCK")
            throw error
        }
        try session.query("DROP USER IF EXISTS \(quoted)")
    }

    private func dropUnfinishedTables(_ session: SQLSession) throws(SQLError) {
        let rows = try session.query(
            """
            SELECT TABLE_SCHEMA, TABLE_NAME FROM information_schema.TABLES \
            WHERE INSTR(TABLE_NAME, \(value: user + "_")) = 1
            """
        ).rows
        for row in rows {
            let table: TableName = TableName(schema: row[0] ?? "", name: row[1] ?? "")
            try session.query("DROP TABLE IF EXISTS \(table.quoted)")
        }
    }
}

/// Decides which restore accounts are abandoned. The leases are only in the leader's memory.
struct RestoreAccountLeases {
    private var leases: [RestoreAccount: (length: Duration, expiry: ClusterCore.Instant)] = [:]

    /// The lease of an account that this leader has found, whose client may still be running.
    static let inheritedLease: Duration = .seconds(60)
    /// Commands of earlier releases do not renew their accounts, and may need them for days.
    static let unleasedSecondsMax: Double = 7 * 86_400

    var nextExpiry: ClusterCore.Instant? { leases.values.map(\.expiry).min() }

    mutating func grant(_ account: RestoreAccount, for length: Duration, at now: ClusterCore.Instant) {
        leases[account] = (length, now + length)
    }

    /// - Returns: The length of the lease; nil if the account has none here, or if it has expired.
    mutating func renew(_ account: RestoreAccount, at now: ClusterCore.Instant) -> Duration? {
        guard let lease = leases[account], now < lease.expiry else { return nil }
        grant(account, for: lease.length, at: now)
        return lease.length
    }

    /// Takes note of the accounts that the database has, and returns those that must be dropped.
    mutating func abandoned(among accounts: [RestoreAccount], at now: ClusterCore.Instant, date: Date)
        -> [RestoreAccount]
    {
        // A current lease stays, because its account may have been created after the list was read.
        leases = leases.filter { accounts.contains($0.key) || now < $0.value.expiry }
        for account in accounts where account.isLeased && leases[account] == nil {
            grant(account, for: Self.inheritedLease, at: now)
        }
        return accounts.filter { account in
            leases[account].map { $0.expiry <= now }
                ?? (date.timeIntervalSince(account.createdAt) > Self.unleasedSecondsMax)
        }
    }
}
