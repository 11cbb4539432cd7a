import MariaDBClient
import Platform

/// Runs a query that reads a whole table, however long that takes, unless it holds up another session.
///
/// A DDL statement waits for the scan's metadata lock, and all later statements on the table wait behind it.
package enum YieldingScan {
    private static let timeMax: Duration = .seconds(24 * 3_600)
    private static let pollInterval: Duration = .seconds(1)

    /// The scan was stopped, and may be repeated later.
    package struct Yielded: Error, CustomStringConvertible {
        package let description: String = "the scan was stopped, because another session may wait for its metadata lock"
    }

    /// - Parameter login: For a second session at the runner's server. It is opened only for a slow query.
    @NodeLoop
    package static func run(_ query: SQL, on runner: SQLRunner, login: SQLConfiguration, clock: any NodeClock)
        async throws -> SQLResult
    {
        let thread: UInt = try await runner.run { $0.threadID }
        let watcher: SQLPool = SQLPool(login, size: 1, name: "scan-watcher")
        do {
            return try await withThrowingTaskGroup(of: SQLResult.self) { group in
                group.addTask { try await runner.query(query, deadline: timeMax) }
                group.addTask {
                    // A scan that cannot be watched yields too.
                    repeat {
                        try await clock.sleep(for: pollInterval)
                    } while (try? await watcher.run(isAnyoneWaiting)) == false
                    throw Yielded()
                }
                defer { group.cancelAll() }
                guard let result = try await group.next() else { throw CancellationError() }
                return result
            }
        } catch let error as SQLError where error.kind == .server {
            throw error
        } catch {
            // The server would continue the scan after a disconnect. The closure keeps the pool open until it has run.
            try? watcher.enqueue { session in
                withExtendedLifetime(watcher) { _ = try? session.get().query("KILL QUERY \(thread)") }
            }
            throw error
        }
    }

    private static func isAnyoneWaiting(_ session: SQLSession) throws(SQLError) -> Bool {
        try session.query(
            """
            SELECT 1 FROM information_schema.PROCESSLIST \
            WHERE STATE IN ('Waiting for table metadata lock', 'Waiting for table flush') AND TIME >= 1 LIMIT 1
            """
        ).scalar != nil
    }
}
