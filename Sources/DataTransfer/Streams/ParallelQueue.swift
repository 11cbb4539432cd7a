import Foundation

/// Work that several threads take in order. Items may be added while the threads run. All calls are thread-safe.
package final class ParallelQueue<Item: Sendable>: @unchecked Sendable {
    private let condition: NSCondition = NSCondition()
    // Guarded by `condition`. The next item is the last of `front`, or else the first of `back`.
    private var front: [Item] = []
    private var back: [Item] = []
    private var running: Int = 0
    private var isComplete: Bool = false
    private var failure: (any Error)?

    private var isOver: Bool { failure != nil || isComplete && running == 0 && front.isEmpty && back.isEmpty }
    /// How long a worker that may not work waits before it asks again.
    private static var pauseSeconds: Double { 0.5 }

    package init() {}

    package func append(_ items: [Item]) { update { back += items } }

    /// Adds items that are taken before all others. A worker may call this even after ``complete()``.
    package func prepend(_ items: [Item]) { update { front += items.reversed() } }

    /// Sorts the waiting items, and keeps the order of those with the same rank.
    package func sort(by rank: (Item) -> Int) {
        update {
            back = (front.reversed() + back).sorted { rank($0) < rank($1) }
            front = []
        }
    }

    /// Lets ``run(workers:mayWork:interrupt:_:)`` return once all items are done.
    package func complete() { update { isComplete = true } }

    /// Makes ``run(workers:mayWork:interrupt:_:)`` throw this error, unless it has failed already.
    package func fail(_ error: any Error = CancellationError()) { update { failure = failure ?? error } }

    /// Blocks until all items are done, or throws the first error when all threads have ended.
    ///
    /// - Parameters:
    ///   - mayWork: Asked before each item, with the worker's number. Worker 0 always works.
    ///   - interrupt: Called after an error, to end the work of the other threads.
    package func run(
        workers: Int, mayWork: @escaping @Sendable (Int) throws -> Bool = { _ in true },
        interrupt: @escaping @Sendable () -> Void, _ body: @escaping @Sendable (Item, _ worker: Int) throws -> Void
    ) throws {
        let threads: [OneShotThread<Void>] = (0..<workers).map { worker in
            OneShotThread("scan") { [self] in
                do {
                    while let item = try next(mayWork: { try worker == 0 || mayWork(worker) }) {
                        try body(item, worker)
                        update { running -= 1 }
                    }
                } catch {
                    fail(error)
                    interrupt()
                }
            }
        }
        for thread in threads { try thread.join() }
        if let failure = condition.withLock({ failure }) { throw failure }
    }

    private func next(mayWork: () throws -> Bool) throws -> Item? {
        while try !mayWork() {
            let until: Date = Date() + Self.pauseSeconds
            condition.lock()
            defer { condition.unlock() }
            while !isOver, condition.wait(until: until) {}
            if isOver { return nil }
        }
        condition.lock()
        defer { condition.unlock() }
        while !isOver, front.isEmpty, back.isEmpty { condition.wait() }
        if isOver { return nil }
        if front.isEmpty {
            front = back.reversed()
            back = []
        }
        running += 1
        return front.removeLast()
    }

    private func update(_ change: () -> Void) {
        condition.withLock(change)
        condition.broadcast()
    }
}
