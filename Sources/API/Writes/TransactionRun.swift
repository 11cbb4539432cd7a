import MariaDBClient
import Statements

/// Executes the steps of a write as one transaction, on a SQL session's thread.
struct TransactionRun: Sendable {
    struct Step: Sendable {
        var statement: WriteStatement
        /// The primary key assigned to an insert.
        var id: RowID?
        var expectRows: UInt64?
        /// Whether the client wrote the SQL, which must then be validated again under the session's `sql_mode`.
        var isForeign = false
    }

    enum End: Sendable {
        case committed([OperationResult], gtid: String?)
        /// An earlier request with the same idempotency key did the write. The GTID `position` includes its
        /// transaction.
        case replayed([OperationResult], position: String)
        /// The write failed. It was rolled back, unless the problem reports an unknown outcome.
        case refused(Problem)
        /// The table of idempotency keys is missing, or `account` lacks access to it. Nothing was executed.
        case noStore(account: String)
    }

    var steps: [Step]
    var key: IdempotentRequest?
    let gate: CommitGate

    /// - Throws: Only errors from before COMMIT, so a thrown error means that nothing was written.
    func execute(_ session: SQLSession) throws(SQLError) -> End {
        if let key, let end = try Self.lookUp(key, session) { return end }
        try session.query("START TRANSACTION")
        do throws(SQLError) {
            if let key { try IdempotencyStore.claim(key, session) }
        } catch {
            guard error.errno == 1062, let key else {
                let problem = error.errno == 1205 ? IdempotencyStore.inUse : Problem(beforeCommit: error)
                return .refused(rollBack(problem, session))
            }
            // Another request committed this idempotency key after the first lookup.
            try session.query("ROLLBACK")
            return try Self.replay(key, session) ?? .refused(IdempotencyStore.inUse)
        }
        let results: [OperationResult]
        do { results = try runSteps(session) } catch { return .refused(rollBack(error, session)) }
        return try commit(results, session)
    }

    // MARK: Executing the statements

    private func runSteps(_ session: SQLSession) throws(Problem) -> [OperationResult] {
        let dialect = try dialect(of: session)
        var results: [OperationResult] = []
        for (index, step) in steps.enumerated() {
            do { results.append(try run(step, dialect, session)) } catch {
                throw steps.count > 1 || step.isForeign ? error.at(operation: index) : error
            }
        }
        if let key {
            do { try IdempotencyStore.keep(results, of: key, session) } catch { throw Problem(beforeCommit: error) }
        }
        return results
    }

    private func dialect(of session: SQLSession) throws(Problem) -> SQLDialect {
        guard steps.contains(where: \.isForeign) else { return [] }
        do throws(SQLError) {
            return SQLDialect(sqlMode: try session.query("SELECT @@sql_mode").scalar ?? "")
        } catch {
            throw Problem(beforeCommit: error)
        }
    }

    private func run(
        _ step: Step, _ dialect: SQLDialect, _ session: SQLSession
    ) throws(Problem) -> OperationResult {
        if step.isForeign, !dialect.isEmpty, let reason = DMLStatement.refusal(step.statement.sql, dialect: dialect) {
            throw .badRequest("Under the server's sql_mode: \(reason)")
        }
        let answer: SQLResult
        do throws(SQLError) {
            answer = try session.execute(step.statement.sql, step.statement.parameters)
        } catch {
            throw Problem(beforeCommit: error)
        }
        guard session.isInTransaction else {
            throw Problem(
                .internalError, status: 500,
                "The statement ended the transaction; what came before it may be committed. Look at the rows.")
        }
        if let wanted = step.expectRows, wanted != answer.affectedRows {
            throw Problem(
                .unexpectedRows, status: 409,
                "It affected \(answer.affectedRows) rows, and 'expect_rows' is \(wanted). Everything was rolled back.")
        }
        let made = answer.lastInsertID == 0 ? nil : RowID.number(answer.lastInsertID)
        return OperationResult(affectedRows: answer.affectedRows, id: step.id ?? made)
    }

    // MARK: Commit and rollback

    private func commit(_ results: [OperationResult], _ session: SQLSession) throws(SQLError) -> End {
        guard gate.enter() else {
            try session.query("ROLLBACK")
            return .refused(
                .unavailable("The client is gone. Everything was rolled back.", retryAfterSeconds: 1))
        }
        do throws(SQLError) {
            let answer = try session.query("COMMIT")
            var gtid = answer.trackedVariables["last_gtid"]
            let changed = key != nil || results.contains { $0.affectedRows > 0 }
            if !session.configuration.tracksLastGTID, changed { gtid = try session.query("SELECT @@last_gtid").scalar }
            if changed { try WriteOutcome.requireLogged(gtid, session) }
            return .committed(results, gtid: gtid?.isEmpty == true ? nil : gtid)
        } catch {
            // With these errors, MariaDB has rolled back. With any other, the outcome of COMMIT is unknown.
            if case .server = error.kind, [1205, 1213, 1290, 1792].contains(error.errno) {
                return .refused(Problem(beforeCommit: error))
            }
            return .refused(.unknownOutcome(error.description, isKeyed: key != nil))
        }
    }

    private func rollBack(_ problem: Problem, _ session: SQLSession) -> Problem {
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
    static func lookUp(_ key: IdempotentRequest, _ session: SQLSession) throws(SQLError) -> End? {
        do { return try replay(key, session) } catch {
            guard IdempotencyStore.isMissing(error) else { throw error }
            return .noStore(account: try session.query("SELECT CURRENT_USER()").scalar ?? "")
        }
    }

    /// The outcome for a request whose idempotency key is already stored; nil if it is not.
    static func replay(_ key: IdempotentRequest, _ session: SQLSession) throws(SQLError) -> End? {
        guard let known = try IdempotencyStore.find(key, session) else { return nil }
        guard known.fingerprint == key.fingerprint else { return .refused(IdempotencyStore.reused) }
        guard let results = known.results else { return .refused(IdempotencyStore.unfinished) }
        return .replayed(results, position: try session.query("SELECT @@gtid_binlog_pos").scalar ?? "")
    }
}

extension Problem {
    /// Maps a SQL error from before COMMIT to an HTTP problem. The outcome is known, since a lost connection rolls back
    /// too.
    init(beforeCommit error: SQLError) {
        guard error.isOutcomeUnknown else {
            self.init(error)
            return
        }
        self = .unavailable(
            "\(error.description). Nothing was executed: the transaction was not yet committed.", retryAfterSeconds: 1)
    }
}
