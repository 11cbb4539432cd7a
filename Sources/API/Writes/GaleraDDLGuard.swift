import ClusterCore
import MariaDBClient
import Statements

/// Makes the privilege checks of a ``LateCheckedDDL`` before a Galera node replicates the statement, so that a statement
/// that is refused takes effect on no node.
enum GaleraDDLGuard {
    /// The errors with which the server denies access to a schema, a table, a column or a routine.
    private static let denials: Set<UInt32> = [1044, 1142, 1143, 1227, 1370]

    /// Throws the error that the server would report too late. Does nothing outside a Galera cluster. Blocks.
    static func check(_ ddl: DDLStatement, _ session: SQLSession) throws(SQLError) {
        let server: [String: String] =
            try session.query(
                """
                SELECT @@wsrep_on AS galera, @@version AS version, @@sql_mode AS mode, CURRENT_USER() AS account, \
                @@log_bin AND NOT @@log_bin_trust_function_creators AS distrusts
                """
            ).dictionaries.first ?? [:]
        guard server["galera"] == "1", let account = server["account"] else { return }
        let numbers: [Int] = (server["version"] ?? "").split { !$0.isNumber }.prefix(3).compactMap { Int($0) }
        let parts: LateCheckedDDL = LateCheckedDDL(
            ddl.sql.text, dialect: SQLDialect(sqlMode: server["mode"] ?? ""),
            serverVersion: numbers.reduce(0) { $0 * 100 + $1 })

        var definers: [String] = parts.definers.map { "\($0.user)@\($0.host)" }
        if let view = parts.alteredView { definers += try definer(ofView: view, session) }
        if let other = definers.first(where: { $0.exact != account.exact }) {
            throw SQLError(
                kind: .server, errno: 1227, sqlState: "42000",
                message:
                    "The definer must be \(account), not \(other). Write DEFINER = CURRENT_USER. Nothing was executed.")
        }
        if parts.createsFunction, server["distrusts"] == "1" {
            throw SQLError(
                kind: .server, errno: 1419,
                message:
                    "Creating a function needs log_bin_trust_function_creators = ON on all nodes. Nothing was executed."
            )
        }
        // The account has all privileges on a schema, or not even this one.
        for schema in parts.schemas { try probe("SHOW EVENTS FROM \(identifier: schema) LIKE ''", session) }
        for sequence in parts.sequences {
            try prepare("SELECT NEXTVAL(\(sequence.map(SQL.init(identifier:)).joined(separator: ".")))", session)
        }
        if parts.definesView { try prepare(ddl.asCreation, session) }
    }

    private static func definer(ofView name: [String], _ session: SQLSession) throws(SQLError) -> [String] {
        try session.execute(
            "SELECT DEFINER FROM information_schema.VIEWS WHERE TABLE_SCHEMA = COALESCE(?, DATABASE()) AND TABLE_NAME = ?",
            [name.dropLast().first.map(SQLValue.string) ?? .null, .string(name.last ?? "")]
        ).rows.compactMap { $0[0] }
    }

    /// Preparing a statement checks the privileges for the functions and sequences in it, and executes nothing.
    private static func prepare(_ statement: SQL, _ session: SQLSession) throws(SQLError) {
        try probe("PREPARE wolfscale_guard FROM \(literal: statement.text)", session)
        try probe("DEALLOCATE PREPARE wolfscale_guard", session)
    }

    /// Other errors of the server are left to the statement itself, which then fails alike on all nodes.
    private static func probe(_ statement: SQL, _ session: SQLSession) throws(SQLError) {
        do throws(SQLError) { try session.query(statement) } catch {
            if error.kind != .server || denials.contains(error.errno) { throw error }
        }
    }
}

extension DDLStatement {
    /// The statement with CREATE OR REPLACE in place of ALTER, because ALTER VIEW cannot be prepared.
    fileprivate var asCreation: SQL {
        let bytes: [UInt8] = Array(sql.text.utf8)
        var scanner: SQLScanner = SQLScanner(bytes, dialect: [])
        guard let verb = scanner.next(), scanner.text(of: verb).uppercased() == "ALTER" else { return sql }
        return SQL(unchecked: "CREATE OR REPLACE " + String(decoding: bytes[scanner.position...], as: UTF8.self))
    }
}
