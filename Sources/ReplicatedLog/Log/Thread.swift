import Glibc

/// A dedicated thread for work that blocks in system calls. Unlike Foundation's, it can be joined and reports a failed
/// start.
struct JoinableThread: Sendable {
    private var handle = pthread_t()

    private final class ClosureBox {
        let body: @Sendable () -> Void
        init(_ body: @escaping @Sendable () -> Void) { self.body = body }
    }

    /// Starts the thread. Fails if `pthread_create` does.
    init?(_ body: @escaping @Sendable () -> Void) {
        let box = Unmanaged.passRetained(ClosureBox(body))
        let result = pthread_create(
            &handle, nil,
            { context in
                if let context { Unmanaged<ClosureBox>.fromOpaque(context).takeRetainedValue().body() }
                return nil
            }, box.toOpaque())
        guard result == 0 else {
            box.release()
            return nil
        }
    }

    /// Waits for the thread to exit. Call it only once.
    func join() { pthread_join(handle, nil) }
}
