import Foundation

/// Worker threads that own one SQL session each and take work from a bounded queue. They are started on demand.
///
/// Unchecked: all state is guarded by `condition`. Only its own thread uses a session, except for `interrupt()`.
final class SQLWorkerPool: @unchecked Sendable {
    struct WorkItem {
        /// Receives a session, or the error that prevented one. Returns whether the session may be reused.
        /// Work that calls `release` before it delivers its result is not interrupted by a caller that closes the pool.
        let run: @Sendable (Result<SQLSession, SQLError>, _ release: () -> Void) -> Bool
        /// Called before a session is opened. Returning false skips the work.
        var begin: @Sendable () -> Bool = { true }
    }

    private let configuration: SQLConfiguration
    private let threadsMax: Int
    private let queueMax: Int
    private let name: String
    private let condition = NSCondition()
    private var queue: [WorkItem] = []
    /// Bumped by ``reset(interrupting:)``: sessions of an older generation are closed before their next use.
    private var generation = 0
    private var isClosed = false
    private var threads = 0
    private var idle = 0
    /// The open sessions, keyed by thread number.
    private var sessions: [Int: SQLSession] = [:]
    /// The numbers of the threads whose sessions are in use.
    private var working: Set<Int> = []

    init(_ configuration: SQLConfiguration, threadsMax: Int, queueMax: Int, name: String) {
        self.configuration = configuration
        self.threadsMax = max(1, threadsMax)
        self.queueMax = max(1, queueMax)
        self.name = name
    }

    var busyCount: Int { condition.withLock { threads - idle } }

    var hasIdleSession: Bool { condition.withLock { idle == threads && queue.isEmpty && !sessions.isEmpty } }

    func submit(_ work: WorkItem) throws(SQLError) {
        let refusal: SQLError? = condition.withLock {
            if isClosed { return SQLError(kind: .closed, message: "\(name) is closed") }
            if queue.count >= queueMax {
                return SQLError(kind: .busy, message: "\(name) has \(queue.count) calls waiting already")
            }
            queue.append(work)
            if queue.count > idle, threads < threadsMax {
                startThread()
            } else {
                condition.signal()
            }
            return nil
        }
        if let refusal { throw refusal }
    }

    /// Closes every session after its present work; with `interrupting`, those in use are cut at once.
    func reset(interrupting: Bool) {
        condition.withLock {
            generation += 1
            if interrupting { interruptWork() }
            condition.broadcast()
        }
    }

    /// Closes all sessions like ``reset(interrupting:)`` and stops the threads. Queued work fails with `.closed`.
    func close(interrupting: Bool) {
        let abandoned: [WorkItem] = condition.withLock {
            isClosed = true
            if interrupting {
                generation += 1
                interruptWork()
            }
            condition.broadcast()
            defer { queue = [] }
            return queue
        }
        for work in abandoned where work.begin() {
            _ = work.run(.failure(SQLError(kind: .closed, message: "\(name) is closed")), {})
        }
    }

    /// The caller must hold the lock. An idle session logs out instead: a server logs each connection that is cut, and its
    /// thread pool can then drop another client's TLS connection.
    private func interruptWork() { for number in working { sessions[number]?.interrupt() } }

    /// The caller must hold the lock.
    private func startThread() {
        threads += 1
        let number = threads
        let thread = Thread { [self] in work(as: number) }
        thread.name = "\(name)-\(number)"
        thread.start()
    }

    private func work(as number: Int) {
        var session: SQLSession?
        var sessionGeneration = 0
        while let (work, generation) = next(for: number, closing: session, of: sessionGeneration) {
            guard work.begin() else { continue }
            if let open = session, generation != sessionGeneration || !open.isUsable {
                drop(open, of: number)
                session = nil
            }
            let usable: Result<SQLSession, SQLError> = session.map { .success($0) } ?? open(for: number, generation)
            if case .success(let open) = usable { session = open }
            sessionGeneration = generation
            if !work.run(usable, { condition.withLock { _ = working.remove(number) } }), let open = session {
                drop(open, of: number)
                session = nil
            }
        }
        if let session { drop(session, of: number) }
    }

    /// Blocks until there is work; nil if the thread must exit. Closes an idle session that a reset has outdated.
    private func next(for number: Int, closing session: SQLSession?, of sessionGeneration: Int) -> (WorkItem, Int)? {
        condition.withLock {
            working.remove(number)
            idle += 1
            defer { idle -= 1 }
            while queue.isEmpty, !isClosed {
                if generation != sessionGeneration { session?.close() }
                condition.wait()
            }
            if queue.isEmpty { return nil }
            working.insert(number)
            return (queue.removeFirst(), generation)
        }
    }

    private func open(for number: Int, _ expected: Int) -> Result<SQLSession, SQLError> {
        do {
            let session = try SQLSession(configuration)
            let isCurrent = condition.withLock {
                if generation == expected { sessions[number] = session }
                return generation == expected
            }
            if isCurrent { return .success(session) }
            session.close()
            return .failure(SQLError(kind: .closed, message: "\(name) was reset while it connected"))
        } catch {
            return .failure(error)
        }
    }

    private func drop(_ session: SQLSession, of number: Int) {
        condition.withLock { sessions[number] = nil }
        session.close()
    }
}
