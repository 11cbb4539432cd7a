import DataTransfer
import Jobs
import Platform

/// Computes the checksum of a whole table for another member. That can outlast any request, so the member polls.
@NodeLoop
package final class BackgroundChecksum {
    private let job: Job
    private let clock: any NodeClock
    private var current: (table: TableChecksumQueries, result: Result<[ChecksumResult], any Error>?)?

    private static let pollMax: Duration = .seconds(5)

    package init(jobs: JobRunner, clock: any NodeClock) {
        job = jobs.makeJob("computing a table's checksum")
        self.clock = clock
    }

    /// Starts the scan unless it is running, and waits a few seconds for it. The result is empty if it continues.
    package func poll(_ table: TableChecksumQueries, in snapshot: ConsistentReadSession) async throws
        -> [ChecksumResult]
    {
        if current?.table != table {
            current = (table, nil)
            job.start { [self] in
                let result: Result<[ChecksumResult], any Error>
                do { result = .success(try await snapshot.wholeChecksum(of: table, clock: clock)) } catch {
                    result = .failure(error)
                }
                if !Task.isCancelled { current?.result = result }
            }
        }
        _ = try await clock.wait(upTo: Self.pollMax, pollingEvery: .milliseconds(5)) {
            current == nil || current?.result != nil
        }
        return try current?.result?.get() ?? []
    }

    /// Call this when the snapshot is closed.
    package func cancel() {
        job.cancel()
        current = nil
    }

    /// Polls another member until it has its result.
    package static func fetch(_ poll: @NodeLoop () async throws -> [ChecksumResult]) async throws -> [ChecksumResult] {
        while true {
            try Task.checkCancellation()
            let result: [ChecksumResult] = try await poll()
            if !result.isEmpty { return result }
        }
    }
}
