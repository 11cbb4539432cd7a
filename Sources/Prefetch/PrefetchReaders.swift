import DequeModule
import MariaDBClient
import Synchronization

/// The sessions that run one server's prefetch statements, in log order. They are opened when they are first needed.
final class PrefetchReaders: Sendable {
    private struct State {
        var queue: Deque<PrefetchStatement> = []
        var outcomes: [PrefetchOutcome] = []
        var failure: SQLError?
        /// One pool for each session, so that single sessions can be closed.
        var idle: [SQLPool] = []
        var busyCount: Int = 0
        var sessionsMax: Int = 0
    }

    private let login: SQLConfiguration
    private let statistics: PrefetchStatistics
    private let state: Mutex<State> = Mutex(State())

    init(_ login: SQLConfiguration, statistics: PrefetchStatistics) {
        (self.login, self.statistics) = (login, statistics)
    }

    var sessionCount: Int { state.withLock { $0.idle.count + $0.busyCount } }

    /// Queues statements, drops those that the applier has passed, and opens or closes sessions as needed.
    func submit(_ statements: [PrefetchStatement], appliedRows: Int, sessionsMax: Int) {
        state.withLock { state in
            let late: Int = state.queue.reduce(0) { $0 + ($1.lastRow <= appliedRows ? $1.terms.count : 0) }
            if late > 0 {
                state.queue.removeAll { $0.lastRow <= appliedRows }
                statistics.update { $0.lateLookups += late }
            }
            state.queue.append(contentsOf: statements)
            state.sessionsMax = sessionsMax
            while state.idle.count + state.busyCount > sessionsMax, let spare = state.idle.popLast() { spare.close() }
            for _ in 0..<max(0, min(state.queue.count, sessionsMax - state.busyCount)) {
                let reader: SQLPool = state.idle.popLast() ?? SQLPool(login, size: 1, name: "prefetch")
                do throws(SQLError) {
                    try reader.enqueue { [self] in drain(with: $0, of: reader) }
                    state.busyCount += 1
                } catch { state.failure = error }
            }
        }
    }

    /// Throws if a session could not be opened, or was lost.
    func takeReport() throws(SQLError) -> PrefetchReport {
        try state.withLock { state throws(SQLError) in
            if let failure = state.failure { throw failure }
            return PrefetchReport(outcomes: exchange(&state.outcomes, with: []), hasQueue: !state.queue.isEmpty)
        }
    }

    /// Closes each session when its statement has ended.
    func close() { submit([], appliedRows: .min, sessionsMax: 0) }

    private func drain(with session: Result<SQLSession, SQLError>, of reader: SQLPool) {
        do throws(SQLError) {
            let session: SQLSession = try session.get()
            while let statement = next(for: reader) { record(try statement.run(session)) }
        } catch {
            state.withLock { ($0.failure, $0.busyCount) = (error, $0.busyCount - 1) }
            reader.close()
        }
    }

    /// Nil if the reader has nothing more to do. It is then idle, or closed.
    private func next(for reader: SQLPool) -> PrefetchStatement? {
        state.withLock { state in
            let isSurplus: Bool = state.busyCount > state.sessionsMax
            if !isSurplus, let statement = state.queue.popFirst() { return statement }
            state.busyCount -= 1
            if isSurplus { reader.close() } else { state.idle.append(reader) }
            return nil
        }
    }

    private func record(_ outcome: PrefetchOutcome) {
        if !outcome.wasBlocked { state.withLock { $0.outcomes.append(outcome) } }
        statistics.update { values in
            if values.firstDenial == nil { values.firstDenial = outcome.denial }
            guard !outcome.hasFailed, !outcome.wasBlocked else { return values.errors += 1 }
            values.lookups += outcome.lookups
            values.pagesRead += outcome.pagesRead
            values.seconds += outcome.diskSeconds
        }
    }
}

/// What the readers have done since the last report.
struct PrefetchReport {
    var outcomes: [PrefetchOutcome]
    /// Whether statements are waiting for a reader.
    var hasQueue: Bool
}
