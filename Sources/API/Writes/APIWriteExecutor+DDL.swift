import MariaDBClient
import Synchronization

/// Executes DDL statements, which cannot share a transaction with their idempotency key.
extension APIWriteExecutor {
    func execute(
        _ ddl: DDLStatement, _ key: IdempotentRequest?, on pool: SQLPool, by deadline: ContinuousClock.Instant
    ) async throws(HTTPProblem) -> APIWriteResponse {
        guard let key else { return try await run(ddl, on: pool, by: deadline) }
        let answer = try await respond { () throws(HTTPProblem) in
            guard let reservation = keysInFlight.begin(key.key) else { throw IdempotencyStore.inUse }
            return try await run(ddl, key, reservation, on: pool, by: deadline)
        }
        return APIWriteResponse(answer)
    }

    private func run(
        _ ddl: DDLStatement, on pool: SQLPool, by deadline: ContinuousClock.Instant
    ) async throws(HTTPProblem) -> APIWriteResponse {
        let outcome: AutocommitResult
        do {
            outcome = try await pool.run(deadline: max(.zero, deadline - .now)) { session throws(SQLError) in
                try GaleraDDLGuard.check(ddl, session)
                return try AutocommitResult(session.query(ddl.sql), session, isDDL: true)
            }
        } catch {
            throw error.isOutcomeUnknown ? .unknownOutcome(error.description, isKeyed: false) : HTTPProblem(error)
        }
        return await response(outcome)
    }

    /// Uses one session for both the idempotency key and the DDL, so that an exhausted pool leaves no key behind.
    private func run(
        _ ddl: DDLStatement, _ key: IdempotentRequest, _ reservation: IdempotencyKeyReservation, on pool: SQLPool,
        by deadline: ContinuousClock.Instant
    ) async throws(HTTPProblem) -> APITransactionExecutor.Outcome {
        let latch = CommitOrTimeoutLatch()
        do {
            return try await pool.run(deadline: max(.zero, deadline - .now)) { session throws(SQLError) in
                // The SQL thread releases the key, because it may keep working after the caller has timed out.
                defer { reservation.end() }
                return try APIWriteExecutor.execute(ddl, key, latch, session)
            }
        } catch {
            // With these errors the closure never ran, so the key must be released here.
            if [.busy, .closed, .connect].contains(error.kind) { reservation.end() }
            guard error.isOutcomeUnknown else { throw HTTPProblem(error) }
            if latch.abandon() {
                throw .unavailable(
                    "\(error.description). Nothing was executed. Try again; if it persists, see `wolfscale status`.",
                    retryAfterSeconds: 1)
            }
            throw .unknownOutcome(error.description, isKeyed: true)
        }
    }

    /// Stores the idempotency key, executes the DDL statement, and then stores its result under the key.
    private static func execute(
        _ ddl: DDLStatement, _ key: IdempotentRequest, _ latch: CommitOrTimeoutLatch, _ session: SQLSession
    ) throws(SQLError) -> APITransactionExecutor.Outcome {
        if let end = try claimKey(key, session) { return end }
        guard latch.beginCommit() else {
            // The client has already been told that nothing was executed, so its idempotency key is freed.
            try IdempotencyStore.release(key, session)
            return .refused(.unavailable("The client is gone. Nothing was executed.", retryAfterSeconds: 1))
        }
        let answer: SQLResult
        do throws(SQLError) {
            try GaleraDDLGuard.check(ddl, session)
            answer = try session.query(ddl.sql)
        } catch {
            guard error.kind == .server else { throw error }
            // DDL that the server rejected was not executed, so free the key. A server that became read-only keeps it.
            do throws(SQLError) { try IdempotencyStore.release(key, session) } catch {
                return .refused(IdempotencyStore.unfinished)
            }
            throw error
        }
        do throws(SQLError) {
            let outcome = try AutocommitResult(answer, session, isDDL: true)
            let results = [APITransactionStepResult(affectedRows: outcome.affectedRows)]
            try IdempotencyStore.save(results, of: key, session)
            return .committed(results, gtid: outcome.gtid)
        } catch {
            return .refused(.unknownOutcome(error.description, isKeyed: true))
        }
    }

    /// Inserts the idempotency key. Returns nil if the DDL may now run, otherwise the request's final outcome.
    private static func claimKey(
        _ key: IdempotentRequest, _ session: SQLSession
    ) throws(SQLError) -> APITransactionExecutor.Outcome? {
        if let end = try APITransactionExecutor.lookUp(key, session) { return end }
        do throws(SQLError) {
            try IdempotencyStore.claim(key, session)
            return nil
        } catch {
            if error.errno == 1205 { return .refused(IdempotencyStore.inUse) }
            guard error.errno == 1062, let end = try APITransactionExecutor.replay(key, session) else { throw error }
            return end
        }
    }
}

/// The idempotency keys of DDL that this node is executing. In the table they cannot be told from keys whose DDL was
/// interrupted by a failover.
final class InFlightIdempotencyKeys: Sendable {
    private let keys = Mutex<Set<String>>([])

    /// Reserves an idempotency key. Returns nil if a request with this key is already in flight.
    func begin(_ key: String) -> IdempotencyKeyReservation? {
        keys.withLock { $0.insert(key).inserted } ? IdempotencyKeyReservation(key, in: self) : nil
    }

    fileprivate func end(_ key: String) { keys.withLock { _ = $0.remove(key) } }
}

/// Keeps an idempotency key marked as in flight until ``end()`` is called or the reservation is deallocated.
final class IdempotencyKeyReservation: Sendable {
    private let key: String
    private let keys: InFlightIdempotencyKeys
    private let isHeld = Atomic(true)

    fileprivate init(_ key: String, in keys: InFlightIdempotencyKeys) {
        self.key = key
        self.keys = keys
    }

    deinit { end() }

    func end() {
        if isHeld.exchange(false, ordering: .relaxed) { keys.end(key) }
    }
}
