import ClusterCore
import Foundation
import MariaDBClient
import NIOCore
import Synchronization

/// A handle for reading or cancelling a query that runs on a SQL pool thread.
final class RunningQuery: Sendable {
    let format: QueryFormat
    private let pipe = RowPipe()
    private let pool: SQLPool
    /// Added to the query's timeout, so that the SQL thread can report the timeout first.
    private static let margin = Duration.seconds(1)
    private let patience: Duration
    private let held = Mutex<RowPipe.Piece?>(nil)

    init(
        _ request: QueryRequest, _ format: QueryFormat, integers: BigIntegers, waitingFor: GTIDPosition?,
        settings: HTTPDataConfiguration, on pool: SQLPool
    ) throws(Problem) {
        self.format = format
        self.pool = pool
        let timeout = min(
            request.timeoutMS.map { Duration.milliseconds(Int64($0)) } ?? settings.queryTimeout, settings.queryTimeout)
        patience = timeout + RunningQuery.margin
        let run = QueryRun(
            request: request, encoder: .init(bigIntegers: integers, jsonColumns: request.jsonColumns), format: format,
            waitingFor: waitingFor, waitAtMost: min(settings.causalTimeout, timeout), timeout: timeout,
            deadline: Date(timeIntervalSinceNow: Double(timeout / .milliseconds(1)) / 1_000), pipe: pipe)
        do throws(SQLError) { try pool.enqueue { run.execute($0) } } catch { throw Problem(error) }
    }

    /// Waits for the first chunk without consuming it: ``next()`` returns the same chunk again.
    func first() async -> RowPipe.Piece {
        let piece = await withTaskGroup(of: Void.self) { group in
            group.addTask {
                do { try await Task.sleep(for: self.patience) } catch { return }
                self.kill(self.pipe.abandon(RunningQuery.late))
            }
            let piece = await self.pipe.next()
            group.cancelAll()
            return piece
        }
        held.withLock { $0 = piece }
        return piece
    }

    func next() async -> RowPipe.Piece {
        if let first = held.withLock({ $0.take() }) { return first }
        return await pipe.next()
    }

    /// Kills the query on the server, because the client disconnected or the result is no longer needed.
    func stop() { kill(pipe.abandon()) }

    /// KILL QUERY is safe here, because a read-only connection has no commit waiting for the quorum.
    private func kill(_ connection: UInt?) {
        if let connection { pool.killQuery(connection) }
    }

    private static let late = Problem(
        .queryTimeout, status: 504, "No answer from MariaDB in time. Nothing was changed.")
}
