import MariaDBClient
import Statements
import Synchronization

/// Executes the steps of a write as one transaction, on a SQL session's thread.
struct APITransactionExecutor: Sendable {
    struct PlannedStatement: Sendable {
        var statement: ParameterizedStatement
        /// The primary key assigned to an insert.
        var id: PrimaryKeyValue?
        var expectRows: UInt64?
        /// Whether the client wrote the SQL, which must then be validated again under the session's `sql_mode`.
        var isClientSQL = false
    }

    enum Outcome: Sendable {
        case committed([APITransactionStepResult], gtid: String?)
        /// An earlier request with the same idempotency key did the write. The GTID `position` includes it.
        case replayed([APITransactionStepResult], position: String)
        /// The write failed. It was rolled back, unless the problem reports an unknown outcome.
        case refused(HTTPProblem)
        /// The table of idempotency keys is missing, or `account` lacks access to it. Nothing was executed.
        case missingKeyTable(account: String)
    }

    var steps: [PlannedStatement]
    var key: IdempotentRequest?
    let latch: CommitOrTimeoutLatch

    /// - Throws: Only errors from before COMMIT, so a thrown error means that nothing was written.
    func execute(_ session: SQLSession) throws(SQLError) -> Outcome {
        if let key, let end = try Self.lookUp(key, session) { return end }
        try session.query("START TRANSACTION")
        do throws(SQLError) {
            if let key { try IdempotencyStore.claim(key, session) }
        } catch {
            guard error.errno == 1062, let key else {
                let problem = error.errno == 1205 ? IdempotencyStore.inUse : HTTPProblem(beforeCommit: error)
                return .refused(rollBack(problem, session))
            }
            // Another request committed this idempotency key after the first lookup.
            try session.query("ROLLBACK")
            return try Self.replay(key, session) ?? .refused(IdempotencyStore.inUse)
        }
        let results: [APITransactionStepResult]
        do { results = try runSteps(session) } catch { return .refused(rollBack(error, session)) }
        return try commit(results, session)
    }

    // MARK: Executing the statements

    private func runSteps(_ session: SQLSession) throws(HTTPProblem) -> [APITransactionStepResult] {
        let dialect = try dialect(of: session)
        var results: [APITransactionStepResult] = []
        for (index, step) in steps.enumerated() {
            do { results.append(try run(step, dialect, session)) } catch {
                throw steps.count > 1 || step.isClientSQL ? error.at(operation: index) : error
            }
        }
        if let key {
            do { try IdempotencyStore.save(results, of: key, session) } catch { throw HTTPProblem(beforeCommit: error) }
        }
        return results
    }

    private func dialect(of session: SQLSession) throws(HTTPProblem) -> SQLDialect {
        guard steps.contains(where: \.isClientSQL) else { return [] }
        do throws(SQLError) {
            return SQLDialect(sqlMode: try session.query("SELECT @@sql_mode").scalar ?? "")
        } catch {
            throw HTTPProblem(beforeCommit: error)
        }
    }

    private func run(
        _ step: PlannedStatement, _ dialect: SQLDialect, _ session: SQLSession
    ) throws(HTTPProblem) -> APITransactionStepResult {
        if step.isClientSQL, !dialect.isEmpty,
            let reason = DMLStatement.refusal(step.statement.sql.text, dialect: dialect)
        {
            throw .badRequest("Under the server's sql_mode: \(reason)")
        }
        let answer: SQLResult
        do throws(SQLError) {
            answer = try session.execute(step.statement.sql, step.statement.parameters)
        } catch {
            throw HTTPProblem(beforeCommit: error)
        }
        guard session.isInTransaction else {
            throw HTTPProblem(
                .internalError, status: 500,
                "The statement ended the transaction; what came before it may be committed. Look at the rows.")
        }
        if let wanted = step.expectRows, wanted != answer.affectedRows {
            throw HTTPProblem(
                .unexpectedRows, status: 409,
                """
                It affected \(answer.affectedRows) rows, and 'expect_rows' is \(wanted). Everything was rolled back. \
                Read the rows again before you repeat the request.
                """)
        }
        let made = answer.lastInsertID == 0 ? nil : PrimaryKeyValue.number(answer.lastInsertID)
        return APITransactionStepResult(affectedRows: answer.affectedRows, id: step.id ?? made)
    }

    // MARK: Commit and rollback

    private func commit(_ results: [APITransactionStepResult], _ session: SQLSession) throws(SQLError) -> Outcome {
        guard latch.beginCommit() else {
            try session.query("ROLLBACK")
            return .refused(
                .unavailable("The client is gone. Everything was rolled back.", retryAfterSeconds: 1))
        }
        do throws(SQLError) {
            let answer = try session.query("COMMIT")
            var gtid = answer.trackedVariables["last_gtid"]
            let changed = key != nil || results.contains { $0.affectedRows > 0 }
            if !session.configuration.tracksLastGTID, changed { gtid = try session.query("SELECT @@last_gtid").scalar }
            if changed { try AutocommitResult.requireLogged(gtid, session) }
            return .committed(results, gtid: gtid?.isEmpty == true ? nil : gtid)
        } catch {
            // With these errors, MariaDB has rolled back. With any other, the outcome of COMMIT is unknown.
            if case .server = error.kind, [1205, 1213, 1290, 1792].contains(error.errno) || error.mixesEngines {
                return .refused(HTTPProblem(beforeCommit: error))
            }
            return .refused(.unknownOutcome(error.description, isKeyed: key != nil))
        }
    }

    private func rollBack(_ problem: HTTPProblem, _ session: SQLSession) -> HTTPProblem {
        guard !session.isLost, session.isInTransaction else { return problem }
        do throws(SQLError) {
            guard try session.query("ROLLBACK").warnings > 0 else { return problem }
            var problem = problem
            problem.detail += " Changes of tables that are not InnoDB's could not be rolled back."
            return problem
        } catch {
            // If ROLLBACK fails, the pool closes the session, which rolls the transaction back.
            return problem
        }
    }

    // MARK: Repeated requests

    /// Checks an idempotency key before a write. Returns nil if the key is new and the table of keys is usable.
    static func lookUp(_ key: IdempotentRequest, _ session: SQLSession) throws(SQLError) -> Outcome? {
        do { return try replay(key, session) } catch {
            guard IdempotencyStore.isMissing(error) else { throw error }
            return .missingKeyTable(account: try session.query("SELECT CURRENT_USER()").scalar ?? "")
        }
    }

    /// The outcome for a request whose idempotency key is already stored; nil if it is not.
    static func replay(_ key: IdempotentRequest, _ session: SQLSession) throws(SQLError) -> Outcome? {
        guard let stored = try IdempotencyStore.find(key, session) else { return nil }
        guard stored.fingerprint == key.fingerprint else { return .refused(IdempotencyStore.reused) }
        guard let results = stored.results else { return .refused(IdempotencyStore.unfinished) }
        return .replayed(results, position: try session.query("SELECT @@gtid_binlog_pos").scalar ?? "")
    }
}

extension HTTPProblem {
    /// Maps an error from before COMMIT. The outcome is known, since a lost connection rolls back too.
    init(beforeCommit error: SQLError) {
        guard error.isOutcomeUnknown else {
            self.init(error)
            return
        }
        self = .unavailable(
            """
            \(error.description). Nothing was executed: the transaction was not yet committed. Try again; if it times \
            out again, look for locks, or raise api.write_timeout_ms.
            """, retryAfterSeconds: 1)
    }
}

/// Decides the race between a SQL thread that is about to commit and a caller that times out. The first one wins, so
/// the caller knows for certain whether COMMIT can have been sent.
final class CommitOrTimeoutLatch: Sendable {
    private enum State { case open, committing, abandoned }
    private let state = Mutex(State.open)

    /// Called by the SQL thread before it sends COMMIT. If this returns false, it must roll back.
    func beginCommit() -> Bool { move(to: .committing) }

    /// Called when the caller stops waiting. Returns true if the transaction will never be committed.
    func abandon() -> Bool { move(to: .abandoned) }

    private func move(to next: State) -> Bool {
        state.withLock { state in
            guard state == .open else { return state == next }
            state = next
            return true
        }
    }
}
