import Foundation
import MariaDBClient

/// Executes INSERT statements in several sessions at once, in any order.
package final class RowWriters: @unchecked Sendable {
    private let condition = NSCondition()
    // Guarded by `condition`:
    private var queue: [[UInt8]] = []
    private var busy = 0
    private var failure: (any Error)?
    private var isOver = false
    private var sessions: [RowSession] = []
    private var rows: UInt64 = 0

    private static let count = 4
    private static let queuedMax = 8

    package init(_ login: SQLConfiguration, writeOversizedRow: RowSession.OversizedRowWriter? = nil) throws(SQLError) {
        for _ in 0..<Self.count { sessions.append(try RowSession(login, writeOversizedRow: writeOversizedRow)) }
        for session in sessions {
            let thread = Thread { [self] in work(session) }
            thread.name = "rows"
            thread.start()
        }
    }

    /// Queues an INSERT. Blocks while the queue is full.
    package func write(_ statement: [UInt8]) throws {
        condition.lock()
        defer { condition.unlock() }
        while queue.count >= Self.queuedMax, failure == nil, !isOver { condition.wait() }
        try check()
        queue.append(statement)
        condition.broadcast()
    }

    /// Waits for all queued statements, and returns the total number of rows written.
    @discardableResult
    package func finish() throws -> UInt64 {
        condition.lock()
        defer { condition.unlock() }
        while !queue.isEmpty || busy > 0, failure == nil, !isOver { condition.wait() }
        try check()
        return rows
    }

    /// Aborts all writes. May be called from any thread.
    package func close() {
        condition.lock()
        isOver = true
        let sessions = sessions
        condition.broadcast()
        condition.unlock()
        for session in sessions { session.interrupt() }
    }

    private func check() throws {
        if let failure { throw failure }
        if isOver { throw CancellationError() }
    }

    private func work(_ session: RowSession) {
        while let statement = next() {
            var result: (any Error)?
            var count: UInt64 = 0
            do { count = try session.write(statement) } catch { result = error }
            condition.lock()
            busy -= 1
            rows += count
            if failure == nil { failure = result }
            condition.broadcast()
            condition.unlock()
        }
        session.close()
    }

    private func next() -> [UInt8]? {
        condition.lock()
        defer { condition.unlock() }
        while queue.isEmpty, !isOver, failure == nil { condition.wait() }
        guard !isOver, failure == nil else { return nil }
        busy += 1
        condition.broadcast()
        return queue.removeFirst()
    }
}
