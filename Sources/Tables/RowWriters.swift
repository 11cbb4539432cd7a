import Foundation
import MariaDBClient

/// Executes INSERT statements in several sessions at once, in any order.
package final class RowWriters: @unchecked Sendable {
    private let condition = NSCondition()
    // Under the condition:
    private var queue: [[UInt8]] = []
    private var busy = 0
    private var failure: (any Error)?
    private var isOver = false
    private var sessions: [SQLSession] = []
    private var rows: UInt64 = 0

    private static let count = 4
    private static let queuedMax = 8
    private static let attemptsMax = 60

    /// - Parameter login: Gets the settings that ``TableRows`` counts on.
    package init(_ login: SQLConfiguration) throws(SQLError) {
        let login = Self.forRows(login)
        for _ in 0..<Self.count { sessions.append(try SQLSession(login)) }
        for session in sessions {
            let thread = Thread { [self] in work(session) }
            thread.name = "rows"
            thread.start()
        }
    }

    package static func forRows(_ login: SQLConfiguration, _ more: [String] = []) -> SQLConfiguration {
        var login = login
        login.initStatements += [
            "SET NAMES binary",
            "SET SESSION time_zone = '+00:00', sql_mode = 'NO_AUTO_VALUE_ON_ZERO', foreign_key_checks = 0 "
                // The rows of a versioned table's past.
                + "/*M!101100 , system_versioning_insert_history = 1 */",
        ]
        login.initStatements += more
        return login
    }

    /// Waits while the server is slower than the source.
    package func write(_ statement: [UInt8]) throws {
        condition.lock()
        defer { condition.unlock() }
        while queue.count >= Self.queuedMax, failure == nil, !isOver { condition.wait() }
        try check()
        queue.append(statement)
        condition.broadcast()
    }

    /// - Returns: how many rows were written since the beginning.
    @discardableResult
    package func finish() throws -> UInt64 {
        condition.lock()
        defer { condition.unlock() }
        while !queue.isEmpty || busy > 0, failure == nil, !isOver { condition.wait() }
        try check()
        return rows
    }

    /// From any thread.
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

    private func work(_ session: SQLSession) {
        while let statement = next() {
            var result: (any Error)?
            var count: UInt64 = 0
            do throws(SQLError) { count = try Self.run(statement, session) } catch { result = error }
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

    /// Servers end a transaction that is in the way of another, and Galera refuses all for a moment when a node comes or goes.
    @discardableResult
    package static func run(_ statement: [UInt8], _ session: SQLSession) throws(SQLError) -> UInt64 {
        for attempt in 1... {
            do throws(SQLError) {
                return try session.query(bytes: statement).affectedRows
            } catch {
                let passes: Set<UInt32> = [1047, 1205, 1213]
                guard passes.contains(error.errno), attempt < attemptsMax else { throw error }
                usleep(attempt < 5 ? 10_000 : 500_000)
            }
        }
        return 0
    }
}
