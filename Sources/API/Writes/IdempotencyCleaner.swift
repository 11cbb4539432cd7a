import Logging
import MariaDBClient

/// Deletes expired idempotency keys in small transactions while this node is the leader.
struct IdempotencyCleaner: Sendable {
    static let interval = Duration.seconds(60)
    static let rowsMax = 1_000
    /// The pause between two delete batches, so that other writes are not starved.
    static let pause = Duration.milliseconds(50)

    let cluster: any ClusterInformation
    let hours: Int
    let logger: Logger

    /// Deletes expired keys periodically for as long as `body` runs.
    func run(_ body: @escaping @Sendable () async throws -> Void) async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask {
                while true {
                    try await Task.sleep(for: Self.interval)
                    await clean()
                }
            }
            defer { group.cancelAll() }
            try await body()
        }
    }

    /// Deletes expired keys in batches, until none are left or a statement fails.
    func clean() async {
        do {
            while case .local(let pool) = await cluster.writeRoute() {
                let count = try await pool.run { session throws(SQLError) in
                    try IdempotencyStore.clean(olderThan: hours, rowsMax: IdempotencyCleaner.rowsMax, session)
                }
                guard count >= IdempotencyCleaner.rowsMax else { return }
                try await Task.sleep(for: IdempotencyCleaner.pause)
            }
        } catch let error as SQLError {
            // The table does not exist until a client first uses an idempotency key.
            if IdempotencyStore.isMissing(error) { return }
            logger.warning("old idempotency keys could not be deleted", metadata: ["error": "\(error)"])
        } catch {
            // The task was cancelled during the pause between two batches.
        }
    }
}
