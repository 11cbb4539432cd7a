import ClusterCore
import Foundation
import MariaDBClient

/// Executes INSERT statements in several sessions at once.
package final class ParallelRowWriter: @unchecked Sendable {
    /// Which other work runs strictly before or after a piece of work.
    enum Exclusion { case nothing, sameTable, allTables }

    private struct Work {
        let number: Int
        let table: TableName?
        let excludes: Exclusion
        /// The tables to which the foreign keys of DDL refer; nil for rows.
        let parents: Set<TableName>?
        let run: @Sendable (BulkInsertSession) throws -> Void

        func waits(for earlier: Work) -> Bool {
            [excludes, earlier.excludes].contains { $0 == .allTables || $0 == .sameTable && table == earlier.table }
                || changesParent(of: earlier) || earlier.changesParent(of: self)
        }

        /// InnoDB can reject a new foreign key whose parent is replaced or altered at the same time.
        private func changesParent(of other: Work) -> Bool {
            parents != nil && table.map { other.parents?.contains($0) == true } == true
        }
    }

    private let sessions: [BulkInsertSession]
    private let condition = NSCondition()
    // Guarded by `condition`:
    private var queue: [Work] = []
    private var running: [Work] = []
    private var nextNumber: Int = 0
    private var failure: (any Error)?
    private var failedWork: Work?
    private var isOver = false

    private static let count = 4
    private static let queuedMax = 8

    package init(_ login: SQLConfiguration, writeOversizedRow: BulkInsertSession.OversizedRowWriter? = nil)
        throws(SQLError)
    {
        sessions = try (0..<Self.count).map { _ throws(SQLError) in
            try BulkInsertSession(login, writeOversizedRow: writeOversizedRow)
        }
        for session in sessions { OneShotThread("rows") { [self] in work(session) } }
    }

    /// Queues an INSERT. Blocks while the queue is full.
    ///
    /// - Parameter inOrder: Whether it must run after the earlier statements for `table`.
    package func write(_ statement: [UInt8], to table: TableName?, inOrder: Bool) throws {
        try add(to: table, excluding: inOrder ? .sameTable : .nothing) { try $0.write(statement) }
    }

    /// Queues DDL on a table, which never runs beside DDL on one of its `parents`.
    func runDDL(
        on table: TableName, parents: Set<TableName>, excluding: Exclusion,
        _ body: @escaping @Sendable () throws -> Void
    ) throws {
        try add(to: table, excluding: excluding, parents: parents) { _ in try body() }
    }

    private func add(
        to table: TableName?, excluding: Exclusion, parents: Set<TableName>? = nil,
        run: @escaping @Sendable (BulkInsertSession) throws -> Void
    ) throws {
        condition.lock()
        defer { condition.unlock() }
        while queue.count >= Self.queuedMax, failure == nil, !isOver { condition.wait() }
        try check()
        nextNumber += 1
        queue.append(Work(number: nextNumber, table: table, excludes: excluding, parents: parents, run: run))
        condition.broadcast()
    }

    /// Waits for all queued work.
    package func finish() throws {
        condition.lock()
        defer { condition.unlock() }
        while !queue.isEmpty || !running.isEmpty, failure == nil, !isOver { condition.wait() }
        try check()
    }

    /// The table whose work has failed first. The error may surface in a call for a later table.
    var failedTable: TableName? { condition.withLock { failedWork?.table } }

    /// Aborts all writes. May be called from any thread.
    package func close() {
        condition.withLock { isOver = true }
        condition.broadcast()
        for session in sessions { session.interrupt() }
    }

    private func check() throws {
        if let failure { throw failure }
        if isOver { throw CancellationError() }
    }

    private func work(_ session: BulkInsertSession) {
        while let work = next() {
            let result: Result<Void, any Error> = Result { try work.run(session) }
            condition.withLock {
                running.removeAll { $0.number == work.number }
                if case .failure(let error) = result, failure == nil {
                    failure = error
                    failedWork = work
                }
            }
            condition.broadcast()
        }
        session.close()
    }

    private func next() -> Work? {
        condition.lock()
        defer { condition.unlock() }
        while !isOver, failure == nil {
            if let index = queue.indices.first(where: { !(running + queue[..<$0]).contains(where: queue[$0].waits) }) {
                running.append(queue.remove(at: index))
                condition.broadcast()
                return running.last
            }
            condition.wait()
        }
        return nil
    }
}
