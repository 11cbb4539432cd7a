import ClusterCore
import MariaDBClient
import Reconciler

/// Compares the privileges of the HTTP API's account with those that `database.database` implies.
struct APIAccountGrants: Sendable, Equatable {
    /// The privileges that the account must not have, as `SHOW GRANTS` prints them.
    private(set) var excess: [String] = []
    /// Whether the account lacks a grant. That can widen its reach, because the most specific grant for a schema counts.
    private(set) var isIncomplete: Bool = false
    /// Whether the server lists single privileges in place of ALL, as after an upgrade that has added one.
    private var isOutdated: Bool = false
    private let wanted: [SQL]

    private static let name: SQL = "\(identifier: GaleraAPIAccount.user)@`%`"
    private static let all: String = "GRANT ALL PRIVILEGES ON "
    /// Granted when a client first sends an idempotency key.
    private static let keyTable: String = "GRANT SELECT, INSERT, UPDATE, DELETE ON `wolfscale`.`idempotency`"

    /// - Parameter lines: The output of `SHOW GRANTS`.
    init(lines: [String], database: String?) {
        wanted = ApplicationGrants.statements(to: Self.name, on: database)
        let grantee: String = " TO \(Self.name.text)"
        var missing: [String] = wanted.compactMap { $0.text.cut(atLast: grantee)?.before }
        for line in lines where line.hasPrefix("GRANT ") {
            guard let (grant, options) = line.cut(atLast: grantee) else { continue }
            let scope: String? = grant.cut(at: " ON ")?.after
            if options.contains(" WITH GRANT OPTION") {
                excess.append(grant + " WITH GRANT OPTION")
            } else if let index = missing.firstIndex(where: {
                $0.exact == grant.exact || $0.after(prefix: Self.all)?.exact == scope?.exact && scope != nil
            }) {
                if missing.remove(at: index).exact != grant.exact { isOutdated = true }
            } else if grant != "GRANT USAGE ON *.*", grant != Self.keyTable, !grant.hasPrefix("GRANT PROXY ") {
                excess.append(grant)
            }
        }
        isIncomplete = !missing.isEmpty
    }

    /// Reads the account's privileges. Blocks.
    init(database: String?, _ session: SQLSession) throws(SQLError) {
        let foldsNames: Bool = try session.query("SELECT @@lower_case_table_names").scalar != "0"
        let lines: [String] = try session.query("SHOW GRANTS FOR \(Self.name)").rows.compactMap { $0[0] }
        self.init(lines: lines, database: foldsNames ? database?.lowercased() : database)
    }

    /// Whether the account reaches exactly the schemas that it should.
    var isUsable: Bool { excess.isEmpty && !isIncomplete }

    /// The statements that correct the account. None can fail at a node or a site where it has other privileges.
    var corrections: [SQL] {
        if !excess.isEmpty { return ["REVOKE ALL PRIVILEGES, GRANT OPTION FROM \(Self.name)"] + wanted }
        return isIncomplete || isOutdated ? wanted : []
    }

    /// What is wrong with the account, as the end of a sentence.
    var deviation: String {
        excess.isEmpty
            ? "lacks privileges that database.database implies"
            : "has privileges that database.database does not imply (\(excess.prefix(3).joined(separator: "; ")))"
    }
}
