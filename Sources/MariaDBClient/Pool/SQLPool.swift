import Synchronization

/// A bounded pool of MariaDB sessions, each on its own thread, for async callers. No cooperative thread ever blocks on
/// the server.
///
/// A caller returns at its deadline, but its session stays checked out until the server responds. A commit that waits
/// for the quorum needs this: it must be neither killed nor forgotten.
public final class SQLPool: Sendable {
    private let threads: SQLWorkerPool
    /// A separate session for KILL QUERY, because all pooled sessions may be busy.
    private let killThread: SQLWorkerPool
    private let keepsTransactions: Bool
    /// The default deadline for calls that specify none.
    public let deadline: Duration

    /// - Parameter size: The maximum number of sessions and threads. They are opened on demand.
    /// - Parameter queueMax: How many calls may wait for a session. The next one fails with `.busy`.
    /// - Parameter keepsTransactions: If true, a transaction that a call leaves open is not rolled back.
    public init(
        _ configuration: SQLConfiguration, size: Int, queueMax: Int = 1024, deadline: Duration = .seconds(10),
        name: String = "sql-pool", keepsTransactions: Bool = false
    ) {
        threads = SQLWorkerPool(configuration, threadsMax: size, queueMax: queueMax, name: name)
        killThread = SQLWorkerPool(configuration, threadsMax: 1, queueMax: queueMax, name: name + "-kill")
        self.deadline = deadline
        self.keepsTransactions = keepsTransactions
    }

    deinit {
        threads.close(interrupting: false)
        killThread.close(interrupting: false)
    }

    /// The sessions that are executing work, including those whose callers have timed out.
    public var busyCount: Int { threads.busyCount }

    fileprivate var hasIdleSession: Bool { threads.hasIdleSession }

    /// Runs `body` with a session on its thread. A transaction that `body` leaves open is rolled back; a session that was
    /// lost is replaced at the next call. Nothing is tried twice.
    @discardableResult
    public func run<Value: Sendable>(
        deadline: Duration? = nil, _ body: @escaping @Sendable (SQLSession) throws(SQLError) -> Value
    ) async throws(SQLError) -> Value {
        let call = PendingSQLCall<Value>()
        try threads.submit(
            SQLWorkerPool.WorkItem { [keepsTransactions] session, release in
                let (result, keeps) = SQLPool.perform(body, session, keepsTransactions)
                release()
                call.finish(result)
                return keeps
            } begin: {
                call.begin()
            })
        return try await call.result(within: deadline ?? self.deadline)
    }

    /// Queues `body` for a session's thread and returns at once. `body` receives the session or the connection error,
    /// and must deliver its own result.
    /// - Throws: If the pool is closed or its queue is full.
    public func enqueue(
        _ body: @escaping @Sendable (Result<SQLSession, SQLError>) -> Void
    ) throws(SQLError) {
        try threads.submit(
            SQLWorkerPool.WorkItem { session, _ in
                body(session)
                guard case .success(let open) = session else { return false }
                return !open.isLost && SQLPool.rollBackIfOpen(open)
            })
    }

    /// Sends KILL QUERY for one of this pool's sessions, asynchronously and best-effort. Use it only for reads: a KILL
    /// releases a commit that waits for the quorum. The killed session must not be reused.
    /// - Parameter connection: The session's ``SQLSession/threadID``.
    public func killQuery(_ connection: UInt) {
        let work = SQLWorkerPool.WorkItem { session, _ in
            guard case .success(let open) = session else { return false }
            do throws(SQLError) { try open.query("KILL QUERY \(connection)") } catch {
                // A failed KILL is harmless: the query has already finished, or will hit its time limit.
            }
            return !open.isLost
        }
        do throws(SQLError) { try killThread.submit(work) } catch {
            // The kill queue is closed or full, so the statement runs until its own time limit.
        }
    }

    /// Makes later calls use new sessions, after the server's role or address changed. With `interrupting`, busy
    /// sessions are disconnected and their callers get `.lost`; otherwise they finish.
    public func reset(interrupting: Bool = false) { threads.reset(interrupting: interrupting) }

    /// Rejects further calls and fails queued ones with `.closed`. Sessions close after their current work, or at once
    /// with `interrupting`.
    public func close(interrupting: Bool = false) {
        threads.close(interrupting: interrupting)
        killThread.close(interrupting: interrupting)
    }

    private static func perform<Value>(
        _ body: (SQLSession) throws(SQLError) -> Value, _ session: Result<SQLSession, SQLError>,
        _ keepsTransactions: Bool
    ) -> (Result<Value, SQLError>, keeps: Bool) {
        do {
            let open = try session.get()
            return (.success(try body(open)), keeps: keepsTransactions || rollBackIfOpen(open))
        } catch {
            guard case .success(let open) = session, !open.isLost else { return (.failure(error), keeps: false) }
            return (.failure(error), keeps: keepsTransactions || rollBackIfOpen(open))
        }
    }

    /// Rolls back any open transaction. Returns false if that fails, so that the session must not be reused.
    private static func rollBackIfOpen(_ session: SQLSession) -> Bool {
        guard session.isInTransaction else { return true }
        do {
            try session.query("ROLLBACK")
            return true
        } catch {
            return false
        }
    }
}

/// One MariaDB session on its own thread, for async callers. It suits probes and administration, whose calls are
/// sequential and must not hang on an unresponsive server.
public final class SQLRunner: Sendable {
    private let makePool: @Sendable () -> SQLPool
    private let pool: Mutex<SQLPool>
    /// The default deadline for calls that specify none.
    public let deadline: Duration

    /// - Parameter keepsTransactions: If true, an open transaction continues in the next call, without a rollback.
    public init(
        _ configuration: SQLConfiguration, deadline: Duration = .seconds(5), name: String = "sql-runner",
        keepsTransactions: Bool = false
    ) {
        self.deadline = deadline
        makePool = {
            SQLPool(
                configuration, size: 1, queueMax: 64, deadline: deadline, name: name,
                keepsTransactions: keepsTransactions)
        }
        pool = Mutex(makePool())
    }

    deinit { close() }

    /// Runs `body` with the session, which is opened again when it was lost. Past the deadline the caller gets `.timeout`
    /// (or `.busy` when an earlier call still holds the thread): then see ``abandon()``.
    @discardableResult
    public func run<Value: Sendable>(
        deadline: Duration? = nil, _ body: @escaping @Sendable (SQLSession) throws(SQLError) -> Value
    ) async throws(SQLError) -> Value {
        try await pool.withLock { $0 }.run(deadline: deadline, body)
    }

    /// Runs one statement in the text protocol.
    @discardableResult
    public func query(_ sql: SQL, deadline: Duration? = nil) async throws(SQLError) -> SQLResult {
        try await run(deadline: deadline) { session throws(SQLError) in try session.query(sql) }
    }

    /// Starts a statement if the session is open and idle, and returns whether it did. The outcome is not reported.
    public func startIfIdle(_ sql: SQL) -> Bool {
        let pool: SQLPool = pool.withLock { $0 }
        return pool.hasIdleSession && (try? pool.enqueue { _ = try? $0.get().query(sql) }) != nil
    }

    /// Replaces the session and its thread, even if they are stuck. A call in flight fails with `.lost`, and its
    /// outcome is unknown. The old thread exits with its connection: usually at once, and at the latest after the
    /// connect timeout.
    public func abandon() {
        let stuck = pool.withLock { exchange(&$0, with: makePool()) }
        stuck.close(interrupting: true)
    }

    /// Closes the session and rejects further calls.
    public func close(interrupting: Bool = true) { pool.withLock { $0 }.close(interrupting: interrupting) }
}
