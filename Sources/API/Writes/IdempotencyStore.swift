import ClusterCore
import Cryptography
import Foundation
import HTTPTypes
import Logging
import MariaDBClient
import Platform

/// A request's `Idempotency-Key`, with a fingerprint that detects reuse of the key for a different request.
struct IdempotentRequest: Sendable, Hashable {
    static let keyBytesMax = 255

    let key: String
    /// SHA-256 of the path and the body, whatever the order and spacing of its JSON.
    let fingerprint: [UInt8]

    /// Returns nil if the request has no `Idempotency-Key` header.
    /// - Parameter path: The request's path, without the query string.
    init?(_ headers: HTTPFields, path: String, body: JSONValue) throws(HTTPProblem) {
        guard let text = headers[.idempotencyKey] else { return nil }
        key = try IdempotentRequest.key(text)
        fingerprint = CryptoHash.sha256(Array("POST \(path)\n".utf8), Array(body.canonicalText.utf8))
    }

    /// Validates an `Idempotency-Key` value, which may be bare or quoted as an HTTP structured field.
    static func key(_ text: String) throws(HTTPProblem) -> String {
        var key = text[...]
        if key.count >= 2, key.first == "\"", key.last == "\"" { key = key.dropFirst().dropLast() }
        guard (1...keyBytesMax).contains(key.utf8.count), key.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7F }) else {
            throw .badRequest(
                "The header Idempotency-Key must have 1 to \(keyBytesMax) printable ASCII characters without spaces, as a UUID "
                    + "has, and be there once.")
        }
        return String(key)
    }
}

extension HTTPField.Name {
    static let idempotencyKey = HTTPField.Name("Idempotency-Key")!
    /// Marks a response that replays the result of an earlier request with the same idempotency key.
    static let idempotentReplayed = HTTPField.Name("Idempotent-Replayed")!
}

/// The replicated table of idempotency keys. A key is inserted in the same transaction as its write, so exactly the
/// nodes that have the write have the key.
public enum IdempotencyStore {
    static let table: SQL = "`wolfscale`.`idempotency`"

    /// The statements that create the table and grant `account` access. The leader runs them once, as administrator.
    /// - Throws: If `account` is not of the form `user@host`.
    public static func creation(account: String) throws(SQLError) -> [SQL] {
        guard let (user, host) = account.cut(atLast: "@") else {
            throw SQLError(kind: .client, message: "'\(account)' is not of the form user@host")
        }
        return [
            "CREATE DATABASE IF NOT EXISTS `wolfscale`",
            """
            CREATE TABLE IF NOT EXISTS \(table) (idempotency_key VARBINARY(255) NOT NULL PRIMARY KEY, \
            fingerprint BINARY(32) NOT NULL, answer MEDIUMTEXT CHARACTER SET utf8mb4, \
            created_at TIMESTAMP(3) NOT NULL DEFAULT CURRENT_TIMESTAMP(3), KEY (created_at)) ENGINE=InnoDB
            """,
            "GRANT SELECT, INSERT, UPDATE, DELETE ON \(table) TO \(literal: user)@\(literal: host)",
        ]
    }

    struct StoredResponse: Sendable {
        var fingerprint: [UInt8]
        /// Nil while the outcome is unknown, which happens only for DDL, as it is not transactional.
        var results: [APITransactionStepResult]?
    }

    static func isMissing(_ error: SQLError) -> Bool {
        error.kind == .server && [1044, 1049, 1142, 1146].contains(error.errno)
    }

    static func find(_ request: IdempotentRequest, _ session: SQLSession) throws(SQLError) -> StoredResponse? {
        let rows = try session.execute(
            "SELECT HEX(fingerprint), answer FROM \(table) WHERE idempotency_key = ?", [.bytes(Array(request.key.utf8))]
        ).rows
        guard let row = rows.first else { return nil }
        var stored = StoredResponse(fingerprint: Hexadecimal.bytes(row[0] ?? "") ?? [])
        if let answer = row[1] {
            do {
                stored.results = try JSONDecoder().decode([APITransactionStepResult].self, from: Data(answer.utf8))
            } catch {
                throw SQLError(
                    kind: .client,
                    message: """
                        the answer kept for this idempotency key can't be read: \(error). Check whether the write was \
                        executed before you repeat it with a new key
                        """)
            }
        }
        return stored
    }

    /// Inserts the key. Fails with error 1062 if it exists, or at once with 1205 during a concurrent insert.
    static func claim(_ request: IdempotentRequest, _ session: SQLSession) throws(SQLError) {
        try session.execute(
            """
            SET STATEMENT innodb_lock_wait_timeout = 0 FOR \
            INSERT INTO \(table) (idempotency_key, fingerprint) VALUES (?, ?)
            """, [.bytes(Array(request.key.utf8)), .bytes(request.fingerprint)])
    }

    static func save(
        _ results: [APITransactionStepResult], of request: IdempotentRequest, _ session: SQLSession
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

    static func release(_ request: IdempotentRequest, _ session: SQLSession) throws(SQLError) {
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

    static let inUse = HTTPProblem(
        .keyInUse, status: 409, "A request with this Idempotency-Key is still in progress. Repeat it later.",
        retryAfterSeconds: 1)
    static let reused = HTTPProblem(
        .keyReused, status: 422,
        """
        This Idempotency-Key belongs to another request: the body or path differs. Nothing was executed. Use a new key \
        for each new request.
        """)
    static let unfinished = HTTPProblem(
        .unknownOutcome, status: 409,
        "A request with this Idempotency-Key changed the schema, or was about to, when its leader was lost: whether it was "
            + "executed is not known. Look at the schema, and send what is missing with a new key.")
}

/// Deletes expired idempotency keys in small transactions while this node is the leader.
struct IdempotencyCleaner: Sendable {
    static let interval = Duration.seconds(60)
    static let rowsMax = 1_000
    /// The pause between two delete batches, so that other writes are not starved.
    static let pause = Duration.milliseconds(50)

    let cluster: any APIClusterStateProvider
    let hours: Int
    let logger: Logger

    /// Deletes expired keys periodically for as long as `body` runs.
    func run(_ body: @escaping @Sendable () async throws -> Void) async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask {
                while true {
                    try await Task.sleep(for: Self.interval)
                    await clean()
                }
            }
            defer { group.cancelAll() }
            try await body()
        }
    }

    /// Deletes expired keys in batches, until none are left or a statement fails.
    func clean() async {
        do {
            while case .local(let pool) = await cluster.beginWrite(isHousekeeping: true) {
                let count = try await cluster.endingWrite {
                    try await pool.run { session throws(SQLError) in
                        try IdempotencyStore.clean(olderThan: hours, rowsMax: IdempotencyCleaner.rowsMax, session)
                    }
                }
                guard count >= IdempotencyCleaner.rowsMax else { return }
                try await Task.sleep(for: IdempotencyCleaner.pause)
            }
        } catch let error as SQLError {
            // The table does not exist until a client first uses an idempotency key.
            if IdempotencyStore.isMissing(error) { return }
            logger.warning(
                """
                old idempotency keys could not be deleted, so their table keeps growing. The agent tries again later; \
                if this repeats, check the grants of the API's database account
                """, metadata: ["error": "\(error)"])
        } catch {
            // The task was cancelled during the pause between two batches.
        }
    }
}
