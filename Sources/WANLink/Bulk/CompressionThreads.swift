import NIOCore
import NIOPosix

#if canImport(Glibc)
    import Glibc
#elseif canImport(Musl)
    import Musl
#elseif canImport(Darwin)
    import Darwin
#endif

/// The threads that compress and decompress bulk, so that the loop, which carries the commits, never does.
enum CompressionThreads {
    /// These give way to every other thread: a catch-up may take what is left of the processor and no more.
    private static let catchUpPool = startPool(threads: 2)
    /// Small pieces are the latest writes, which readers at the other end wait for.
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

    /// On Linux a niceness is a thread's own.
    private static func giveWay() {
        #if os(Linux)
            _ = setpriority(__priority_which_t(PRIO_PROCESS.rawValue), 0, 5)
        #endif
    }
}
