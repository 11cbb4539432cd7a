import ClusterCore
import MariaDBClient
import Probes

/// Executes HTTP write requests on the leader's database.
struct APIWriteExecutor: Sendable {
    let cluster: any APIClusterStateProvider
    let metadata: PrimaryKeyMetadataCache
    /// How long a client waits for its write. A write that is unconfirmed by then continues without the client.
    let timeout: Duration
    let keysInFlight = InFlightIdempotencyKeys()

    /// - Parameter key: The request's idempotency key, which is stored in the same transaction as the write.
    func execute(
        _ request: APIWriteRequest, key: IdempotentRequest?, _ durability: Durability, on pool: SQLPool
    ) async throws(HTTPProblem) -> AnyAPIWriteResponse {
        let deadline = ContinuousClock.now + timeout
        let response = try await commit(request, key, on: pool, by: deadline)
        return try await confirm(response, durability, on: pool, by: deadline)
    }

    private func commit(
        _ request: APIWriteRequest, _ key: IdempotentRequest?, on pool: SQLPool, by deadline: ContinuousClock.Instant
    ) async throws(HTTPProblem) -> AnyAPIWriteResponse {
        switch request {
        case .ddl(let ddl):
            defer { metadata.invalidateAll() }
            return .single(try await execute(ddl, key, on: pool, by: deadline))
        case .transaction(let operations):
            return .transaction(try await transact(operations, key, on: pool, by: deadline))
        case .insert(let insert):
            guard key == nil else { return try await keyed(.insert(insert), key, on: pool, by: deadline) }
            return .single(try await self.insert(insert, on: pool, by: deadline))
        case .update(let update):
            guard key == nil else { return try await keyed(.update(update), key, on: pool, by: deadline) }
            return .single(try await run(ParameterizedStatement(update), on: pool, by: deadline))
        case .delete(let delete):
            guard key == nil else { return try await keyed(.delete(delete), key, on: pool, by: deadline) }
            return .single(try await run(ParameterizedStatement(delete), on: pool, by: deadline))
        }
    }

    private func keyed(
        _ mutation: APITransactionStep.Mutation, _ key: IdempotentRequest?, on pool: SQLPool,
        by deadline: ContinuousClock.Instant
    ) async throws(HTTPProblem) -> AnyAPIWriteResponse {
        .single(APIWriteResponse(try await transact([APITransactionStep(mutation)], key, on: pool, by: deadline)))
    }

    // MARK: Single autocommit statements

    private func insert(
        _ insert: APIWriteRequest.Insert, on pool: SQLPool, by deadline: ContinuousClock.Instant
    ) async throws(HTTPProblem) -> APIWriteResponse {
        let planned = try await planner.plan(insert, on: pool, by: deadline)
        do {
            return try await run(planned.statement, id: planned.id, on: pool, by: deadline)
        } catch {
            // The cached table metadata may be stale. A rejected statement changed nothing, so a retry is safe.
            guard let errno = error.errno, InsertStatementBuilder.schemaErrors.contains(errno) else { throw error }
            metadata.invalidate(insert.table)
            guard planned.usedCache else { throw error }
            return try await self.insert(insert, on: pool, by: deadline)
        }
    }

    var planner: InsertStatementBuilder { InsertStatementBuilder(cluster: cluster, metadata: metadata) }

    private func run(
        _ statement: ParameterizedStatement, id: PrimaryKeyValue? = nil, on pool: SQLPool,
        by deadline: ContinuousClock.Instant
    ) async throws(HTTPProblem) -> APIWriteResponse {
        let outcome: AutocommitResult
        do {
            outcome = try await pool.run(deadline: max(.zero, deadline - .now)) { session throws(SQLError) in
                try AutocommitResult(session.execute(statement.sql, statement.parameters), session, isDDL: false)
            }
        } catch {
            throw HTTPProblem(error, id: id)
        }
        return await response(outcome, id: id)
    }

    func response(_ outcome: AutocommitResult, id: PrimaryKeyValue? = nil) async -> APIWriteResponse {
        let lastInsertID = outcome.lastInsertID == 0 ? nil : PrimaryKeyValue.number(outcome.lastInsertID)
        return APIWriteResponse(
            lsn: await lsn(of: outcome.gtid), gtid: outcome.gtid, id: id ?? lastInsertID,
            affectedRows: outcome.affectedRows)
    }

    func lsn(of text: String?) async -> LSN? {
        guard let gtid = text.flatMap({ GTID($0) }) else { return nil }
        return await cluster.waitForWrite(gtid: gtid)
    }
}

struct AutocommitResult: Sendable {
    var affectedRows: UInt64
    var lastInsertID: UInt64
    /// The statement's GTID; nil if it wrote nothing to the binlog.
    var gtid: String?

    init(_ result: SQLResult, _ session: SQLSession, isDDL: Bool) throws(SQLError) {
        affectedRows = result.affectedRows
        lastInsertID = result.lastInsertID
        if session.configuration.tracksLastGTID {
            gtid = result.trackedVariables["last_gtid"]
        } else if isDDL || affectedRows > 0 {
            // `@@last_gtid` keeps an earlier statement's GTID, so read it only if this statement changed something.
            gtid = try session.query("SELECT @@last_gtid").scalar
        }
        if gtid?.isEmpty == true { gtid = nil }
        if isDDL || affectedRows > 0 { try Self.requireLogged(gtid, session) }
    }

    /// A server whose binary log has switched itself off commits without the quorum, and reports no new GTID. (I18)
    static func requireLogged(_ gtid: String?, _ session: SQLSession) throws(SQLError) {
        guard gtid == nil || !session.configuration.tracksLastGTID, try !DatabaseProbe.isBinlogOpen(session) else {
            return
        }
        throw SQLError(kind: .lost, message: "the leader's binary log is off, so the write has reached no other member")
    }
}

/// Runs several operations, or one operation and its idempotency key, as one transaction.
extension APIWriteExecutor {
    func transact(
        _ operations: [APITransactionStep], _ key: IdempotentRequest?, on pool: SQLPool,
        by deadline: ContinuousClock.Instant
    ) async throws(HTTPProblem) -> APITransactionResponse {
        for table in operations.compactMap(\.table) where key != nil {
            try await planner.requireAcceptsKey(table, on: pool, by: deadline)
        }
        var mayPlanAgain = true
        return try await respond { () throws(HTTPProblem) in
            while true {
                let plan = try await plan(operations, on: pool, by: deadline)
                let end = try await run(plan.steps, key, on: pool, by: deadline)
                guard case .refused(let problem) = end, mayPlanAgain, plan.usedCache, let errno = problem.errno,
                    InsertStatementBuilder.schemaErrors.contains(errno)
                else { return end }
                // The cached table metadata may be stale. Everything was rolled back, so plan and try once more.
                mayPlanAgain = false
                metadata.invalidateAll()
            }
        }
    }

    /// Runs `attempt` and builds the response. If the table of idempotency keys is missing, creates it and retries once.
    func respond(
        _ attempt: () async throws(HTTPProblem) -> APITransactionExecutor.Outcome
    ) async throws(HTTPProblem) -> APITransactionResponse {
        var mayCreateKeyTable = true
        while true {
            switch try await attempt() {
            case .committed(let results, let gtid):
                return APITransactionResponse(lsn: await lsn(of: gtid), gtid: gtid, results: results)
            case .replayed(let results, let position):
                return APITransactionResponse(gtid: position.isEmpty ? nil : position, results: results, replayed: true)
            case .refused(let problem): throw problem
            case .missingKeyTable(let account):
                guard mayCreateKeyTable else {
                    throw .unavailable(
                        """
                        The table of idempotency keys can't be used by \(account). Try again; if it persists, check \
                        that account's grants with SHOW GRANTS.
                        """, retryAfterSeconds: 5)
                }
                mayCreateKeyTable = false
                try await createKeyTable(for: account)
            }
        }
    }

    private func createKeyTable(for account: String) async throws(HTTPProblem) {
        do {
            try await cluster.prepareIdempotency(account: account)
        } catch {
            throw .unavailable(
                """
                The table of idempotency keys could not be made: \(error). Nothing was executed. Try again; if it \
                persists, see `wolfscale status`.
                """, retryAfterSeconds: 1
            )
        }
    }

    private func run(
        _ steps: [APITransactionExecutor.PlannedStatement], _ key: IdempotentRequest?, on pool: SQLPool,
        by deadline: ContinuousClock.Instant
    ) async throws(HTTPProblem) -> APITransactionExecutor.Outcome {
        let latch = CommitOrTimeoutLatch()
        let run = APITransactionExecutor(steps: steps, key: key, latch: latch)
        do {
            return try await pool.run(deadline: max(.zero, deadline - .now)) { session throws(SQLError) in
                try run.execute(session)
            }
        } catch {
            guard error.isOutcomeUnknown else { throw HTTPProblem(error) }
            // This also covers errors that the SQL thread threw, which always precede COMMIT.
            if latch.abandon() {
                throw .unavailable(
                    """
                    \(error.description). It was not yet committed and is rolled back: nothing was executed. Try \
                    again; if it times out again, look for locks, or raise api.write_timeout_ms.
                    """,
                    retryAfterSeconds: 1)
            }
            throw .unknownOutcome(error.description, isKeyed: key != nil)
        }
    }

    // MARK: Planning

    private func plan(
        _ operations: [APITransactionStep], on pool: SQLPool, by deadline: ContinuousClock.Instant
    ) async throws(HTTPProblem) -> (steps: [APITransactionExecutor.PlannedStatement], usedCache: Bool) {
        var steps: [APITransactionExecutor.PlannedStatement] = []
        var usedCache = false
        for (index, operation) in operations.enumerated() {
            do throws(HTTPProblem) {
                var step: APITransactionExecutor.PlannedStatement
                switch operation.mutation {
                case .insert(let insert):
                    let planned = try await planner.plan(insert, on: pool, by: deadline)
                    usedCache = usedCache || planned.usedCache
                    step = APITransactionExecutor.PlannedStatement(statement: planned.statement, id: planned.id)
                case .update(let update):
                    step = APITransactionExecutor.PlannedStatement(statement: ParameterizedStatement(update))
                case .delete(let delete):
                    step = APITransactionExecutor.PlannedStatement(statement: ParameterizedStatement(delete))
                case .statement(let statement):
                    step = APITransactionExecutor.PlannedStatement(
                        statement: ParameterizedStatement(
                            sql: SQL(unchecked: statement.sql), parameters: statement.parameters),
                        isClientSQL: true
                    )
                }
                step.expectRows = operation.expectRows
                steps.append(step)
            } catch {
                throw error.at(operation: index)
            }
        }
        return (steps, usedCache)
    }
}
