import Glibc
import NIOCore
import NIOPosix

/// Thread pools that keep bulk compression and decompression off the event loop, which handles commits.
enum CompressionThreads {
    /// Low-priority threads for large jobs, so that a peer's catch-up uses only spare CPU.
    private static let catchUpPool = startPool(threads: 2)
    /// A normal-priority thread for small jobs, which carry recent writes that remote readers wait for.
    private static let livePool = startPool(threads: 1)
    private static let liveBytesMax = 64 << 10

    private static func startPool(threads: Int) -> NIOThreadPool {
        let pool = NIOThreadPool(numberOfThreads: threads)
        pool.start()
        return pool
    }

    /// Runs `work` on a worker and `then` on the loop with its result and the wall time that it took.
    static func run<Result: Sendable>(
        on eventLoop: any EventLoop, bytes: Int, _ work: @escaping @Sendable () throws(BulkError) -> Result,
        then: @escaping @Sendable (Swift.Result<Result, BulkError>, TimeAmount) -> Void
    ) {
        let isLive = bytes <= liveBytesMax
        (isLive ? livePool : catchUpPool).submit { state in
            let result: Swift.Result<Result, BulkError>
            let begin = NIODeadline.now()
            if case .cancelled = state {
                result = .failure(.compression("the workers are gone"))
            } else {
                if !isLive { giveWay() }
                do throws(BulkError) { result = .success(try work()) } catch { result = .failure(error) }
            }
            let time = NIODeadline.now() - begin
            eventLoop.execute { then(result, time) }
        }
    }

    /// Lowers the calling thread's priority. On Linux, niceness is per thread.
    private static func giveWay() {
        _ = setpriority(__priority_which_t(PRIO_PROCESS.rawValue), 0, 5)
    }
}
