import Synchronization

/// One MariaDB session on its own thread, for async callers. It suits probes and administration, whose calls are
/// sequential and must not hang on an unresponsive server.
public final class SQLRunner: Sendable {
    private let makePool: @Sendable () -> SQLPool
    private let pool: Mutex<SQLPool>
    /// The default deadline for calls that specify none.
    public let deadline: Duration

    /// - Parameter keepsTransactions: If true, an open transaction continues in the next call instead of being rolled
    ///   back.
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
    public func query(_ sql: String, deadline: Duration? = nil) async throws(SQLError) -> SQLResult {
        try await run(deadline: deadline) { session throws(SQLError) in try session.query(sql) }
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
