import Foundation
import MariaDBClient

/// The replicated table of idempotency keys. A key is inserted in the same transaction as its write, so exactly the
/// nodes that have the write have the key.
public enum IdempotencyStore {
    static let table = "`wolfscale`.`idempotency`"

    /// The statements that create the table and grant `account` access. The leader runs them once, as administrator.
    /// - Throws: If `account` is not of the form `user@host`.
    public static func creation(account: String) throws(SQLError) -> [String] {
        guard let at = account.lastIndex(of: "@") else {
            throw SQLError(kind: .client, message: "'\(account)' is no account")
        }
        let user = try quoted(account[..<at])
        let host = try quoted(account[account.index(after: at)...])
        return [
            "CREATE DATABASE IF NOT EXISTS `wolfscale`",
            """
            CREATE TABLE IF NOT EXISTS \(table) (idempotency_key VARBINARY(255) NOT NULL PRIMARY KEY, \
            fingerprint BINARY(32) NOT NULL, answer MEDIUMTEXT CHARACTER SET utf8mb4, \
            created_at TIMESTAMP(3) NOT NULL DEFAULT CURRENT_TIMESTAMP(3), KEY (created_at)) ENGINE=InnoDB
            """,
            "GRANT SELECT, INSERT, UPDATE, DELETE ON \(table) TO \(user)@\(host)",
        ]
    }

    /// Quotes a string literal so that it means the same in every SQL mode.
    private static func quoted(_ text: some StringProtocol) throws(SQLError) -> String {
        guard !text.contains("\\") else {
            throw SQLError(kind: .client, message: "an account with a backslash in its name can't use idempotency keys")
        }
        return "'" + text.split(separator: "'", omittingEmptySubsequences: false).joined(separator: "''") + "'"
    }

    struct Known: Sendable {
        var fingerprint: [UInt8]
        /// The stored results; nil while the outcome is unknown, which happens only for DDL, as it is not
        /// transactional.
        var results: [OperationResult]?
    }

    static func isMissing(_ error: SQLError) -> Bool {
        error.kind == .server && [1044, 1049, 1142, 1146].contains(error.errno)
    }

    static func find(_ request: IdempotentRequest, _ session: SQLSession) throws(SQLError) -> Known? {
        let rows = try session.execute(
            "SELECT HEX(fingerprint), answer FROM \(table) WHERE idempotency_key = ?", [.bytes(Array(request.key.utf8))]
        ).rows
        guard let row = rows.first else { return nil }
        var known = Known(fingerprint: Hexadecimal.bytes(row[0] ?? "") ?? [])
        if let answer = row[1] {
            do {
                known.results = try JSONDecoder().decode([OperationResult].self, from: Data(answer.utf8))
            } catch {
                throw SQLError(
                    kind: .client, message: "the answer kept for this idempotency key can't be read: \(error)")
            }
        }
        return known
    }

    /// Inserts the idempotency key. Fails with error 1062 if it exists, and at once with 1205 if another transaction is
    /// inserting it.
    static func claim(_ request: IdempotentRequest, _ session: SQLSession) throws(SQLError) {
        try session.execute(
            """
            SET STATEMENT innodb_lock_wait_timeout = 0 FOR \
            INSERT INTO \(table) (idempotency_key, fingerprint) VALUES (?, ?)
            """, [.bytes(Array(request.key.utf8)), .bytes(request.fingerprint)])
    }

    static func keep(
        _ results: [OperationResult], of request: IdempotentRequest, _ session: SQLSession
    ) throws(SQLError) {
        let text: String
        do {
            text = String(decoding: try JSONEncoder().encode(results), as: UTF8.self)
        } catch {
            throw SQLError(kind: .client, message: "the answer can't be kept: \(error)")
        }
        try session.execute(
            "UPDATE \(table) SET answer = ? WHERE idempotency_key = ?",
            [.string(text), .bytes(Array(request.key.utf8))])
    }

    static func forget(_ request: IdempotentRequest, _ session: SQLSession) throws(SQLError) {
        try session.execute(
            "DELETE FROM \(table) WHERE idempotency_key = ? AND answer IS NULL", [.bytes(Array(request.key.utf8))])
    }

    /// Deletes up to `rowsMax` keys older than `hours`, in a separate transaction.
    /// - Returns: The number deleted. Fewer than `rowsMax` means that none are left.
    static func clean(olderThan hours: Int, rowsMax: Int, _ session: SQLSession) throws(SQLError) -> Int {
        // READ COMMITTED takes no gap locks, which would block the insertion of new keys.
        try session.query("SET TRANSACTION ISOLATION LEVEL READ COMMITTED")
        let answer = try session.execute(
            "DELETE FROM \(table) WHERE created_at < NOW(3) - INTERVAL ? HOUR LIMIT \(rowsMax)", [.int64(Int64(hours))])
        return Int(answer.affectedRows)
    }

    // MARK: Error responses

    static let inUse = Problem(
        .keyInUse, status: 409, "A request with this Idempotency-Key is still under way. Repeat it later.",
        retryAfterSeconds: 1)
    static let reused = Problem(
        .keyReused, status: 422,
        "This Idempotency-Key belongs to another request: other body, or other path. Nothing was executed.")
    static let unfinished = Problem(
        .unknownOutcome, status: 409,
        "A request with this Idempotency-Key changed the schema, or was about to, when its leader was lost: whether it was "
            + "executed is not known. Look at the schema, and send what is missing with a new key.")
}
